"""Finds the pictures and patients that count as several units of privacy, and so have a larger epsilon.

These are pictures that look alike, what several patients or simulated owners have, and patients under `unit: image`.
Each unit is clipped by itself, so k units move a sum k times as far as one. That costs k^2 times as much (see
`spending`). Owners without masks add their own noise, and only their costs add up. The figures are upper bounds: they
are reached if the run spends its budget, and the units are all trained on or all tested on.

The warnings name files, and the budget does not cover their numbers. So they must never leave a site.
"""

import os
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from math import ceil, hypot
from pathlib import Path
from typing import NamedTuple, Self

import numpy as np

from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.data.look_alikes import with_look_alikes
from quorate.data.path_list import PathList
from quorate.data.splitting.owners import Owner, Owners
from quorate.data.splitting.private_units import private_units
from quorate.infra.terminal.formatting import counted, path_text
from quorate.protection.accounting import cost_of, epsilon_of
from quorate.schemas.advice import Command, Flag, Wording, advise
from quorate.schemas.experiment import Experiment
from quorate.schemas.policy import Policy

LISTS_THEM = Wording(advise("; `{}` lists them", Command("check", "FILE", Flag("verbose"))), datasets="")


@dataclass(frozen=True)
class Promise:
    """What a run or a policy promises each `unit`, as in `privacy`. has_masks: the owners share the noise."""

    epsilon: float
    delta: float
    unit: str
    has_masks: bool = False

    @classmethod
    def of(cls, experiment: Experiment) -> Self | None:
        """Return None for a run without privacy per image or group."""
        if (privacy := experiment.unit_privacy) is None:
            return None
        return cls(privacy.epsilon, privacy.delta, privacy.unit, bool(experiment.secure_aggregation))

    @classmethod
    def of_policy(cls, policy: Policy) -> Self | None:
        """Return None for a site without a budget, which is one below the level `noise`."""
        return cls(policy.epsilon, policy.delta, policy.unit) if policy.epsilon else None

    def norms(self, owners: Iterable[str]) -> float:
        """Return how many clipping norms some units are worth together. owners: that of each unit."""
        counts = Counter(owners).values()
        return sum(counts) if self.has_masks else hypot(*counts)

    def weakened(self, norms: float) -> str:
        """Return e.g. `up to 55.8`: the epsilon of so many norms, rounded up."""
        epsilon = epsilon_of(norms**2 * cost_of(self.epsilon, self.delta), self.delta)
        step = 100 if epsilon < 10 else 10 if epsilon < 100 else 1
        return f"up to {ceil(step * epsilon) / step:,.12g}"


class _File(NamedTuple):
    """unit: tells it from the other units of its owner."""

    owner: str
    unit: str
    path: str


