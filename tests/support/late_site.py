"""A run of two sites, one of which starts late and may describe itself wrongly."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from quorate.infra.clock import Clock, VirtualClock
from quorate.infra.object_store.blobs import FileBlobs
from quorate.infra.runtime import Runtime
from quorate.infra.state_store.state import FileState
from quorate.infra.state_store.stream import FileStream
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.base import Choice, canonical
from quorate.schemas.experiment import Data
from quorate.schemas.messages import Description, Manifest, Split, Task, TaskFailure
from quorate.schemas.run_records import Event
from quorate.workers.execution.site import Site
from quorate.workers.execution.worker import Worker
from tests.support.embedded import Fuse, Fused, ignore
from tests.support.policies import site_data
from tests.support.run_audit import whole
from tests.support.toys import ToyBackbone, experiment

SITES = ("early", "late")
ROUNDS = {"versions": 6, "in_flight": 4, "quorum": 4, "floor": 1, "max_staleness": 0, "grace_s": 0}
Lie = Callable[[Task, "Sites"], None]


@dataclass
class Broker:
    """What outlives a loop: the queue of `late`, and the version with whose tasks its worker starts; then 0."""

    opens: int = 2
    queue: list[Task] = field(default_factory=list)


class Sites:
    """A worker for each site."""

    def __init__(self, root: Path, images: Path, broker: Broker, fuse: Fuse | None, lie: Lie | None) -> None:
        self.clock: Clock = VirtualClock()
        self.stream: Any = FileStream(root / "state", self.clock)
        self.blobs: Any = FileBlobs(root / "blobs")
        if fuse is not None:
            self.stream, self.blobs = (
                Fused(self.stream, fuse, "append", "trim"),
                Fused(self.blobs, fuse, "put", "delete"),
            )
        self.state, self.broker, self.lie = FileState(root / "state"), broker, lie
        self.workers = {name: self._worker(name, root, images) for name in SITES}

    def _worker(self, name: str, root: Path, images: Path) -> Worker:
        hold_out = {"early": ("noisy", "striped"), "late": ("flat",)}[name]
        data = Data(params={"root": str(images)}, hold_out=hold_out, partition=Choice(name="by_domain"))
        site = site_data(data=data, private=root / name, plugins=("tests.support.toys:ToyBackbone",))
        return Worker(name=name, stream=self.stream, state=self.state, cache=root / "cache", site=Site(name, site))

    def send(self, task: Task, site: str | None) -> None:
        if site == "late":
            self.broker.queue.append(task)
        if task.kind == "train" and task.base >= self.broker.opens:
            self.broker.opens = 0
        while self.broker.opens == 0 and self.broker.queue:
            self._late(self.broker.queue[0])
            self.broker.queue.pop(0)  # acknowledged when it is done, so it comes again if this process dies
        if site == "early":
            self.workers["early"].handle(task.model_dump_json())

    def _late(self, task: Task) -> None:
        if self.lie is not None and task.kind == "describe":
            self.lie(task, self)
        else:
            self.workers["late"].handle(task.model_dump_json())

    def backlog(self, site: str | None) -> int:
        return len(self.broker.queue) if site == "late" else 0

    def waiting(self, site: str | None) -> str:
        return "unknown"


def go(
    root: Path,
    images: Path,
    *,
    broker: Broker | None = None,
    fuse: Fuse | None = None,
    lie: Lie | None = None,
    watch: Callable[[Event], None] = ignore,
    floor: int = 1,
    **changes: object,
) -> Outcome:
    bus = Sites(root, images, broker or Broker(), fuse, lie)
    usual = {"sites": SITES, "rounds": {**ROUNDS, "floor": floor}, "start_s": 5, "evaluate": {"every": 1}}
    asked = experiment(**usual | changes)
    runtime = Runtime(blobs=bus.blobs, state=bus.state, stream=bus.stream, bus=bus)
    outcome = runs.execute(plan(asked), runtime, "r", watch)
    whole(Commits("r", FileBlobs(root / "blobs")))
    return outcome


def described(task: Task, sites: Sites, **changes: Any) -> None:
    """The late site answers with this description."""
    own = {"site": "late", "clients": {"late.x": Split(train=3, val=1, test=2)}, "classes": ("amber",),
           "fingerprint": ToyBackbone(ToyBackbone.Params()).fingerprint}  # fmt: skip
    answer(task, sites, canonical(Description.model_validate({**own, **changes})))


def answer(task: Task, sites: Sites, data: bytes, key: str = "") -> None:
    blob = sites.blobs.put(key or keys.start("r", task.task_id, task.attempt), data)
    facts: dict[str, Any] = {
        "run": "r",
        "task_id": task.task_id,
        "attempt": task.attempt,
        "worker": "w",
        "seconds": 0.1,
    }
    sites.stream.append("r", "manifest", Manifest(**facts, outputs={"description": blob}).model_dump_json())


def failed(task: Task, sites: Sites) -> None:
    facts: dict[str, Any] = {"run": "r", "task_id": task.task_id, "attempt": task.attempt, "code": "client"}
    sites.stream.append("r", "failure", TaskFailure(**facts, message="no images").model_dump_json())


def unable(task: Task, sites: Sites) -> None:
    """It fails for no fault of its own, however often it is asked."""
    facts: dict[str, Any] = {"run": "r", "task_id": task.task_id, "attempt": task.attempt, "code": "infra"}
    sites.stream.append("r", "failure", TaskFailure(**facts, message="out of memory").model_dump_json())


LIES: dict[str, tuple[Lie, str]] = {
    "backbone": (lambda t, s: described(t, s, fingerprint="0" * 64), "backbone is not that of the run"),
    "class": (lambda t, s: described(t, s, classes=("mauve",)), "the run has no class 'mauve'"),
    "name": (
        lambda t, s: described(t, s, clients={"early.flat-0": Split(train=1)}),
        "has an owner named early.flat-0",
    ),
    "held out": (
        lambda t, s: described(t, s, held_out={"early.striped": Split(test=1)}),
        "has an owner named early.striped",
    ),
    "site": (lambda t, s: described(t, s, site="early"), "described itself as early"),
    "nothing": (lambda t, s: described(t, s, clients={}), "holds no data"),
    "unreadable": (lambda t, s: answer(t, s, b"\xff\x00"), "an unreadable description"),
    "elsewhere": (lambda t, s: answer(t, s, b"{}", key="runs/r/start/other"), "no description under a key"),
    "failure": (failed, "no images"),
}
