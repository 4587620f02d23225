"""Says which owners and classes a run cannot test, why, and what helps. `quorate check` says the same beforehand."""

from collections.abc import Collection, Iterable, Iterator

from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.report import Report
from quorate.schemas.scores.untested import Cause, Untested

_MOST_NAMED = 4
_MORE_GROUPS = "add images of other patients or groups"

CAUSES: dict[Cause, tuple[str, str]] = {
    "few": (
        "there are too few images or groups to set one aside",
        f"{_MORE_GROUPS}, set use_all_labels: true with logistic, or in a simulation use fewer owners",
    ),
    "given": ("the split that the data give has none", "mark some images as test, or give no split"),
    "privacy": ("with privacy, chance decides the part of each image or group, and drew none", _MORE_GROUPS),
    "start_from": (
        "the model of start_from has learned from every image or from its group",
        "leave out start_from, or add images of new patients or groups",
    ),
    "learned": (
        "the model learns from the groups or copies of all images that were meant for the test",
        "hold out other patients, or give no split",
    ),
    "unknown": (
        "a site keeps its few test images private, there are too few images or groups, a given split has none, or an "
        "earlier model has learned from all",
        "label images of new patients or groups for the test",
    ),
}
"""Why there is no test image, and the cure."""

_ALL_CHOSEN = "a model chose all labelled images, so they only train (label more: a fifth of each batch is random)"

_GAPS = {
    "one_fold": (
        "has all its images in one fold (those of one patient, for example), so the model that tests them never saw "
        "it, which tends to lower the score",
        _MORE_GROUPS,
    ),
    "without_training": (
        "has test images but no training images in this run, which tends to lower the score",
        "add training images",
    ),
    "without_test": ("lacks test images, so the score says nothing about it", f"{_MORE_GROUPS}, or mark some as test"),
}
"""The same for classes, by the field of `Untested`, with the effect on the score."""


def untested_in(evaluations: Evaluations) -> Untested | None:
    """Return what a run cannot test; None if there is nothing."""
    tests = evaluations.tests.values()
    clients = [name for name, split in evaluations.clients.items() if split.get("test") == 0]
    held_out = [name for test in tests if test.gaps for name in test.gaps.owners if name in evaluations.held_out]
    scored = (name for name, images in evaluations.examples.items() if images)
    owners = {*clients, *held_out} - {*evaluations.cross_validated, *scored}
    is_complete = evaluations.tests.keys() >= set(map(evaluations.site_of, evaluations.clients))
    classes = evaluations.classes if is_complete and not evaluations.spec.get("all_images") else ()
    found = Untested.of(tests, classes, dict.fromkeys(sorted(owners), "unknown"))
    return found if found != Untested() else None


def has_no_test(report: Report) -> bool:
    """Whether none of the owners that train has a test image."""
    owners = report.accuracy.final.keys()
    return bool(report.untested and owners and owners <= report.untested.owners.keys())


def sentences(report: Report) -> Iterator[str]:
    """Yield those of a report, without the classes that its other sections name for the same reason."""
    if (untested := report.untested) is None:
        return
    yield from of_owners(untested, has_captions=report.objective == "captions")
    if not has_no_test(report):
        named = {c.name for c in report.ranking.labels if not c.images} if report.ranking else set()
        named |= set(report.change.untested) if report.change and not report.ranking else set()
        others = tuple(name for name in untested.without_test if name not in named)
        noun = "label" if report.objective == "multi_label" else "class"
        yield from of_classes(untested.model_copy(update={"without_test": others}), noun)


def marked(name: str, unlearned: Collection[str]) -> str:
    """Return the name of a class for a table of scores, with a mark if its score says nothing about the model."""
    return f"{name} *" if name in unlearned else name


def legend(names: Iterable[str], unlearned: Collection[str]) -> str:
    """Return the end of the title of a table with these classes, if one of them is marked."""
    return " (* cannot be tested)" if any(name in unlearned for name in names) else ""


def of_owners(untested: Untested, *, for_site: bool = False, has_captions: bool = False) -> Iterator[str]:
    """Yield a sentence for each cause. for_site: the reader can change the images, but not the experiment."""
    if untested.chosen:
        yield f"no test image, and so no score, at {listed(untested.chosen, _MOST_NAMED)}: {_ALL_CHOSEN}"
    for cause, (reason, usual_cure) in CAUSES.items():
        cure = usual_cure
        if cause == "few" and (for_site or has_captions):
            cure = _MORE_GROUPS if for_site else f"{_MORE_GROUPS}, or in a simulation use fewer owners"
        if names := [name for name, own in untested.owners.items() if own == cause and name not in untested.chosen]:
            yield f"no test image, and so no score, at {listed(names, _MOST_NAMED)}: {reason} ({cure})"


def of_classes(untested: Untested, noun: str) -> Iterator[str]:
    """Yield a sentence for each kind of gap, with its effect on the score. noun: `class` or `label`."""
    for field, (reason, cure) in _GAPS.items():
        if names := getattr(untested, field):
            subject = f"{counted(len(names), noun)} ({listed(names, _MOST_NAMED)})"
            subject, each = (subject, "each") if len(names) > 1 else (f"the {noun} {listed(names)}", "it")
            yield f"{subject} cannot be tested: {each} {reason} ({cure})"
