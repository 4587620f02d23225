"""Tells classes from numbers that begin anew in each folder, as in `apple/1` and `car/1`."""

import re
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from random import Random

import numpy as np

from quorate.orchestrator.discovery.pictures import look_of

FEWEST = 5
"""Fewer numbers are more likely grades."""

CLASSES, FOLDERS, PICTURES = 8, 4, 3
"""Classes and folders that are compared, and pictures of each class in each folder."""

UNRELATED, LEAD = 0.56, 0.2
"""By chance, a picture of the same class is closer than one of another in half of all comparisons. This is the largest
share across folders, and how much larger it must be within them. With two folders, chance often gives 0.1."""

Cells = dict[tuple[str, str], list[Path]]


def is_numbering(paths: Sequence[Path], folders: Sequence[str], labels: Sequence[str]) -> bool:
    """Whether the classes differ only in a number, and its pictures are alike within a folder but not across them."""
    classes = set(labels)
    if len(classes) < FEWEST or len({re.sub(r"\d+", "0", name) for name in classes}) > 1:
        return False
    cells = _sample(paths, folders, labels)
    looks = [(*cell, look) for cell, own in cells.items() for path in own if (look := look_of(path))]
    if not looks:
        return False
    places, names = (np.array([look[i] for look in looks]) for i in (0, 1))
    likeness = np.array([[one.likeness(other) for *_, other in looks] for *_, one in looks])
    within, across = list[np.ndarray](), list[np.ndarray]()
    for i, row in enumerate(likeness):
        for place in set(places):
            mates = (places == place) & (names == names[i]) & (np.arange(len(looks)) != i)
            lead = row[mates, None] - row[(places == place) & (names != names[i])]
            if lead.size:
                (within if place == places[i] else across).append((np.sign(lead).mean(axis=(0, 1)) + 1) / 2)
    if not (within and across):
        return False
    near, far = (float(np.mean(shares, axis=0).max()) for shares in (within, across))
    return far <= UNRELATED and near >= far + LEAD


def _sample(paths: Sequence[Path], folders: Sequence[str], labels: Sequence[str]) -> Cells:
    """A few pictures for each of the first folders and classes."""
    places, names = sorted(set(folders))[:FOLDERS], sorted(set(labels))[:CLASSES]
    cells: Cells = defaultdict(list)
    for path, folder, label in zip(paths, folders, labels, strict=True):
        if folder in places and label in names:
            cells[folder, label].append(path)
    draw = Random(0)
    return {cell: draw.sample(own, min(PICTURES, len(own))) for cell, own in cells.items()}
