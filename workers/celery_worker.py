"""The processes of a worker: Celery's parent process receives tasks, and each child executes one at a time.

Prepares a process (device, one torch thread, logs, connections); `execution/worker.py` executes the tasks. The parent
loads torch for its children, which are forks, but never CUDA. Holds no storage credentials.
"""

import argparse
import contextlib
import json
import math
import os
import secrets
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import structlog
from pydantic import ValidationError

from quorate.infra import logs
from quorate.infra.libraries import loading_torch
from quorate.infra.local.forked_process import FORKS
from quorate.infra.queues.bus import TaskFailed, queue, stopped
from quorate.infra.runtime import connect_worker, worker_key
from quorate.infra.settings import forces_cpu, needs_gpu, read, require_gpu, unusable_gpu
from quorate.infra.sites.events import EventWriter
from quorate.infra.state_store.state import StateStore, site_beat
from quorate.infra.state_store.stream import StreamWriter
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.activity import Activity
from quorate.schemas.errors import ConfigError, LedgerOutOfDate, QuorateError, StoreError
from quorate.schemas.experiment import SiteData
from quorate.schemas.messages import TaskFailure, attempt_id, read_message, to_loop
from quorate.workers.execution.heartbeat import HEARTBEAT_S, repeating
from quorate.workers.execution.outcomes import LastAnswer
from quorate.workers.governance import run_states
from quorate.workers.governance._announcement import TermsAnnouncer, announce_classes
from quorate.workers.governance.gate import Gate
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.site_file import read_site_file
from quorate.workers.governance.summary import class_warnings
from quorate.workers.governance.tally import Witness, WitnessedStream
from quorate.workers.site_start import SiteStart

if TYPE_CHECKING:
    from quorate.workers.child_device import ChildDevice
    from quorate.workers.execution.worker import Worker


MEMORY_S = 3600.0
"""How long a fault of this machine is remembered. A child pauses after a second fault within that time."""

SLOW_S = 30.0
"""Seconds after which loading torch counts as slow, with a warning."""

FILLING_CACHES = ("loading the backbone", "encoding images")
"""A worker that is stopped does not wait for such work. It may take hours, and what is done stays in the cache."""

DEVICES = Path("/dev")
CARDS = ("nvidia[0-9]*", "dxg", "kfd")
"""Device files of NVIDIA's GPUs, of GPUs under Windows (WSL), and of AMD's."""
NO_CARD = ("", "-1", "none", "void", "NoDevFiles")
"""The values with which CUDA_VISIBLE_DEVICES and NVIDIA_VISIBLE_DEVICES name no GPU."""

log = structlog.get_logger()


