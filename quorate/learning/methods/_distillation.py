"""Distils several teacher models into one student on unlabelled examples."""

import math
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import chain

import torch
from pydantic import PositiveFloat, PositiveInt
from torch import nn
from torch.nn import functional

from quorate.compute.device import within_memory
from quorate.compute.tensors import Tensors, cloned
from quorate.learning.method import Merged
from quorate.learning.methods._local import Training
from quorate.learning.optimiser import Adam
from quorate.learning.training import Recipe, TargetLoss, batches
from quorate.learning.unused_params import unused
from quorate.schemas.base import Frozen
from quorate.schemas.experiment import Experiment
from quorate.schemas.no_effect import NoEffect


class Teaching(Frozen):
    """How a worker distils a merged model.

    steps: distillation steps, with Adam. teach_lr: initial learning rate, with cosine decay. teach_batch: images per
    step. look: steps between two checks for the best student. temperature: the softmax temperature of student and
    teachers.
    """

    steps: PositiveInt = 100
    teach_lr: PositiveFloat = 1e-3
    teach_batch: PositiveInt = 256
    look: PositiveInt = 10
    temperature: PositiveFloat = 1.0

    def teaching_warnings(self, versions: int, adapters: Sequence[Training], experiment: Experiment) -> Iterator[str]:
        """Of the parameters of a distillation that changes nothing. versions: how many are distilled."""
        rounds, kinds = experiment.rounds, [(each.adapter.name, each.weight) for each in adapters]
        may_be_late = rounds.max_staleness and (experiment.sites or experiment.simulate)
        has_whole_models = not may_be_late or (rounds.keep_latest and rounds.staleness.name == "constant")
        is_plain_mean = experiment.aggregator.name == "mean" and rounds.server_lr == 1 and has_whole_models
        if not versions:
            yield from unused(self, *Teaching.model_fields, because="distilled is 0")
        elif is_plain_mean and kinds == [("linear", "uniform")]:
            reason = "the mean of linear heads already gives their mean logits (set distilled: 0)"
            if may_be_late:  # a mean that the rounds keep whole is no mistake of the file, so it is not refused
                yield f"distilled adds nothing with rounds.keep_latest, because {reason}"
                return
            yield NoEffect(f"distilled has no effect, because {reason}")
            yield from unused(self, *Teaching.model_fields, because=reason)


def best_student(merged: Merged, student: nn.Module, teachers: Sequence[nn.Module], p: Teaching) -> Tensors:
    """Train the student, the merged model, towards the mean logits of the teachers on four fifths of the public images.

    Returns the student that agrees best with the teachers on the others, which may be the merged model itself.
    """
    order = torch.randperm(len(merged.public), generator=merged.generator("split"))
    held_back, x = (merged.public[part] for part in order.tensor_split([len(order) // 5]))
    if not len(held_back):
        return merged.model
    teacher, judge = mean_logits(teachers, x), mean_logits(teachers, held_back)
    best, least = merged.model, _disagreement(student, held_back, judge, p.temperature)
    steps = distil(
        student, x, teacher, steps=p.steps, batch=p.teach_batch, lr=p.teach_lr, temperature=p.temperature,
        generator=merged.generator("batches"),
    )  # fmt: skip
    for step, _ in enumerate(steps, start=1):
        compare = step % p.look == 0 or step == p.steps
        if compare and (now := _disagreement(student, held_back, judge, p.temperature)) < least:
            best, least = cloned(student.state_dict()), now
    return best


@torch.no_grad()
def _disagreement(student: nn.Module, x: torch.Tensor, teacher: torch.Tensor, temperature: float) -> float:
    return float(divergence(within_memory(student, x), teacher, temperature))


@torch.no_grad()
def mean_logits(models: Sequence[nn.Module], x: torch.Tensor) -> torch.Tensor:
    """The mean of the models' logits, without gradients: x (N, D) -> (N, K)."""
    return torch.stack([within_memory(model, x) for model in models]).mean(dim=0)


def divergence(logits: torch.Tensor, teacher: torch.Tensor, temperature: float = 1.0) -> torch.Tensor:
    """KL(softmax(teacher / T) || softmax(logits / T)), mean over the batch: (B, K), (B, K) -> scalar >= 0."""
    own, target = (functional.log_softmax(z / temperature, dim=1) for z in (logits, teacher))
    return functional.kl_div(own, target, reduction="batchmean", log_target=True)


def distil(
    student: nn.Module, x: torch.Tensor, teacher: torch.Tensor, *, steps: int, batch: int, lr: float,
    temperature: float, generator: torch.Generator,
) -> Iterator[float]:  # fmt: skip
    """Train the student in place, and yield the loss of each step.

    x: (N, D). teacher: the teachers' logits for x, (N, K). Adam's learning rate falls from lr to 0 along a cosine. Each
    pass over the examples has a new random order.
    """
    optimiser = Adam(student.parameters(), lr=lr)
    batch_loss = TargetLoss(student, partial(divergence, temperature=temperature))
    epochs = (batches(len(x), Recipe(batch=batch), generator) for _ in range(steps))
    for step, chosen in zip(range(steps), chain.from_iterable(epochs), strict=False):
        optimiser.lr = lr * (1 + math.cos(math.pi * step / steps)) / 2
        optimiser.zero_grad()
        loss = batch_loss.backward(x[chosen], teacher[chosen])
        optimiser.step()
        yield float(loss)
