"""How much longer SigLIP takes with the statistics of inner blocks: `python -m benchmarks.tower.inner_blocks`."""

import time

import torch

from benchmarks.tower.timing import QUORATE, SIGLIP, in_turn
from quorate.infra.plugins import load
from quorate.models._inner_blocks import WithStatistics

REPETITIONS = 30


def main() -> None:
    torch.set_num_threads(1)
    clip, image = load("quorate.models", SIGLIP), torch.randn(1, 3, 224, 224)
    wider = WithStatistics(clip)
    ways = {QUORATE: lambda: wider.encode_images(image), "embedding": lambda: clip.encode_images(image)}
    wider.encode_images(image)  # loads and packs the weights
    row = in_turn("one image", ways, REPETITIONS, time.process_time)
    print(f"{row.ratio('embedding'):.3f} times the CPU time of the embedding alone, on {row.where.cpu}")


if __name__ == "__main__":
    main()
