"""Writes pages. Imports the libraries for plots only when it is called."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.infra.disk.files import os_errors, write_whole
from quorate.infra.settings import require_extra
from quorate.orchestrator.storage.run_folder import FOLDER
from quorate.reports import run_document
from quorate.reports.attachments import attached_to
from quorate.reports.document import BRIEF
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.comparison import Comparison
from quorate.schemas.from_events.short_names import short_names_in, shortened
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event

if TYPE_CHECKING:
    from quorate.reports.html.pictures import Picture


def write_page(
    timeline: RunTimeline, events: Sequence[Event], path: Path, pictures: "Sequence[Picture]" = (),
    folder: Path | None = None,
) -> None:  # fmt: skip
    """Write the page of a run. Raises ConfigError if a library is missing, or if the file cannot be written."""
    _write(page_text(timeline, events, pictures, folder), path)


def page_text(
    timeline: RunTimeline, events: Sequence[Event], pictures: "Sequence[Picture]" = (), folder: Path | None = None
) -> str:
    """The page of a run. folder: the run's, if that is not in `runs/`. Raises ConfigError if a library is missing."""
    require_extra("a page", "jinja2", "matplotlib")
    from quorate.reports.html import data, page  # noqa: PLC0415

    timeline, events = shortened((timeline, list(events)), short_names_in(events))
    return page.render(data.page_data(timeline, events), pictures, attached_to(folder or FOLDER / timeline.run))


def notebook_text(report: Report, events: Sequence[Event], folder: Path) -> str:
    """The document of a run as a part of a page, without plots and folded tables."""
    from quorate.reports.html.templates import template  # noqa: PLC0415

    report, events = shortened((report, list(events)), short_names_in(events))
    document = run_document.of_run(report, events, BRIEF, attached_to(folder))
    return template("notebook.html").render(document=document)


def write_comparison(comparison: Comparison, journals: Mapping[str, Sequence[Event]], path: Path) -> None:
    """Write the page of several runs. Raises ConfigError like `write_page`."""
    require_extra("a page", "jinja2", "matplotlib")
    from quorate.reports.html import comparison_page  # noqa: PLC0415

    _write(comparison_page.render(comparison, journals), path)


def _write(text: str, path: Path) -> None:
    with os_errors(ConfigError, f"cannot write {path}"):
        write_whole(path, text.encode(errors="replace"))
        path.chmod(0o644)  # for others to read
