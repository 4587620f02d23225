"""The best settings of each method. They are the defaults of an experiment.

They follow from the method's profile, and are for a run without protection. `resolution` then drops those that the rest
of the experiment rules out.
docs/photos.md and docs/benchmarks.md have the measurements behind them. Never imports torch.
"""

from dataclasses import dataclass
from typing import Any

from quorate.models._recommended import SIGLIP
from quorate.orchestrator.experiment.fold_rules import too_large_for_folds
from quorate.schemas.base import Choice
from quorate.schemas.experiment import PUBLISHED_BACKBONES
from quorate.schemas.method_profile import MethodProfile, profile_of
from quorate.schemas.presets import NARROW_PARAMS, has_narrow_preset
from quorate.schemas.rounds import PROPORTIONAL_GRACE

FEWER_UPDATES = {"rounds.min_updates": 2}
"""For a solver. A set that needs more converges slowly, which the run notices (`rounds.contraction`)."""

NARROW_GATE = {f"method.params.{name}": value for name, value in NARROW_PARAMS.items()}
NARROW_ENDING = {"rounds.tolerance": 0.015, "rounds.min_updates": 4}
"""What FedCLIP's preset `narrow` adds: it ends when it has learned its training images."""

STANDARDISED = {"model.standardise": True, "model.inner_blocks": True}
"""For the methods with that trait. See docs/photos.md."""

CAPTION_STEPS = {"method.params.lr": 3e-4}
"""For a linear adapter on captions. A named learning rate also turns its SGD into AdamW."""

VERSIONS, VERSIONS_PER_VARIANT = 20, 5
"""A version updates one variant, so a run with many of them needs more. Otherwise some would never be trained."""

TUNING_IMAGES = 512


@dataclass(frozen=True)
class Size:
    """How many owners train, and what they have together. A number that is not known before the run is 0."""

    owners: int = 0
    images: int = 0
    classes: int = 0


@dataclass(frozen=True)
class Setup:
    """What the best settings depend on. takes_stand_ins: as in `Method`. variants: as far as they are known."""

    method: Choice
    takes_stand_ins: bool
    backbone: Choice
    objective: str
    size: Size
    has_sites: bool = False
    variants: int = 1

    @property
    def profile(self) -> MethodProfile:
        """That of the method."""
        return profile_of(self.method.name)

    @property
    def is_published(self) -> bool:
        """Whether the backbone is a published model, and neither bundled nor a plugin from outside."""
        return self.backbone.name in PUBLISHED_BACKBONES

    @property
    def is_published_clip(self) -> bool:
        """Whether it also has zero-shot, and may have inner blocks."""
        return self.backbone.name == "open_clip"


def best_settings(setup: Setup) -> dict[str, Any]:
    """Return the values by their dotted keys, apart from the counts of `rounds`."""
    profile = setup.profile
    settings = _backbone(setup) | _rounds(setup) | dict(profile.settings)
    if profile.tunes_by_validation:
        settings |= _validation(setup)
    if profile.has_narrow_gate:
        settings |= _narrow_gate(setup)
    if profile.tunes_tower or profile.sums_validation_images:
        settings["model.inner_blocks"] = setup.is_published_clip
    if profile.zero_shot_share and setup.is_published_clip and setup.objective == "single_label":
        settings["model.zero_shot_for_visitors"] = profile.zero_shot_share
    return settings


def _backbone(setup: Setup) -> dict[str, Any]:
    """Only SigLIP's accuracy in int8 is known."""
    if not setup.is_published_clip:
        return {}
    is_siglip = str(setup.backbone.params.get("repo")).partition("@")[0] == SIGLIP
    return {
        "model.backbone.params.precision": "int8" if is_siglip else "auto",
        "model.backbone.params.reduced_decoding": True,
    }


def _rounds(setup: Setup) -> dict[str, Any]:
    """A one-shot method needs one version. The second takes in late owners."""
    versions = max(VERSIONS, VERSIONS_PER_VARIANT * setup.variants)
    rounds: dict[str, Any] = {"versions": 2 if setup.profile.is_one_shot else versions}
    if setup.takes_stand_ins:
        rounds |= {"min_updates": versions // 2, "keep_latest": True}
    grace = PROPORTIONAL_GRACE if setup.has_sites and setup.takes_stand_ins else {}
    return {f"rounds.{key}": value for key, value in rounds.items()} | grace


def _validation(setup: Setup) -> dict[str, Any]:
    settings: dict[str, Any] = {"use_all_labels": _folds(setup.size, has_inner_blocks=setup.is_published_clip)}
    if setup.is_published_clip:
        settings["model.inner_blocks"] = True
    if setup.objective == "single_label":
        settings["evaluate.personal"] = True
    if not 0 < setup.size.images <= 4 * TUNING_IMAGES:
        settings["evaluate.tuning_images"] = TUNING_IMAGES
    return settings


def _narrow_gate(setup: Setup) -> dict[str, Any]:
    suits_narrow = setup.is_published_clip and setup.objective == "single_label"
    if not (suits_narrow or has_narrow_preset(setup.method.params)):
        return {}
    return {
        "method.params.preset": "narrow",
        "model.inner_blocks": setup.is_published_clip,
        "use_all_labels": _folds(Size(images=setup.size.images)),  # the folds of a gate do not grow with the classes
    }


def _folds(size: Size, *, has_inner_blocks: bool = False) -> bool | str:
    """The value of `use_all_labels`. If the number of images is not known, the run decides."""
    if not size.images:
        return "auto"
    return not too_large_for_folds(
        images=size.images, classes=size.classes, owners=size.owners, has_inner_blocks=has_inner_blocks
    )
