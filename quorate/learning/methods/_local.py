"""The common base of methods whose clients train an adapter by plain local steps."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated, Any

import torch
from pydantic import AfterValidator, BeforeValidator, NonNegativeFloat, PositiveFloat
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.infra.plugins import load, with_defaults
from quorate.learning.adapters._base import Adapter
from quorate.learning.adapters.linear import Linear
from quorate.learning.local import Fit, LocalMethod
from quorate.learning.recipe_warnings import recipe_warnings
from quorate.learning.setting import Setting
from quorate.learning.training import Recipe
from quorate.learning.unused_params import under, unused, unused_auto_steps
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Experiment


def _by_name(value: Any) -> Any:
    return {"name": value} if isinstance(value, str) else value


def _bundled(choice: Choice) -> Choice:
    if ":" in choice.name:  # sites allow methods by name, and must not have to trust what these load
        raise ValueError("only adapters that come with Quorate can be named here; for your own, write a method")
    return choice


AdapterChoice = Annotated[Choice, AfterValidator(_bundled), BeforeValidator(_by_name)]
"""An adapter of quorate/learning/adapters: its name, or its name and params."""


class Training(Recipe):
    """The adapter, and how a client trains it.

    adapter: what is trained on the frozen CLIP. lr: the learning rate. Unless it or `optimiser` is given, the linear
    head is trained with `sgd` and a learning rate that follows from the backbone's logit scale; `auto_steps`
    whitens its gradients.
    """

    adapter: AdapterChoice = Choice(name="linear")
    lr: PositiveFloat = 3e-3
    weight_decay: NonNegativeFloat = 0.01


class LocalTraining(LocalMethod):
    """Each client trains the incoming adapter on its own images, and sends the difference."""

    is_cautious = False
    """Whether it uses `cautious_recipe`."""

    def __init__(self, params: Training) -> None:
        super().__init__(params)
        self.recipe = params
        self.adapter: Adapter = with_defaults(load("quorate.learning.adapters", params.adapter), Adapter)
        if not self.adapter.cached:
            self.traits = replace(self.traits, cached=False)
        if self.learns_words or not self.adapter.cached:  # each image would need its own pass back through a tower
            self.traits = replace(self.traits, noisy_steps=False)

    @property
    def has_auto_steps(self) -> bool:
        """Whether `auto_steps` changes how this adapter is trained."""
        return type(self.adapter).recipe is not Adapter.recipe or (self.is_cautious and self.traits.cached)

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Of the recipe, which the adapter may have changed, and of the adapter."""
        recipe = self.recipe_for(setting)
        yield from recipe_warnings(self.recipe, recipe)
        if isinstance(self.adapter, Linear) and self.recipe.auto_steps:
            yield from unused(self.recipe, "optimiser", "lr", because="auto_steps chooses it (leave auto_steps out)")
        if self.recipe.auto_steps and not self.has_auto_steps:
            yield from unused_auto_steps(self.recipe, "this adapter has no automatic steps (set lr)")
        yield from under("adapter.params", self.adapter.model_warnings(setting))

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The adapter."""
        return self.adapter.build(setting, generator)

    def recipe_for(self, setting: Setting) -> Recipe:
        """How a client trains the adapter."""
        return self.adapter.recipe(self.recipe, setting)

    def adam_steps(self, experiment: Experiment, images: int) -> int:
        """Those of the recipe, unless the adapter chooses SGD."""
        return 0 if self.adapter.takes_sgd(self.recipe, experiment) else self.recipe.adam_steps(images)

    def cautious_recipe(self, setting: Setting) -> Recipe:
        """How a client trains a model that easily learns a few images by heart, such as one of its own."""
        recipe = self.recipe_for(setting)
        applies = self.traits.cached and setting.experiment.objective == "single_label"
        return recipe.conditioned() if applies and self.recipe.is_automatic(setting.experiment) else recipe

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """Train the incoming adapter by the recipe."""
        return Fit(self.restore(setting, group, incoming), self.recipe_for(setting))
