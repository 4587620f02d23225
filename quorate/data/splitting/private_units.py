"""The units of differential privacy: the named patient if patients are hidden, and otherwise the picture.

A unit depends on no other unit's images. So a file that two patients share does not join them, and neither do pictures
that only look alike.
"""

from itertools import zip_longest

import numpy as np
import numpy.typing as npt

from quorate.data.image_contents import with_contents
from quorate.data.images import Images


def private_units(images: Images, *, by_patient: bool) -> npt.NDArray[np.str_]:
    """Return a key for each image, which is the same for all images of a unit.

    Without the images' `pictures`, only identical files are one picture.
    """
    rows = zip_longest(images.groups if by_patient else (), images.pictures, with_contents(images).contents)
    return np.array([f"group {group}" if group else picture or file for group, picture, file in rows], dtype=np.str_)
