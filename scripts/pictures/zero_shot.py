"""Zero-shot accuracy of the bundled CLIPs on icon sets that neither has seen: the tables of their model card.

    python -m scripts.pictures.zero_shot --data data/pictures

The pictures are those of 48 everyday things in all sets marked `federation`. Their labels are the icons' own names.
"""

import argparse
from collections import Counter
from pathlib import Path

import numpy as np
import torch
import torch.nn.functional as F
from numpy.typing import NDArray
from PIL import Image

from quorate.infra.plugins import load
from quorate.schemas.base import Choice
from scripts.pictures.things import CLASSES, Things, things

PROMPT = "a picture of a {}"
STYLES = ("colour", "emoji", "outline", "solid")


def main() -> None:
    arguments = argparse.ArgumentParser(description="Zero-shot accuracy of the bundled CLIPs on icons.")
    arguments.add_argument("--data", type=Path, required=True, help="folder with iconify/")
    arguments.add_argument("--backbones", nargs="+", default=["tiny", "small"])
    given = arguments.parse_args()
    torch.set_num_threads(1)
    pictures = things(given.data, "federation")
    count = Counter(pictures.styles)
    print(f"{len(pictures.labels)} pictures of {len(CLASSES)} classes from {len(set(pictures.sets))} sets")
    print("| |", " | ".join(f"{style} (n = {count[style]})" for style in STYLES), "| mean of the styles |")
    right = {name: hits(name, pictures) for name in given.backbones}
    for name, hit in right.items():
        each = [100 * hit[np.array(pictures.styles) == style].mean() for style in STYLES]
        print(f"| {name} |", " | ".join(f"{share:.1f}" for share in [*each, np.mean(each)]), "|")
    for thing in CLASSES:
        mine = np.array(pictures.labels) == thing
        print(thing, int(mine.sum()), *(f"{name} {100 * hit[mine].mean():.0f}" for name, hit in right.items()))


def hits(name: str, pictures: Things) -> NDArray[np.bool_]:
    """Which pictures are nearest to the text of their own class."""
    clip = load("quorate.models", Choice(name=name))
    texts = F.normalize(clip.encode_texts([PROMPT.format(thing) for thing in CLASSES]), dim=1)
    images = torch.stack([clip.preprocess(Image.fromarray(image)) for image in pictures.images])
    nearest = (clip.encode_images(images) @ texts.T).argmax(dim=1).tolist()
    classes = list(CLASSES)
    return np.array([classes[k] == label for k, label in zip(nearest, pictures.labels, strict=True)])


if __name__ == "__main__":
    main()
