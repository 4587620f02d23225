"""Generates patients and their pictures from a seed, and knows the truth about each file.

A picture is the pattern of its class, plus that of its patient, plus noise. The toy backbone can learn both patterns.
"""

from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path

import numpy as np
from PIL import Image

CLASSES = ("cyst", "mass", "scar", "wart")
WORDS = dict(zip(CLASSES, ("boat", "fish", "star", "tree"), strict=True))
"""Names that the bundled CLIP can tell apart. They say nothing about the pictures, so zero-shot only guesses."""
OWNERS = ("north", "south")
LAYOUT = "{owner}/{class}/{group}_*"
SIDE = 32


@dataclass(frozen=True)
class Picture:
    """person: whom it shows. name: of its file, which begins with a patient's id. A copy has another id."""

    owner: str
    label: str
    person: int
    name: str
    image: Image.Image

    @property
    def path(self):
        return Path(self.owner, self.label, self.name)


class Cohort:
    """signal: the strength of a class's pattern in levels of 255. At 0 the labels are random."""

    def __init__(self, seed, signal=24):
        self.random = np.random.default_rng(seed)
        self.patterns = {name: self._pattern(signal) for name in CLASSES}
        self._ids = count(1)

    def patients(self, each, pictures=(1, 4), owners=OWNERS):
        """Return the pictures of new patients. each: of every class at every owner. pictures: fewest and most."""
        places = [(owner, label) for owner in owners for label in CLASSES] * each
        return [picture for place in places for picture in self._patient(*place, pictures)]

    def copies(self, pictures, number):
        """Return so many of the pictures as if somebody had enlarged them, and filed them under a new patient."""
        return [self.copy(pictures[i]) for i in self.random.choice(len(pictures), number, replace=False)]

    def copy(self, picture):
        side = int(self.random.integers(2 * SIDE, 3 * SIDE))
        return replace(picture, name=f"p{next(self._ids)}_0.png", image=picture.image.resize((side, side)))

    def typical(self, label):
        """Return the image of a class without any patient or noise."""
        return _image(self.patterns[label])

    def _patient(self, owner, label, pictures):
        person, look = next(self._ids), self.patterns[label] + self._pattern(30)
        return [
            Picture(owner, label, person, f"p{person}_{number}.png", _image(look + self._pattern(15)))
            for number in range(self.random.integers(*pictures, endpoint=True))
        ]

    def _pattern(self, strength):
        return self.random.normal(0, strength, (4, 4, 3))


def _image(pattern):
    return Image.fromarray((128 + pattern).clip(0, 255).astype("u1")).resize((SIDE, SIDE))


def save(pictures, root):
    """Write the files as in LAYOUT. Return the picture of each absolute path."""
    files = {Path(root).absolute() / picture.path: picture for picture in pictures}
    for file, picture in files.items():
        file.parent.mkdir(parents=True, exist_ok=True)
        picture.image.save(file, compress_level=1)
    return files


def renamed(pictures, names):
    """Return the pictures with new names for some classes. Two classes with one name are merged."""
    return [replace(picture, label=names.get(picture.label, picture.label)) for picture in pictures]


def moved(pictures):
    """Return the pictures with other file names, which sort in another order, and with other ids for the patients."""
    ids = {}
    return [
        replace(picture, name=f"q{ids.setdefault(picture.name.partition('_')[0], len(ids))}_{number}.png")
        for number, picture in enumerate(reversed(pictures))
    ]
