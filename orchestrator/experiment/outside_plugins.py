"""The plugins of an experiment that do not come with Quorate."""

from collections.abc import Iterator
from contextlib import suppress

from quorate.infra.plugin_code import code_digest
from quorate.infra.plugins import plugin_class
from quorate.orchestrator.experiment.plan import Plan, dataset_of
from quorate.schemas.errors import PluginError
from quorate.schemas.experiment import Simulate


def plugin_code(plan: Plan) -> dict[str, str]:
    """Return a digest of the code of each, by its name."""
    digests = {}
    for name in sorted({name for name in _names(plan) if ":" in name and "://" not in name}):
        with suppress(PluginError):  # only the workers have it
            digests[name] = code_digest(plugin_class("", name))
    return digests


def _names(plan: Plan) -> Iterator[str]:
    e = plan.experiment
    simulate = e.simulate or Simulate()
    choices = [e.method, e.model.backbone, e.codec, e.aggregator, e.selector, *e.transforms, e.public]
    choices += [simulate.latency, simulate.presence]
    choices += [dataset_of(e.data), e.data.partition, e.data.test] if e.data else []
    yield from (choice.name for choice in choices if choice)
    yield from plan.method.needs_consent
