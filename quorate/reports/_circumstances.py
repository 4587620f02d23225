"""The points of a run's first screen: what was trained, on whose images, whether joining helped, and the protection.

They are for a reader outside the field, so they use no term that they do not explain.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from quorate.data.multimaps import lists_by_key
from quorate.infra.terminal.formatting import counted, listed
from quorate.orchestrator.outcome._sentences import Detail
from quorate.orchestrator.outcome.summary import UP
from quorate.reports import _joining, _protection
from quorate.reports.document import Point
from quorate.schemas.events import ContinuedEvent, StartedEvent, first
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.label_origins import label_origins
from quorate.schemas.names import unknown_names
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event

_LONGEST_LIST = 44
"""Characters of a list of names. Those that do not fit are counted."""


def points(report: Report, events: Sequence[Event], evaluations: Evaluations) -> list[Point]:
    """Return them. A run with a single owner is not asked about joining."""
    started = first(events, StartedEvent)
    earlier = first(events, ContinuedEvent)
    has_updates = report.version or any(event.event in UP for event in events)
    if report.status in ("failed", "cancelled") and not has_updates:
        return [Point("Model:", "None was trained, and no owner sent anything to learn from.")]
    is_alone = len(evaluations.clients) == 1 and len(started.experiment.get("sites") or ()) < 2
    return [
        _model(report, evaluations, earlier.run or started.earlier),
        _point("Images:", _images(report, started, evaluations)),
        *([] if is_alone else [_point("Did joining help?", _joining.in_plain_words(report))]),
        _point("Protection:", _protection.in_plain_words(report, started, earlier)),
    ]


def _point(label: str, sentences: Iterable[str]) -> Point:
    """The sentences that are a `Detail` come last."""
    said = lists_by_key((isinstance(text, Detail), text) for text in sentences)
    return Point(label, " ".join(said.get(False, ())), " ".join(said.get(True, ())))


def _some(names: Sequence[str]) -> str:
    """As many as fit, in brackets after a space; empty if none does."""
    lists = (listed(names, most) for most in range(min(len(names), _LONGEST_LIST), 0, -1))
    return next((f" ({text})" for text in lists if len(text) <= _LONGEST_LIST), "")


def _model(report: Report, evaluations: Evaluations, earlier: str) -> Point:
    names = evaluations.classes
    task = {
        "single_label": f"It sorts images into {counted(len(names), 'class') if names else 'classes'}",
        "multi_label": f"It gives an image any of {counted(len(names), 'label') if names else 'its labels'}",
        "captions": "It matches images with texts",
    }[report.objective]
    said = [f"{task}{_some(names)}."]
    if backbone := _backbone(evaluations.experiment):
        said.append(Detail(f"It builds on a ready-made image model, whose name is {backbone!r}."))
    if earlier:
        said.append(f"It also holds what the earlier run {earlier} has learned.")
    return _point("Model:", said)


def _backbone(experiment: Mapping[str, Any]) -> str:
    """Its name, without its revision, or the path or the module that only this machine knows."""
    backbone = experiment.get("model", {}).get("backbone", {})
    params = backbone.get("params", {})
    name = str(params.get("repo") or params.get("model") or backbone.get("name", ""))
    return name.replace(":", "/").rpartition("/")[2].partition("@")[0]


def _images(report: Report, started: StartedEvent, evaluations: Evaluations) -> Iterator[str]:
    unheard = {absence.name for absence in report.missing if absence.never_counted}
    splits = {name: split for name, split in evaluations.clients.items() if name not in unheard}
    owners = counted(len(splits), "owner") + _some(list(splits))
    if started.site:
        lacking = report.early.lacks if report.early else ()
        sites = counted(len({*(started.experiment.get("sites") or ())} - {*lacking}), "site")
        yield f"The run had the images of {sites}. All figures are those of the site {started.site!r}."
    if not splits:
        yield "No owner has described its images."
    elif any("train" not in split for split in splits.values()):
        yield f"Those of {owners}. The sites do not tell how many they have, or how they chose them."
    else:
        images = sum(split.get(part, 0) for split in splits.values() for part in ("train", "val", "test"))
        yield f"{counted(images, 'image')} of {owners}."
        origins = label_origins(splits.values())
        yield Detail(origins.sentence() if origins else "How they were chosen is not on record.")
        yield from _held_back(report, evaluations)
        if report.untested and report.untested.owners:
            yield Detail(f"The run has no test of {listed(list(report.untested.owners), 3)}.")
        if report.cross_validated and report.version:
            yield Detail("They took turns to test, each while it was left out of the training.")


def _held_back(report: Report, evaluations: Evaluations) -> Iterator[str]:
    """A site at the level `masks` does not tell what it leaves out. A missing class or test is the only sign."""
    lacking = {site for site, test in evaluations.tests.items() if len(test.classes) < len(evaluations.classes)}
    lacking |= {evaluations.site_of(owner) for owner, split in evaluations.clients.items() if split.get("test") == 0}
    if sites := sorted(site for site in lacking if report.levels.get(site) == "masks"):
        why = "A site keeps back a class or a test with so few images that single ones could be recognised"
        yield Detail(f"{why}, so some may be left out at {listed(sites, 3)}.")
        known = [name for test in evaluations.tests.values() for name in test.classes]
        if known and not report.missing and (absent := unknown_names(evaluations.classes, known)):
            yield f"The run had no image of {listed(absent, 3)}."
