"""A user's program with one plugin of each family."""

import hashlib
from pathlib import Path

import numpy as np
import torch
from PIL import Image
from pydantic import PositiveInt
from torch import nn

from quorate import ConfigError, DataError
from quorate.compute.tensors import generator
from quorate.infra.plugins import load
from quorate.learning.orchestrator_plugins import KEPT, kept_by
from quorate.learning.training import accuracy, fit
from quorate.plugin import (
    Adapter,
    Choice,
    Client,
    Codec,
    Cosine,
    Examples,
    Fit,
    Frozen,
    Images,
    LocalMethod,
    Merged,
    Method,
    Recipe,
    Setting,
    State,
    Tensors,
    Traits,
    Transform,
    Update,
    local_update,
    read_folder,
)


class Shift(nn.Module):
    def __init__(self, setting, width, drawn):
        super().__init__()
        self.down = nn.Parameter(torch.randn(setting.dim, width, generator=drawn) / setting.dim**0.5)
        self.up = nn.Parameter(torch.zeros(width, setting.dim))
        self.readout = Cosine(setting.texts, setting.scale)

    def forward(self, x):
        return self.readout(x + x @ self.down @ self.up)


class Plain(LocalMethod):
    """A method that says what is trained and how."""

    class Params(Recipe):
        width: PositiveInt = 4

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        return Shift(setting, self.params.width, generator)

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        return Fit(self.restore(setting, group, incoming), self.params)


class Own(Method):
    """A method with a `train` of its own, private state, metrics, a merge and a refinement."""

    paper = "none"
    deviations = ("there is nothing to differ from",)
    when, costs, sends = "Never.", "Nothing.", "As much as it must."
    traits = Traits(sees_each=True)

    class Params(Frozen):
        recipe: Recipe = Recipe(epochs=2, lr=1e-2)
        adapter: Choice = Choice(name="linear")

    def build(self, setting, group, generator):
        adapter: Adapter = load("quorate.learning.adapters", self.params.adapter)
        return adapter.build(setting, generator)

    def train(self, client: Client) -> Update:
        module = self.restore(client.setting, client.group, client.incoming)
        loss = fit(module, client.train, self.params.recipe, client.generator("batches"))
        delta = {k: v - client.incoming[k] for k, v in module.state_dict().items()}
        seen = client.private.get("seen", torch.zeros(1)) + len(client.train)
        return Update(
            delta, weight=len(client.train), private={"seen": seen},
            metrics={"loss": loss, "validation": accuracy(module, client.val)},
        )  # fmt: skip

    def merge(self, state: State, folded, server_lr: float) -> State:
        merged = super().merge(state, folded, server_lr)
        count = state.server.get("count", torch.zeros(1)) + 1
        return State(tensors=merged.tensors, server=merged.server | {"count": count}, assignment=merged.assignment)

    def refines(self, version: int) -> bool:
        return version == 2

    def refine(self, merged: Merged) -> Tensors:
        assert len(merged.members) and merged.generator("any").initial_seed() >= 0
        return merged.model


class Updated(Plain):
    """`local_update` as documented."""

    def train(self, client):
        return local_update(client, self.restore(client.setting, client.group, client.incoming), self.params)


class Doubles:
    """A codec."""

    lossless = True

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params):
        self.params = params

    def encode(self, tensors: Tensors, generator: torch.Generator) -> Tensors:
        return {k: t.double() for k, t in tensors.items()}

    def decode(self, packed: Tensors, most: int | None = None) -> Tensors:
        return {k: t.float() for k, t in packed.items()}


class Halved:
    """A transform that remembers."""

    class Params(Frozen):
        factor: float = 0.5

    def __init__(self, params):
        self.factor = params.factor

    def on_client(self, tensors: Tensors, kept: Tensors, generator: torch.Generator) -> tuple[Tensors, Tensors]:
        return {k: self.factor * t for k, t in tensors.items()}, {"count": kept.get("count", torch.zeros(1)) + 1}


class Largest:
    """An aggregator: the update of the largest weight."""

    least, per_owner = 1, True

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params):
        self.params = params

    def fold(self, kept: Tensors | None = None):
        return LargestFold()


class LargestFold:
    def __init__(self):
        self.best: tuple[float, Tensors] = (0.0, {})

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        if weight > self.best[0]:
            self.best = (weight, {k: discount * t for k, t in update.items()})

    def result(self) -> Tensors:
        return self.best[1]


class First:
    """A selector with a memory."""

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params):
        self.asked = 0

    def meet(self, clients):
        self.known = dict(clients)

    def pick(self, free, budget, random):
        self.asked += 1
        return sorted(free)[:budget]

    def dump(self):
        return {"asked": self.asked}

    def load(self, state):
        self.asked = state.get("asked", 0)


class Steady:
    """A latency."""

    class Params(Frozen):
        s: float = 2.0

    def __init__(self, params):
        self.s = params.s

    def seconds(self, client, base, owner, task):
        return self.s + task.random()


class Late:
    """A presence."""

    class Params(Frozen):
        by_s: float = 1.0

    def __init__(self, params):
        self.by_s = params.by_s

    def changes(self, client, random):
        yield self.by_s if client.endswith("1") else 0.0


class Painted:
    """A data set."""

    class Params(Frozen):
        root: Path

    def __init__(self, params):
        self.params = params

    def images(self, cache: Path) -> Images:
        if not self.params.root.is_dir():
            raise DataError(f"there is no {self.params.root}", hint="name a folder")
        return read_folder(self.params.root)


class Halves:
    """A partition."""

    class Params(Frozen):
        clients: PositiveInt = 2

    def __init__(self, params):
        self.clients = params.clients

    def split(self, images: Images, generator: np.random.Generator):
        if len(images) < self.clients:
            raise ConfigError("too few images")
        parts = np.array_split(generator.permutation(len(images)), self.clients)
        return {f"part-{i}": np.sort(part) for i, part in enumerate(parts)}


class Thumbnails:
    """A backbone."""

    dim, scale = 12, 10.0

    class Params(Frozen):
        seed: int = 3

    def __init__(self, params):
        self.seed = params.seed

    @property
    def fingerprint(self) -> str:
        return hashlib.sha256(f"thumbnails {self.seed}".encode()).hexdigest()

    def preprocess(self, image: Image.Image) -> torch.Tensor:
        pixels = np.asarray(image.resize((2, 2)), dtype=np.float32) / 255 - 0.5
        return torch.from_numpy(pixels).permute(2, 0, 1)

    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        return batch.reshape(len(batch), 12) + 0.01

    def encode_texts(self, texts) -> torch.Tensor:
        return torch.stack([torch.randn(12, generator=generator(self.seed, text)) for text in texts])


FAMILIES = (Codec, Transform, Examples, KEPT, kept_by)
"""Names that are imported to say what a class is."""
