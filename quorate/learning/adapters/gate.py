"""FedCLIP's attention gate on the image feature."""

import math

import torch
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.conditioning import STEP
from quorate.learning.layers import random_linear
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.learning.standardised import EMBEDDING_SHARE, LENGTH
from quorate.learning.training import Recipe
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.experiment import Experiment

WIDTH = 256
"""The length of features up to which a gate takes the whole learning rate."""

BOTTLENECK_RECIPE = {"optimiser": "sgd", "lr": 0.025, "epochs": 3}
"""Where owners differ, SGD ends about 2 points above an Adam that starts afresh in each task."""

UNITS, GAIN = 32, 10
"""Of `BottleneckGate`. Its second layer has few inputs, so without a gain on its outputs it would hardly move."""

RANGE = 40.0
"""How far a hidden unit of an aimed gate can move the logits. It works where tanh is nearly straight."""

ZERO_SHOT = 0.3
"""The share of zero-shot's logits with which an aimed gate starts, like a linear head on standardised features."""


class AttentionGate(nn.Module):
    """FedCLIP's adapter (arXiv 2302.13485): a = softmax(W2 tanh(W1 f + b1) + b2), then the cosine of a * f.

    hidden is W1, b1 and gate is W2, b2. They start from U(-1/sqrt(D), 1/sqrt(D)), so a is nearly uniform. Because a * f
    is normalised, the untrained model is nearly zero-shot.
    """

    def __init__(self, texts: torch.Tensor, scale: float, generator: torch.Generator, units: int | None = None) -> None:
        super().__init__()
        dim, units = texts.shape[1], units or texts.shape[1]
        self.hidden, self.gate = random_linear(dim, units, generator), random_linear(units, dim, generator)
        self.readout = Cosine(texts, scale)

    def attention(self, x: torch.Tensor) -> torch.Tensor:
        """Raw features (B, D) -> a (B, D), positive, rows sum to 1. Normalised features would be too small for tanh."""
        return self._attention_from(self.hidden(x))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        return self.readout(self.attention(x) * x)

    def from_hidden(self, x: torch.Tensor, outputs: torch.Tensor) -> torch.Tensor:
        """As `forward`, if the first layer has these outputs."""
        return self.readout(self._attention_from(outputs) * x)

    def _attention_from(self, outputs: torch.Tensor) -> torch.Tensor:
        return torch.softmax(self.gate(torch.tanh(outputs)), dim=1)


class BottleneckGate(AttentionGate):
    """The gate for standardised features, on which two D x D layers would have millions of weights.

    It has few hidden units. Its second layer starts at 0, so the untrained model is zero-shot.
    """

    def __init__(self, texts: torch.Tensor, scale: float, generator: torch.Generator) -> None:
        super().__init__(texts, scale, generator, UNITS)
        for parameter in self.gate.parameters():
            nn.init.zeros_(parameter)

    def _attention_from(self, outputs: torch.Tensor) -> torch.Tensor:
        return torch.softmax(GAIN * self.gate(torch.tanh(outputs)), dim=1)


def gate_for(setting: Setting, generator: torch.Generator) -> nn.Module:
    """Return the gate that suits the features of a run."""
    return (BottleneckGate if setting.is_standardised else AttentionGate)(setting.texts, setting.scale, generator)


def aimed_gates(model: Tensors, texts: torch.Tensor, mean: torch.Tensor, radius: float) -> Tensors:
    """Return the model with each untrained `BottleneckGate` prepared for noisy steps.

    Noise in a second layer that has yet to find its directions would drown the first. So the second layer is computed:
    each hidden unit moves the logits of the mean embedding along one direction. The steps then go almost only to the
    first layer, which learns as a linear head would. texts: what turns a unit embedding into the logits that matter,
    (K, D). mean, radius: of the unit embeddings. The standardised feature has no inner blocks.
    """
    shape = (2 * len(mean), UNITS)
    second = [name for name, t in model.items() if name.endswith("gate.weight") and t.shape == shape and not t.any()]
    aimed = dict(model)
    for prefix in (name.removesuffix("gate.weight") for name in second):
        for name, first_rows in _aimed(texts, mean, radius).items():
            aimed[prefix + name] = torch.cat([first_rows, model[prefix + name][len(first_rows) :]])
    return aimed


def _aimed(texts: torch.Tensor, mean: torch.Tensor, radius: float) -> Tensors:
    """The first rows of a gate's tensors. It gives both parts of a feature the same length, and centres zero-shot."""
    dim = len(mean)
    texts = texts * math.sqrt(0.5)
    softened = (mean.square() + mean.square().mean()).clamp(min=1e-12).rsqrt()  # a few numbers hold half of the length
    basis, strengths, directions = torch.linalg.svd(texts * mean * softened, full_matrices=False)
    units = min(UNITS, int((strengths > 1e-2 * strengths[0]).sum()))
    second = torch.zeros(2 * dim, UNITS)
    second[:dim, :units] = softened[:, None] * directions[:units].T / strengths[:units] * (RANGE / GAIN)
    of_units = basis[:, :units].T @ texts / RANGE
    damping = (ZERO_SHOT / math.sqrt(0.5) - 1) * radius / LENGTH * of_units
    return {
        "hidden.weight": torch.cat([torch.zeros(units, dim), damping], dim=1),
        "hidden.bias": -of_units @ mean,
        "gate.weight": second,
        "gate.bias": torch.cat([torch.zeros(dim), torch.full((dim,), math.log(EMBEDDING_SHARE) / GAIN)]),
    }


def bottleneck_recipe(asked: Recipe) -> dict[str, object]:
    """Return the values that `BottleneckGate` takes for unset parameters. A learning rate suits only its optimiser."""
    written = asked.model_fields_set | ({"optimiser", "lr"} if asked.names_steps() else set())
    return {name: value for name, value in BOTTLENECK_RECIPE.items() if name not in written}


def for_gate(recipe: Recipe, setting: Setting) -> Recipe:
    """The recipe on centred features, with a lower learning rate for longer ones.

    Adam moves every weight by about the learning rate, so the outputs of a wider layer move further.
    """
    if setting.has_aimed_gates:
        return recipe.conditioned(optimiser="sgd", lr=STEP / (RANGE * LENGTH) ** 2, cautious=False)
    if setting.is_standardised:
        return recipe.conditioned(**bottleneck_recipe(recipe), cautious=False)
    return recipe.conditioned(lr=recipe.lr * min(1, WIDTH / setting.dim), cautious=False)


class Gate(Plugin):
    """A positive gate on the feature: two D x D layers and a softmax weight its numbers. Nearly zero-shot at first."""

    paper = (
        "Lu et al., FedCLIP: Fast Generalization and Personalization for CLIP in Federated Learning, arXiv 2302.13485"
    )
    needs_text = True

    class Params(Frozen):
        """No parameters."""

    def build(self, setting: Setting, generator: torch.Generator) -> nn.Module:
        """The model, with 2 (D^2 + D) parameters. On standardised features it has 32 hidden units in place of D."""
        return gate_for(setting, generator)

    def recipe(self, asked: Recipe, setting: Setting) -> Recipe:
        """With `auto_steps`, the features are centred, and the learning rate follows their length."""
        return for_gate(asked, setting) if asked.is_automatic(setting.experiment) else asked

    def takes_sgd(self, asked: Recipe, experiment: Experiment) -> bool:
        """Only on standardised features, with automatic steps."""
        return bool(experiment.model.standardise) and asked.is_automatic(experiment) and not asked.names_steps()
