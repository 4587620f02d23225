"""A round with differential privacy or secure aggregation, without an engine."""

from pathlib import Path
from types import SimpleNamespace

import torch

from quorate.compute.tensors import generator, norm
from quorate.learning.opening import load_method
from quorate.plugin import State, Traits, Update
from quorate.protection.choice import protection_of
from quorate.protection.mechanism import Arrivals, Coordinator, Job, Outgoing
from quorate.protection.steps.masked_sum import KeyHolderLink
from quorate.schemas.messages import BlobRef, Ref, Task
from tests.support.product import ALL
from tests.support.toys import experiment

BLOB = Ref(blob=BlobRef(key="", sha256="0" * 64, size=0))
QUIET = {"epsilon": 10_000, "unit": "client", "noise_multiplier": 0.01}
"""So little noise that the updates show."""


def random_update(seed, length):
    """Two tensors with this L2 norm."""
    drawn = {"w": torch.randn(40, 50, generator=generator(seed)), "b": torch.randn(7, generator=generator(seed, "b"))}
    return {name: t * (length / norm(drawn)) for name, t in drawn.items()}


def job_with(instructions, enrolment=None):
    """A training task. With an enrolment, it is at a site that records no answers."""
    task = Task(run="r", task_id="t", kind="train", base=0, deadline_s=1, seed=0, setting=BLOB, protection=instructions)
    return Job(task, enrolment and SimpleNamespace(enrolment=enrolment, answers=lambda *_: None))


def mechanism_for(asked, **traits):
    """The halves for a method of which only these traits matter."""
    return protection_of(asked).mechanism(SimpleNamespace(traits=Traits(**traits)))


class Round:
    """Its floor is 3, and its method finds every sum plausible. key_holder: a folder, or a URL."""

    def __init__(self, key_holder, *, privacy=None, masked=False, quorum=3):
        rounds = {"in_flight": quorum, "quorum": quorum, "floor": 3}
        name = "clipped_logistic" if privacy and privacy.get("unit") != "client" else "fedclip"
        made = experiment(method={"name": name}, privacy=privacy, secure_aggregation=masked, rounds=rounds)
        method = load_method(made)
        method.implausible = lambda *_: ""
        self.mechanism = protection_of(made).mechanism(method)
        self.key_holder = KeyHolderLink(f"file:{key_holder}" if isinstance(key_holder, Path) else key_holder)

    def at(self, server=None):
        return Coordinator("r", State({ALL: {}}, server or {}), self.key_holder)

    def send(self, client, update, server=None, enrolment=None):
        job = job_with(self.mechanism.instructions(self.at(server)), enrolment)
        return client, "t", self.mechanism.protect(job, Outgoing(client, Update(update, 1.0), 1)).tensors

    def rejection(self, *sent):
        return self.mechanism.rejection(self.at(), sent)

    def open(self, sent, form, server=None):
        """The step, and the server tensors that change."""
        opened = self.mechanism.open(self.at(server), Arrivals(sent, len(sent), form, len(sent)))
        return opened.step, opened.server

    def step(self, updates, server=None):
        sent = [self.send(f"c{i}", update, server) for i, update in enumerate(updates)]
        return self.open(sent, updates[0], server)
