"""Measures the search for near copies on drawn features: `python -m scripts.bench_near_copies`.

The time excludes reading the features.
"""

import sys
import time

import torch

from quorate.data._near_copies import Labelled, evenly, feature_points, near_copies, pixel_points
from quorate.workers.scoring._copy_search import MOST_SEARCHED

SIZES = (10_000, 30_000, 100_000)
WIDTH, FRAMES = 768, 5


def measure(images: int) -> str:
    """The processor time of both searches among videos of five frames, and the share of test frames that they find."""
    video = torch.arange(images) // FRAMES
    features = torch.randn(images // FRAMES, WIDTH)[video].add_(torch.randn(images, WIDTH), alpha=0.3)
    grey = (128 + 40 * torch.randn(images, 16, 16)).clamp(0, 255).byte()
    is_test = torch.rand(images) < 0.2
    tested, labelled = is_test.nonzero()[:, 0], Labelled(video % 10, video % 10, ~is_test)
    started = time.process_time()
    queries = tested[evenly(len(tested), MOST_SEARCHED)]
    found = [near_copies(points, labelled, queries) >= 0 for points in (feature_points(features), pixel_points(grey))]
    share = float((found[0] | found[1]).float().mean())
    return f"{images:,} images: {time.process_time() - started:.1f} s, {100 * share:.1f} % found\n"


if __name__ == "__main__":
    torch.manual_seed(0)
    torch.set_num_threads(1)
    for size in SIZES:
        sys.stdout.write(measure(size))
