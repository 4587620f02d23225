"""Images for training inside the tower. They are decoded when they are used, so memory holds only a few batches."""

import time
from collections import deque
from collections.abc import Generator, Iterable, Iterator, Sequence
from concurrent.futures import Executor, Future
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import cast

import torch

from quorate.compute.device import CPU
from quorate.data.encoding.augmentation import Augmentation, View
from quorate.data.encoding.backbone_input import read_input
from quorate.data.encoding.features import counted, fastest_reader, or_error
from quorate.data.encoding.half_features import HalfFeatures, in_chunks
from quorate.data.encoding.prefetch import decoders, prefetch
from quorate.data.encoding.tensor_cache import TensorCache
from quorate.infra import activity
from quorate.models._base import Backbone
from quorate.pixels.decoding_processes import Reader
from quorate.pixels.image_transform import ImageTransform
from quorate.schemas.errors import DataError

BATCH = 32
"""Images decoded at a time when all are used."""

AHEAD = 32
"""About so many images are prepared beyond the next batch, so that small batches keep many cores busy too."""


@dataclass
class UseCount:
    """The number of images decoded so far, each as often as it was used, and how long the caller waited for them."""

    images: int = 0
    waited_s: float = 0.0


@dataclass(frozen=True)
class LazyImages:
    """N image files. Indexed with a tensor of numbers they are pixels, float32 (B, 3, H, W), preprocessed.

    used: counts the images of this and of all selections from it. device: of the pixels.
    decoded: keeps each image in the size of the model, so that it is decoded only once.
    augmentation: changes the images of each index. `in_batches` leaves it out, because that serves scores.
    """

    paths: Sequence[Path]
    backbone: Backbone
    used: UseCount = field(default_factory=UseCount, compare=False)
    device: torch.device = CPU
    decoded: TensorCache | None = None
    augmentation: Augmentation | None = None

    def __len__(self) -> int:
        return len(self.paths)

    def __getitem__(self, chosen: torch.Tensor) -> torch.Tensor:
        """chosen: int64 (B,). Raises DataError naming a file that cannot be read."""
        (images,) = self.batches([chosen])
        return images

    def batches(self, chosen: Sequence[torch.Tensor]) -> Generator[torch.Tensor]:
        """Yield `self[batch]` for each batch. While the caller works on one, other threads prepare the next ones.

        torch's DataLoader would need processes of `multiprocessing`, which a Celery worker may not have.
        """
        with closing(prefetch(self._prepared(chosen), threaded=len(chosen) > 1)) as ready:
            for _ in chosen:
                activity.check()
                began, images = time.perf_counter(), next(ready)
                self.used.waited_s += time.perf_counter() - began
                self.used.images += len(images)
                yield images.to(self.device, non_blocking=self.device.type == "cuda")

    def take(self, indices: torch.Tensor) -> "LazyImages":
        """Only these images, not decoded yet. indices: int64 (N,)."""
        return replace(self, paths=tuple(self.paths[i] for i in indices.tolist()))

    def to(self, device: torch.device) -> "LazyImages":
        """The same images, with their pixels on a device."""
        return replace(self, device=device)

    def _prepared(self, chosen: Sequence[torch.Tensor]) -> Iterator[torch.Tensor]:
        """The batches on the CPU. Only this thread draws random numbers, so the number of cores changes nothing."""
        with decoders() as pool:
            reader = fastest_reader(sum(map(len, chosen)))
            begun = (self._begin(batch, pool, reader) for batch in chosen)
            waiting = deque(islice(begun, max(1, AHEAD // max([1, *map(len, chosen)]))))
            while waiting:
                waiting.extend(islice(begun, 1))
                images, jobs = waiting.popleft()
                for job in jobs:
                    job.result()
                yield images.pin_memory() if self.device.type == "cuda" else images

    def _begin(self, batch: torch.Tensor, pool: Executor, reader: Reader) -> tuple[torch.Tensor, list[Future[None]]]:
        """An empty batch, and the jobs that fill it."""
        paths = [self.paths[i] for i in batch.tolist()]
        if not paths:
            return torch.zeros(0), []
        transform = self._transform
        shape = (3, transform.size, transform.size) if transform else read_input(paths[0], self.backbone)[1].shape
        images = torch.empty(len(paths), *shape)
        views = [self.augmentation.draw(*shape[1:]) if self.augmentation else View() for _ in paths]
        return images, [pool.submit(self._fill, *job, reader) for job in zip(images, paths, views, strict=True)]

    def _fill(self, row: torch.Tensor, path: Path, view: View, reader: Reader) -> None:
        if transform := self._transform:
            transform.scaled(view(self._resized(path, transform, reader)).numpy(), out=row.numpy())
        else:
            row.copy_(view(read_input(path, self.backbone)[1]))

    def _resized(self, path: Path, transform: ImageTransform, reader: Reader) -> torch.Tensor:
        def decode() -> torch.Tensor:
            return torch.tensor(reader(path, transform)[1])

        if self.decoded:
            with suppress(OSError):  # the reader then names the cause
                file = path.stat()
                key = ascii((path, file.st_size, file.st_mtime_ns, file.st_ctime_ns, transform)).encode()
                return self.decoded.get(key, decode)
        return decode()

    @property
    def _transform(self) -> ImageTransform | None:
        return getattr(self.backbone, "transform", None)  # a plugin need not inherit from Backbone


def pixel_stream(paths: Iterable[Path], backbone: Backbone, together: int) -> Generator[torch.Tensor | DataError]:
    """For each file, in order, its pixels float32 (3, H, W), or why it has none.

    together: the size of a group. While the caller works on one group, the next one is decoded.
    """
    paths, count = counted(paths)

    def groups(rest: Iterator[Path]) -> Iterator[list[torch.Tensor | DataError]]:
        with decoders() as pool:
            reader = fastest_reader(count)
            pixels = partial(or_error, lambda path: read_input(path, backbone, reader)[1])
            while some := list(islice(rest, together)):
                yield list(pool.map(pixels, some))

    with closing(prefetch(groups(iter(paths)), threaded=count > together)) as decoded:
        yield from chain.from_iterable(decoded)


def select(x: torch.Tensor, chosen: torch.Tensor) -> torch.Tensor:
    """Some rows of features, or some lazy images. Those and HalfFeatures are not copied."""
    return cast(torch.Tensor, x.take(chosen)) if isinstance(x, LazyImages | HalfFeatures) else x.index_select(0, chosen)


def concatenate(parts: Sequence[torch.Tensor]) -> torch.Tensor:
    """All features, or all lazy images, in this order."""
    first: object = parts[0]
    if isinstance(first, LazyImages):
        paths = tuple(path for images in parts for path in cast(LazyImages, images).paths)
        return cast(torch.Tensor, replace(first, paths=paths))
    return torch.cat(list(parts))


def augmented(x: torch.Tensor, augmentation: Augmentation) -> torch.Tensor:
    """Lazy images with an augmentation. Features stay as they are."""
    return cast(torch.Tensor, replace(x, augmentation=augmentation)) if isinstance(x, LazyImages) else x


def images_used(x: torch.Tensor) -> int:
    """How many images were decoded for the image tower, each as often as it was used; 0 for features."""
    return x.used.images if isinstance(x, LazyImages) else 0


def in_batches(x: torch.Tensor) -> Iterator[torch.Tensor]:
    """A tensor at once, HalfFeatures in chunks, or lazy images a batch at a time."""
    if not isinstance(x, LazyImages):
        yield from in_chunks(x) if isinstance(x, HalfFeatures) else [x]
        return
    if len(x):
        yield from replace(x, augmentation=None).batches(torch.arange(len(x)).split(BATCH))


def each_batch(x: torch.Tensor, chosen: Sequence[torch.Tensor]) -> Generator[torch.Tensor]:
    """Yield `x[batch]` for each batch. Lazy images are prepared ahead."""
    return x.batches(chosen) if isinstance(x, LazyImages) else (x[batch] for batch in chosen)
