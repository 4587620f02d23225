"""The units of differential privacy: the named patient if patients are hidden, and otherwise the picture.

A unit depends on no other unit's images. So a file that two patients share does not join them, and neither do pictures
that only look alike.
"""

from collections.abc import Iterable
from dataclasses import replace
from itertools import zip_longest

import numpy as np
import numpy.typing as npt

from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.data.splitting.owners import Owner


def private_units(images: Images, *, by_patient: bool) -> npt.NDArray[np.str_]:
    """Return a key for each image, which is the same for all images of a unit.

    Without the images' `pictures`, only identical files are one picture.
    """
    rows = zip_longest(images.groups if by_patient else (), images.pictures, with_contents(images).contents)
    return np.array([f"group {group}" if group else picture or file for group, picture, file in rows], dtype=np.str_)


def without_learned_tests(owner: Owner, learners: Iterable[Owner], *, by_patient: bool) -> Owner:
    """Return the owner without the test images of units that the learners train or validate on."""
    learned = set[str]()
    for learner in learners:
        parts = learner.parts
        learned.update(private_units(learner.images, by_patient=by_patient)[np.union1d(parts.train, parts.whole.val)])
    units = private_units(owner.images, by_patient=by_patient)
    test = [i for i in owner.parts.test.tolist() if units[i] not in learned]
    return replace(owner, parts=replace(owner.parts, test=np.array(test, dtype=np.int64)))
