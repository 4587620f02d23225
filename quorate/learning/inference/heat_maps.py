"""Heat maps: how much a class's logit grows with the weight of each patch of an image (see `_patch_weights`).

The head's gradient is averaged on the line from the features of a grey image to those of this one, as in integrated
gradients (Sundararajan et al., arXiv 1703.01365). At the image itself, a sure gate has hardly any slope.
A ResNet for small images has too few patches for that, so parts of the image are hidden instead (`occlusion_heat`).
"""

import copy
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import cast

import numpy as np
import numpy.typing as npt
import torch
from PIL import Image
from torch import nn
from torch.nn import functional

from quorate.learning.inference.classifier import Classifier
from quorate.learning.objectives import log_odds
from quorate.learning.training import one_thread
from quorate.models._clip import Clip
from quorate.models._module_copies import replaced
from quorate.models._patch_weights import has_patches, is_coarse, weighted_features
from quorate.schemas.errors import ConfigError
from quorate.schemas.method_profile import profile_of

STEPS = 16
"""Points on the line between the two features."""

HINT = "logistic and fedclip have maps on a vision transformer or a ResNet of open_clip"

GRID, WINDOW = 8, 2
"""For `occlusion_heat`: the patches along a side of the image, and of a window."""


@dataclass(frozen=True)
class HeatMap:
    """image: what the model saw, uint8 (H, W, 3). heat: float32 (S, S).

    The heat is above 0 where a patch speaks more for the class than the image's other patches do.
    """

    image: npt.NDArray[np.uint8]
    heat: npt.NDArray[np.float32]


def median_of(maps: Sequence[HeatMap]) -> HeatMap:
    """What recurs in several maps, each on its own scale. A stamp can show here though it is faint in each."""
    scaled = [one.heat / one.heat.max() if one.heat.max() > 0 else one.heat for one in maps]
    return HeatMap(np.median([one.image for one in maps], axis=0).astype(np.uint8), np.median(scaled, axis=0))


class Mapper:
    """Makes the heat maps of a model. Raises ConfigError if it cannot have any, or only misleading ones.

    is_trial: also make misleading ones, to measure them.
    """

    def __init__(self, model: Classifier, *, is_trial: bool = False) -> None:
        self.model = model
        if not has_patches(model.features.backbone):
            raise _no_maps("the patches of its backbone are unknown")
        if profile_of(model.facts.method.name).asks_black_box:  # an adapted one has a gradient only beside the box
            raise _no_maps("it asks a black box")
        self.clip, self.head = _tower_and_head(model)
        grey = self.clip.preprocess(Image.new("RGB", (64, 64), "grey"))
        self._grey = weighted_features(self.clip, grey, model._blocks)[0].detach()
        with torch.enable_grad():
            if not self.head(self._grey[None].requires_grad_()).requires_grad:
                raise _no_maps(f"method {model.facts.method.name} has no gradient")
        if not is_trial:
            self._refuse_misleading()

    def _refuse_misleading(self) -> None:
        """Raise ConfigError for the models whose maps have missed the evidence in `benchmarks.photos`."""
        if not is_coarse(self.clip):
            why = "" if self.model.module.cached else "on a tuned image tower their hottest spot is often noise"
        elif self.model.module.objective == "multi_label":
            why = "a small ResNet often puts the heat on another label's place"
        else:
            has_two = len(self.model.facts.classes) == 2
            why = "a small ResNet may take one of two classes for the absence of the other" if has_two else ""
        if why:
            message = f"this model's heat maps would miss the evidence, because {why}"
            raise ConfigError(message, hint="train the method logistic on a vision transformer, such as SigLIP")

    def __call__(self, pixels: torch.Tensor, name: str) -> HeatMap:
        """The map of a preprocessed image (3, H, W) for one of the model's classes."""
        column = self.model.facts.classes.index(name)
        heat = self._by_occlusion(pixels, column) if is_coarse(self.clip) else self._by_gradient(pixels, column)
        mean, std = (torch.tensor(self.clip.checkpoint.preprocess[key]) for key in ("mean", "std"))
        image = (255 * (pixels.permute(1, 2, 0) * std + mean)).round().clamp(0, 255).to(torch.uint8)
        return HeatMap(image.contiguous().numpy(), heat.numpy())

    @torch.no_grad()
    def _by_occlusion(self, pixels: torch.Tensor, column: int) -> torch.Tensor:
        return occlusion_heat(lambda images: self._scores(self.clip.encode_images(images), column), pixels)

    @torch.enable_grad()
    def _by_gradient(self, pixels: torch.Tensor, column: int) -> torch.Tensor:
        features, weights = weighted_features(self.clip, pixels, self.model._blocks)
        with one_thread():
            return torch.autograd.grad(features, weights, self._slope(features.detach(), column))[0]

    def _slope(self, features: torch.Tensor, column: int) -> torch.Tensor:
        """The mean gradient of a class's score."""
        line = torch.lerp(self._grey, features, (torch.arange(STEPS)[:, None] + 0.5) / STEPS).requires_grad_()
        return torch.autograd.grad(self._scores(line, column).sum(), line)[0].mean(dim=0)

    @one_thread()
    def _scores(self, features: torch.Tensor, column: int) -> torch.Tensor:
        """For raw features (B, D), a label's log-odds, or a class's logit above the mean one."""
        logits: torch.Tensor = self.head(features)
        is_multi_label = self.model.module.objective == "multi_label"
        scores = log_odds(logits) if is_multi_label else logits - logits.mean(dim=1, keepdim=True)
        return scores[:, column]


def _tower_and_head(model: Classifier) -> tuple[Clip, nn.Module]:
    """What encodes an image, and what turns its raw features into logits on the CPU. Raises ConfigError."""
    clip, logits = cast(Clip, model.features.backbone), model.module.logits
    if model.module.cached:
        return clip, logits
    tower = model.tuned_tower.tower if model.tuned_tower else None
    place = next((name for name, part in logits.named_modules() if part is tower), None)
    if tower is None or not place:
        raise _no_maps(f"method {model.facts.method.name} has its own way through the image tower")
    head = copy.deepcopy(replaced(logits, {place: nn.Identity()})).cpu()
    return model._tuned[0] if model._tuned else clip.with_tower(tower), head


def _no_maps(why: str) -> ConfigError:
    return ConfigError(f"this model cannot have heat maps, because {why}", hint=HINT)


def occlusion_heat(score: Callable[[torch.Tensor], torch.Tensor], pixels: torch.Tensor) -> torch.Tensor:
    """For each patch (GRID, GRID), how much more the windows on it score alone than the image does without them.

    The mean is 0. score: from images (B, 3, H, W) to numbers (B,). Hidden parts get the image's mean colour.
    It needs no gradient. Hiding a window (Zeiler and Fergus, arXiv 1311.2901) misses evidence that the rest of the
    image repeats. So each window is also shown alone.
    """
    windows, colour = _windows(), pixels.mean(dim=(1, 2), keepdim=True)
    is_inside = functional.interpolate(windows[:, None], pixels.shape[1:]).bool()
    gains = score(pixels.where(is_inside, colour)) - score(pixels.where(~is_inside, colour))
    heat = (gains[:, None, None] * windows).sum(dim=0) / windows.sum(dim=0)
    return heat - heat.mean()


def _windows() -> torch.Tensor:
    """A mask (GRID, GRID) for each place of the window."""
    offsets = torch.arange(GRID) - torch.arange(GRID - WINDOW + 1)[:, None]
    strips = ((offsets >= 0) & (offsets < WINDOW)).float()
    return torch.einsum("ay,bx->abyx", strips, strips).flatten(0, 1)
