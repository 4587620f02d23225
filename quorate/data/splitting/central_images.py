"""Gives all runs on the same data the same central test, whatever their seed, their method and their privacy.

The test leaves out each image whose copy, near copy or group an owner may learn from, even if this run's split happens
to keep that out of the training. This changes no owner's images, and only simulations have a central test. So no
guarantee of privacy depends on it.
"""

from dataclasses import replace
from itertools import zip_longest
from pathlib import Path

import numpy as np

from quorate.data.image_contents import with_contents
from quorate.data.image_copies import with_copies
from quorate.data.images import Images, Mask
from quorate.data.near_copy_sets import with_near_copies
from quorate.data.selection import TEST
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.split_records import _keys, _Uses, key_set
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.splits import SplitRecord


def without_owned_tests(owners: Owners, images: Images, cache: Path) -> Owners:
    """Return the owners, with only those central test images that no split lets a model learn from."""
    if CENTRAL_TEST not in owners.held_out or images.is_pinned:
        return owners
    images = with_copies(replace(images, copies=()), cache)
    units = np.array(units_of(with_near_copies(images, cache, {})))
    owned = np.array(images.contents)[np.isin(units, units[_may_be_learned(images, owners)])]
    central = with_contents(owners.held_out[CENTRAL_TEST].images)
    return _testing(owners, ~np.isin(central.contents, owned))


def with_central_keys(record: SplitRecord, owners: Owners, images: Images, cache: Path) -> SplitRecord:
    """Return the record with the images of the central test, if there is one. owners: those of the record."""
    if (central := without_owned_tests(owners, images, cache).held_out.get(CENTRAL_TEST)) is None:
        return record
    keys = {key for i in central.parts.test.tolist() for key in _keys(central.images, i)[:3]}
    return record.model_copy(update={"central_test": "".join(sorted(keys))})


def with_recorded_central_test(owners: Owners, record: SplitRecord) -> Owners:
    """Return the owners, with only those central test images that the record lists, if it lists them."""
    if record.central_test is None or CENTRAL_TEST not in owners.held_out:
        return owners
    images = owners.held_out[CENTRAL_TEST].images
    known = _Uses(record)
    listed = key_set(record.central_test)
    keys = (_keys(images, i)[:2] for i in range(len(images)))
    return _testing(owners, np.array([(content if known.of(content) else name) in listed for content, name in keys]))


def _may_be_learned(images: Images, owners: Owners) -> Mask:
    """All images but the held-out ones, and those that the data set aside for the test."""
    held_out = {domain for owner in owners.held_out.values() for domain in owner.domains}
    rows = zip_longest(images.domains, images.parts, images.selection)
    return np.array([domain not in held_out and part != "test" and chosen != TEST for domain, part, chosen in rows])


def _testing(owners: Owners, is_kept: Mask) -> Owners:
    central = owners.held_out[CENTRAL_TEST]
    test = central.parts.test
    return replace(owners, held_out=owners.held_out | {CENTRAL_TEST: central.testing(test[is_kept[test]])})
