"""Renders a run as one HTML page that needs no script, no network and no other file.

Names and reasons come from workers. The template escapes them, and the page's content security policy stops a browser
from loading or running anything.
"""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import yaml
from jinja2 import Template
from markupsafe import Markup

from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.outcome.absences import not_counting
from quorate.protection.choice import recorded_protection
from quorate.reports import run_document
from quorate.reports.attachments import NOTHING, Attached
from quorate.reports.document import Room
from quorate.reports.html import run_tables, templates
from quorate.reports.html.charts import NAMED, charts
from quorate.reports.html.confusion import matrix
from quorate.reports.html.data import PageData
from quorate.reports.html.pictures import Picture
from quorate.schemas.causes import Stop
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.method_profile import profile_of

ROWS = 200
"""The most owners or versions in a table."""
NOTE_LENGTH = 120
"""The most characters of a note. Longer lists of names become a count."""


def template(name: str) -> Template:
    """A template with the filters for the figures of a run."""
    return templates.template(name, seconds=run_tables.seconds, moment=_moment)


def render(data: PageData, pictures: Sequence[Picture] = (), attached: Attached = NOTHING) -> str:
    """The page: the document first, and last, folded, how the rounds went. The same data give the same text."""
    report, experiment = data.timeline.report, data.started.get("experiment", {})
    room = Room(ROWS, is_wide=True)
    if report:
        document = run_document.of_run(report, data.events, room, attached)
    else:
        document = run_document.so_far(data.timeline, data.events, room, data.evaluated or 0)
    plots = {name: Markup(svg) for name, svg in charts(data).items()}  # safe: matplotlib escapes names
    if report and (report.headline.unstated == "near_copies" or run_document.has_only_untrained_scores(report)):
        plots = {name: svg for name, svg in plots.items() if name not in ("accuracy", "accuracy_of_owners")}
    profile = profile_of(experiment.get("method", {}).get("name", ""))
    return template("run.html").render(
        document=document,
        standing=_standing(data.timeline),
        data=data,
        timeline=data.timeline,
        experiment=experiment,
        is_fitted_to_validation=profile.sums_validation_images,
        is_summed=profile.sends_sums,
        equal_weights=recorded_protection(experiment).phrases.equal_weights,
        charts=plots,
        named=NAMED,
        partial=listed([str(version) for version in data.left_out]),
        not_counting=not_counting,
        matrix=matrix(data.classes, data.confusion) if data.confusion else None,
        pictures=pictures,
        ledger=run_tables.ledger(data, ROWS),
        causes=run_tables.causes(data, ROWS),
        versions=run_tables.versions(data, ROWS, NOTE_LENGTH),
        resolved=_yaml(experiment),
    )


def _standing(run: RunTimeline) -> str:
    """How far the run has come. One whose model has settled needed no more versions."""
    if run.cause == Stop.SETTLED:
        return f"finished, version {run.version}: more training hardly changed the model"
    if run.status == "finished" and run.reason:
        return f"ended at version {run.version} of {run.versions}: {run.reason}"
    return f"{run.status}, version {run.version} of {run.versions}"


def _moment(wall: float | None) -> str:
    """A Unix time in UTC, so that the page does not depend on the machine that makes it."""
    return "–" if wall is None else f"{datetime.fromtimestamp(wall, UTC):%Y-%m-%d %H:%M} UTC"


def _without_copies(data: Mapping[str, Any]) -> dict[str, Any]:
    """The section `data`, without the files that `quorate.train` has written, which mean nothing to its caller."""
    shown = dict(data)
    table = Path(str(data.get("params", {}).get("file", "")))
    if (table.parent.parent.name, table.name) == ("python", "items.csv"):
        shown |= {"name": "given to quorate.train", "params": {}}
    if data.get("test"):
        shown["test"] = _without_copies(data["test"])
    return shown


def _yaml(experiment: Mapping[str, Any]) -> str:
    """The experiment with its keys in the documented order. The journal sorts them."""
    known = {name: experiment[name] for name in Experiment.model_fields if name in experiment}
    shown = {**known, **experiment}
    if data := experiment.get("data"):
        shown["data"] = _without_copies(data)
    return yaml.safe_dump(shown, sort_keys=False, allow_unicode=True)