@dataclass
class Process:
    """What the parent and each child do for Celery. node: name of the worker. gpus: one for each child, or none.

    site, data: the owner's name and the path of its site.yaml, which each child reads, so that it is not pickled.
    faults: by child, when the machine last failed during a task, and how long the child pauses after that. Seconds.
    processes: how many children it starts; 0 for one per GPU.
    """

    node: str
    site: str | None = None
    data: Path | None = None
    gpus: tuple[str, ...] = ()
    child: int = 0
    faults: dict[int, tuple[float, float]] = field(default_factory=dict)
    is_confined: bool = False
    processes: int = field(default=0, kw_only=True)
    terms: TermsAnnouncer | None = field(default=None, repr=False, kw_only=True)
    _outdated: dict[int, tuple[str, ...]] = field(default_factory=dict, repr=False, kw_only=True)
    """By child, the `gpus` that it has started with, if they have changed since."""
    _device: "ChildDevice | None" = field(default=None, repr=False, kw_only=True)
    _worker: "Worker | None" = field(default=None, repr=False)
    _witness: Witness | None = field(default=None, repr=False, kw_only=True)
    _answers: LastAnswer | None = field(default=None, repr=False)
    _events: EventWriter | None = field(default=None, repr=False)
    _stores: tuple[StreamWriter, StateStore] | None = field(default=None, repr=False)

    def __getstate__(self) -> dict[str, Any]:
        """The fields that are pickled for a child: all but the parent's connections."""
        return {**vars(self), "_worker": None, "_answers": None, "_stores": None, "_events": None, "_witness": None}

    def log(self) -> None:
        """Set up logging as the environment says."""
        settings = read()
        logs.setup(settings.log, json=settings.log_json)

    def share_out(self, gpus: tuple[str, ...], concurrency: int | None, only: int | None) -> None:
        """Plan a child for each GPU. only: the number of the one GPU to use; the others are spares then."""
        first = only % len(gpus) if only and gpus else 0
        self.gpus = gpus[first:] + gpus[:first]
        self.processes = concurrency or (len(gpus) if gpus and only is None else 1)

    def start(self, child: int) -> bool:
        """Prepare this child: its GPU, one torch thread, the plugins, the connections. Whether it can work."""
        self.child, self._stores = child, None  # a fork has the parent's connections
        gpu = self.gpus[child % len(self.gpus)] if self.gpus else None
        if gpu is not None:
            os.environ["CUDA_VISIBLE_DEVICES"] = gpu
        self._pause()
        try:
            with warn_if_slow("still loading torch: is this disk slow?"), loading_torch():
                from quorate.workers import child_device  # noqa: PLC0415

            self._device = child_device.prepare(gpu, is_only_gpu=len(set(self.gpus)) == 1)
            if self._device is None:
                return False
            self._ready()
        except StoreError as e:
            log.warning("no connection yet", error=str(e))  # the first task tries again
        except Exception as e:  # every task would fail with it
            log.error("this worker cannot work", error=f"{type(e).__name__}: {e}")
            return False
        log.info("ready", worker=self.name, gpu=gpu)
        return True

    def child_failed(self, child: int, deadline_s: float | None) -> bool:
        """React to a child that has ended because it could not work. Returns whether to start another one.

        The new child starts at once after the first fault. After another one it pauses for as long as a task may last,
        and longer each time, so that other workers get what fails here. If a GPU fails its test before any task, the
        other GPUs are used; without another GPU the worker stops.
        """
        known = self._outdated.pop(child, self.gpus)
        if deadline_s is not None:
            pause_s, repeated = self.faults.get(child, (0.0, 0.0))[1], self._has_failed_lately(child)
            self.faults[child] = time.monotonic(), min(max(2 * pause_s, deadline_s), MEMORY_S) if repeated else 0.0
            return True
        failed = known[child % len(known)] if known else None
        others = [gpu for gpu in self.gpus if gpu != failed]
        if others:
            self._outdated = dict.fromkeys(set(range(self.processes)) - {child}, self.gpus) | self._outdated
            self.gpus = tuple(others[i % len(others)] if gpu == failed else gpu for i, gpu in enumerate(self.gpus))
            log.warning(f"continuing without GPU {failed}", gpus=sorted(set(others)))
        elif len(set(known)) > 1:  # it has counted on the others, so it has not tried the CPU
            self.gpus = self.gpus[:1]
            return True
        else:
            log.error("stopping, because no process can work here", worker=self.node)
        return bool(others)

    @property
    def has_child_per_gpu(self) -> bool:
        """Whether each GPU has its child already, so that none takes the place of one whose GPU has failed its test."""
        return self.processes in (0, len(self.gpus))

    @property
    def name(self) -> str:
        """The name of this child in manifests."""
        return f"{self.node}.{self.child}"

    def accepts(self, text: str, signatures: str) -> bool:
        """Whether a task may run here. With a key, only if the loop has signed it for this site, or for the pool."""
        key = worker_key(self.site)
        if key is None or key.accepts(text, signatures):
            return True
        structlog.contextvars.clear_contextvars()
        hint = "is QUORATE_WORKER_KEY the current one?" if signatures else "is QUORATE_KEYS set for the run?"
        log.warning("discarded a task without a valid signature", hint=hint)
        return False

    def handle(self, text: str) -> bool:
        """Execute one task, which reports to the stream of its run. Whether this process can take another task."""
        try:
            logs.bind_task(task := read_message(text))
            run = task.run
        except ValidationError:
            run = ""
            structlog.contextvars.clear_contextvars()  # the worker reports what is wrong with it
        worker = self._ready()
        if self._witness:
            with contextlib.suppress(StoreError):  # the answer waits for another try
                self._witness.compare()
        worker.may_leave_gpu = len(set(self.gpus)) <= 1 and self._has_failed_lately(self.child)
        with self._device.used_by(worker, run) if self._device else contextlib.nullcontext():
            worker.handle(text)
        if self.terms:
            self.terms.announce(read().state_url)
        if worker.fault:
            log.error("stopping this process, because its machine failed", error=str(worker.fault))
        return worker.fault is None

    def failure(self) -> TaskFailed | None:
        """Why the task that was just handled has failed, as far as the run was told; None if it has not."""
        if self._answers is None:
            return None
        worker = self._ready()
        failed = self._answers.take_failure(worker.error_type)
        return stopped(worker.stopped) if worker.stopped else failed

    def beat(self, run: str, task_id: str, attempt: int) -> None:
        """Send a heartbeat for a task that waits for a child to load; without it, its loss would go unnoticed."""
        with contextlib.suppress(StoreError):
            self._connect()[1].beat(run, attempt_id(task_id, attempt), HEARTBEAT_S)

    def is_worth_finishing(self, run: str, task_id: str, attempt: int) -> bool:
        """Whether the run hears the heartbeat of a task, and the task does more than fill this machine's caches."""
        beat = attempt_id(task_id, attempt)
        beat = site_beat(self.site, beat) if self.site and self.is_confined else beat
        try:
            note = self._connect()[1].notes(run, [beat]).get(beat)
        except StoreError:
            return False
        busy = Activity.in_heartbeat(note or "")
        return note is not None and not (busy and busy.work in FILLING_CACHES)

    def report_lost(self, failure: TaskFailure, error: str) -> None:
        """Report a task that ended without a report. One attempt is enough, because missing heartbeats show it too."""
        try:
            stream = self._connect()[0]
            writer = Gate(read_site_file(self.data), stream) if self.data else stream
            writer.append(failure.run, "failure", to_loop(failure))
            log.warning("task lost", run=failure.run, task_id=failure.task_id, error=error)
        except (StoreError, ConfigError) as e:
            log.error("task lost, and not reported", run=failure.run, task_id=failure.task_id, error=str(e))

    def send_event(self, type: str, **fields: Any) -> None:
        """Pass one of Celery's events on to the coordinator, which shows it to monitors."""
        if self._events is None:
            device = f"GPU x{len(set(self.gpus[: self.processes or None]))}" if self.gpus else "CPU"
            self._events = EventWriter(read().state_url, self.site or "", self.node, device)
        self._events.send(type, **fields)

    def _connect(self) -> tuple[StreamWriter, StateStore]:
        if self._stores is None:
            self._stores = connect_worker(read(), self.site)
        return self._stores

    def _has_failed_lately(self, child: int) -> bool:
        at, pause_s = self.faults.get(child, (-math.inf, 0.0))
        return time.monotonic() < at + pause_s + MEMORY_S

    def _pause(self) -> None:
        """Wait if this child's machine has failed repeatedly, or it would fail one task after the other."""
        at, pause_s = self.faults.get(self.child, (0.0, 0.0))
        if (left_s := at + pause_s - time.monotonic()) > 0:
            log.warning("pausing, because this machine failed again", seconds=round(left_s))
            time.sleep(left_s)

    def _ready(self) -> "Worker":
        if self._worker is None:
            import torch  # noqa: PLC0415

            from quorate.compute.tensors import keep_freed_memory  # noqa: PLC0415
            from quorate.infra.queues.celery_pool import STOPPED, exit_child  # noqa: PLC0415
            from quorate.workers.execution.site import Site, read_site  # noqa: PLC0415
            from quorate.workers.execution.worker import Worker  # noqa: PLC0415

            keep_freed_memory()  # each update of some MB is copied several times
            torch.set_num_threads(1)  # one core per task, and the same bytes on every machine
            stream, state = self._connect()
            site = Site(self.site, read_site(self.data)) if self.site and self.data else None
            if site:
                self._witness = Witness(state, site.name, site.data, is_confined=self.is_confined)
                stream = WitnessedStream(stream, self._witness)
            self._answers = LastAnswer(stream)
            self._worker = Worker(
                name=self.name, stream=self._answers, state=state, cache=read().cache, site=site, files=site is None,
                shared=site is None,
            )  # fmt: skip
            self._worker.end_process = lambda: exit_child(STOPPED)
        return self._worker


