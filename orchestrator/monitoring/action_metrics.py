"""Who has to act, as a metric. infra/deploy/alerts.yml has the rules for it."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from prometheus_client.core import GaugeMetricFamily

from quorate.orchestrator.monitoring.actions import Action

HELP = "1 while somebody has to act. The kind is absence, approval, disk, failure, refusal or upgrade."


@dataclass(eq=False)
class ActionMetrics:
    """A collector for a registry. find: says what has to be done, at each request."""

    find: Callable[[], Iterable[Action]]

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """One sample for each action."""
        family = GaugeMetricFamily("quorate_action_required", HELP, labels=["kind", "who", "run"])
        for action in self.find():
            family.add_metric([action.kind, action.who, action.run], 1)
        yield family
