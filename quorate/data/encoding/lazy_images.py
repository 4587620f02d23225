"""Images for training inside the image tower: read and decoded when they are used, so memory holds only one batch."""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import cast

import torch

from quorate.compute.device import CPU
from quorate.data.encoding.backbone_input import read_input
from quorate.data.encoding.features import counted, fastest_reader, or_error
from quorate.data.encoding.half_features import HalfFeatures, in_chunks
from quorate.data.encoding.prefetch import decoder_count, decoders, prefetch
from quorate.data.encoding.tensor_cache import TensorCache
from quorate.infra import activity
from quorate.models._base import Backbone
from quorate.pixels.decoding_processes import DecodingProcesses, read_resized
from quorate.schemas.errors import DataError

BATCH = 32
"""Images decoded at a time when all are used."""


@dataclass
class UseCount:
    """The number of images decoded so far, each as often as it was used."""

    images: int = 0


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
    augmentation: Callable[[torch.Tensor], torch.Tensor] | None = None

    def __len__(self) -> int:
        return len(self.paths)

    def __getitem__(self, chosen: torch.Tensor) -> torch.Tensor:
        """chosen: int64 (B,). Raises DataError naming a file that cannot be read."""
        activity.check()
        with ThreadPoolExecutor(decoder_count()) as pool:
            rows = list(pool.map(self._pixels, [self.paths[i] for i in chosen.tolist()]))
        self.used.images += len(rows)
        images = (torch.stack(rows) if rows else torch.zeros(0)).to(self.device)
        return self.augmentation(images) if self.augmentation else images

    def take(self, indices: torch.Tensor) -> "LazyImages":
        """Only these images, not decoded yet. indices: int64 (N,)."""
        return replace(self, paths=tuple(self.paths[i] for i in indices.tolist()))

    def to(self, device: torch.device) -> "LazyImages":
        """The same images, with their pixels on a device."""
        return replace(self, device=device)

    def _pixels(self, path: Path) -> torch.Tensor:
        if self.decoded and (transform := self.backbone.transform):
            with suppress(OSError):  # `read_input` then names the cause
                file = path.stat()
                key = ascii((path, file.st_size, file.st_mtime_ns, file.st_ctime_ns, transform)).encode()
                pixels = self.decoded.get(key, lambda: torch.tensor(read_resized(path, transform)[1]))
                return torch.from_numpy(transform.scaled(pixels.numpy()))
        return read_input(path, self.backbone)[1]


def pixel_stream(paths: Iterable[Path], backbone: Backbone, together: int) -> Generator[torch.Tensor | DataError]:
    """For each file, in order, its pixels float32 (3, H, W), or why it has none.

    together: the size of a group. While the caller works on one group, the next one is decoded.
    """
    paths, count = counted(paths)

    def groups(rest: Iterator[Path]) -> Iterator[list[torch.Tensor | DataError]]:
        with DecodingProcesses() as processes, decoders() as pool:
            reader = fastest_reader(count, processes)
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


def augmented(x: torch.Tensor, augmentation: Callable[[torch.Tensor], torch.Tensor]) -> torch.Tensor:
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
    plain = replace(x, augmentation=None)
    for start in range(0, len(x), BATCH):
        yield plain[torch.arange(start, min(start + BATCH, len(x)))]
