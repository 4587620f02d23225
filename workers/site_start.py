"""Starts the worker of a site: shows its policy first, and warns if it demands less than at the last start."""

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import click
import structlog

from quorate.infra import settings
from quorate.infra.terminal.formatting import path_text, plain, print_warning
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import SiteData
from quorate.workers.governance.demands import Demands, weakened
from quorate.workers.governance.last_start import LastStart
from quorate.workers.governance.site_file import read_site_file
from quorate.workers.governance.summary import policy_rules

log = structlog.get_logger()


class SiteStart:
    """One start of a site. Its warnings come again at each start, until a worker has run and was stopped in order.

    as_log: write events of the log, for a program that reads every line as JSON.
    """

    def __init__(self, name: str, file: Path, *, as_log: bool = False) -> None:
        self._name = name
        self._file = file
        self._as_log = as_log
        self._record = LastStart(name, file.parent, settings.read().cache)
        self._shown: SiteData | None = None

    def show(self, *, with_policy: bool = True) -> None:
        """Print the policy and the warnings, unless they were printed for the same file already."""
        try:
            site = read_site_file(self._file)
            demands = Demands.of(site, self._file.parent)
        except (ConfigError, OSError):
            return  # the worker refuses to start, and says why
        if site != self._shown:
            self._shown = site
            if with_policy:
                self._print_policy(site)
            self._compare(demands)

    def work(self, worker: Callable[..., int]) -> int:
        """Run the worker, which takes the arguments of `celery_worker.main`, and return its exit status."""
        self.show()  # the owner may have changed the file while the site was waiting
        status = worker(pool=False, site=self._name, data=self._file)
        if status == 0 and self._shown:
            with suppress(OSError):
                self._record.write([Demands.of(self._shown, self._file.parent)])
        return status

    def _compare(self, demands: Demands) -> None:
        name = path_text(self._file)
        try:
            starts = self._record.read()
        except (OSError, ValueError):
            self._warn(f"the record of the last start is damaged; check yourself that {name} has your whole policy")
            return
        changes = {key: change for earlier in starts for key, change in weakened(earlier, demands)}
        for key, change in changes.items():
            self._warn(f"{name} demands less than at the last start: {key} {change}")
        try:
            self._record.write([*(earlier for earlier in starts if earlier != demands), demands])
        except OSError as e:
            cure = "let the site write to its folder or to QUORATE_CACHE"
            self._warn(f"cannot write {e.filename}: {e.strerror}. A weaker policy would go unnoticed, so {cure}")

    def _print_policy(self, site: SiteData) -> None:
        if self._as_log:
            log.info("policy", rules=policy_rules(site))
        else:
            click.echo(plain(f"Policy: {policy_rules(site)}."))

    def _warn(self, problem: str) -> None:
        if self._as_log:
            log.warning("check the policy", problem=problem)
        else:
            print_warning(problem)
