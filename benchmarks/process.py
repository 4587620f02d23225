"""Does a run in this process and a temporary folder, as `quorate run` does without servers, but prints nothing."""

import tempfile
from collections.abc import Callable
from pathlib import Path

from quorate.infra.runtime import Runtime, connect
from quorate.infra.settings import Settings
from quorate.orchestrator.experiment.loader import plan, read_experiment
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.run import execute
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.experiment import Experiment
from quorate.schemas.run_records import Event
from quorate.workers.execution.worker import Worker

EXPERIMENTS = Path(__file__).parent.parent / "experiments"


def read(name: str, *overrides: str) -> Experiment:
    """An experiment of the project with `path=YAML` changes."""
    return read_experiment(EXPERIMENTS / f"{name}.yaml", overrides)


def unseen(event: Event) -> None:
    """Ignore the event."""


def run(experiment: Experiment, cache: Path, watch: Callable[[Event], None] = unseen) -> tuple[Plan, Outcome]:
    """Plan and run it to its end. cache: folder of features and drawn data, kept between runs. watch: sees events."""
    planned = plan(experiment)
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        return planned, execute(planned, runtime(Path(folder), cache), experiment.name, watch)


def runtime(folder: Path, cache: Path) -> Runtime:
    """Stores in a folder, and a worker in this process."""
    values = {"blobs": f"file:{folder}/blobs", "state": f"file:{folder}/state", "bus": "local:", "cache": cache}
    return connect(
        Settings.model_validate(values),
        lambda stream, state: Worker(name="here", stream=stream, state=state, cache=cache).handle,
    )
