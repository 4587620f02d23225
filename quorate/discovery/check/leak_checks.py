"""Warns of copies and groups on both sides of the split, and of pictures with two classes."""

import json
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.shared_tests import shared_tests
from quorate.data.splitting.train_test_overlap import copy_keys, find_overlap, find_shared_groups
from quorate.data.train_test_split import predefined
from quorate.discovery.check.unused_tables import short_path
from quorate.discovery.options import NO_SPLIT
from quorate.discovery.propose.groups import named_rules
from quorate.discovery.twins import Twins
from quorate.infra.terminal.formatting import counted
from quorate.schemas.advice import Flag, Wording
from quorate.schemas.splits import shared_tests_warning

FLATTERS = "the accuracy will look better than it is"
LEFT_OUT = "the test leaves such images out"
NEW_SPLIT = Wording("for a split that keeps them together, add " + Flag("role", {"split": None}), datasets=NO_SPLIT)


def leak_warnings(owners: Owners) -> Iterator[str]:
    """The warnings for these owners and the split of their run. They name files, so they must stay on this machine.

    Only a private or a pinned split still has copies or groups on both sides.
    """
    everyone = list((owners.clients | owners.held_out).values())
    findings = [*_tested_copies(everyone, effect=FLATTERS), *_shared_tests(len(shared_tests(owners)))]
    if not any(owner.images.is_pinned for owner in everyone):
        findings += [
            *shared_groups(everyone, FLATTERS),
            *_missed_groups(everyone),
            *_untested(owners),
            *_two_classes(everyone),
        ]
    return map(str, findings)


def identical_files(images: Images, twins: Twins) -> list[Finding]:
    """Check the copies that are known without decoding. Only a given split can part them."""
    keys = {i: str(own[0]) for own in sorted(twins.sets) for i in own}
    images = replace(images.take(np.fromiter(keys, np.int64)), copies=tuple(keys.values()))
    images = replace(images, paths=list(map(Path, images.names)) or images.paths)
    owners, bound = [Owner("all", images, predefined(images.parts))], "at least " if twins.unknown else ""
    return [*_tested_copies(owners, bound), *_two_classes(owners, bound)]


def identical_tests(owners: Owners, images: Images, twins: Twins) -> list[Finding]:
    """Warn of identical files that a given split makes test images of several owners."""
    keys = {images.paths[i]: str(own[0]) for own in twins.sets for i in own}

    def keyed(owner: Owner) -> Owner:
        contents = tuple(keys.get(path, str(path)) for path in owner.images.paths)
        return replace(owner, images=replace(owner.images, contents=contents))

    clients = {name: keyed(owner) for name, owner in owners.clients.items()} if keys else {}
    return _shared_tests(len(shared_tests(replace(owners, clients=clients))))


def _shared_tests(images: int) -> list[Finding]:
    return [Finding("shared tests", shared_tests_warning(images))] if images else []


def _tested_copies(owners: Sequence[Owner], bound: str = "", effect: str = LEFT_OUT) -> Iterator[Finding]:
    if pairs := list(find_overlap(owners)):
        tested, trained = map(short_path, pairs[0])
        text = (
            f"in both training and test: {bound}{counted(len(pairs), 'image')}, such as {tested}, a copy of {trained}"
        )
        fix, paths = "remove the copies, or let Quorate make a stratified split", [str(path) for path, _ in pairs]
        yield Finding("tested copies", f"{text}; {effect}", fix, NEW_SPLIT, paths=paths)


def shared_groups(owners: Sequence[Owner], effect: str = LEFT_OUT) -> Iterator[Finding]:
    """Warn of groups that have both training and test images."""
    if pairs := list(find_shared_groups(owners)):
        tested, trained = map(short_path, pairs[0])
        text = f"groups on both sides of the split that the data give: {counted(len(pairs), 'test image')}"
        text += f", such as {tested}, of the same group as {trained}; {effect}"
        fix = "move each group to one side, or let Quorate make the split"
        yield Finding("tested groups", text, fix, NEW_SPLIT, role="group")


def _missed_groups(owners: Sequence[Owner]) -> Iterator[Finding]:
    """Warn of groups that `quorate init` would preselect by the paths, for a file that was written without it."""
    own = [owner.images for owner in owners]
    images = Images(
        paths=[path.absolute() for images in own for path in images.paths],
        labels=np.concatenate([images.labels for images in own]),
        domains=tuple(domain for images in own for domain in images.domains),
        classes=own[0].classes,
        groups=tuple(key for images in own for key in images.contents),  # identical files need no group
    )
    if not any(images.groups for images in own) and (rules := named_rules(images)):
        text = "the names suggest groups, whose images may be both trained and tested on"
        fix = f"to keep them together, set `groups: {json.dumps(rules, ensure_ascii=False)}` in data.params"
        yield Finding("unused groups", text, fix)


def _untested(owners: Owners) -> Iterator[Finding]:
    counts = {"": owners.not_tested} | {f"{name}: ": owner.not_tested for name, owner in owners.held_out.items()}
    for where, count in counts.items():
        if count:
            text = f"{where}the test leaves out {counted(count, 'image')} whose copies or groups owners may learn from"
            yield Finding("smaller test", text)


def _two_classes(owners: Sequence[Owner], bound: str = "") -> Iterator[Finding]:
    pictures = defaultdict[str, dict[str, Path]](dict)
    for images in (owner.images for owner in owners if owner.images.objective == "single_label"):
        for key, label, path in zip(copy_keys(images), images.labels.tolist(), images.paths, strict=True):
            pictures[key].setdefault(images.classes[label], path)
    if found := [list(files.items()) for files in pictures.values() if len(files) > 1]:
        one, other = (f"{short_path(path)} ({name})" for name, path in found[0][:2])
        text = f"in two classes: {bound}{counted(len(found), 'picture')}, such as {one} and {other}"
        yield Finding("two classes", text, "keep the right one", paths=[str(path) for own in found for _, path in own])
