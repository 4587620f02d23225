"""Owners with noise, and what passes through it."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from unittest.mock import patch

import torch

from quorate.compute.tensors import Tensors
from quorate.learning.method import Examples
from quorate.learning.privacy import noise, task_noise
from quorate.learning.setting import Setting
from quorate.schemas.objective import UNKNOWN
from tests.support.toys import examples


@dataclass(frozen=True)
class Release:
    exact: Tensors
    deviation: float
    noisy: Tensors


@contextmanager
def releases(replayed: Sequence[Release] | None = None) -> Iterator[list[Release]]:
    """Record the releases of the block. replayed: earlier ones, whose noisy sums are handed out instead."""
    found, noised = list[Release](), task_noise.noised

    def record(sums: Tensors, deviation: float) -> Tensors:
        noisy = noised(sums, deviation) if replayed is None else replayed[len(found)].noisy
        found.append(Release(sums, deviation, noisy))
        return {name: t.clone() for name, t in noisy.items()}

    with patch.object(task_noise, "noised", record):
        yield found


def labelled(of: Setting, count: int, seed: int) -> Examples:
    """Examples for the objective of the setting. Of several labels, some are unknown."""
    found = examples(of, count, seed)
    if of.experiment.objective == "single_label":
        return found
    y = torch.nn.functional.one_hot(found.y, len(of.classes))[:, :-1].to(torch.int8)
    y[::5, 0] = UNKNOWN
    return Examples(found.x, y)


@contextmanager
def seeded_noise() -> Iterator[None]:
    """Draw the same noise in every run of a test, so that an accuracy cannot fail by chance."""
    generator = torch.Generator().manual_seed(0)

    def gaussian(length: int, std: float) -> torch.Tensor:
        return std * torch.randn(length, generator=generator, dtype=torch.float64)

    with patch.object(noise, "gaussian", gaussian):
        yield
