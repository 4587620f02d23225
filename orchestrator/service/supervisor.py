"""Keeps a loop running for each submitted run, each in a process of its own. Never imports torch."""

import multiprocessing
import os
import signal
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import structlog

from quorate.infra import settings
from quorate.infra.local.child_process import Child, start
from quorate.infra.queues.hang_watch import read_pulses
from quorate.infra.terminal.formatting import print_note
from quorate.orchestrator.service.loop_watch import LoopWatch, usage_of
from quorate.orchestrator.service.spool import Ending, Job, Need, Spool, Submission
from quorate.schemas.errors import ConfigError, QuorateError

LOOP = (sys.executable, "-P", "-m", "quorate.orchestrator.service.loop_process")
"""The command of a loop, before the folder of its job. Without a folder it is a spare loop."""

PULSES = "LOOP_PULSES"
"""The variable that tells a loop to which file descriptor it sends its pulses."""

OUTAGE = 75
"""The exit code of a loop that has lost its servers or its disk. It is restarted however often that happens."""

MAX_CRASHES = 5
"""After so many crashes or hangs without a new version a run is given up."""

FIRST_S, LONGEST_S = 1.0, 60.0
"""The wait before the first restart, and the longest one. Each is twice as long as the one before."""

STOPS_WITHIN_S = 5.0

TRACEBACK_S = 0.2
"""The time that a hung loop gets to write into its log where it hangs."""

log = structlog.get_logger()


@dataclass(frozen=True)
class RunningLoop:
    """The process of a job. submission: the id of the one that it runs. has_metrics: it may open QUORATE_METRICS."""

    child: Child
    submission: str
    has_metrics: bool
    watch: LoopWatch


@dataclass
class Restarts:
    """How a submission has fared since its last new version. not_before: by the monotonic clock.

    One thread looks after all runs, so it notes when a restart is due. A library for retries would sleep until then.
    """

    version: int = 0
    crashes: int = 0
    wait_s: float = FIRST_S
    not_before: float = 0.0


