"""Full fine-tuning of the image tower."""

from collections.abc import Iterator

import torch
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.adapters._image_tower import (
    Precision,
    TowerModel,
    image_tower,
    parameter_name,
    precision_for,
    precision_warnings,
)
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen, Plugin


class Whole(TowerModel):
    """The image tower with trainable copies of all its weights. The statistics of batch normalisation stay frozen."""

    def __init__(self, tower: nn.Module, setting: Setting, precision: Precision) -> None:
        super().__init__(tower, setting.texts, setting.scale, precision_for(precision, setting))
        self.names = tuple(name for name, _ in tower.named_parameters())
        for name, weight in tower.named_parameters():
            self.register_parameter(
                parameter_name(name), nn.Parameter(weight.detach().to(setting.texts.device, copy=True))
            )

    def weights(self) -> Tensors:
        """All trained weights."""
        return {name: self.get_parameter(parameter_name(name)) for name in self.names}


class Tower(Plugin):
    """All weights of the image tower: full fine-tuning, the baseline for adapters.

    The whole tower is sent, hundreds of times as much as an adapter. Every step passes through it, and training needs
    memory for four copies. Use a small learning rate (1e-5), or it forgets what CLIP has learnt.
    """

    paper = (
        "McMahan et al., Communication-Efficient Learning of Deep Networks from Decentralized Data, arXiv 1602.05629"
    )
    deviations = ("the text tower stays frozen: the classes are its texts",)
    cached = False

    class Params(Frozen):
        """precision: as for `lora`."""

        precision: Precision = "fp32"

    params: Params

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Of `precision`."""
        return precision_warnings(self.params.precision, setting)

    def build(self, setting: Setting, generator: torch.Generator) -> nn.Module:
        """The model with a copy of the tower's weights. Raises ConfigError if the backbone has no trainable tower."""
        return Whole(image_tower(setting), setting, self.params.precision)
