"""Sites whose images change between masked runs."""

import random

from PIL import Image

CLASSES = ("blue", "green")


def add_images(sites, site, count, classes=CLASSES, stem="new"):
    """Add so many images of each class, which no other site or call has."""
    for name in classes:
        folder = sites.images / site / name
        folder.mkdir(parents=True, exist_ok=True)
        for number in range(count):
            noise = random.Random(f"{site} {name} {stem} {number}").randbytes(192)
            Image.frombytes("RGB", (8, 8), noise).save(folder / f"{stem}{number}.png")


def grow(sites, names, count, classes=CLASSES, stem="new"):
    for site in names:
        add_images(sites, site, count, classes, stem)
