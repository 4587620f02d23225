"""Whether `lora` gets its images as fast as a card trains: `python -m benchmarks.tower.supply PHOTOGRAPH`.

A stand-in tower sleeps as a card with 1,000 images per second would. The task is that of the method itself, with crops,
flips and turns. The peer is torch's DataLoader with torchvision's transforms, and the same cached pixels in memory.
"""

import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, cast

import click
import torch
from PIL import Image
from torch import nn
from torch.utils.data import DataLoader, Dataset
from torchvision.transforms import v2

from benchmarks.markdown import table
from quorate.api.gpu_check.trials import Side, clients_of
from quorate.api.training_time import FAST_CARD, USUAL_INPUT, cpu_seconds
from quorate.compute.device import CPU
from quorate.compute.tensors import generator
from quorate.data.encoding.augmentation import LEAST_AREA, MOST_STRETCH, Augmentation
from quorate.data.encoding.lazy_images import LazyImages
from quorate.data.encoding.tensor_cache import TensorCache
from quorate.infra.cores import usable_cores
from quorate.learning.method import Examples
from quorate.models._base import Backbone
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Experiment

SIDE, DIM = 224, 8
HALF = (0.5, 0.5, 0.5)
PHOTOGRAPHS = {"0.2": (516, 388), "2": (1632, 1224), "12": (4000, 3000)}
"""The sides of an image with so many megapixels."""


class SleepingTower(nn.Module):
    """Takes the time of a card, and almost none of the CPU."""

    def __init__(self) -> None:
        super().__init__()
        self.mlp = nn.Linear(DIM, DIM).requires_grad_(False)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """(B, 3, H, W) -> (B, DIM)."""
        time.sleep(len(x) / FAST_CARD)
        features: torch.Tensor = self.mlp(x[:, 0, 0, :DIM])
        return features


class StandIn:
    """A backbone with the sleeping tower, and with SigLIP's preprocessing as `quorate init` sets it."""

    dim = DIM
    transform = USUAL_INPUT

    def __init__(self) -> None:
        self.tower = SleepingTower()

    def image_tower(self) -> nn.Module:
        """The sleeping tower."""
        return self.tower

    def preprocess(self, image: Image.Image) -> torch.Tensor:
        """Only for the made-up images of `clients_of`, which are replaced."""
        return torch.zeros(3, SIDE, SIDE)


class PeerImages(Dataset[torch.Tensor]):
    """The same work with torchvision."""

    def __init__(self, count: int) -> None:
        self.pixels = torch.randint(256, (count, 3, SIDE, SIDE), dtype=torch.uint8)
        crop = v2.RandomResizedCrop(SIDE, (LEAST_AREA, 1), (1 / MOST_STRETCH, MOST_STRETCH), antialias=False)
        turn = v2.Lambda(lambda image: image.rot90(int(torch.randint(4, ())), (1, 2)).contiguous())
        scale = [v2.ToDtype(torch.float32, scale=True), v2.Normalize(HALF, HALF, inplace=True)]
        self.transform = v2.Compose([crop, v2.RandomHorizontalFlip(), turn, *scale])

    def __len__(self) -> int:
        return len(self.pixels)

    def __getitem__(self, index: int) -> Any:
        return self.transform(self.pixels[index])


def lazy(files: Sequence[Path], backbone: StandIn, cache: TensorCache | None) -> LazyImages:
    """The files with all augmentations."""
    augmentation = Augmentation(("crop", "flip", "turn"), generator(0))
    return LazyImages(files, cast(Backbone, backbone), decoded=cache, augmentation=augmentation)


def task(files: Sequence[Path], batch: int, cache: TensorCache | None) -> tuple[float, float]:
    """Return the share of a task's time in which it waits for images, and its images per second.

    cache: None takes a few ready numbers in place of each image, which shows the time of the steps themselves.
    """
    choice, backbone = Choice(name="lora", params={"batch": batch}), StandIn()
    experiment = Experiment.model_validate({"name": "supply", "data": {"name": "shapes"}, "method": choice})
    method, (client,) = clients_of(choice, Side(experiment, cast(Backbone, backbone), CPU), 1)
    images = lazy(files, backbone, cache)
    x = cast(torch.Tensor, images) if cache else torch.rand(len(files), 1, 1, DIM)
    began = time.perf_counter()
    method.train(replace(client, train=Examples(x, torch.arange(len(files)) % 2)))
    seconds = time.perf_counter() - began
    return images.used.waited_s / seconds, len(files) / seconds


def with_data_loader(count: int, batch: int, workers: int) -> tuple[float, float]:
    """The same for the peer, without the steps of an optimiser and without the start of its processes."""
    tower, waited = SleepingTower(), 0.0
    batches = iter(DataLoader(PeerImages(count), batch, num_workers=workers))
    tower(next(batches))
    began = ready = time.perf_counter()
    for x in batches:
        waited += time.perf_counter() - ready
        tower(x)
        ready = time.perf_counter()
    return waited / (ready - began), (count - batch) / (ready - began)


def cached_rows(files: Sequence[Path], cache: TensorCache, repetitions: int) -> Iterator[list[str]]:
    """The medians of each way, which take turns."""
    cpu_seconds(lazy(files, StandIn(), cache), len(files))  # fills the cache
    for batch in (32, 8):
        ways = {
            "`lora`": partial(task, files, batch, cache),
            "`lora` without any images to prepare": partial(task, files, batch, None),
            "DataLoader": partial(with_data_loader, len(files), batch, usable_cores()),
        }
        turns = [[way() for way in ways.values()] for _ in range(repetitions)]
        for name, own in zip(ways, zip(*turns, strict=True), strict=True):
            share, rate = map(median, zip(*own, strict=True))
            yield [name, str(batch), f"{100 * share:.0f} %", f"{rate:,.0f}"]


def core_rows(photograph: Image.Image, folder: Path, cache: TensorCache, files: Sequence[Path]) -> Iterator[list[str]]:
    """The images that one core prepares per second."""
    yield ["cached", f"{1 / cpu_seconds(lazy(files, StandIn(), cache), len(files)):,.0f}"]
    for megapixels, sides in PHOTOGRAPHS.items():
        tiled = Image.new("RGB", sides)  # an enlarged image would have too little detail, and decode faster
        for left in range(0, sides[0], photograph.width):
            for top in range(0, sides[1], photograph.height):
                tiled.paste(photograph, (left, top))
        tiled.save(file := folder / f"{megapixels}.jpg", quality=90)
        yield [f"JPEG, {megapixels} megapixels", f"{1 / cpu_seconds(lazy([file], StandIn(), None), 64):,.0f}"]


@click.command(help=__doc__)
@click.argument("photograph", type=click.Path(exists=True, dir_okay=False))
@click.option("--images", default=2048, help="Images in a task.")
@click.option("--repetitions", default=5)
def main(photograph: str, images: int, repetitions: int) -> None:
    torch.set_num_threads(1)
    with tempfile.TemporaryDirectory() as name, Image.open(photograph) as opened:
        folder, picture = Path(name), opened.convert("RGB")
        files, cache = [folder / f"{number}.jpg" for number in range(images)], TensorCache(folder)
        for file in files:
            picture.resize((SIDE, SIDE)).save(file)
        click.echo(table(["", "batch", "waits", "images/s"], list(cached_rows(files, cache, repetitions))))
        click.echo(table(["image", "per core and second"], list(core_rows(picture, folder, cache, files))))


if __name__ == "__main__":
    main()
