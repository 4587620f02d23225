"""What features take on a machine, and when that is too much. All sizes are bytes.

The estimate of a run and a site's check of its own machine both count with these figures.
"""

import os
from pathlib import Path

import torch
from PIL import Image

from quorate.infra import memory
from quorate.learning.method import Method
from quorate.models._base import Backbone
from quorate.models._clip import Clip

CLEARLY, CLOSE = 1.5, 0.9
"""A run is refused if it needs more than the first multiple of what there is, and warned of above the second."""

PROGRAM = 750e6
"""Memory of Python with torch and open_clip."""
WEIGHT_COPIES = 1.5
"""Memory of a backbone that has encoded images, as a multiple of its file."""
PER_IMAGE = 2000
"""Memory for an image's path, hash, label and scores."""
FEATURE_COPIES, CHUNKS = 6, 400e6
"""Working copies of one owner's features in float32, and the most that they take with `logistic`."""
CACHE_OVERHEAD = 1.2
"""The size of the cache, as a multiple of its features."""


def works_on_features(method: Method) -> bool:
    """Whether there is an estimate for a method. The memory for training inside a tower does not follow from shapes."""
    return method.traits.cached and not (method.learns_words or method.traits.mixed)


def activation_bytes(clip: Clip) -> int:
    """What the image tower keeps of one image for the backward pass. It loads the weights, and passes an image."""
    tower, kept = clip.image_tower(), dict[int, int]()

    def count(tensor: torch.Tensor) -> torch.Tensor:
        if tensor.requires_grad:  # the frozen weights are there anyway
            kept[tensor.data_ptr()] = tensor.nbytes
        return tensor.detach()

    blank = clip.preprocess(Image.new("RGB", (64, 64)))[None].to(clip.device)
    with torch.enable_grad(), torch.autograd.graph.saved_tensors_hooks(count, lambda tensor: tensor):
        tower(blank.requires_grad_())
    return sum(kept.values())


def weights_bytes(backbone: Backbone) -> int:
    """The size of the file of its weights; 0 if that is not known. Raises ConfigError."""
    return backbone.checkpoint.weights.stat().st_size if isinstance(backbone, Clip) else 0


def feature_bytes(images: int, width: int) -> int:
    """The size of features in float16, as memory and the cache hold them. width: the length of one."""
    return 2 * width * images


def held_bytes(images: int, width: int) -> int:
    """The memory that images take for the whole run."""
    return feature_bytes(images, width) + PER_IMAGE * images


def copied_bytes(images: int, width: int, *, in_chunks: bool) -> float:
    """The memory for the working copies of an owner with so many training images."""
    copies = FEATURE_COPIES * 4 * width * images
    return min(copies, CHUNKS) if in_chunks else copies


def memory_with_swap() -> float:
    """The most that this process can hold."""
    return memory.memory_limit() + memory.swap_bytes()


def nearest_folder(path: Path) -> Path:
    """The folder, or the nearest one above it that exists."""
    path = path.absolute()
    return next(place for place in (path, *path.parents) if os.path.isdir(place))


def rounded(count: float) -> str:
    """Bytes with two significant digits, e.g. `130 MB`."""
    count = float(f"{count:.2g}")
    unit, factor = next((u for u in (("TB", 1e12), ("GB", 1e9), ("MB", 1e6)) if count >= u[1]), ("kB", 1e3))
    return f"{count / factor:g} {unit}"
