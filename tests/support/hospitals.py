"""Sites with workers behind queues, in virtual time. They go away for hours, refuse, and wait for approvals."""

import contextlib
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from math import inf
from pathlib import Path
from typing import Any

from quorate.api.functions import read
from quorate.infra.clock import Clock, VirtualClock
from quorate.infra.object_store.blobs import FileBlobs
from quorate.infra.queues.bus import POOL
from quorate.infra.runtime import Runtime
from quorate.infra.state_store.state import FileState, claim_name
from quorate.infra.state_store.stream import START, Entry, FileStream
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.experiment import Data, Experiment
from quorate.schemas.messages import Grant, Task, TaskFailure
from quorate.schemas.run_records import Event
from quorate.workers.execution.site import Site
from quorate.workers.execution.worker import Worker
from tests.support.crashes import NEVER, places
from tests.support.embedded import Fuse, Fused, Killed, ignore
from tests.support.policies import site_data
from tests.support.run_audit import whole
from tests.support.scripted_worker import ScriptedWorker
from tests.support.sweeps import Sweep
from tests.support.toys import paint

SITES = ("east", "north", "south")
BACKBONE = "tests.support.toys:ToyBackbone"
PLUGINS = (BACKBONE,)
JOINT_ONLY = {"alone": False, "personal": False}
"""For `evaluate`: the sites fit no models of their own, which takes longer than a short run."""
NIGHT_S = 8 * 3600.0
ALL_THREE = {"versions": 3, "in_flight": 3, "quorum": 3, "floor": 3}
REFUSES = {"code": "client", "refused": True, "message": "the policy allows only ridge"}
PENDING = {"code": "client", "refused": True, "pending": True, "message": "the owner has not approved it yet"}


def wake_seldom(monkeypatch: Any) -> None:
    """Before version 0 the loop wakes every second, so a night would take 28,800 turns."""
    monkeypatch.setattr("quorate.orchestrator.engine.effects.inbox.RENEW_EVERY_S", 30.0)


def painted(root: Path) -> Path:
    """A folder with the images of each site, and of `west`."""
    return paint(root, domains=(*SITES, "west"), per_class=5)


def federated(rounds: dict[str, Any] | None = None, **changes: Any) -> Experiment:
    """`logistic` at three sites, all of which each round needs."""
    document = {"sites": SITES, "model": BACKBONE, "method": "logistic", "evaluate": {"every": 1}}
    return read(document | {"rounds": ALL_THREE | (rounds or {})} | changes, "r", {})


def joint_only(rounds: dict[str, Any] | None = None, **changes: Any) -> Experiment:
    """`federated` without own and personal models."""
    return federated(rounds, **changes | {"evaluate": JOINT_ONLY | changes.get("evaluate", {"every": 1})})


@dataclass
class Trouble:
    """From its first task of this kind and base on, a site is away, or answers each task with a failure."""

    site: str
    kind: str
    base: int = 0
    seconds: float = NIGHT_S
    failure: dict[str, Any] | None = None
    until: float = -inf


@dataclass
class Federation:
    """What outlives a loop. queues: tasks, and when their grants expire. done: tasks that workers have executed.

    seconds: how long each task takes at a slow site, whose worker holds its claim. busy_until: of its current task.
    settings: more keys of each site's site.yaml. is_scripted: the sites have scripted workers in place of real ones.
    cache: of the workers. Tests that do not count encoded images can share one.
    """

    root: Path
    images: Path
    troubles: Iterable[Trouble] = ()
    queues: dict[str, list[tuple[Task, float]]] = field(default_factory=lambda: defaultdict(list))
    sent: list[Task] = field(default_factory=list)
    done: list[tuple[str, Task]] = field(default_factory=list)
    seconds: dict[str, float] = field(default_factory=dict)
    busy_until: dict[str, float] = field(default_factory=dict)
    partition: dict[str, Any] | None = None
    plugins: tuple[str, ...] = ()
    settings: dict[str, dict[str, Any]] = field(default_factory=dict)
    is_scripted: bool = False
    cache: Path | None = None

    def run(
        self,
        experiment: Experiment,
        *,
        fuse: Fuse | None = None,
        watch: Callable[[Event], None] = ignore,
        reopen: bool = False,
        name: str = "r",
    ) -> Outcome:
        """Start or continue a run, and audit it."""
        outcome = runs.execute(plan(experiment), self.runtime(fuse), name, watch, reopen=reopen)
        whole(Commits(name, FileBlobs(self.root / "blobs")))
        return outcome

    def stop_at(self, experiment: Experiment, version: int) -> None:
        """Kill the loop when it has committed a version."""

        def watch(event: Event) -> None:
            if (event.event, event.version) == ("committed", version):
                raise Killed

        with contextlib.suppress(Killed):
            self.run(experiment, watch=watch)

    def come_back(self) -> None:
        """End all troubles after a run, and let the sites work off their queues."""
        self.troubles, self.seconds, self.busy_until = [], {}, {}
        Bus(self, Fuse(NEVER)).read("r", START, 0.0)

    def runtime(self, fuse: Fuse | None = None) -> Runtime:
        """The stores and the bus of a new loop."""
        bus = Bus(self, fuse or Fuse(NEVER))
        stream: Any = Fused(bus.stream, bus.fuse, "append", "trim")
        stream.read = bus.read
        blobs: Any = Fused(bus.blobs, bus.fuse, "put", "delete")
        blobs.grant = bus.grant
        return Runtime(blobs, bus.state, stream, bus, key_holder=f"file:{self.root}/key-holder")


