"""Trains an owner by noisy steps, so that its update is private by itself.

A site records the update and its private state before anything leaves. A task that comes again gets that record, and
draws no noise. Codecs, transforms and masks come afterwards, and cannot add to what the update reveals.
"""

import secrets
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Self

import torch

from quorate.compute.tensors import Tensors, below, cloned, on_device, prefixed
from quorate.learning.method import Client, Method, Update
from quorate.learning.privacy.task_noise import Noise
from quorate.protection.mechanism import Answers
from quorate.protection.steps import masks
from quorate.schemas.messages import Task

SENT, KEPT, WEIGHT, SEED = "sent/", "kept/", "weight", "seed"


@dataclass(frozen=True)
class NoisyUpdate(Update):
    """An update without metrics. seed: of its mask, if the run has masks."""

    seed: bytes = b""

    @classmethod
    def of(cls, record: Tensors) -> Self:
        """Read a record of `Answers`."""
        seed = record[SEED].numpy().tobytes()
        return cls(below(SENT, record), float(record[WEIGHT]), private=below(KEPT, record), seed=seed)


def noisy_update(
    method: Method, client: Client, task: Task, answers: Answers | None, before_draw: Callable[[], None]
) -> NoisyUpdate:
    """Return the owner's answer to a task. answers: those of a site. Raises Refused, StoreError."""
    multiplier = task.protection.noise_multiplier if task.protection else 0.0
    if answers and (earlier := answers.earlier(task.question)):
        return NoisyUpdate.of(earlier)
    if answers:
        answers.check_new(multiplier)
    before_draw()
    record = _record(method.train(with_noise(client, multiplier)))  # it may take long, so it holds no lock
    return NoisyUpdate.of(answers.once(task.question, multiplier, lambda: record) if answers else record)


def with_noise(client: Client, multiplier: float) -> Client:
    """Return the client with the noise of one task, and without its validation images. Raises Refused."""
    experiment = client.setting.experiment
    y = client.train.y
    privacy = experiment.unit_privacy
    assert privacy is not None, "only privacy per image or group has noisy steps"
    units = torch.arange(len(y), device=y.device) if client.groups is None else client.groups
    owners = experiment.rounds.in_flight
    noise = Noise.of_task(multiplier, units, tasks=privacy.participations, owners=owners, clip=privacy.clip)
    return replace(client, noise=noise, val=client.val.select(torch.arange(0)))


def _record(update: Update) -> Tensors:
    tensors = on_device(prefixed(SENT, update.tensors) | prefixed(KEPT, update.private), torch.device("cpu"))
    seed = torch.tensor(list(secrets.token_bytes(masks.SEED_BYTES)), dtype=torch.uint8)
    return cloned(tensors) | {WEIGHT: torch.tensor([update.weight], dtype=torch.float64), SEED: seed}