class Supervisor:
    """Starts and stops loops, and replaces those that crash or hang.

    command: that of a loop, before the folder of its job. lacks: what a submission has to wait for, if anything.
    """

    def __init__(
        self,
        spool: Spool,
        max_runs: int,
        command: tuple[str, ...] = LOOP,
        lacks: Callable[[Submission], Need | None] = lambda _: None,
    ) -> None:
        self.spool, self.max_runs, self.command, self.lacks = spool, max_runs, command, lacks
        self.loops: dict[Job, RunningLoop] = {}
        self.restarts: defaultdict[str, Restarts] = defaultdict(Restarts)
        self.warned: set[str] = set()
        self.spare: Child | None = None
        self._pulses_in, self._pulses_out = multiprocessing.Pipe(duplex=False)

    def step(self, now: float) -> None:
        """Notice which loops have ended or hang, and start those that are due, in the order of their submissions."""
        self._end_hangs(now)
        wanted = self._open_jobs()
        for job, loop in list(self.loops.items()):
            is_wanted = job in wanted and wanted[job].id == loop.submission
            is_replaced = not is_wanted and (job in wanted or not job.exists())  # one that has ended exits by itself
            if is_replaced or loop.child.process.poll() is not None:
                self._remove(job, now, is_wanted=is_wanted)
        for job, submission in sorted(wanted.items(), key=lambda item: item[1].at):
            is_due = job not in self.loops and now >= self.restarts[submission.id].not_before and job.is_open()
            if is_due and (len(self.loops) < self.max_runs or job.is_cancelled()):  # that one only writes its result
                self._start(job, submission, now)

    def prepare(self) -> None:
        """While no loop runs, start a spare one. It loads its libraries now, which saves the next run seconds."""
        if not self.loops and self.spare is None:
            self.spare = self._spawn("spare", self.command, self.spool.folder, {})

    def stop(self) -> None:
        """Stop all loops. Their runs go on when a service starts again."""
        if self.spare:
            _stop(self.spare)
        for loop in self.loops.values():
            loop.child.terminate()
        for job in list(self.loops):
            self._remove(job, time.monotonic(), is_wanted=False)

    def _end_hangs(self, now: float) -> None:
        """Kill the loops that hang, also those of cancelled runs. It does not wait for one that is stuck in a disk."""
        pulses = read_pulses(self._pulses_in)
        for job, loop in self.loops.items():
            pid = loop.child.process.pid
            if not loop.watch.hang:  # once it is killed, it would no longer look frozen
                loop.watch.look(usage_of(pid), now)
                if pid in pulses:
                    loop.watch.hear(pulses[pid])
            if loop.watch.hang and loop.child.process.poll() is None:
                loop.child.process.send_signal(signal.SIGUSR1)
                time.sleep(TRACEBACK_S)
                _kill(pid)
                job.set_problem(_problem_of(loop))

    def _open_jobs(self) -> dict[Job, Submission]:
        found = {}
        for job in self.spool.jobs():
            try:
                if job.is_open() and not self._is_held(job):
                    found[job] = job.submission()
            except (ConfigError, OSError) as e:  # one damaged file must not stop the other runs
                if str(e) not in self.warned:
                    log.error("a submission is left out", run=job.name, error=str(e))
                self.warned.add(str(e))
        return found

    def _is_held(self, job: Job) -> bool:
        """Whether a job lacks its workers or images. One that was cancelled needs neither to end."""
        need = None if job.is_cancelled() else self.lacks(job.submission())
        if need and (line := f"run {job.name} waits for {need}") not in self.warned:
            print_note(line)
            self.warned.add(line)
        return need is not None

    def _start(self, job: Job, submission: Submission, now: float) -> None:
        if orphan := job.frozen_loop():  # it could not end with an earlier service
            _kill(orphan)
        has_metrics = not any(loop.has_metrics for loop in self.loops.values())  # they cannot share the port
        without = {} if has_metrics else {"QUORATE_METRICS": "", "QUORATE_METRICS_FILE": ""}
        job.set_problem("")
        child = self._give_to_spare(job) or self._spawn(job.log.stem, [*self.command, job.folder], job.folder, without)
        self.loops[job] = RunningLoop(replace(child, name="its loop"), submission.id, has_metrics, LoopWatch(now))
        log.info("loop started", run=job.name, pid=child.process.pid)

    def _spawn(self, name: str, command: Sequence[str | Path], folder: Path, env: Mapping[str, str]) -> Child:
        """Start a loop. It ends when its stdin closes, and so with this process, however that ends."""
        pulses = self._pulses_out.fileno()
        return start(name, command, folder, env={**env, PULSES: str(pulses)}, fds=[pulses], stdin=subprocess.PIPE)

    def _give_to_spare(self, job: Job) -> Child | None:
        """Return the spare loop, which now runs the job; None if there is none, or it has died."""
        job.log.touch()
        spare, self.spare = self.spare, None
        if spare is None or spare.process.stdin is None:
            return None
        try:
            os.write(spare.process.stdin.fileno(), os.fsencode(job.folder) + b"\n")
        except BrokenPipeError:
            _stop(spare)
            return None
        return replace(spare, log=job.log)

    def _remove(self, job: Job, now: float, *, is_wanted: bool) -> None:
        """Stop a loop if it still runs. is_wanted: its submission had not ended a moment ago."""
        loop = self.loops.pop(job)
        _stop(loop.child)
        log.info("loop ended", run=job.name, status=loop.child.process.returncode)
        if is_wanted and job.is_open():
            self._restart_later(job, loop, now)
        else:
            self.restarts.pop(loop.submission, None)
        _tell_sites_of_failure(job)

    def _restart_later(self, job: Job, loop: RunningLoop, now: float) -> None:
        progress = job.progress()
        if progress and progress.version > self.restarts[loop.submission].version:
            self.restarts[loop.submission] = Restarts(progress.version)
        restarts = self.restarts[loop.submission]
        restarts.crashes += loop.child.process.returncode != OUTAGE
        restarts.not_before, restarts.wait_s = now + restarts.wait_s, min(2 * restarts.wait_s, LONGEST_S)
        problem = _problem_of(loop)
        log.warning("loop failed", run=job.name, error=problem)
        if restarts.crashes < MAX_CRASHES:
            job.set_problem(problem)
            return
        hint = f"see {job.log}, then submit the run again"
        error = f"run {job.name} crashed {MAX_CRASHES} times; {problem} ({hint})"
        job.end(Ending(submission=loop.submission, error=error))


def _problem_of(loop: RunningLoop) -> str:
    if loop.watch.hang:
        return f"{loop.child.name} {loop.watch.hang}"
    is_killed = loop.child.process.returncode == -signal.SIGKILL  # then the last line of its log is no cause
    return f"{loop.child.name} ended with SIGKILL" if is_killed else loop.child.ended()


def _kill(loop: int) -> None:
    """Kill the process of a loop, and those that it has started."""
    with suppress(ProcessLookupError, PermissionError):  # a Mac refuses if all have ended
        os.killpg(loop, signal.SIGKILL)


def _stop(loop: Child) -> None:
    loop.stop(STOPS_WITHIN_S)
    if loop.process.stdin:
        loop.process.stdin.close()


def _tell_sites_of_failure(job: Job) -> None:
    """A loop that has crashed or was refused has not told them. Their tasks stay, because the run can be resumed."""
    with suppress(QuorateError, OSError):
        ending, progress = job.ending(), job.progress()
        has_sites = progress and progress.experiment.sites
        if ending and ending.error and has_sites and not (own := settings.read()).bus.startswith("local:"):
            from quorate.infra.queues.redis_sent_tasks import RedisSentTasks  # noqa: PLC0415 (slow to import)

            RedisSentTasks(own.state_url, own.bus_url).withdraw(job.name, "failed", lambda _: False)
