"""A round with differential privacy or secure aggregation, without an engine."""

from pathlib import Path

import torch

from quorate.compute.tensors import generator, norm
from quorate.orchestrator.privacy.budget import Budget
from quorate.orchestrator.privacy.mechanism import Mechanism
from quorate.schemas.messages import BlobRef, Ref, Task
from quorate.workers.privacy.protected_update import Protect
from tests.support.toys import experiment

BLOB = Ref(blob=BlobRef(key="", sha256="0" * 64, size=0))
QUIET = {"epsilon": 10_000, "unit": "client", "noise_multiplier": 0.01}
"""So little noise that the updates show."""


def random_update(seed, length):
    """Two tensors with this L2 norm."""
    drawn = {"w": torch.randn(40, 50, generator=generator(seed)), "b": torch.randn(7, generator=generator(seed, "b"))}
    return {name: t * (length / norm(drawn)) for name, t in drawn.items()}


class Round:
    """Its floor is 3. key_holder: a folder, or a URL."""

    def __init__(self, key_holder, *, privacy=None, masked=False, quorum=3):
        rounds = {"in_flight": quorum, "quorum": quorum, "floor": 3}
        method = "logistic" if privacy and "unit" in privacy else "fedclip"
        made = experiment(method={"name": method}, privacy=privacy, secure_aggregation=masked, rounds=rounds)
        url = f"file:{key_holder}" if isinstance(key_holder, Path) else key_holder
        self.mechanism = Mechanism(made, made.privacy and Budget.of(made.privacy), "r", url)

    def send(self, client, update, server=None, enrolment=None):
        task = Task(
            run="r", task_id="t", kind="train", base=0, deadline_s=1, seed=0,
            setting=BLOB, inputs={"model": BLOB},
            protection=self.mechanism.protection(server or {}),
        )  # fmt: skip
        protect = Protect(self.mechanism.experiment, task, client, enrolment)
        return client, "t", protect.on_client(update, {}, generator(0))[0]

    def step(self, updates, server=None):
        sent = [self.send(f"c{i}", update, server) for i, update in enumerate(updates)]
        return self.mechanism.step(sent, len(sent), updates[0], server or {})
