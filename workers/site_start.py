"""Starts the worker of a site. It shows the policy first, and waits while the owner has to choose or to confirm."""

import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import click
import structlog

from quorate.infra import settings
from quorate.infra.runtime import connect_worker, worker_key
from quorate.infra.sites.events import HEARTBEAT_S, EventWriter
from quorate.infra.terminal.formatting import path_text, plain, print_warning
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import ConfigError, LedgerError, LedgerOutOfDate
from quorate.schemas.experiment import SiteData
from quorate.workers.execution.heartbeat import repeating
from quorate.workers.governance.disk_reports import reporting_disk
from quorate.workers.governance.last_start import LastStart
from quorate.workers.governance.site_file import SITE_FILE, read_site_file
from quorate.workers.governance.summary import policy_rules
from quorate.workers.governance.tally import Shortfall, Witness

POLL_S = 1.0

log = structlog.get_logger()


class SiteStart:
    """One start of a site. as_log: write events of the log, for a program that reads every line as JSON."""

    def __init__(self, name: str, file: Path, *, as_log: bool = False) -> None:
        self._name = name
        self._file = file
        self._as_log = as_log
        self._record = LastStart(name, file.parent, settings.read().cache)
        self._shown: SiteData | None = None
        self._looked: tuple[SiteData, str] | None = None
        self._was_stopped = False

    def show(self, *, with_policy: bool = True) -> None:
        """Print the policy, unless it was printed for the same file already, or still waits for its owner's answer."""
        with suppress(ConfigError):  # the worker refuses to start, and says why
            site = read_site_file(self._file)
            if site != self._shown and with_policy and not (self._record.lacks_choice(site) or self._look(site)):
                self._print_policy(site)
            self._shown = site

    def work(self, worker: Callable[..., int], on_look: Callable[[], None] = lambda: None) -> int:
        """Run the worker, which takes the arguments of `celery_worker.main`, and return its exit status.

        Raises ConfigError, LedgerError.
        """
        while True:
            with suppress(LedgerOutOfDate):  # only a worker that is starting finds that out, and the owner is asked
                return self._work(self._wait_for_owner(), worker, on_look)

    def _work(self, site: SiteData, worker: Callable[..., int], on_look: Callable[[], None]) -> int:
        shortfall = Shortfall(site)

        def look() -> None:
            self._stop_if_weakened(shortfall)
            on_look()

        self._remember(site)
        with reporting_disk(self._name, site.private):
            status = worker(pool=False, site=self._name, data=self._file, on_look=look)
        with suppress(ConfigError, LedgerError, OSError):
            self._record.follow_ledger(read_site_file(self._file))
        return status or int(self._was_stopped)

    def _wait_for_owner(self) -> SiteData:
        """Return the site once nothing is left to ask. A service that exited instead would be restarted for ever."""
        said = ""
        with ExitStack() as waiting:
            while question := self._question(site := read_site_file(self._file)) or self._look(site):
                if not said:
                    waiting.enter_context(self._telling_coordinator(site))
                if question != said:
                    self._warn(said := question)
                time.sleep(POLL_S)
        self.show()
        return site

    def _question(self, site: SiteData) -> str:
        """What the owner has to do first; empty if nothing. A terminal is asked at once."""
        file = path_text(self._file)
        if self._record.lacks_choice(site):
            return advise(
                "{} waits until its owner chooses a protection: noise, masks or none. Set policy.protection in {} or in"
                " Helm's values, or PROTECTION for Compose, or start it with `{}`",
                self._name, file, Command("join", Flag("protection", "LEVEL")),
            )  # fmt: skip
        changes = "; ".join(self._record.weakenings(site))
        if not changes:
            return ""
        problem = f"{self._name} protects less than at its last start: {changes}"
        if sys.stdin and sys.stdin.isatty() and sys.stderr.isatty() and not self._as_log:
            self._confirm(site, problem)
            return ""
        data = Flag("data", self._file) if self._file != SITE_FILE else ""
        command = Command("approve", Flag("changes"), self._name, data)
        return advise("{}. It waits until its owner undoes that, or confirms it with `{}`", problem, command)

    def _look(self, site: SiteData) -> str:
        """What the owner has to answer about look-alikes. The images are read once for each state of the file."""
        from quorate.workers.privacy.look_alike_question import open_question  # noqa: PLC0415

        if self._looked is None or self._looked[0] != site:
            self._looked = site, open_question(self._file, settings.read().cache)
        question = self._looked[1]
        return question and advise("{} waits for its owner, because {}", self._name, question)

    def _confirm(self, site: SiteData, problem: str) -> None:
        print_warning(problem)
        if not click.confirm("Start anyway?", err=True):
            raise ConfigError(f"{self._name} has not started", hint="undo that change, and start it again")

    @contextmanager
    def _telling_coordinator(self, site: SiteData) -> Iterator[None]:
        """Only a site with a key has an inbox there. It also fetches its tally, so that one confirmation suffices."""
        if worker_key(self._name) is None:
            yield
            return
        events = EventWriter(settings.read().state_url, self._name, "waiting", "")

        def tell() -> None:
            events.send("worker-offline", waits_for_owner=True)
            _, state = connect_worker(settings.read(), self._name)
            Witness(state, self._name, site, is_confined=True).compare()

        with repeating(tell, HEARTBEAT_S):
            yield

    def _remember(self, site: SiteData) -> None:
        try:
            self._record.accept(site)
        except OSError as e:
            cure = "let the site write to its folder or to QUORATE_CACHE"
            self._warn(f"cannot write {e.filename}: {e.strerror}. A weaker policy would go unnoticed, so {cure}")

    def _stop_if_weakened(self, shortfall: Shortfall) -> None:
        """A new child process would read the weaker file, or take a new ledger for an unspent budget."""
        with suppress(ConfigError, LedgerError, OSError):  # such a file or ledger fails the tasks
            changes = self._record.follow_ledger(read_site_file(self._file)) or shortfall.in_words()
            if changes and not self._was_stopped:
                self._was_stopped = True
                self._warn(f"{self._name} stops, and asks its owner at its next start: {'; '.join(changes)}")
                os.kill(os.getpid(), signal.SIGTERM)

    def _print_policy(self, site: SiteData) -> None:
        if self._as_log:
            log.info("policy", rules=policy_rules(site))
        else:
            click.echo(plain(f"Policy: {policy_rules(site)}."))

    def _warn(self, problem: str) -> None:
        if self._as_log:
            log.warning("check the policy", problem=spelled(problem))
        else:
            print_warning(problem)
