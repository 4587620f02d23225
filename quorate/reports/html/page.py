"""Renders a run as one HTML page that needs no script, no network and no other file.

Names and reasons come from workers. The template escapes them, and the page's content security policy stops a browser
from loading or running anything.
"""

from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import yaml
from jinja2 import Template
from markupsafe import Markup

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome import private_scores
from quorate.orchestrator.outcome._sentences import Detail
from quorate.orchestrator.outcome.absences import not_counting
from quorate.reports import _sections, retrieval
from quorate.reports._sections import Section
from quorate.reports.html import run_tables, templates
from quorate.reports.html.charts import NAMED, charts
from quorate.reports.html.confusion import matrix
from quorate.reports.html.data import PageData
from quorate.reports.html.pictures import Picture
from quorate.schemas.causes import Stop
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.events import StartedEvent
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.protection import about_levels
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.method_profile import profile_of
from quorate.schemas.objective import ACCURACY
from quorate.schemas.privacy import unit_word
from quorate.schemas.scores.class_scores import ranking_scores

ROWS = 200
"""The most owners or versions in a table."""
CLASSES = 15
"""Classes in the table that is open."""
HELD_OUT = 4
"""Held-out owners at the top of the page."""
_WARNINGS = 20
NOTE_LENGTH = 120
"""The most characters of a note. Longer lists of names become a count."""
_WORRIES = ("early", "review", "missing", "untested", "trust", "failures", "long", "pace")
"""The sections that stand right below the scores."""


def template(name: str) -> Template:
    """A template with the filters for the figures of a run."""
    return templates.template(name, seconds=run_tables.seconds, moment=_moment, unit_word=unit_word)


def render(data: PageData, pictures: Sequence[Picture] = ()) -> str:
    """The page: the result first, and last, folded, how the rounds went. The same data give the same text."""
    report, experiment = data.timeline.report, data.started.get("experiment", {})
    room = _sections.Room(ROWS, is_wide=True)
    labels = _sections.labels(data.ranking, room, report.unlearned if report else ())
    sections = [s for s in _sections.sections(report, room) if s.key != labels.key] if report else []
    background = [s for s in sections if s.key in ("folds", "review-unknown") or not (s.sentences or s.table)]
    plots = {name: Markup(svg) for name, svg in charts(data).items()}  # safe: matplotlib escapes names
    return template("run.html").render(
        data=data,
        timeline=data.timeline,
        experiment=experiment,
        standing=_standing(data, experiment),
        protection=data.timeline.protection or StartedEvent(experiment=experiment).protection,
        levels=about_levels(experiment, report.levels if report else {}, most=None),
        scores=[(name, before, after) for name, before, after in _scores(data) if (before, after) != (None, None)],
        meaning=_meaning(data, experiment),
        is_fitted_to_validation=profile_of(experiment.get("method", {}).get("name", "")).sums_validation_images,
        noisy=private_scores.headline(report.noisy_scores) if report and report.noisy_scores else "",
        worries=[*_trouble(data.timeline, data.early), *(s for s in sections if _is_worry(s))],
        answers=[s for s in sections if not _is_worry(s) and s not in background],
        background=background,
        charts=plots,
        named=NAMED,
        partial=listed([str(version) for version in data.left_out]),
        not_counting=not_counting,
        labels=labels,
        classes=run_tables.classes(data),
        first_classes=CLASSES,
        matrix=matrix(data.classes, data.confusion) if data.confusion else None,
        pictures=pictures,
        ledger=run_tables.ledger(data, ROWS),
        causes=run_tables.causes(data, ROWS),
        versions=run_tables.versions(data, ROWS, NOTE_LENGTH),
        resolved=_yaml(experiment),
    )


def _is_worry(section: Section) -> bool:
    is_doubt = section.key in ("private", "visitors") and not all(
        isinstance(said, Detail) for said in section.sentences
    )
    return is_doubt or section.key in _WORRIES


def _standing(data: PageData, experiment: Mapping[str, Any]) -> str:
    """What was trained, and how far the run has come."""
    timeline, method = data.timeline, experiment.get("method", {}).get("name")
    parts = [
        counted(timeline.clients, "owner"),
        *([counted(len(data.classes), "label" if data.ranking else "class")] if data.classes else []),
    ]
    parts += [f"method {method}, seed {experiment.get('seed', '–')}"] if method else []
    end = f": {timeline.reason}" if timeline.cause == Stop.SETTLED else f" of {timeline.versions}"
    return f"{', '.join(parts)}; {timeline.status}, version {timeline.version}{end}"


def _meaning(data: PageData, experiment: Mapping[str, Any]) -> str:
    if data.retrieval:
        return f"The mean recall is that at 1, 5 and 10 in both directions. {retrieval.FEWER}."
    if data.ranking is None:
        return ACCURACY.get(experiment.get("objective", ""), "")
    low, high = percent(data.ranking.auc.low, ""), percent(data.ranking.auc.high)
    return f"The AUC is the mean over the labels, with a 95 % interval of {low} to {high}. Guessing gives 50 %."


def _trouble(timeline: RunTimeline, early: EarlyModel | None) -> list[Section]:
    """A section on an early end and on the warnings of the run, if there is something to say."""
    lines = []
    if timeline.status != "finished" or (timeline.reason and timeline.cause != Stop.SETTLED):
        ending = {"finished": "ended", "failed": "failed", "cancelled": "was cancelled"}.get(timeline.status)
        said = f"the run {ending} at" if ending else "the run has not finished: it is at"
        reason = f": {timeline.reason}" if timeline.reason else ""
        lines.append(f"{said} version {timeline.version} of {timeline.versions}{reason}")
    lines += _sections.warnings(timeline.report, _WARNINGS) if timeline.report else []
    lines += [str(early)] if early and not timeline.report else []
    return [Section("trouble", "The run", lines)] if lines else []


def _scores(data: PageData) -> Iterator[tuple[str, float | None, float | None]]:
    """The scores at the top of the page: their names, and their values before the training and after it."""
    accuracy = data.accuracy
    left_out = data.left_out.get(data.evaluated or 0, ())
    unscored, lacking = not_counting(left_out), not_counting([*left_out, *accuracy.only_final()])
    if data.ranking:
        yield f"AUC, mean{unscored}", data.ranking.zero_shot, data.ranking.auc.value
    elif found := data.retrieval:
        tests = {retrieval.among(found): found.main, retrieval.within(found): found.within_owners}
        for images, own in tests.items():
            yield f"mean recall {images}{unscored}", own.zero_shot.get("mean"), own.final["mean"].value
    else:
        yield f"accuracy{', mean' if len(accuracy.final) > 1 else ''}{lacking}", *accuracy.change()
    if (report := data.timeline.report) and report.overall and report.overall.is_mean_swayed:
        yield f"accuracy, all images{unscored}", report.overall.zero_shot, report.overall.accuracy.value
    if len(accuracy.final) > 1:
        yield f"worst owner{lacking}", *accuracy.change(min)
    for name, value in () if data.retrieval else ranking_scores(data.scores).items():
        yield name + unscored, ranking_scores(data.zero_shot_scores).get(name), value
    if data.classes and not data.ranking:
        yield f"F1, mean{unscored}", data.zero_shot_scores.f1, data.scores.f1
    for owner, held in list(accuracy.held_out.items())[:HELD_OUT]:
        yield f"{owner}, held out", held.zero_shot, held.final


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