def scripted(root: Path, images: Path, troubles: Iterable[Trouble] = (), **more: Any) -> Federation:
    """For a test that reads only what the engine does."""
    return Federation(root, images, troubles, is_scripted=True, **more)


class Bus:
    """The sites work off their queues whenever the loop reads its stream."""

    def __init__(self, federation: Federation, fuse: Fuse) -> None:
        self.federation, self.fuse, root = federation, fuse, federation.root
        self.clock: Clock = VirtualClock()
        self.stream, self.state = FileStream(root / "state", self.clock), FileState(root / "state")
        self.blobs = FileBlobs(root / "blobs")
        self.lifetimes: dict[str, float] = {}
        self.workers: dict[str, Worker | ScriptedWorker] = {}
        owner, claims = self.state.owner, set(map(claim_name, federation.seconds))
        self.state.owner = lambda name: ("a worker", None) if name in claims else owner(name)

    def grant(self, key: str, method: Any, ttl_s: float) -> Grant:
        self.lifetimes[key] = ttl_s
        return self.blobs.grant(key, method, ttl_s)

    def send(self, task: Task, site: str | None) -> None:
        site, now = site or POOL, self.clock.now()
        for trouble in self.federation.troubles:
            if (trouble.site, trouble.kind, trouble.base, trouble.until) == (site, task.kind, task.base, -inf):
                trouble.until = now + trouble.seconds
        self.federation.sent.append(task)
        self.federation.queues[site].append(
            (task, now + (self.lifetimes[task.setting.blob.key] if task.setting.grant else inf))
        )

    def read(self, run: str, after: str, until: float) -> list[Entry]:
        now = self.clock.now()
        for site, queue in sorted(self.federation.queues.items()):
            trouble = next((t for t in self.federation.troubles if t.site == site and now < t.until), None)
            while queue and (trouble is None or trouble.failure) and self._has_had_time(site, now):
                self._work(site, *queue.pop(0), trouble.failure if trouble else None)
        ends = [*self.federation.busy_until.values(), *(t.until for t in self.federation.troubles)]
        return self.stream.read(run, after, min([until, *(end for end in ends if now < end)]))

    def _has_had_time(self, site: str, now: float) -> bool:
        portion = self.federation.queues[site][0][0].portion
        seconds = self.federation.seconds.get(site, 0) * (portion.share if portion else 1)
        if now < self.federation.busy_until.setdefault(site, now + seconds):
            return False
        del self.federation.busy_until[site]
        return True

    def _work(self, site: str, task: Task, expires: float, failure: dict[str, Any] | None) -> None:
        if self.clock.now() > expires:
            failure = {"code": "grant", "message": "the grant has expired"}
        if failure:
            said = TaskFailure(run=task.run, task_id=task.task_id, attempt=task.attempt, **failure)
            self.stream.append(task.run, "failure", said.model_dump_json())
        else:
            self.federation.done.append((site, task))
            self._worker(site).handle(task.model_dump_json())

    def _worker(self, name: str) -> Worker | ScriptedWorker:
        if name not in self.workers:
            root = self.federation.root
            data = Data(params={"root": str(self.federation.images / name)}, partition=self.federation.partition)
            own = {"data": data, "private": root / name, "plugins": (*PLUGINS, *self.federation.plugins)}
            site = Site(name, site_data(**own | self.federation.settings.get(name, {})))
            self.workers[name] = self._worker_of(site)
        return self.workers[name]

    def _worker_of(self, site: Site) -> Worker | ScriptedWorker:
        if self.federation.is_scripted:
            return ScriptedWorker(site, len(list((self.federation.images / site.name).glob("*/*"))), self.stream)
        cache = self.federation.cache or self.federation.root / "cache"
        return Worker(name=site.name, stream=self.stream, state=self.state, cache=cache, site=site)

    def backlog(self, site: str) -> int:
        return len(self.federation.queues[site])

    def waiting(self, site: str) -> str:
        return f"{self.backlog(site)} waiting"


def assert_sites_survive_crashes(
    prepare: Callable[[Path], Federation], made: Experiment, root: Path, sweep: Sweep
) -> None:
    """Killed at any operation, the run ends with the model, the ledger and the news of the sites of one that is not."""

    def facts(outcome: Outcome) -> object:
        news = [e.event for e in outcome.events if e.event in ("paused", "resumed", "refused", "invited", "joined")]
        return outcome.report.status, outcome.report.adapter_sha256, outcome.report.ledger, news

    fuse = Fuse(NEVER)
    expected = facts(prepare(root / "whole").run(made, fuse=fuse))
    for place, after in sweep(places(NEVER - fuse.left, 24)):
        federation = prepare(root / str(place))
        with contextlib.suppress(Killed):
            federation.run(made, fuse=Fuse(place, after))
        assert facts(federation.run(made)) == expected, f"killed at operation {place}, {after=}"
