"""Signs that data were read otherwise than their owner meant. `quorate init` and `quorate check` show them."""

import json
import os
from collections.abc import Collection, Iterator
from pathlib import Path

from quorate.data.class_names import join_quoted
from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.label_matrix import present_classes
from quorate.data.reading.cells import MAYBE_MISSING
from quorate.data.splitting.owners import Owners
from quorate.discovery.check.doubts import doubts_of
from quorate.discovery.propose.columns import divide_alike
from quorate.discovery.propose.masks import find_masks, masks_among
from quorate.discovery.twins import Twins
from quorate.infra.terminal.formatting import counted, listed, path_text


def data_warnings(images: Images, owners: Owners, without: Collection[str] = ()) -> list[str]:
    """All warnings about a data set and its owners, except those of some kinds. Decodes only a few files."""
    findings = [*data_findings(images, owners), *doubts_of(images, owners, Twins(images.paths)), *_masks(images)]
    return [*images.warnings, *(str(finding) for finding in findings if finding.kind not in without)]


def data_findings(images: Images, owners: Owners) -> Iterator[Finding]:
    """Warn of odd names, and of classes and owners that lack a part of the split."""
    yield from _missing_values(images)
    yield from _never_trained(owners)
    untested = [name for name, owner in owners.clients.items() if not len(owner.parts.tested)]
    if 0 < len(untested) < len(owners.clients):
        fix = "add images; for simulated owners, set `at_least: 10` in the partition `dirichlet`, or lower `clients`"
        if any(owners.clients[name].images.has_chosen for name in untested):
            fix = "label more there, because the images that a model chose only train"
        yield Finding("untested owners", f"no test image, and so no score: {listed(untested, 4)}", fix)
    if images.objective == "single_label" and images.groups and divide_alike(images.groups, images.labels.tolist()):
        text = "each class is one patient or part, and class names leave a site"
        yield Finding("groups as classes", text, "check the layout", role="class")


def _missing_values(images: Images) -> Iterator[Finding]:
    """Warn of each name that a program may have written for an empty cell."""
    names = {
        "client": set(images.clients),
        "domain": set(images.domains),
        "caption": {text for texts in images.texts for text in texts} if images.objective == "captions" else set(),
    }
    for kind, found in names.items():
        for name in sorted(found & MAYBE_MISSING):
            yield missing_value_warning(kind, name)


def missing_value_warning(kind: str, name: str) -> Finding:
    """The warning for a name such as `NA`. kind: what it is the name of, for example `client`."""
    text = f"the {kind} {name!r} may stand for a missing value"
    return Finding("missing value", text, "if so, fill it in or leave these images out")


def _never_trained(owners: Owners) -> Iterator[Finding]:
    """Warn if a class has test images, but no client trains on it."""
    everyone = (owners.clients | owners.held_out).values()
    trained = {name for owner in everyone for name in present_classes(owner.images.take(owner.parts.train))}
    tested = {name for owner in everyone for name in present_classes(owner.images.take(owner.parts.tested))}
    if names := sorted(tested - trained):
        hint = "add training images; exclude test images without a label"
        yield Finding("never trained", f"tested but never trained on here: {join_quoted(names)}", hint)


def share_no_class(images: Images) -> bool:
    """Whether each class belongs to one of several owners, as when patients were taken for classes."""
    pairs = set(zip(images.clients or images.domains, images.labels.tolist(), strict=True))
    owners = {owner for owner, _ in pairs} - set(images.splits)
    return images.objective == "single_label" and len(owners) > 1 and len(pairs) == len(images.classes)


def _masks(images: Images) -> Iterator[Finding]:
    absolute = list(map(os.path.abspath, images.paths))
    root = Path(os.path.commonpath(set(map(os.path.dirname, absolute))))
    start = len(os.path.join(root, ""))
    paths = [path[start:].replace(os.sep, "/") for path in absolute]
    if patterns := find_masks(root, paths):
        masks = masks_among(paths, patterns)
        hint = f"leave them out with `exclude: {json.dumps(patterns, ensure_ascii=False)}` in data.params"
        text = f"{counted(len(masks), 'image')} look like masks, such as {path_text(root / masks[0])}"
        yield Finding("masks", text, hint)
