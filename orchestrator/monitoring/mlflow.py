"""Logs a run to MLflow: while it runs (QUORATE_MLFLOW), or later from its journal."""

import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from queue import SimpleQueue
from typing import Any

from quorate.infra.settings import require_extra
from quorate.infra.terminal.formatting import dotted, print_warning
from quorate.orchestrator.monitoring.scalars import Scalars
from quorate.schemas.advice import Command, Flag
from quorate.schemas.base import digest
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import ExtendedEvent, FinishedEvent, StartedEvent, facts_of
from quorate.schemas.run_records import Event

STATUS = {"finished": "FINISHED", "failed": "FAILED", "cancelled": "KILLED"}
CLOSE_S = 60.0
"""How long a run that has ended waits until MLflow has everything."""
DEFAULTS = {
    "MLFLOW_HTTP_REQUEST_MAX_RETRIES": "2",  # MLflow's own default hides a wrong address for minutes
    "MLFLOW_SUPPRESS_PRINTING_URL_TO_STDOUT": "true",  # stdout may hold JSON
}
"""Settings of MLflow's client, unless the user has set them."""


class MlflowRun:
    """One run in the MLflow experiment that has the name of its experiment. A run that is there already is continued.

    defaults: the experiment with all defaults, which the journal lacks. Raises whatever MLflow's client raises.
    """

    def __init__(self, uri: str, name: str, defaults: Mapping[str, Any] | None = None) -> None:
        for variable, value in DEFAULTS.items():
            os.environ.setdefault(variable, value)
        from mlflow import MlflowClient  # noqa: PLC0415

        self.client, self.name, self.id = MlflowClient(uri), name, ""
        self.scalars, self.logged = Scalars(), set[tuple[str, int]]()
        self.defaults, self.has_ended = defaults or {}, False

    def add(self, event: Event) -> None:
        """Log what the next event says."""
        from mlflow.entities import Metric  # noqa: PLC0415

        at, facts = int(1000 * event.wall), facts_of(event)
        if isinstance(facts, StartedEvent):
            self._open(facts.experiment, at)
        scalars = ((_key(tag), version, value) for tag, version, value in self.scalars.add(event))
        if new := [Metric(key, value, at, step) for key, step, value in scalars if (key, step) not in self.logged]:
            self.client.log_batch(self.id, metrics=new)
        if isinstance(facts, ExtendedEvent):  # MLflow does not let a parameter change
            self.client.set_tag(self.id, "rounds.versions", facts.versions)
        self.has_ended = event.event == "finished"
        if isinstance(facts, FinishedEvent):
            self.client.set_terminated(self.id, STATUS[facts.status], at)

    def close(self) -> None:
        """Mark a run that has not ended as killed, until it is resumed."""
        if self.id and not self.has_ended:
            self.client.set_terminated(self.id, "KILLED")

    def _open(self, experiment: Mapping[str, Any], at: int) -> None:
        from mlflow.entities import Param  # noqa: PLC0415

        client, identity = self.client, digest(f"{self.name} {at}".encode())
        known = client.get_experiment_by_name(experiment["name"])
        if known and known.lifecycle_stage == "deleted":
            cure = f"mlflow experiments restore -x {known.experiment_id}"
            raise ConfigError(f"cannot log to MLflow: its experiment {known.name} is deleted; restore it with `{cure}`")
        parent = known.experiment_id if known else client.create_experiment(experiment["name"])
        runs = client.search_runs([parent], f"tags.quorate_id = '{identity}'")
        run = runs[0] if runs else client.create_run(parent, at, {"quorate_id": identity}, self.name)
        self.id = run.info.run_id
        self.logged = {(key, m.step) for key in run.data.metrics for m in client.get_metric_history(self.id, key)}
        client.update_run(self.id, "RUNNING")
        leaves = (*dotted(experiment).items(), *dotted(self.defaults).items())
        params = {_key(key): str(value)[:6000] for key, value in leaves if value != {}}
        client.log_batch(self.id, params=[Param(key, params[key]) for key in params.keys() - run.data.params.keys()])


class MlflowWriter:
    """Logs events in a thread, so that a slow or broken server cannot hold up the run.

    committed: returns the events that are committed so far. It is called when this process owns the run.
    defaults: see MlflowRun.
    """

    def __init__(
        self, uri: str, name: str, committed: Callable[[], Iterable[Event]], defaults: Mapping[str, Any] | None = None
    ) -> None:
        require_extra("MLflow", "mlflow")
        self.committed = committed
        self.cure = Command("report", name, Flag("mlflow", "URI")) + " logs the rest"
        self.queue: SimpleQueue[Event | None] = SimpleQueue()
        self.thread = threading.Thread(target=self._write, args=(uri, name, defaults), name="mlflow", daemon=True)

    def watch(self, event: Event) -> None:
        """Take in the next event."""
        if self.thread.ident is None and event.event != "away":
            for earlier in self.committed():
                self.queue.put(earlier)
            self.thread.start()
        if self.thread.is_alive():
            self.queue.put(event)

    def close(self) -> None:
        """Wait until all events are logged."""
        self.queue.put(None)
        if self.thread.is_alive():
            self.thread.join(CLOSE_S)
        if self.thread.is_alive():
            print_warning(f"MLflow is too slow ({self.cure})")

    def _write(self, uri: str, name: str, defaults: Mapping[str, Any] | None) -> None:
        try:
            with _explained(), closing(MlflowRun(uri, name, defaults)) as run:
                for event in iter(self.queue.get, None):
                    run.add(event)
        except ConfigError as e:
            print_warning(f"{e.message} (the run goes on; {self.cure})")


def write(events: Iterable[Event], uri: str, name: str) -> None:
    """Log the events of a run. Raises ConfigError."""
    require_extra("MLflow", "mlflow")
    with _explained():
        run = MlflowRun(uri, name)
        for event in events:
            run.add(event)


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except ConfigError:
        raise
    except Exception as e:  # each of MLflow's stores has its own errors
        reason = " ".join(re.sub(r"://\S*@", "://", str(e)).split())[:200]
        raise ConfigError(f"cannot log to MLflow: {reason}", hint="name the address of a tracking server") from None


def _key(tag: str) -> str:
    """A tag that MLflow accepts, which uses it as a path. One that must be changed gets a hash, to stay unique."""
    if len(tag) <= 200 and re.fullmatch(r"\w[\w. -]*(/\w[\w. -]*)?", tag):
        return tag
    return re.sub(r"[^\w -]", "_", tag)[:60] + f"_{digest(tag.encode())[:6]}"
