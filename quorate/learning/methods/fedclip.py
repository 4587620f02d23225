"""FedCLIP: clients train and send only an attention gate on the image feature."""

from typing import Literal

import torch
from pydantic import NonNegativeFloat, PositiveFloat, PositiveInt
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.adapters.gate import AttentionGate, for_gate
from quorate.learning.local import Fit, LocalMethod
from quorate.learning.method import Traits
from quorate.learning.setting import Setting
from quorate.learning.training import AutoSteps, Recipe
from quorate.schemas.objective import OBJECTIVES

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
}


class FedClip(LocalMethod):
    """FedCLIP: each owner trains a positive gate on CLIP's image features; the server takes the mean.

    Preset `paper` follows the released code: Adam with learning rate 5e-5 and L2 0.2, reset in each round, the
    contrastive loss over pairs of image and prompt, one epoch with batches of 32, equal weights. On the demo's data
    both codes have the same accuracy after each of 20 rounds (`python -m benchmarks.released_fedclip`). Preset
    `default` uses AdamW with cross-entropy over the classes, and weights owners by images. It trains on centred
    features, and lowers the learning rate in proportion for features of more than 256 numbers.
    """

    when = (
        "Owners have few images per class, and the model must stay as good as zero-shot on unseen domains. With very "
        "few images, set `epochs: 5`. Try `quorate run experiments/demo.yaml`."
    )
    costs = "One local training per update, on cached features."
    sends = "Up and down: the gate, two D x D layers for features of length D; many times a linear head of few classes."
    paper = (
        "Lu et al., FedCLIP: Fast Generalization and Personalization for CLIP in Federated Learning, arXiv 2302.13485"
    )
    deviations = (
        "the split is stratified by class; `data.split: permutation` splits like the released code",
        "features are rounded to half precision once; the released code encodes in half precision each time",
        "with a quorum below the number of owners, those that answered are averaged; the released code waits for all",
        "owners have no personal models; in the released code theirs is the global gate too",
    )
    traits = Traits(objectives=OBJECTIVES)

    class Params(AutoSteps):
        """A preset, and changes to it.

        preset: `default`, or `paper` as in the released code. optimiser, lr, weight_decay, loss, batch, epochs, weight,
        class_weight: as in `fedavg`; null is the preset's value.
        """

        preset: Literal["default", "paper"] = "default"
        optimiser: Literal["adam", "adamw"] | None = None
        lr: PositiveFloat | None = None
        weight_decay: NonNegativeFloat | None = None
        loss: Literal["cross_entropy", "contrastive"] | None = None
        batch: PositiveInt | None = None
        epochs: PositiveInt | None = None
        weight: Literal["images", "uniform"] | None = None
        class_weight: Literal["none", "balanced"] | None = None

        def names_steps(self) -> bool:
            """Preset `paper` does, too."""
            return bool(self.preset == "paper" or self.lr or self.optimiser)

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: FedClip.Params = params
        changes = params.model_dump(exclude={"preset"}, exclude_none=True)
        self.recipe = PRESETS[params.preset].model_copy(update=changes)

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The gate, with 2 (D^2 + D) parameters."""
        return AttentionGate(setting.texts, setting.scale, generator)

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """Train the incoming gate by the recipe."""
        recipe = for_gate(self.recipe, setting) if self.params.is_automatic(setting.experiment) else self.recipe
        return Fit(self.restore(setting, group, incoming), recipe)
