"""What the tensors of a model of `logistic` mean. Stored models have these names, so they cannot change."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

import torch
from torch.nn import functional

from quorate.compute.tensors import Tensors, below, omit
from quorate.learning.linear import admm
from quorate.learning.linear.folds import CHOICES, FOLDS_BEGUN, MODELS, left_out_name
from quorate.learning.method import _FAMILIAR, INNER, LEFT_OUT, SOLVER

CLASS_WEIGHTS = SOLVER + "class_weights"

NONE = -1


class Chosen(NamedTuple):
    """The places of the best candidates in their grids. NONE for `inner` if the one on the embedding is better."""

    embedding: int
    inner: int


@dataclass(frozen=True)
class ModelTensors:
    """A typed view of a model's tensors. Up to `at_start`, its members suit the model of any method."""

    all: Tensors

    @property
    def has_folds(self) -> bool:
        """Whether it is cross-validated."""
        return CHOICES in self.all or any(name.endswith(FOLDS_BEGUN) for name in self.all)

    @property
    def has_inner_blocks(self) -> bool:
        """Whether it takes their statistics."""
        return any(map(needs_statistics, self.all))

    @property
    def has_model_on_embedding(self) -> bool:
        """Whether it takes statistics, and has a second model that does not (see INNER)."""
        return self.has_inner_blocks and bool(ModelTensors(self.on_embedding()).learned())

    @property
    def has_wider_image_side(self) -> bool:
        """Whether it matches images with texts, and takes statistics. It has no tensors of their own for them."""
        return len(self.all.get("image_side.mean", ())) > len(self.all.get("text_side.mean", ()))

    @property
    def has_outline(self) -> bool:
        """Whether it has room for an outline of the training images."""
        return any(name.startswith(_FAMILIAR) for name in self.all)

    def learned(self) -> Tensors:
        """Return what classifies, without what only serves the training or the flags."""
        return omit(self.all, SOLVER, _FAMILIAR)

    def of_module(self) -> Tensors:
        """Return the `state_dict` of the method's module."""
        return omit(self.all, _FAMILIAR, LEFT_OUT)

    def without_left_out(self) -> Tensors:
        """Return all but the earlier models of the folds, which only version 0 needs."""
        return omit(self.all, LEFT_OUT)

    def on_embedding(self) -> Tensors:
        """Return the model that the same method has without `model.inner_blocks`, and without an outline."""
        return omit(self.all, INNER, SOLVER + INNER, _FAMILIAR)

    def at_start(self, folds: Sequence[int]) -> Tensors:
        """Return version 0 for a model without these folds. It differs only after a cross-validated earlier run."""
        return self.all | {name: t for name, t in below(left_out_name(folds), self.all).items() if name in self.all}

    @property
    def models(self) -> int:
        """How often each candidate is trained (see `folds`)."""
        return MODELS if self.has_folds else 1

    @property
    def widths(self) -> tuple[int, ...]:
        """Of the embedding, and of each vector of statistics."""
        inner = below(SOLVER + INNER, self.all)
        parts = sum(name.endswith(admm.CANDIDATES) for name in inner)
        statistics = (inner[f"{part}.{admm.CANDIDATES}"].shape[2] - 1 for part in range(1, parts))
        return (self.all["weight"].shape[1], *statistics)

    @property
    def has_several_labels(self) -> bool:
        """Whether its logits are the log-odds of labels. The module then has one more, for the neutral text."""
        return self.class_weights.dim() == 2

    @property
    def head(self) -> torch.Tensor:
        """The head on the embedding, with the bias last: (K, D + 1)."""
        return self.head_under("")

    def head_under(self, prefix: str) -> torch.Tensor:
        """Return the weight and the bias with this prefix as one matrix, with a row for each class or label."""
        head = torch.cat([self.all[prefix + "weight"], self.all[prefix + "bias"][:, None]], dim=1)
        return head[:-1] - head[-1] if self.has_several_labels else head

    def stored(self, prefix: str, head: torch.Tensor) -> Tensors:
        """Return the tensors for which `head_under` gives this head."""
        head = functional.pad(head, (0, 0, 0, 1)) if self.has_several_labels else head
        return {prefix + "weight": head[:, :-1].contiguous(), prefix + "bias": head[:, -1].contiguous()}

    @property
    def logit_scale(self) -> torch.Tensor:
        """The backbone's factor from a head to logits: (1,)."""
        return self.all[SOLVER + "logit_scale"]

    @property
    def class_weights(self) -> torch.Tensor:
        """The weights of images in the loss, as `losses` takes them."""
        return self.all[CLASS_WEIGHTS]

    def candidates(self, solver: admm.Solver) -> admm.Parts:
        """Return those of each part of a solver."""
        return [self.all[SOLVER + name] for name in solver.names(admm.CANDIDATES)]

    def chosen(self, fold: int) -> Chosen:
        """Return the candidates that a fold tests."""
        return Chosen(*map(int, self.all[CHOICES][fold].tolist()))


def needs_statistics(name: str) -> bool:
    """Return whether the tensor with this name is only for features with the statistics of inner blocks."""
    return name.removeprefix(SOLVER).startswith(INNER)
