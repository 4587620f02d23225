"""The units of differential privacy: identical files are one, and so are a patient's images if patients are hidden.

Patients who have a file in common are one unit together. Pictures that only look alike are not: whether they do depends
on the other images, and on nothing else may a unit depend.
"""

from dataclasses import replace

import numpy as np
import numpy.typing as npt

from quorate.data.image_contents import with_contents
from quorate.data.images import Images
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.owners import Owner


def private_units(images: Images, *, by_patient: bool) -> npt.NDArray[np.str_]:
    """Return a key for each image, which is the same for all images of a unit."""
    files = replace(images, copies=with_contents(images).contents, groups=images.groups if by_patient else ())
    return np.array(units_of(files), dtype=np.str_)


def without_learned_tests(owner: Owner, *, by_patient: bool) -> Owner:
    """Return the owner without the test images of units that a model may learn from. No image enters another part."""
    units = private_units(owner.images, by_patient=by_patient)
    parts = owner.parts
    learned = units[np.union1d(parts.train, parts.whole.val)]
    return replace(owner, parts=replace(parts, test=parts.test[~np.isin(units[parts.test], learned)]))
