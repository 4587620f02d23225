"""Drawn frames of videos, in class folders and under names that tell nothing."""

from pathlib import Path

import numpy as np
from PIL import Image

SIDE = 64


def write_videos(
    folder: Path, *, videos: int = 10, frames: int = 6, noise: float = 3, step: int = 0, seed: int = 0
) -> list[list[Path]]:
    """Return the files of each video. They take turns in the classes boat and fish.

    noise: that of the camera, in levels of 255. step: the pixels by which it moves from one frame to the next.
    """
    random = np.random.default_rng(seed)
    written = []
    for video in range(videos):
        (own := folder / ("boat", "fish")[video % 2]).mkdir(parents=True, exist_ok=True)
        coarse = Image.fromarray(random.integers(0, 256, (12, 12, 3), np.uint8))
        scene = np.asarray(coarse.resize((2 * SIDE, 2 * SIDE)), float)
        files = [own / f"{random.integers(2**60):x}.png" for _ in range(frames)]
        for number, file in enumerate(files):
            view = scene[:SIDE, number * step :][:, :SIDE]
            Image.fromarray((view + random.normal(0, noise, view.shape)).clip(0, 255).astype(np.uint8)).save(file)
        written.append(files)
    return written