def main(
    *,
    pool: bool,
    site: str | None = None,
    data: Path | None = None,
    concurrency: int | None = None,
    node: str | None = None,
    on_look: Callable[[], None] = lambda: None,
) -> int:
    """Serve the queue of the pool, or of a site with its own data, until a signal arrives. Returns the exit status.

    concurrency: processes; by default one per GPU, or one without GPUs. node: name in the monitor, by default
    `pool@host-pid`. on_look: called in a thread each time that a site has heard the states of its runs.
    Raises ConfigError, SettingsError, StoreError.
    """
    if pool == (site is not None) or (site is None) != (data is None):
        raise ConfigError("give either --pool, or --site NAME with --data site.yaml")
    settings = read()
    _, state = connect_worker(settings, site)
    claim: contextlib.AbstractContextManager[None] = contextlib.nullcontext()
    if site is not None and data is not None:
        from quorate.workers.execution.site import _with_classes  # noqa: PLC0415

        checked, classes, objective = _with_classes(data, site, settings.cache)
        Ledger(checked.private).check()
        claim = _as_site(state, site, checked, on_look)
    process = _logging_process(node, site, data)
    process.share_out(visible_gpus(), concurrency, settings.worker_gpu)
    load()
    from quorate.infra.celery_app import make_app, run_worker  # noqa: PLC0415
    from quorate.infra.queues.celery_bus import check_broker  # noqa: PLC0415

    app = make_app(settings.bus_url, process)
    check_broker(app)  # Celery itself would retry forever
    if process.is_confined:
        process.send_event("worker-online")  # so that `status` knows its protocol as soon as it has the claim
    with claim:
        for warning in class_warnings(checked, classes) if site else ():
            log.warning("check the classes", problem=spelled(warning))
        if site and process.is_confined:  # only with the claim is it clear that these are the site's data
            announce_classes(settings.state_url, site, checked, classes, objective)
            process.terms = TermsAnnouncer(site, checked)
            process.terms.announce(settings.state_url)
        return run_worker(app, name=process.node, queue=queue(site), processes=process.processes)


