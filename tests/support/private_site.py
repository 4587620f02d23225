"""One site in a run with privacy per image."""

from pathlib import Path
from typing import Any

import torch

from quorate.compute.tensors import unpack
from quorate.protection.budget import Budget
from quorate.protection.key_holder import KeyHolder
from quorate.schemas.experiment import Data
from quorate.schemas.messages import BlobRef, Task
from quorate.schemas.privacy import Instructions
from quorate.workers.execution.site import Site
from tests.support.policies import site_data
from tests.support.worker_bench import Bench

METHOD = {"name": "clipped_logistic"}
PRIVACY = {"epsilon": 3, "unit": "image", "participations": 3}
ROUNDS = {"versions": 3, "in_flight": 3, "quorum": 3, "floor": 3, "max_staleness": 0}
PLUGINS = ("tests.support.toys:ToyBackbone",)


class Hospital:
    """A site, and an orchestrator that asks it whatever a test wants."""

    def __init__(self, root: Path, data: Data, name: str = "w1", site_name: str = "north", **changes: Any) -> None:
        own = site_data(data=data, private=root / "private", plugins=PLUGINS, policy=changes.pop("policy", {}))
        self.name, site = site_name, Site(site_name, own)
        self.bench = Bench(root, name, site, **{"method": METHOD, "privacy": PRIVACY, "rounds": ROUNDS} | changes)
        self.office, self.asked = self.bench.office, 0
        self.noise, self.key = Budget.of(self.office.asked.privacy).noise_multiplier, KeyHolder(root).public_key()
        self.model: BlobRef = self.bench.model()

    def task(self, base: int = 0, noise: float | None = None) -> Task:
        self.asked += 1
        task = self.office.task("train", f"t{self.asked}", [self.name], model=self.model, base=base, own=True)
        protection = Instructions(noise_multiplier=self.noise if noise is None else noise, public_key=self.key)
        return task.model_copy(update={"protection": protection})

    def train(self, base: int = 0) -> dict[str, torch.Tensor]:
        (result,) = self.bench.do(self.task(base)).results
        assert (result.weight, result.metrics) == (1, {})
        return unpack(self.office.blobs.get(result.update))


def folder(images: Path, **more: Any) -> Data:
    return Data(params={"root": str(images)}, **more)
