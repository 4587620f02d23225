"""Adds the central test set of `data.test` to the owners' images, as a domain that is held out."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from quorate.data.findings import Finding
from quorate.data.images import NO_CLASS, Images, Indices, Part
from quorate.infra.terminal.formatting import listed
from quorate.schemas.errors import DataError
from quorate.schemas.names import matching_name, separator_variants
from quorate.schemas.objective import IN_WORDS
from quorate.schemas.scores.central_test import CENTRAL_TEST

MOST_NAMED = 5
TESTED: Part = "test"
SAME_NAMES = "give its classes the names that the owners use"


def with_central_test(owned: Images, test: Images) -> Images:
    """Return the owners' images, followed by those of the test. The test's own owners and split do not count.

    Raises DataError if a model of the owners' images cannot be scored on it.
    """
    test = in_terms_of(owned, test)
    count = len(test)
    images = replace(
        owned,
        paths=(*owned.paths, *test.paths),
        domains=(*owned.domains, *[CENTRAL_TEST] * count),
        clients=owned.clients and (*owned.clients, *[CENTRAL_TEST] * count),
        parts=owned.parts and (*owned.parts, *[TESTED] * count),
        names=owned.names and (*owned.names, *(test.names or map(str, test.paths))),
        groups=_joined(owned.groups, len(owned), test.groups, count, blank=""),
        corrected=_joined(owned.corrected, len(owned), test.corrected, count, blank=False),
        selection=_joined(owned.selection, len(owned), test.selection, count, blank=""),
        texts=(*owned.texts, *test.texts),
        contents=(),
        stamps=(),
        copies=(),
        skipped=(*owned.skipped, *test.skipped),
        ignored=owned.ignored + test.ignored,
    )
    return _with_labels(images, owned, test).with_findings(*doubts_about(test))


def in_terms_of(owned: Images, test: Images) -> Images:
    """Return the test with the owners' objective and their spelling of the classes. Raises DataError."""
    if (owned.objective, test.objective) == ("multi_label", "single_label"):
        texts = tuple((test.classes[label],) for label in test.labels.tolist())
        test = replace(test, objective="multi_label", texts=texts)
    if test.objective != owned.objective:
        message = (
            f"the central test set has {IN_WORDS[test.objective]}, but the owners have {IN_WORDS[owned.objective]}"
        )
        raise DataError(message, hint="give both the same form")
    if test.objective == "captions":
        return test
    names = _spellings([*test.classes, *test.recorded], [*owned.classes, *owned.recorded])
    new = [name for name in test.classes if names[name] not in owned.classes]
    if len(new) == len(test.classes):
        message = f"the owners have none of the classes of the central test set: {listed(new, MOST_NAMED)}"
        raise DataError(message, hint=f"{SAME_NAMES}: {listed(owned.classes, MOST_NAMED)}")
    text = f"only the central test set has {listed(new, MOST_NAMED)}, which no owner can teach the model"
    return _respelled(test, names).with_findings(*([Finding("only in the test", text, SAME_NAMES)] if new else []))


def doubts_about(test: Images) -> list[Finding]:
    """Return the warnings, and the notes on images that were left out."""
    return [own for own in test.findings if own.level != "note"]


def _spellings(names: Sequence[str], known: Sequence[str]) -> dict[str, str]:
    """Each name as the owners spell it, if they have it: `Oak_Tree` finds `oak tree`."""
    variants = {name: same for same in separator_variants([*names, *known]) for name in same}
    others = {name: next((own for own in variants.get(name, ()) if own in known), name) for name in names}
    return {name: matching_name(name, known) or others[name] for name in names}


def _respelled(images: Images, names: Mapping[str, str]) -> Images:
    def spelled(labels: Sequence[str]) -> tuple[str, ...]:
        return tuple(names.get(name, name) for name in labels)

    return replace(
        images,
        classes=spelled(images.classes),
        recorded=spelled(images.recorded),
        texts=tuple(map(spelled, images.texts)),
        unknown=tuple(map(spelled, images.unknown)),
    )


def _with_labels(images: Images, owned: Images, test: Images) -> Images:
    """The images with the classes of both. The owners' images keep the labels by which they are split."""
    classes = tuple(sorted({*owned.classes, *test.classes}))
    labels = [_renumbered(part, classes) for part in (owned, test)]
    images = replace(images, classes=classes, labels=np.concatenate(labels))
    if not (owned.recorded or test.recorded or owned.unknown or test.unknown):
        return images
    recorded = tuple(sorted({*classes, *owned.recorded, *test.recorded}))
    unknown = (*_unknown(owned, recorded), *_unknown(test, recorded))
    return replace(images, recorded=recorded, unknown=unknown if any(unknown) else ())


def _renumbered(images: Images, classes: Sequence[str]) -> Indices:
    numbers = np.array([*map(classes.index, images.classes), NO_CLASS], dtype=np.int64)
    return numbers[images.labels]  # NO_CLASS is -1, and so takes the last


def _unknown(images: Images, labels: Sequence[str]) -> list[tuple[str, ...]]:
    """The unknown labels of each image, with those that have no column in its table."""
    lacking = tuple(name for name in labels if images.recorded and name not in images.recorded)
    return [(*own, *lacking) for own in images.unknown or [()] * len(images)]


def _joined[T](first: Sequence[T], before: int, second: Sequence[T], after: int, *, blank: T) -> tuple[T, ...]:
    """The values of two sets of images with these sizes; empty if neither has any."""
    if not (first or second):
        return ()
    return (*(first or [blank] * before), *(second or [blank] * after))
