"""The secret half of an owner's patients, on which it trains while `Setting.uses_half` is set.

A masked run that starts anew for a late site sums the owners' constants twice. Because the first sum has only these
halves, the two differ in new images of every owner, and not only in those of the late site.

A *patient* is a group with all copies of its images, or without groups a picture with its copies. The site's secret
tosses a coin for each. So attempts and runs use the same half, whatever their seeds, and cannot be averaged. Classes
have no part in it: exact halves of their counts would give away those of the late site. If the coins leave a half with
less than a third of a fold, the closest tosses are turned.
"""

import hmac
from collections import defaultdict
from dataclasses import dataclass, replace
from math import ceil
from pathlib import Path
from typing import Self
from weakref import WeakKeyDictionary

import numpy as np

from quorate.data.disjoint_sets import DisjointSets
from quorate.data.image_copies import with_copies
from quorate.data.images import Indices
from quorate.data.splitting._validation_units import GROUP
from quorate.data.splitting.owners import Owner, Owners
from quorate.learning.linear.folds import fold_numbers
from quorate.schemas.experiment import Experiment
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.site import site_secret
from quorate.workers.governance import refusals

LEAST_PATIENTS = 5
"""Of each owner in each half, however the coins fall. A single patient would hide nobody."""

HEADS = b"\x80"
"""A toss is a hash, and half of all hashes sort before this."""

_PATIENTS: WeakKeyDictionary[Owner, list[str]] = WeakKeyDictionary()


@dataclass(frozen=True)
class Halves:
    """An owner with only the training images that it uses, and with only the others.

    is_enough: both have LEAST_PATIENTS, and patients in each fold. That does not depend on the secret.
    """

    used: Owner
    spared: Owner
    is_enough: bool

    @classmethod
    def of(cls, owner: Owner, secret: bytes, cache: Path) -> Self:
        """Draw them. cache: the folder with the thumbnails, which show the copies."""
        train, patient_of = owner.parts.train, _patients(owner, cache)
        patients = [patient_of[image] for image in train.tolist()]
        folds = defaultdict[int, list[str]](list)
        for patient, fold in dict(zip(patients, fold_numbers(owner.parts).tolist(), strict=True)).items():
            folds[fold].append(patient)
        drawn = {patient for fold in folds.values() for patient in _drawn(fold, secret)}
        is_used = np.array([patient in drawn for patient in patients], dtype=bool)
        sizes = [len(folds[fold]) for fold in {*folds, *range(len(owner.parts.folds))}]
        is_enough = sum(map(_least, sizes)) >= LEAST_PATIENTS and min(sizes) > 1
        return cls(_training_on(owner, train[is_used]), _training_on(owner, train[~is_used]), is_enough)


def halves_of(owner: Owner, resources: Resources) -> Halves:
    """Return the halves of an owner at this worker. A simulation has no secret."""
    return Halves.of(owner, site_secret(resources.site.data.private) if resources.site else b"", resources.cache)


def can_halve(experiment: Experiment, owners: Owners, resources: Resources) -> bool:
    """Whether the run may ask for halves, and all clients that train have some that the site's policy allows."""
    if not (experiment.secure_aggregation and experiment.rounds.restart) or experiment.privacy:
        return False
    site = resources.site
    if site and site_secret(site.data.private) != site_secret(site.data.private):  # its folder cannot keep one
        return False
    halves = [halves_of(owner, resources) for owner in owners.clients.values() if len(owner.parts.train)]
    both = [half for own in halves for half in (own.used, own.spared)]
    is_refused = site and any(refusals.of_counts(site.data.policy, both, masked=True))
    return all(own.is_enough for own in halves) and not is_refused


def _patients(owner: Owner, cache: Path) -> list[str]:
    """A name for the patient of each image, which depends neither on the split nor on the order of the images."""
    if owner not in _PATIENTS:
        images = with_copies(owner.images, cache)
        groups = zip(images.contents, images.groups, strict=False)
        links = [(content, GROUP + group) for content, group in groups if group]
        sets = DisjointSets([*links, *zip(images.contents, images.copies, strict=False)])
        _PATIENTS[owner] = list(map(sets.root, images.contents))
    return _PATIENTS[owner]


def _drawn(patients: list[str], secret: bytes) -> list[str]:
    """Those of one fold that are used."""
    tosses = {patient: hmac.digest(secret, f"half {patient!a}".encode(), "sha256") for patient in patients}
    heads, least = sum(toss < HEADS for toss in tosses.values()), _least(len(patients))
    return sorted(patients, key=tosses.__getitem__)[: max(least, min(heads, len(patients) - least))]


def _least(patients: int) -> int:
    return ceil(patients / 3)


def _training_on(owner: Owner, train: Indices) -> Owner:
    folds = tuple(np.intersect1d(fold, train) for fold in owner.parts.folds)
    return replace(owner, parts=replace(owner.parts, train=train, folds=folds))
