"""FedCLIP's attention gate on the image feature."""

import torch
from torch import nn

from quorate.learning.layers import random_linear
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.experiment import Experiment

WIDTH = 256
"""The length of features up to which a gate takes the whole learning rate."""

BOTTLENECK_RECIPE = {"optimiser": "sgd", "lr": 0.025, "epochs": 3}
"""Where owners differ, SGD ends about 2 points above an Adam that starts afresh in each task."""

UNITS, GAIN = 32, 10
"""Of `BottleneckGate`. Its second layer has few inputs, so without a gain on its outputs it would hardly move."""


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


def bottleneck_recipe(asked: Recipe) -> dict[str, object]:
    """Return the values that `BottleneckGate` takes for unset parameters. A learning rate suits only its optimiser."""
    written = asked.model_fields_set | ({"optimiser", "lr"} if asked.names_steps() else set())
    return {name: value for name, value in BOTTLENECK_RECIPE.items() if name not in written}


def for_gate(recipe: Recipe, setting: Setting) -> Recipe:
    """The recipe on centred features, with a lower learning rate for longer ones.

    Adam moves every weight by about the learning rate, so the outputs of a wider layer move further.
    """
    if setting.is_standardised:
        return recipe.conditioned(**bottleneck_recipe(recipe), cautious=False)
    return recipe.conditioned(lr=recipe.lr * min(1, WIDTH / setting.dim), cautious=False)


class Gate(Plugin):
    """A positive gate on the feature: two D x D layers and a softmax weight its numbers. Nearly zero-shot at first."""

    paper = (
        "Lu et al., FedCLIP: Fast Generalization and Personalization for CLIP in Federated Learning, arXiv 2302.13485"
    )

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
