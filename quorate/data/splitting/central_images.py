"""Gives all runs on the same data the same central test, whatever their seed, their method and their privacy.

The test leaves out each image whose copy, near copy or group an owner may learn from, even if this run's split happens
to keep that out of the training. This changes no owner's images, and only simulations have a central test. So no
guarantee of privacy depends on it.
"""

from dataclasses import replace
from itertools import compress, zip_longest
from pathlib import Path

import numpy as np

from quorate.data.image_contents import with_contents
from quorate.data.image_copies import with_copies
from quorate.data.images import Images, Mask
from quorate.data.near_copy_sets import with_near_copies
from quorate.data.selection import TEST
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.guard import may_test_on
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.record_keys import image_keys, key_text
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.splits import SplitRecord


def without_owned_tests(owners: Owners, images: Images, cache: Path) -> Owners:
    """Return the owners, with only those central test images that no split lets a model learn from."""
    if CENTRAL_TEST not in owners.held_out or images.is_pinned:
        return owners
    images = with_copies(replace(images, copies=()), cache)
    units = units_of(with_near_copies(images, cache, {}))
    may_test = may_test_on(units, compress(units, _may_be_learned(images, owners)))
    central = owners.held_out[CENTRAL_TEST]
    is_scored = ~np.isin(with_contents(central.images).contents, np.array(images.contents)[~may_test])
    return replace(owners, held_out=owners.held_out | {CENTRAL_TEST: central.scoring(is_scored)})


def with_central_keys(record: SplitRecord, owners: Owners, images: Images, cache: Path) -> SplitRecord:
    """Return the record with the images of the central test, if there is one. owners: those of the record."""
    if (central := without_owned_tests(owners, images, cache).held_out.get(CENTRAL_TEST)) is None:
        return record
    keys = (key for i in central.parts.test.tolist() for key in image_keys(central.images, i))
    return record.model_copy(update={"central_test": key_text(keys)})


def _may_be_learned(images: Images, owners: Owners) -> Mask:
    """All images but the held-out ones, and those that the data set aside for the test."""
    held_out = {domain for owner in owners.held_out.values() for domain in owner.domains}
    rows = zip_longest(images.domains, images.parts, images.selection)
    return np.array([domain not in held_out and part != "test" and chosen != TEST for domain, part, chosen in rows])
