"""The points of a run's first screen: what was trained, on whose images, whether joining helped, and the protection.

They are for a reader outside the field, so they use no term that they do not explain.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from quorate.data.multimaps import lists_by_key
from quorate.infra.terminal.formatting import counted, listed
from quorate.orchestrator.outcome._sentences import Detail, has_interval, is_level
from quorate.orchestrator.outcome._topics import topics
from quorate.orchestrator.outcome.summary import UP
from quorate.reports.document import Point, sentence
from quorate.schemas.events import ContinuedEvent, StartedEvent, first
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.label_origins import label_origins
from quorate.schemas.names import joined, unknown_names
from quorate.schemas.policy import Level
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from quorate.schemas.scores._paired import Difference

_LONGEST_LIST = 44
"""Characters of a list of names. Those that do not fit are counted."""
_MOST_SITES = 8
_UNKNOWN = "Not on record."
_ONLY_MASKS = (
    "The owners' numbers were encrypted, so the coordinator could read only their total. That can still show whether "
    "an image was used, and its label."
)
_MEANING_OF_MASKS = "Masked means encrypted, so that the coordinator can read only a total over several owners."
_LEVELS: dict[Level, str] = {"noise": "noise", "masks": "encryption", "none": "none"}


def points(report: Report, events: Sequence[Event], evaluations: Evaluations) -> list[Point]:
    """Return them. A run with a single owner is not asked about joining."""
    started = first(events, StartedEvent)
    earlier = first(events, ContinuedEvent)
    has_updates = report.version or any(event.event in UP for event in events)
    if report.status in ("failed", "cancelled") and not has_updates:
        return [Point("Model:", "None was trained, because no owner sent anything to learn from.")]
    is_alone = len(evaluations.clients) == 1 and len(started.experiment.get("sites") or ()) < 2
    return [
        _model(report, evaluations, earlier.run or started.earlier),
        _point("Images:", _images(report, started, evaluations)),
        *([] if is_alone else [_point("Did joining help?", _joining(report))]),
        _point("Protection:", [*protection(report, started), *_newcomers(started, earlier)]),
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


def _joining(report: Report) -> Iterator[str]:
    """The answer on the owners' own images, and on the others' images. The rest only where their answer differs."""
    if report.headline.unstated == "near_copies":
        yield "Unknown, because the run has no score."
        return
    answers = [(topic, topic.joint.mean) for topic in topics(report) if topic.joint.mean and report.benefit]
    if not (answers and report.benefit):
        yield "Unknown: no owner's own model was compared with the joint one."
        return
    if report.benefit.baseline:
        yield f"The owners did not join; this is about the method {report.benefit.baseline}."
    (main, gain), *others = answers
    chance = ", which may be chance" if _answer(gain) == "Unclear" else ""
    yield f"{_answer(gain)} {main.words} ({_gain(gain, ' points against training alone')}{chance})."
    yield Detail("A point is one percent of the score, and ± gives the range that chance leaves open.")
    for topic, mean in others:
        if topic.key == "other_owners" or _answer(mean) != _answer(gain):
            yield f"{_answer(mean)} {topic.words} ({_gain(mean)})."
    for personal in (topic.personal.mean for topic, _ in answers if topic.personal and topic.personal.mean):
        if _answer(personal) != _answer(gain):
            yield f"{_answer(personal)} with a personal model for each owner ({_gain(personal)})."
    fewest = min(len(topic.joint.owners) for topic, _ in answers)
    owners = len(report.accuracy.final)
    if 0 < fewest < owners:
        yield f"Some of this covers only {fewest:,} of {owners:,} owners."


def _answer(mean: Difference) -> str:
    if mean.margin is None:
        return "Unknown"
    return {1: "Yes", -1: "It hurt", 0: "No difference" if is_level(mean) else "Unclear"}[mean.sign]


def _gain(mean: Difference, unit: str = "") -> str:
    margin = f" ± {100 * mean.margin:.1f}" if mean.margin is not None and has_interval(mean) else ""
    return f"{100 * mean.gain:+z.1f}{margin}{unit}"


def protection(report: Report, started: StartedEvent) -> Iterator[str]:
    """Yield what has left the owners, what hid it, and what each site had demanded."""
    experiment = started.experiment
    is_masked = experiment.get("secure_aggregation")
    has_noise = experiment.get("privacy")
    if not experiment:
        yield _UNKNOWN
    elif not experiment.get("sites"):
        yield "This was a simulation." if has_noise else "This simulation adds no noise. Real sites will, by default."
    elif "://" in str(experiment.get("method", {}).get("params")):
        yield "The sites sent their images to the services that the method names."
    else:
        yield "Each site that took part kept its images, and sent numbers computed from them."
    if has_noise:
        spent = f": {report.privacy}" if report.privacy else ""
        yield f"Added noise limits what the model reveals (differential privacy{spent})."
    started = started.with_split_numbers(report.split_numbers)
    if is_masked and not (has_noise or started.has_split_numbers or started.has_coarse_numbers):
        yield _ONLY_MASKS
        yield Detail("Scores were not encrypted.")
    elif promise := started.protection_in_words(with_budget=not report.privacy):
        yield sentence(promise)
        yield from [Detail(_MEANING_OF_MASKS)] if is_masked else []
    elif experiment.get("sites") and not has_noise:
        yield "Nothing hid these, so they can show the coordinator whether an image was used, and its label."
    if report.levels and report.version:
        sites = lists_by_key((level, site) for site, level in sorted(report.levels.items()))
        each = "; ".join(
            f"{word} at {joined(sites[level], _MOST_SITES)}" for level, word in _LEVELS.items() if level in sites
        )
        said = f"Each site set its protection: {each}. Nothing hides who took part, or when."
        yield said if len(sites) > 1 else Detail(said)


def _newcomers(started: StartedEvent, earlier: ContinuedEvent) -> Iterator[str]:
    """Without noise, the difference between the masked sums of two runs shows a site that only the later one has."""
    experiment = started.experiment
    before = next(iter(earlier.ancestors), None)
    has_exact_sums = experiment.get("secure_aggregation") and not experiment.get("privacy")
    new = [site for site in experiment.get("sites") or () if before and before.owners and not before.has_owner(site)]
    if has_exact_sums and new:
        yield f"The earlier run lacked {listed(new)}, which a comparison of the two runs' sums can expose."