@contextlib.contextmanager
def _as_site(state: StateStore, name: str, site: SiteData, on_look: Callable[[], None]) -> Iterator[None]:
    """While the block runs, hold the claim on the site's name, and learn when its runs pause and end.

    Raises LedgerOutOfDate before the block.
    """
    from quorate.workers.execution.site import claimed, site_secret  # noqa: PLC0415

    witness = Witness(state, name, site, is_confined=worker_key(name) is not None)

    def look() -> None:
        run_states.copy_states(state, name, site.private)
        with contextlib.suppress(StoreError):
            witness.compare()
        on_look()

    private = None if site.policy.level == "none" else site.private
    claim = claimed(state, name, site.data, site_secret(site.private), private, on_loss=_stop)
    try:
        with claim:
            witness.compare()
            if lost := witness.shortfall.in_words():
                raise LedgerOutOfDate(*lost)
            with repeating(look, run_states.INTERVAL_S):
                yield
    finally:
        run_states.stop_copying(site.private)


def _stop() -> None:
    os.kill(os.getpid(), signal.SIGTERM)


def _logging_process(node: str | None, site: str | None, data: Path | None) -> Process:
    process = Process(node or default_node(site, data), site, data.absolute() if data else None)
    process.is_confined = site is not None and worker_key(site) is not None
    process.log()
    return process


def default_node(site: str | None, data: Path | None = None) -> str:
    """The name of a worker. That of a site does not give its machine away. data: its site.yaml.

    A site with a key keeps its name after a restart. Celery's remote control needs a unique name for any other worker.
    """
    if site and data and worker_key(site):
        from quorate.workers.execution.site import machine_digest, site_secret  # noqa: PLC0415

        return f"{site}@{machine_digest(site_secret(read_site_file(data).private))[:8]}"
    return f"{site}@{secrets.token_hex(4)}" if site else f"pool@{socket.gethostname()}-{os.getpid()}"


