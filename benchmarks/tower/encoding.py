"""Files and class texts to features, beside open_clip."""

import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

import torch
from PIL import Image
from torch.utils.flop_counter import FlopCounterMode

from benchmarks.tower.timing import QUORATE, Row, Ways, clock_of, in_turn
from quorate.data.encoding.features import Features
from quorate.models._clip import Clip

Tower = Callable[[torch.Tensor], torch.Tensor]
Loop = Callable[[Sequence[Path]], torch.Tensor]

BATCH = 32
"""Images in a batch of the plain loop."""

MAX_DISTANCE = {"fp32": 0.002, "bf16": 0.05}
"""Between the features of two ways, relative to their length."""


def plain_loop(clip: Clip, tower: Tower, paths: Sequence[Path], batch: int = BATCH) -> torch.Tensor:
    """The features of files, as the README of open_clip computes them."""
    features = []
    for start in range(0, len(paths), batch):
        pixels = torch.stack([clip.preprocess(Image.open(path)) for path in paths[start : start + batch]])
        with torch.no_grad():
            features.append(tower(pixels.to(clip.device)).cpu())
    return torch.cat(features)


def files(clip: Clip, paths: Sequence[Path], repetitions: int) -> Iterator[Row]:
    """With a loaded model and an empty cache."""
    with tempfile.TemporaryDirectory() as folder:

        def ours(some: Sequence[Path]) -> torch.Tensor:
            return Features(clip, Path(tempfile.mkdtemp(dir=folder))).images(some).features

        loops: dict[str, Loop] = {QUORATE: ours, "open_clip": partial(plain_loop, clip, clip.image_tower())}
        _check_agreement(clip, [loop(paths[:1]) for loop in loops.values()])  # which also warms them up
        ways = {name: partial(loop, paths) for name, loop in loops.items()}
        yield in_turn(f"{len(paths):,} files, {_precision(clip)}", ways, repetitions, clock_of(clip.device))


def limit(clip: Clip, path: Path, repetitions: int) -> Iterator[Row]:
    """One image in the tower, beside one square matrix product in fp32 with as many multiplications."""
    pixels = clip.preprocess(Image.open(path))[None]
    with FlopCounterMode(display=False) as counter:
        clip.image_tower()(pixels.to(clip.device))
    side = 16 * round((counter.get_total_flops() / 2) ** (1 / 3) / 16)
    factor, product = torch.randn(2, side, side).to(clip.device)
    ways: Ways = {
        QUORATE: partial(clip.encode_images, pixels),
        "one equally large matrix product": partial(torch.mm, factor, factor, out=product),
    }
    yield in_turn("tower, one image", ways, repetitions, clock_of(clip.device))


def class_texts(clip: Clip, count: int, repetitions: int) -> Iterator[Row]:
    """One text for each class, beside one call of open_clip."""
    texts = [f"a picture of {number} things" for number in range(count)]

    @torch.no_grad()
    def plain() -> torch.Tensor:
        features: torch.Tensor = clip._model.encode_text(clip._tokenizer(texts).to(clip.device))
        return features

    clip.encode_texts(texts[:1])
    ways: Ways = {QUORATE: partial(clip.encode_texts, texts), "open_clip": plain}
    yield in_turn(f"{count} class texts", ways, repetitions, clock_of(clip.device))


def _precision(clip: Clip) -> str:
    """That of Quorate. open_clip has fp32."""
    return clip.image_variant or "fp32"


def _check_agreement(clip: Clip, features: Sequence[torch.Tensor]) -> None:
    distance = max(float((other - features[0]).norm() / features[0].norm()) for other in features)
    if not distance <= MAX_DISTANCE[_precision(clip)]:
        raise RuntimeError(f"the features of the ways differ by {distance:.2g}")