@dataclass(frozen=True)
class WeakUnits:
    """Those among the images of some owners. cache: for thumbnails; without one, only identical files are found."""

    owners: Owners
    promise: Promise
    cache: Path | None

    def warnings(self, *, at_site: bool = False) -> list[str]:
        """Return the warnings, each with its cure."""
        return [*self.of_copies(), *self._of_patients(at_site=at_site)]

    def of_copies(self) -> Iterator[str]:
        """Yield a warning if owners or patients share identical files, and one if files of several units look alike."""
        epsilon = f"epsilon {self.promise.epsilon:g}"
        if sets := self._copies:
            who = "owner" if any(len({file.owner for file in files}) > 1 for files in sets) else "patient"
            yield (
                f"{epsilon} does not hold for {counted(len(sets), 'picture')} that several {who}s have: it is "
                f"{self._worst(sets)} (leave each with one {who}{LISTS_THEM})"
            )
        if sets := self._look_alikes:
            yield (
                f"pictures look alike in {counted(len(sets), 'set')}, but may be different ones. If they are copies, "
                f"{epsilon} is {self._worst(sets)} (only then keep one file of each{LISTS_THEM})"
            )

    def listing(self) -> Iterator[str]:
        """Yield a line with the files of each such set."""
        for kind, sets in (("copies of one picture", self._copies), ("pictures that look alike", self._look_alikes)):
            yield from (f"{kind}: {', '.join(map(_shown, files))}" for files in sets)

    def _worst(self, sets: Sequence[Sequence[_File]]) -> str:
        return f"{self.promise.weakened(self._norms(sets[0]))} for {_shown(sets[0][0])}"

    def of_shared_groups(self) -> Iterator[str]:
        """Yield a warning if protected groups are at several owners. Equal names may also be different patients."""
        shared = [set(owners) for owners in self._owners_by_group.values() if len(set(owners)) > 1]
        if shared and self.promise.unit != "image":
            epsilon = self.promise.weakened(max(map(self.promise.norms, shared)))
            yield (
                f"several owners have images of the same patients or groups ({len(shared):,}), whose epsilon is then "
                f"{epsilon} (leave each with one owner; if they are different people, give them different names)"
            )

    def _of_patients(self, *, at_site: bool) -> Iterator[str]:
        several = [owners for owners in self._owners_by_group.values() if len(owners) > 1]
        if not several or self.promise.unit != "image":
            return
        largest = max(several, key=self.promise.norms)
        cure = "write `unit: auto` in the policy of site.yaml" if at_site else "write privacy.unit: auto"
        yield (
            f"epsilon {self.promise.epsilon:g} holds for single images, not for patients or other groups with several "
            f"({len(several):,}): it is {self.promise.weakened(self.promise.norms(largest))} for one with "
            f"{len(largest):,} images ({cure})"
        )

    def _units_of(self, owner: Owner) -> list[str]:
        return list(map(str, private_units(owner.images, by_patient=self.promise.unit != "image")))

    @cached_property
    def _owners_by_group(self) -> dict[str, list[str]]:
        """The owner of each image of a group."""
        found = defaultdict[str, list[str]](list)
        for name, owner in self.owners.clients.items():
            for group in filter(None, owner.images.groups):
                found[group].append(name)
        return found

    @cached_property
    def _copies(self) -> list[list[_File]]:
        """The sets of identical files."""
        return self._sets(self._images.contents)

    @cached_property
    def _look_alikes(self) -> list[list[_File]]:
        """The sets of files that look alike, unless identical files are in all of a set's units."""
        images = with_look_alikes(self._images, self.cache) if self.cache else self._images
        known = {file: _units(files) for files in self._copies for file in files[:1]}
        sets = self._sets(images.copies) if images.copies else []
        return [files for files in sets if _units(files) not in (known[file] for file in files if file in known)]

    def _sets(self, keys: Sequence[str]) -> list[list[_File]]:
        """The files of each key that is in several units, the least protected ones first."""
        counts, pictures = Counter(keys), defaultdict[str, list[_File]](list)
        for key, file in zip(keys, self._files(), strict=True):
            if counts[key] > 1:
                pictures[key].append(file)
        return sorted((files for files in pictures.values() if len(_units(files)) > 1), key=self._norms, reverse=True)

    def _files(self) -> Iterator[_File]:
        for name, owner in self.owners.clients.items():
            for unit, path in zip(self._units_of(owner), PathList(owner.images.paths).strings, strict=True):
                yield _File(name, unit, path)

    @cached_property
    def _images(self) -> Images:
        """Those of all owners, with their contents, and with their copies if these are known."""
        own = [owner.images for owner in self.owners.clients.values()]
        paths = PathList(*(images.paths for images in own))
        contents = tuple(content for images in own for content in images.contents)
        copies = tuple(key for images in own for key in images.copies)
        labels = np.array([label for images in own for label in images.labels], np.int64)
        groups = tuple(group for images in own for group in images.groups or [""] * len(images))
        return with_contents(Images(paths, labels, (), (), groups=groups, contents=contents, copies=copies))

    def _norms(self, files: Iterable[_File]) -> float:
        return self.promise.norms(owner for owner, _ in _units(files))


def _units(files: Iterable[_File]) -> set[tuple[str, str]]:
    return {(file.owner, file.unit) for file in files}


def _shown(file: _File) -> str:
    return path_text(Path(os.path.abspath(file.path).removeprefix(f"{os.getcwd()}{os.sep}")))
