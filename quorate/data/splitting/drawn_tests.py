"""Puts the images of `quorate label --test` into the test part, with all other images of their units.

The other units are split as if these were not there. Whether a unit is such a one depends only on its own rows.
"""

from collections.abc import Callable, Iterable, Set
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np

from quorate.data.images import Images
from quorate.data.selection import TEST
from quorate.data.train_test_split import Parts

if TYPE_CHECKING:
    from quorate.data.splitting.owners import Owner, Owners


def drawn_files(images: Images, find_units: Callable[[Images], Iterable[str]]) -> set[Path]:
    """Return the files of all units that have an image for the test."""
    if TEST not in images.selection:
        return set()
    units = list(find_units(images))
    drawn = {unit for unit, selection in zip(units, images.selection, strict=True) if selection == TEST}
    return {path for path, unit in zip(images.paths, units, strict=True) if unit in drawn}


def set_aside(owners: "Owners", files: Set[Path]) -> "Owners":
    """Return the owners with the clients' files in no part."""
    return _moved(owners, files, are_tested=False)


def with_drawn_tests(owners: "Owners", files: Set[Path]) -> "Owners":
    """Return the owners with the clients' files in the test part."""
    return _moved(owners, files, are_tested=True)


def _moved(owners: "Owners", files: Set[Path], *, are_tested: bool) -> "Owners":
    def move(owner: "Owner") -> "Owner":
        own = np.flatnonzero([path in files for path in owner.images.paths])
        whole = owner.parts.whole
        test = np.union1d(whole.test, own) if are_tested else np.setdiff1d(whole.test, own)
        return replace(owner, parts=Parts(np.setdiff1d(whole.train, own), np.setdiff1d(whole.val, own), test))

    return replace(owners, clients={name: move(owner) for name, owner in owners.clients.items()}) if files else owners
