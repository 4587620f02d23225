"""The job for Quorate: a method that does the work, and the experiment that names it."""

from typing import Any

import torch

from benchmarks import overhead_job
from benchmarks.peers.work import CLIENTS, add_one
from quorate.learning.method import Client, Update
from quorate.schemas.experiment import Experiment

QUORUM: dict[str, Any] = {"quorum": CLIENTS - 1, "floor": 2, "grace_s": 1.0, "max_staleness": 2}
"""A version is committed one second after three of four clients have answered."""

SITES = tuple(f"owner-{i:04}" for i in range(CLIENTS))
SITE = {
    "data": {"name": "benchmarks.overhead_job:Squares", "params": {"owners": 1}},
    "plugins": ["benchmarks.overhead_job:Squares", "benchmarks.overhead_job:Blank", f"{__name__}:AddOne"],
}
"""The names of the clients, and the site.yaml of each if they are sites."""


class AddOne(overhead_job.AddOne):
    """A client."""

    def train(self, client: Client) -> Update:
        before = client.incoming["numbers"]
        number = next(i for i, name in enumerate(SITES) if name in client.name)
        after = torch.from_numpy(add_one(before.numpy(), client.base + 1, number))
        return Update(tensors={"numbers": after - before}, weight=1.0)


def experiment(rounds: int, *, quorum: bool) -> Experiment:
    """The job. quorum: whether a version may be committed without the last client."""
    found = overhead_job.experiment(rounds, name="peers", **(QUORUM if quorum else {}))
    method = found.method.model_copy(update={"name": f"{__name__}:AddOne"})
    return found.model_copy(update={"method": method})


def among_sites(job: Experiment) -> Experiment:
    """The same job for clients with data of their own."""
    return Experiment.model_validate(job.model_dump(exclude={"data"}) | {"sites": SITES})
