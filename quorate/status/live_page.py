"""The live page of a federation, and the reports to which it leads (docs/operations.md).

Names and reasons come from sites. The template escapes them, and the page's content security policy lets only our own
script run, which may only ask the page's server.
"""

import re
import threading
import time
from base64 import b64encode
from functools import partial
from hashlib import sha256
from importlib import resources

from markupsafe import Markup, escape

from quorate.infra.settings import Settings
from quorate.infra.terminal import formatting
from quorate.orchestrator.monitoring.time_left import time_left_of
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.outcome.pace import task_time
from quorate.orchestrator.storage.keys import valid_run_name
from quorate.reports import timeline_text
from quorate.reports.html import templates
from quorate.reports.html.file import page_text
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.errors import ConfigError, QuorateError, SettingsError
from quorate.schemas.site_terms import remarks
from quorate.status import grid, run_rows, site_rows
from quorate.status.curve import curve_of
from quorate.status.snapshot import CURES, Snapshot, Snapshots

STALE_S = 10.0
"""From this age on, the page says that its data are old."""

_SCRIPT = resources.files(templates.__package__).joinpath("live.js").read_text(encoding="utf-8")


def _with_code(text: str) -> Markup:
    """The text, escaped, with commands in a fixed font instead of backticks."""
    return Markup(re.sub("`([^`]+)`", r"<code>\1</code>", str(escape(text))))


_TEMPLATE = templates.template(
    "live.html", ago=formatting.ago, one_line=formatting.one_line, listed=formatting.listed, with_code=_with_code
)


class LivePage:
    """The pages of the coordinator in this folder. Any thread may call its methods."""

    def __init__(self, settings: Settings) -> None:
        self._settings, self._snapshots = settings, Snapshots(settings)
        self._plotting = threading.Lock()  # matplotlib's settings are global

    def render(self) -> str:
        """The live page."""
        return render(self._snapshots.latest(), time.time())

    def report(self, run: str) -> str:
        """The page that `quorate report --html` writes. Raises ConfigError if there is no such run, BlobError."""
        catalog, name = RunCatalog(self._settings), valid_run_name(run)
        timeline, events = catalog.timeline(name), catalog.events(name)
        with self._plotting:
            return page_text(timeline, events)

    def has_ended(self, run: str) -> bool:
        """Whether a run has ended or was deleted. False if the stores do not say."""
        try:
            return RunCatalog(self._settings).has_ended(valid_run_name(run))
        except QuorateError as e:
            return isinstance(e, ConfigError) and not isinstance(e, SettingsError)


def render(snapshot: Snapshot, now: float) -> str:
    """The page of a snapshot. now: Unix seconds."""
    sites = sorted(snapshot.sites, key=lambda site: site.state == "online")
    waits = [detail.run.waiting for detail in snapshot.details if detail.run.waiting]
    doing = {site: work for waiting in waits for site, work in waiting.doing.items()}
    return _TEMPLATE.render(
        snapshot=snapshot,
        is_stale=snapshot.at is not None and now - snapshot.at > STALE_S,
        waits={d.run.run: d.run.waiting for d in snapshot.details if d.run.waiting and d.run.waiting.line()},
        scored_version=timeline_text.scored_version,
        not_counting=not_counting,
        time_left=partial(time_left_of, now=now),
        task_time=task_time,
        curve_of=curve_of,
        run_head=run_rows.HEAD,
        run_cells=run_rows.cells,
        footnotes=list(run_rows.score_notes(snapshot.rows)),
        site_head=site_rows.with_work((*site_rows.HEAD, "model"), "doing"),
        sites=[site_rows.with_work(site_rows.cells_with_model(site), doing.get(site.name, "-")) for site in sites],
        site_remarks=list(remarks(snapshot.terms)),
        failed=[row.run.run for row in snapshot.rows if row.run.status == "failed"],
        offline=[site.name for site in sites if site.state == "offline"],
        absent={site.name: site.state for site in sites if site.state in CURES},
        meanings=grid.MEANINGS,
        unfolded=grid.UNFOLDED,
        script=Markup(_SCRIPT),
        digest=b64encode(sha256(_SCRIPT.encode()).digest()).decode(),
    )
