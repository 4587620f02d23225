"""Small random pictures, of which some show the same scene."""

from pathlib import Path

import numpy as np
from PIL import Image

from quorate.data.images import NO_DOMAIN, Images, ListedImage, build_images


def scene(number: int, frame: int | None = None) -> Image.Image:
    """frame: where a small animal is, from 0 to 4."""
    picture = Image.fromarray(np.random.default_rng(number).integers(0, 256, (8, 8, 3), dtype="u1")).resize((64, 64))
    if frame is not None:
        picture.paste((20, 20, 20), (4 + 10 * frame, 36, 16 + 10 * frame, 46))
    return picture


def listed(path: Path, picture: Image.Image, **more: str) -> ListedImage:
    """Save a picture, whose class is the name of its folder."""
    path.parent.mkdir(parents=True, exist_ok=True)
    picture.save(path)
    return ListedImage(NO_DOMAIN, path.parent.name, path)._replace(**more)


def bursts(root: Path, *, has_groups: bool = False) -> Images:
    """16 visits of a camera trap, with five frames each and running numbers."""
    return build_images(
        [
            listed(
                root / ("badger", "fox")[visit % 2] / f"trap_{5 * visit + frame}.jpg",
                scene(visit, frame),
                group=f"visit {visit}" if has_groups else "",
            )
            for visit in range(16)
            for frame in range(5)
        ]
    )
