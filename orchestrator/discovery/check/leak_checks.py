"""Warns of copies and groups that make a test look better than it is, and of pictures with two classes."""

import json
import os
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np

from quorate.orchestrator.discovery.propose.groups import named_rules
from quorate.orchestrator.formatting import counted, path_text
from quorate.workers.data.images import Images
from quorate.workers.data.owners import Owner, Owners
from quorate.workers.data.train_test_overlap import copy_keys, find_overlap, find_shared_groups


def leak_warnings(owners: Owners) -> Iterator[str]:
    """The warnings for these owners and their split. They name files, so they must stay on this machine."""
    everyone = list((owners.clients | owners.held_out).values())
    yield from _copies(everyone)
    if any(owner.images.is_pinned for owner in everyone):
        return
    yield from _groups(everyone)
    yield from _missed_groups(everyone)
    yield from _untested(owners)
    if owners.objective == "single_label":
        yield from _two_classes(everyone)


def _shown(path: Path) -> str:
    """A path without the current folder, so that a line of a terminal holds it."""
    return path_text(path).removeprefix(f"{Path.cwd()}{os.sep}")


def _copies(owners: Sequence[Owner]) -> Iterator[str]:
    if pairs := list(find_overlap(owners)):
        tested, trained = map(_shown, pairs[0])
        yield (
            f"trained on and tested on: {counted(len(pairs), 'image')}, such as {tested}, a copy of {trained}; "
            "the accuracy will look better than it is (remove the copies, or let Quorate make a stratified split)"
        )


def _groups(owners: Sequence[Owner], how: str = "") -> Iterator[str]:
    if pairs := list(find_shared_groups(owners)):
        tested, trained = map(_shown, pairs[0])
        yield (
            f"groups on both sides of the split that the data give: {counted(len(pairs), 'test image')}, such as "
            f"{tested}, of the same group as {trained}; the accuracy will look better than it is "
            f"(move each group to one side, or let Quorate make the split{how})"
        )


def _missed_groups(owners: Sequence[Owner]) -> Iterator[str]:
    """The groups that `quorate init` would preselect by the paths, for a file that was written without it."""
    own = [owner.images for owner in owners]
    images = Images(
        paths=[path.absolute() for images in own for path in images.paths],
        labels=np.concatenate([images.labels for images in own]),
        domains=tuple(domain for images in own for domain in images.domains),
        classes=own[0].classes,
        groups=tuple(key for images in own for key in images.copies),  # these stay together anyway
    )
    if not any(images.groups for images in own) and (rules := named_rules(images)):
        yield (
            "the names suggest groups, whose images may be both trained and tested on "
            f"(to keep them together, set `groups: {json.dumps(rules, ensure_ascii=False)}` in data.params)"
        )


def _untested(owners: Owners) -> Iterator[str]:
    for name, owner in owners.held_out.items():
        if count := len(owner.images) - len(owner.parts.test):
            yield f"{name}: the test leaves out {counted(count, 'image')} whose copies or groups owners learn from"


def _two_classes(owners: Sequence[Owner]) -> Iterator[str]:
    pictures = defaultdict[str, dict[str, Path]](dict)
    for images in (owner.images for owner in owners):
        for key, label, path in zip(copy_keys(images), images.labels.tolist(), images.paths, strict=True):
            pictures[key].setdefault(images.classes[label], path)
    if found := [list(files.items()) for files in pictures.values() if len(files) > 1]:
        one, other = (f"{_shown(path)} ({name})" for name, path in found[0][:2])
        yield f"in two classes: {counted(len(found), 'picture')}, such as {one} and {other} (keep the right one)"