def load() -> None:
    """Import what a worker needs, which takes seconds. Processes that are forked from this one have it too."""
    os.environ["REMAP_SIGTERM"] = "SIGQUIT"  # billiard reads it on import: a soft shutdown, see celery_app
    import quorate.infra.celery_app  # noqa: PLC0415

    if FORKS:
        with warn_if_slow("still loading torch: is this disk slow?"), loading_torch():
            import quorate.workers.execution.worker  # noqa: F401, PLC0415


def visible_gpus() -> tuple[str, ...]:
    """A value of CUDA_VISIBLE_DEVICES for each usable GPU. Raises SettingsError if one was given, and none works.

    A GPU is given by QUORATE_DEVICE=cuda, or by the variable in which Docker, Kubernetes, Slurm or a user names a card.
    The worker's processes then never change to the CPU either. A card that is merely there obliges to nothing.
    """
    if forces_cpu():
        return ()
    cards = [path for pattern in CARDS for path in DEVICES.glob(pattern)]
    if cards and os.environ.get("CUDA_VISIBLE_DEVICES", os.environ.get("NVIDIA_VISIBLE_DEVICES", "")) not in NO_CARD:
        require_gpu()
    count, problem = _probed_gpus() if cards else (0, "")
    if needs_gpu() and (problem or not count):
        raise unusable_gpu(problem)
    if problem:
        number = count or len(cards)
        log.warning(f"{number} GPU{'s' if number > 1 else ''}, not used: {problem}")
        return ()
    named = [n for n in os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",") if n]
    if any(name.startswith("MIG-") for name in named):  # a process sees only one of them, so the count is wrong
        return tuple(named)
    return tuple(named[:count]) if named else tuple(str(n) for n in range(count))


def _probed_gpus() -> tuple[int, str]:
    """How many GPUs torch sees, and why it cannot use them. Another process asks it: this one never loads CUDA."""
    with warn_if_slow("still loading torch to find the GPUs: is this disk slow?"):
        program = [sys.executable, "-m", "quorate.compute.device"]
        result = subprocess.run(program, capture_output=True, check=False, encoding="utf-8")
    try:
        count, problem = json.loads(result.stdout.splitlines()[-1])
    except ValueError, IndexError:
        return 0, (result.stderr.strip().splitlines() or [f"torch ended with {result.returncode}"])[-1]
    return count, problem


@contextlib.contextmanager
def warn_if_slow(warning: str) -> Iterator[None]:
    """Log the warning if the block takes longer than SLOW_S."""
    timer = threading.Timer(SLOW_S, log.warning, (warning,))
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


def serve(
    *, pool: bool, site: str | None, data: Path | None, on_look: Callable[[], None] = lambda: None, **options: Any
) -> int:
    """Run `main`. A site first logs its policy, and waits if its owner has to choose or to confirm something."""
    if pool or site is None or data is None:
        return main(pool=pool, site=site, data=data, **options)
    from quorate.workers.execution.site import read_site  # noqa: PLC0415

    settings = read()
    read_site(data)  # a mistake in the file is one line, with no policy before it
    logs.setup(settings.log, json=settings.log_json)
    return SiteStart(site, data, as_log=logs.is_json(settings.log_json)).work(partial(main, **options), on_look)


def run(argv: Sequence[str] | None = None) -> int:
    """`serve` with command-line arguments. An error of the user prints one line and sets the exit code."""
    parser = argparse.ArgumentParser(
        prog="python -m quorate.workers.celery_worker", description="Serve a queue of tasks."
    )
    parser.add_argument("--pool", action="store_true", help="work for any simulated owner")
    parser.add_argument("--site", help="name of the site that owns the data")
    parser.add_argument("--data", type=Path, help="the owner's site.yaml")
    parser.add_argument("--concurrency", type=int, help="processes (default: one per GPU, else one)")
    parser.add_argument("--node", help="name in the monitor (default: pool@HOST-PID)")
    arguments = parser.parse_args(argv)
    try:
        return serve(**vars(arguments))
    except QuorateError as e:
        sys.stderr.write(f"quorate worker: {e}\n")
        return e.exit_code


if __name__ == "__main__":
    from quorate.workers import celery_worker  # spawned children unpickle `Process` from it

    sys.exit(celery_worker.run())
