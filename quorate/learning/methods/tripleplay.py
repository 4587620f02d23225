"""TriplePlay: a low-rank attention gate on a 4-bit base, and generated features for each client's rare classes."""

import math
from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated, Literal

import torch
from pydantic import Field, NonNegativeInt, PositiveFloat, PositiveInt
from torch import nn

from quorate.compute.tensors import Tensors, generator
from quorate.learning.adapters.gate import AttentionGate, gate_for
from quorate.learning.layers import freeze_linear, random_linear
from quorate.learning.local import Fit, LocalMethod
from quorate.learning.method import Client, Examples, Traits, Update, first_generator
from quorate.learning.methods._feature_generator import FeatureGenerator, class_means, complete, train_generator
from quorate.learning.rare_classes import RARE, rare_classes
from quorate.learning.readout import Cosine
from quorate.learning.recipe_warnings import recipe_warnings
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe, one_thread
from quorate.learning.unused_params import unused, unused_auto_steps
from quorate.schemas.method_profile import MethodProfile

TOKENS = 8
MEANS = "means"
"""The name of the class means in the private state."""


class SelfAttention(nn.Module):
    """The adapter of the paper's text: h = f + softmax(Q K^T / sqrt(d)) V, then the cosine of h + F(h).

    The feature is cut into 8 tokens of d numbers (fewer if D is not a multiple of 8). F has two layers. value and outer
    start as 0, so the untrained model is zero-shot.
    """

    def __init__(self, texts: torch.Tensor, scale: float, generator: torch.Generator) -> None:
        super().__init__()
        dim = texts.shape[1]
        self.tokens = math.gcd(dim, TOKENS)
        self.query, self.key, self.value = (
            random_linear(dim // self.tokens, dim // self.tokens, generator) for _ in range(3)
        )
        self.inner, self.outer = (random_linear(dim, dim, generator) for _ in range(2))
        for layer in (self.value, self.outer):
            nn.init.zeros_(layer.weight)
            nn.init.zeros_(layer.bias)
        self.readout = Cosine(texts, scale)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        tokens = x.view(-1, self.tokens, x.shape[1] // self.tokens)
        query, key, value = self.query(tokens), self.key(tokens), self.value(tokens)
        attention = torch.softmax(query @ key.mT / math.sqrt(query.shape[-1]), dim=-1)
        h = x + (attention @ value).flatten(1)
        return self.readout(h + self.outer(torch.relu(self.inner(h))))


class Map(nn.Module):
    """A linear map of the feature that starts as the identity, then the cosine: an adapter without attention."""

    def __init__(self, texts: torch.Tensor, scale: float, generator: torch.Generator) -> None:
        super().__init__()
        self.map = random_linear(texts.shape[1], texts.shape[1], generator)
        nn.init.eye_(self.map.weight)
        nn.init.zeros_(self.map.bias)
        self.readout = Cosine(texts, scale)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        return self.readout(self.map(x))


ADAPTERS = {"gate": AttentionGate, "sdpa": SelfAttention, "linear": Map}


class TriplePlay(LocalMethod):
    """Each owner trains a low-rank gate on CLIP's features, after it has added features of its rare classes.

    A rare class is one with less than `rare` times as many training images as the owner's most common class. A small
    conditional GAN, which the owner trains on its own features and keeps, adds features of these classes up to that
    number. The matrices of the gate are frozen in 4 bits per weight (NF4); owners train and send a change of low rank.
    Each of the three parts can be switched off: `adapter: linear`, `rare: 0`, `rank: 0`.
    """

    when = (
        "Owners have long-tailed data and very little bandwidth. For more accuracy, set `rank: 64, alpha: 512`. "
        "Generating features takes most of the time; `rare: 0` skips it. Try `quorate run starter --set "
        "method=tripleplay`."
    )
    costs = (
        "One local training per update, on up to `rare` times as many images as if every class were as common as the "
        "most common one. In its first task an owner trains its GAN, which it keeps as private state."
    )
    sends = (
        "Up and down: the low-rank factors and biases of the gate, 4 r D + 2 D numbers for features of length D and "
        "rank r. Neither the GAN nor generated features are ever aggregated; at a site they stay there."
    )
    paper = (
        "Imteaj et al., TriplePlay: Enhancing Federated Learning with CLIP for Non-IID Data and Resource Efficiency, "
        "arXiv 2409.05347"
    )
    deviations = (
        "the GAN generates CLIP features, not images; its layers and steps are not published, and neither are rank, "
        "alpha and the threshold for rare classes",
        "the base of the adapter is frozen in 4 bits, but CLIP itself is not quantised: it encodes each image once",
        "the gate is that of the released code; the attention of the paper's text is `adapter: sdpa`, with 8 tokens",
        "with `model.standardise` the gate has 32 hidden units, and its second layer starts at 0",
        "cross-entropy over the classes and AdamW with a learning rate of 0.003; the released code has `loss: "
        "contrastive`, `optimiser: adam`, `lr: 5e-5`, `weight_decay: 0.2`, `smallest: 2`, `weight: uniform`",
        "with privacy it generates no features, because each would carry many patients past the clipping",
    )

    profile = MethodProfile(
        standardised_params={"lr": 1e-3, "epochs": 3, "rank": 16, "alpha": 32.0},
        model_params=("adapter", "rank", "alpha"),
        needs_text=True,
    )
    traits = Traits(seeded=True, standardised=True, noisy_steps=True)

    class Params(Recipe):
        """The three parts, and how a client trains.

        adapter: `gate`, `sdpa` (scaled dot-product attention), or `linear`, which has no attention. rank: the rank of
        each matrix's change; 0 trains whole matrices. alpha: the change is scaled by alpha / rank. rare: the share of
        the most common class up to which rare classes get generated features; 0 generates none. generator_steps:
        training steps of the GAN.
        """

        adapter: Literal["gate", "sdpa", "linear"] = "gate"
        rank: NonNegativeInt = 8
        alpha: PositiveFloat = 16.0
        rare: Annotated[float, Field(ge=0, le=1)] = RARE
        generator_steps: PositiveInt = 300
        lr: PositiveFloat = 3e-3

    params: Params

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Of the recipe, and of the parts that are switched off."""
        p = self.params
        yield from recipe_warnings(p, p)
        if p.auto_steps:
            yield from unused_auto_steps(p, "tripleplay has no automatic steps (set lr)")
        if not p.rank:
            yield from unused(p, "alpha", because="rank is 0")
        if not p.rare:
            yield from unused(p, "generator_steps", because="rare is 0")

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The adapter. Its frozen base follows from the seed of the experiment, so it is never sent.

        At first it is the untrained adapter of `fedclip` with the same seed, apart from the rounding to 4 bits.
        """
        seeded = first_generator(setting)
        kind = self.params.adapter
        module = gate_for(setting, seeded) if kind == "gate" else ADAPTERS[kind](setting.texts, setting.scale, seeded)
        if self.params.rank:
            freeze_linear(module, self.params.rank, self.params.alpha, seeded)
        return module

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """Train the incoming adapter by the recipe."""
        return Fit(self.restore(setting, group, incoming), self.params)

    def train(self, client: Client) -> Update:
        """Train on the client's images and on generated features, which do not count for its weight."""
        if client.noise:
            return super().train(client)
        examples, private = self.balanced(client)
        update = super().train(replace(client, train=examples))
        weight = float(len(client.train)) if self.params.weight == "images" else update.weight
        return replace(update, weight=weight, private=private)

    @one_thread()
    def balanced(self, client: Client) -> tuple[Examples, Tensors]:
        """The client's examples with generated ones of its rare classes, and the private state for its next task."""
        if not len(rare_classes(client.train.y, self.params.rare)):
            return client.train, client.private
        means = class_means(client.train, len(client.setting.classes))
        made = self._generator(client, means)
        examples = complete(client.train, means, self.params.rare, made, client.generator("rare classes"))
        return examples, {name: t.detach() for name, t in made.state_dict().items()} | {MEANS: means}

    def _generator(self, client: Client, means: torch.Tensor) -> FeatureGenerator:
        """The client's generator. It is trained again only if its images have changed."""
        seeded, known = generator(client.setting.experiment.seed, client.name, "GAN"), dict(client.private)
        before = known.pop(MEANS, None)
        if before is None or before.shape != means.shape or not torch.allclose(before, means, atol=1e-4):
            return train_generator(client.train, len(means), self.params.generator_steps, seeded)
        made = FeatureGenerator(means.shape[1], seeded).to(means.device)
        made.load_state_dict(known)
        return made
