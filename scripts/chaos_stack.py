"""The stack for `scripts.chaos`, and the runs on it: starts them, resumes them, and checks them at their end."""

import dataclasses
import shutil
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from quorate.infra.local.local_servers import start_s3
from quorate.infra.runtime import Runtime
from quorate.orchestrator.audit.auditor import audit
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.errors import QuorateError
from tests.stack.field import Field, resolved
from tests.stack.processes import Process
from tests.support import embedded

SYNCHRONOUS = {"in_flight": 4, "quorum": 4, "floor": 4, "grace_s": 0, "deadline_s": 20, "max_staleness": 0}
ASYNCHRONOUS = {"in_flight": 3, "quorum": 2, "floor": 1, "grace_s": 0, "deadline_s": 20, "max_staleness": 3,
                "refill": "at_arrival"}  # fmt: skip
MANY = {"retries": 1000}
"""Effectively no limit, because lost updates are expected here."""
WORKERS = 3
UNREACHED = "right?)"
"""The end of the message of an orchestrator that cannot reach a server at its start. It is started again."""


class Storage:
    """A SeaweedFS that can be killed, and started again on the same port with its data."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.server = folder, start_s3(folder)

    def kill(self) -> None:
        """Send SIGKILL."""
        self.server.child.process.kill()
        self.server.child.process.wait()

    def start(self) -> None:
        """Start it again with the data that it has kept."""
        port = urlsplit(self.server.url).port
        self.server = start_s3(self.folder, port=port, secret=self.server.secret_key)


@dataclass
class RunSeries:
    """Runs of one kind, one after the other. sha256: of the adapter that each must end in, if that is known.

    alive: the orchestrators of each run; there can be two. signalled: processes that were told to end.
    """

    field: Field
    runtime: Runtime
    name: str
    changes: dict[str, Any]
    sha256: str | None = None
    number: int = 0
    committed: int = 0
    judged: int = 0
    before: int = 0
    alive: dict[str, list[Process]] = dataclasses.field(default_factory=lambda: defaultdict(list))
    signalled: list[Process] = dataclasses.field(default_factory=list)
    violations: list[str] = dataclasses.field(default_factory=list)

    @property
    def run(self) -> str:
        """The current run."""
        return f"{self.name}-{self.number:03}"

    @property
    def mine(self) -> list[Process]:
        """The orchestrators of the current run."""
        return self.alive[self.run]

    def begin(self) -> None:
        """Start the next run."""
        self.number, self.before = self.number + 1, self.committed
        self.mine.append(self.field.run(self.run, **self.changes))

    def resume(self) -> None:
        """Start another orchestrator, which takes over the current run, or begins it if it does not exist yet."""
        known = next(self.runtime.blobs.keys(keys.experiment(self.run)), None) is not None
        self.mine.append(self.field.resume(self.run) if known else self.field.run(self.run, **self.changes))

    def look(self) -> None:
        """Handle orchestrators that have ended, check a run that is over and start the next one, and count versions."""
        for run, process in [(run, p) for run, those in self.alive.items() for p in those if p.child.ended()]:
            self.alive[run].remove(process)
            self._ended(run, process)
        if not self.mine:
            self.resume()
        found = list(self.runtime.blobs.keys(keys.versions(self.run)))
        self.committed = max(self.committed, self.before + len(found))

    def give_up(self, reason: str) -> None:
        """Stop the run, keep its state for debugging, and start the next one."""
        self.violations.append(f"{self.run}: {reason}")
        for process in self.mine:
            process.stop()
        self.mine.clear()
        self.begin()

    def _ended(self, run: str, process: Process) -> None:
        status, message = process.child.process.returncode, process.child.ended()
        if status == 0:
            if run == self.run:
                self._judge()
                self.begin()
        elif process not in self.signalled and status != 3 and not self._may_not_begin(run, message):
            self.violations.append(f"{run}: {process.child.ended()}")

    def _may_not_begin(self, run: str, message: str) -> bool:
        """Whether a new run ended because a store is down. An existing run would wait."""
        begun = next(self.runtime.blobs.keys(keys.experiment(run)), None) is not None
        return not begun and UNREACHED in message

    def _judge(self) -> None:
        """Check the run that has ended."""
        report = self.field.outcome(self.run).report
        self.judged += 1
        self.committed = self.before + report.version + 1
        violations = list(audit(Commits(self.run, self.runtime.blobs)).violations)
        if report.status != "finished":
            violations.append(f"ended as {report.status}: {report.reason}")
        if self.sha256 not in (None, report.adapter_sha256):
            violations.append(f"ended in {report.adapter_sha256}, and should in {self.sha256}")
        self.violations += [f"{self.run}: {what}" for what in violations]


class ChaosStack:
    """Valkey, S3, workers and two series of runs. versions: of each synchronous run and of each asynchronous one."""

    def __init__(self, folder: Path, versions: tuple[int, int]) -> None:
        self.folder = folder
        self.storage = Storage(folder / "s3")
        self.field = Field(self.storage.server, folder)
        runtime = self.field.runtime
        method = {"name": "scripts.slow_fedclip:SlowFedClip", "params": {"longest_s": 0.4}}
        shared: dict[str, Any] = {"method": method, "evaluate": {"every": 3, "final": True}}
        one = shared | {"versions": versions[0], "rounds": {**SYNCHRONOUS, **MANY}}
        other = shared | {"versions": versions[1], "rounds": {**ASYNCHRONOUS, **MANY}}
        self.series = [
            RunSeries(self.field, runtime, "synchronous", one, self._undisturbed(one)),
            RunSeries(self.field, runtime, "asynchronous", other),
        ]

    def open(self) -> None:
        """Start the workers and the first runs."""
        self.field.staff(WORKERS)
        for runs in self.series:
            runs.begin()

    def close(self) -> None:
        """Stop everything."""
        self.field.close()
        self.storage.server.child.stop()

    def workers(self) -> list[Process]:
        """The running workers."""
        return [p for p in self.field.processes if p.child.name.startswith("worker") and not p.child.ended()]

    def look(self) -> None:
        """Update every series, if the servers answer."""
        for runs in self.series:
            try:
                runs.look()
            except QuorateError:
                continue
            except AssertionError as e:
                runs.give_up(str(e))

    def _undisturbed(self, changes: dict[str, Any]) -> str | None:
        """The hash of the synchronous run's adapter, computed in one process without servers."""
        asked = resolved(self.field.experiment("undisturbed", **changes))
        quick = asked.method.model_copy(update={"params": {"longest_s": 0.0}})
        folder = self.folder / "undisturbed"
        outcome = embedded.run(asked.model_copy(update={"method": quick}), folder)
        shutil.rmtree(folder)
        return outcome.report.adapter_sha256
