"""What a site or a key holder tells its owner about runs, in place of the log. Never imports torch."""

import time
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path

import structlog

from quorate.infra import logs, settings
from quorate.infra.state_store.state import StateStore
from quorate.infra.terminal.formatting import echo
from quorate.reports.site_news import ENDINGS, News, SiteNews
from quorate.schemas.errors import QuorateError
from quorate.schemas.privacy import MaskRequest
from quorate.workers.governance.run_states import RunNotice
from quorate.workers.governance.site_file import read_site_file

log = structlog.get_logger()


def choose_log_level(*, verbose: bool) -> None:
    """A terminal gets only the warnings and errors of this process and its children, unless more is asked for."""
    environment = settings.read()
    if verbose:
        settings.set_log_level("debug" if environment.log == "debug" else "info")
    elif not (logs.is_json(environment.log_json) or "log" in environment.model_fields_set):
        settings.set_log_level("warning")


def tell(news: News, *, only_log: bool = False) -> None:
    """Print a line, and add it to a JSON log. only_log: a program that reads that log takes all output for JSON."""
    is_json = logs.is_json(settings.read().log_json)
    if is_json:
        log.info("run news", run=news.run, state=news.state, text=news.text)
    if not (is_json and only_log):
        with suppress(OSError):  # the terminal may have been closed, but the work goes on
            echo(time.strftime("%Y-%m-%d %H:%M ") + news.text)


class SiteTeller:
    """Tells the news of the site in a file, each time that it is called. only_log: as in `tell`."""

    def __init__(self, file: Path, *, only_log: bool = False) -> None:
        """Raises ConfigError."""
        self._news = SiteNews(read_site_file(file).private)
        self._only_log = only_log

    def __call__(self) -> None:
        """Print what is new. A ledger that cannot be read fails the tasks, which say so."""
        with suppress(QuorateError, OSError):
            for news in self._news.look():
                tell(news, only_log=self._only_log)


class KeyHolderTeller:
    """Tells of the runs whose masks this key holder has summed since its start."""

    def __init__(self, state: StateStore, name: str, answer: Callable[[str, bytes], tuple[HTTPStatus, bytes]]) -> None:
        self._state = state
        self._name = name
        self._answer = answer
        self._is_paused: dict[str, bool] = {}

    def answer(self, path: str, body: bytes) -> tuple[HTTPStatus, bytes]:
        """Answer a request, and tell if it is the first sum of its run."""
        status, data = self._answer(path, body)
        if (path, status) == ("sum", HTTPStatus.OK):
            run = MaskRequest.model_validate_json(body).terms.run
            if run not in self._is_paused:
                tell(News(run, "running", f"Run {run} uses this key holder; keep it running."))
                self._is_paused[run] = False
        return status, data

    def look(self) -> None:
        """Tell which of these runs have paused, gone on or ended. Raises StoreError."""
        known = dict(self._is_paused)  # first, so that the notice is not older than the sums
        notice = RunNotice.read(self._state, self._name)
        for run, was_paused in known.items():
            if (ending := notice.ending(run)) in ENDINGS:
                del self._is_paused[run]
                tell(News(run, ending, f"Run {run} {ENDINGS[ending]}."))
            elif notice.is_paused(run) and not was_paused:
                self._is_paused[run] = True
                tell(News(run, "paused", f"Run {run} has paused; keep this key holder running."))
            elif was_paused and not notice.is_paused(run):
                self._is_paused[run] = False
                tell(News(run, "running", f"Run {run} goes on."))
