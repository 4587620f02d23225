"""FedCLIP: clients train and send only an attention gate on the image feature."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Annotated, Literal, Self

import torch
from pydantic import Field, NonNegativeFloat, PositiveFloat, PositiveInt, field_validator, model_validator
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.adapters.gate import for_gate, gate_for
from quorate.learning.local import Fit, LocalMethod
from quorate.learning.method import Client, State, Traits, Update, first_generator
from quorate.learning.methods import _narrow_gate, _training_error
from quorate.learning.recipe_warnings import recipe_warnings
from quorate.learning.setting import Setting
from quorate.learning.training import AutoSteps, Recipe, accuracy, make_update
from quorate.learning.unused_params import unused_auto_steps
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.objective import OBJECTIVES
from quorate.schemas.presets import HIDDEN_UNITS, NARROW_PARAMS

PRESETS = {
    "paper": Recipe(
        optimiser="adam",
        lr=5e-5,
        betas=(0.9, 0.98),
        eps=1e-6,
        weight_decay=0.2,
        loss="contrastive",
        batch=32,
        epochs=1,
        smallest=2,
        weight="uniform",
    ),
    "default": Recipe(optimiser="adamw", lr=3e-3, weight_decay=0.0, loss="cross_entropy", batch=32, weight="images"),
    "narrow": Recipe(optimiser="adamw", lr=1e-3, weight_decay=0.0, loss="cross_entropy", batch=32, weight="images"),
}
"""The learning rate of `default` was chosen on the validation images of the demo, where 0.01 was far worse."""

HIDDEN, MOST_HIDDEN = 8, 64


class FedClip(LocalMethod):
    """FedCLIP: each owner trains a positive gate on CLIP's image features; the server takes the mean.

    Preset `paper` follows the released code: Adam with learning rate 5e-5 and L2 0.2, reset in each round, the
    contrastive loss over pairs of image and prompt, one epoch with batches of 32, equal weights. On the demo's data
    both codes have the same accuracy after each of 20 rounds
    (`python -m benchmarks.released_fedclip --code FOLDER`, with the authors' folder `fedclip`). Preset
    `default` uses AdamW with cross-entropy over the classes, and weights owners by images. It trains on centred
    features, and lowers the learning rate in proportion for features of more than 256 numbers.

    Preset `narrow` is the most accurate on photographs. With a published backbone, you get it
    unless you name another. Its gate has few hidden units, which read the standardised embedding and the statistics of
    `model.inner_blocks`. With `use_all_labels` it learns from all images, and cross-validation tests it. It takes one
    class per image. Its means and deviations must arrive exactly. So a run with privacy, transforms, a lossy codec or
    another `server_lr` takes preset `default` instead, and says so (docs/reference/combinations.md). If you have
    written both `preset: narrow` and these defaults, such a run is refused.

    With privacy per image or group, preset `default` opens with rounds that centre the embedding (`model.standardise`).
    Its gate then has 32 hidden units, which start aimed at the classes. After `start_from`, a narrow gate keeps its
    means and deviations, and takes noisy steps too.
    """

    when = (
        "You want an adapter as in the paper, or owners have few images per class. For photographs, take preset "
        "`narrow`, as a file from `quorate init` does (docs/photos.md). With preset `default` and very few images, set "
        "`epochs: 5`. Try `quorate run stragglers`."
    )
    costs = "One local training per update, on cached features."
    sends = (
        "Up and down: the gate, two D x D layers for features of length D; many times a linear head of few classes. "
        "With preset `narrow`: smaller gates, and the mean and the deviation of the owner's features; with "
        "secure aggregation, these two only once. With `track_error`, the error on its training images. With "
        "`use_all_labels` also five gates that each learn from three fifths of the images, test images included."
    )
    paper = (
        "Lu et al., FedCLIP: Fast Generalization and Personalization for CLIP in Federated Learning, arXiv 2302.13485"
    )
    deviations = (
        "the split is stratified by class; `data.split: permutation` splits like the released code",
        "features are rounded to half precision once; the released code encodes in half precision each time",
        "with a quorum below the number of owners, those that answered are averaged; the released code waits for all",
        "owners have no personal models; in the released code theirs is the global gate too",
        "preset `narrow` has two gates of 8 to 64 hidden units in place of one of D, and averages their scores",
        "its hidden layer reads the inner blocks too, and standardises its input by the moments of all owners' images",
        "its second layer starts at 0, so that version 0 is zero-shot, and takes longer steps than the first",
        "it takes at least ten steps of AdamW per round, with cross-entropy, and weights owners by their images",
        "with `track_error`, its learning rate falls with the training error, and the run ends when that is low",
        "it trains one more gate on the embedding alone, for owners that took no part",
        "with privacy per image or group, the gate has 32 hidden units, and its second layer is first computed from "
        "the class texts and the noisy mean embedding; each round takes one clipped and noisy step of SGD",
    )
    profile = MethodProfile(
        adapter="gate", has_narrow_gate=True, zero_shot_share=0.75, gains_by_restart=True, needs_text=True
    )
    traits = Traits(objectives=OBJECTIVES, standardised=True, noisy_steps=True)
    _has_known_steps = True

    class Params(AutoSteps):
        """A preset, and changes to it.

        preset: `default`, `narrow`, or `paper` as in the released code. optimiser, lr, weight_decay, loss, batch,
        epochs, weight, class_weight: as in `fedavg`; null is the preset's value.
        hidden: the hidden units of each of the two gates of preset `narrow`; null is 8. `auto` is half the number of
        classes, from 8 to 64.
        track_error: with preset `narrow`, the owners also average the joint model's error on their training images.
        The learning rate falls with it, and the run ends when it is below `rounds.tolerance`.
        """

        preset: Literal["default", "narrow", "paper"] = "default"
        optimiser: Literal["adam", "adamw"] | None = None
        lr: PositiveFloat | None = None
        weight_decay: NonNegativeFloat | None = None
        loss: Literal["cross_entropy", "contrastive"] | None = None
        batch: PositiveInt | None = None
        epochs: PositiveInt | None = None
        weight: Literal["images", "uniform"] | None = None
        class_weight: Literal["none", "balanced"] | None = None
        hidden: Annotated[int, Field(ge=1, le=1024)] | Literal["auto"] | None = None
        track_error: bool = False

        @field_validator("hidden", mode="wrap")
        @classmethod
        def _name_both_forms(cls, value: object, validate: Callable[[object], object]) -> object:
            try:
                return validate(value)
            except ValueError:
                raise ValueError("write a whole number from 1 to 1024, or auto") from None

        @model_validator(mode="after")
        def _check_hidden(self) -> Self:
            for name in NARROW_PARAMS:
                if getattr(self, name) and self.preset != "narrow":
                    raise ValueError(f"{name} is only for preset narrow")
            return self

        def names_steps(self) -> bool:
            """Preset `paper` does, too."""
            return bool(self.preset == "paper" or self.lr or self.optimiser)

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: FedClip.Params = params
        changes = params.model_dump(exclude={"preset", *NARROW_PARAMS}, exclude_none=True)
        self.recipe = PRESETS[params.preset].model_copy(update=changes)
        if self._is_narrow:
            self.traits = Traits(
                inner_blocks=True, cross_validates=True, has_constants=True, moving_averages=(_training_error.ERROR,),
                noisy_steps=self.traits.noisy_steps and not params.track_error,
            )  # fmt: skip

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Name the parameters that have no effect."""
        yield from recipe_warnings(self.params, self.recipe if self._is_narrow else _local_recipe(self, setting))
        if self._is_narrow and self.params.auto_steps is False:
            yield from unused_auto_steps(self.params, "preset narrow always standardises its inputs (set lr)")

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The gate. Unless it is narrow or its features are standardised, it has 2 (D^2 + D) parameters."""
        if self._is_narrow:
            return _narrow_gates(self, setting).gate("", generator)
        return gate_for(setting, generator)

    def init(self, setting: Setting) -> State:
        """Version 0. With preset `narrow` it has several gates."""
        if not self._is_narrow:
            return super().init(setting)
        tensors = _narrow_gates(self, setting).first_tensors(first_generator(setting))
        if self.params.track_error:
            tensors[_training_error.ERROR] = torch.ones(1)
        return State(tensors={ALL: tensors})

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The gate with these tensors."""
        if self._is_narrow:
            return _narrow_gate.NarrowGates(setting, len(tensors[HIDDEN_UNITS])).restore(tensors)
        return super().restore(setting, group, tensors)

    def without(self, model: Tensors, folds: Sequence[int], *, tuned: bool = True) -> Tensors:
        """The narrow gate that has not learned from these folds. It has no settings that they could have chosen."""
        return _narrow_gate.without(model, folds) if self._is_narrow else super().without(model, folds)

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """Train the incoming gate by the recipe."""
        recipe = _local_recipe(self, setting)
        return Fit(self.restore(setting, group, incoming), recipe)

    def adam_steps(self, experiment: Experiment, images: int) -> int:
        """Those of the recipe. Preset `narrow` adds epochs for a small owner, unless `epochs` is set."""
        fewest = _narrow_gate.STEPS if self._is_narrow and not self.params.epochs else 0
        return max(self.recipe.adam_steps(images), fewest)

    def train(self, client: Client) -> Update:
        """Train one owner's gate, or all its narrow ones."""
        return _train_narrow(self, client) if self._is_narrow else super().train(client)

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Take the mean. With masks, narrow gates keep the means and deviations of round 1."""
        merged = super().merge(state, folded, server_lr)
        return _narrow_gate.with_fixed_moments(merged) if self._is_narrow else merged

    def model_change(self, before: State, after: State) -> float | None:
        """With `track_error`, how much is left to learn: the error on the training images."""
        error = after.tensors[ALL].get(_training_error.ERROR)
        return None if error is None else max(0.0, float(error))

    @property
    def settles(self) -> bool:
        """Only with `track_error`, or by the measure of a subclass."""
        return self.params.track_error or type(self).model_change is not FedClip.model_change

    @property
    def trains_together(self) -> bool:
        """As for any `LocalMethod`, but narrow gates train one owner at a time."""
        is_plain = type(self).train is FedClip.train and self.traits.cached and not self.learns_words
        return is_plain and not self._is_narrow

    @property
    def _is_narrow(self) -> bool:
        return self.params.preset == "narrow"


def _train_narrow(method: FedClip, client: Client) -> Update:
    if client.noise:
        gates = _narrow_gates(method, client.setting)
        recipe = method.recipe.conditioned() if not method.params.names_steps() else method.recipe
        return make_update(client, recipe, gates.noisy_change(client, recipe), loss=math.nan, validation=math.nan)
    joint = method.restore(client.setting, client.group, client.incoming)
    recipe, tracked = method.recipe, dict[str, torch.Tensor]()
    if _training_error.ERROR in client.incoming:
        recipe, tracked = _training_error.followed(client, recipe, 1 - accuracy(joint, client.train))
    trained, loss = _narrow_gates(method, client.setting).train(client, recipe)
    changed = {name: tensor - client.incoming[name] for name, tensor in (trained | tracked).items()}
    validation = accuracy(joint, client.val)
    return make_update(client, method.recipe, changed, loss=loss, validation=validation)


def _narrow_gates(method: FedClip, setting: Setting) -> _narrow_gate.NarrowGates:
    """The gates of preset `narrow`: for the owners, for visitors and for the folds."""
    hidden, by_classes = method.params.hidden, min(max(HIDDEN, len(setting.classes) // 2), MOST_HIDDEN)
    if isinstance(hidden, str):
        return _narrow_gate.NarrowGates(setting, by_classes)
    return _narrow_gate.NarrowGates(setting, hidden or HIDDEN)


def _local_recipe(method: FedClip, setting: Setting) -> Recipe:
    """The method's recipe, adjusted to the features if its steps are automatic."""
    if not method.params.is_automatic(setting.experiment):
        return method.recipe
    written = Recipe(**method.params.model_dump(include=set(Recipe.model_fields), exclude_none=True))
    return for_gate(written if setting.is_standardised else method.recipe, setting)  # the presets are for a wide gate
