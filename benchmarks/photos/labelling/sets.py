"""The sets of photographs, as archives of several owners and images to test on."""

from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

import numpy as np
import torch

from benchmarks.photos.experiments import BACKBONE
from benchmarks.photos.runner import features_of
from quorate.data.encoding._statistics import UnitParts, image_features
from quorate.infra import settings
from quorate.models._inner_blocks import inner_blocks
from quorate.pixels.decoding import find_images
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Model

FOR_SETTINGS = ("blood-cells", "cracks", "groceries", "solar-cells", "trashnet")
FOR_REPORT = ("aerial-captions", "brain-mri", "eurosat", "pacs", "steel")
"""The sets take turns in the order of their names. These halves were fixed before anything was measured."""

SIGLIP = Choice(name="open_clip", params={"repo": BACKBONE, "precision": "int8", "reduced_decoding": True})

SCENES = (
    "farmland", "airplane", "baseball diamond", "beach", "buildings", "chaparral", "dense residential", "forest",
    "freeway", "golf course", "harbor", "intersection", "medium residential", "mobile home park", "overpass",
    "parking lot", "river", "runway", "sparse residential", "storage tanks", "tennis court",
)  # fmt: skip
"""The classes of `aerial-captions`, whose images are numbered from 1, with 100 for each scene."""

SIMULATED_OWNERS = 3
RARE = 0.03


@dataclass(frozen=True)
class Photos:
    """N images. x: features with unit parts. y, owners: int64 (N,). zero_shot: (K, length of the embedding)."""

    files: tuple[Path, ...]
    classes: tuple[str, ...]
    x: torch.Tensor
    y: torch.Tensor
    owners: torch.Tensor
    zero_shot: torch.Tensor


@dataclass(frozen=True)
class Draw:
    """One seed's places of the images to choose from and to test on. rare: the class that is thinned out, if any."""

    pool: torch.Tensor
    test: torch.Tensor
    rare: int | None = None


@cache
def read(folder: Path) -> Photos:
    """Encode a set. Without real owners, each class is divided among three with shares from Dirichlet(1)."""
    files = tuple(sorted(find_images([folder])[0]))
    classes, y = np.unique([_class_of(file) for file in files], return_inverse=True)
    places, owners = np.unique([file.parent.parent.name for file in files], return_inverse=True)
    if len(places) == 1 or "test" in places:
        random = np.random.default_rng(0)
        shares = random.dirichlet([1.0] * SIMULATED_OWNERS, len(classes))
        owners = np.array([random.choice(SIMULATED_OWNERS, p=shares[label]) for label in y])
    features = features_of(SIGLIP.model_dump_json(), settings.read().cache)
    widths = (features.backbone.dim, *inner_blocks(features.backbone).statistics)
    x = UnitParts(widths)(image_features(features, with_statistics=True).images(files).features)
    names = classes.tolist()
    texts = features.texts(names, Model.model_fields["prompts"].default)
    return Photos(files, tuple(names), x, torch.tensor(y), torch.tensor(owners), features.scale() * texts)


def draw(photos: Photos, seed: int, *, has_rare_class: bool) -> Draw:
    """A third of the images test, unless the set has a split. The seeds take the classes in turn as the rare one."""
    order = torch.randperm(len(photos.y), generator=torch.Generator().manual_seed(seed))
    is_test = torch.tensor([photos.files[place].parent.parent.name == "test" for place in order.tolist()])
    if not is_test.any():
        is_test[: len(order) // 3] = True
    found = Draw(order[~is_test], order[is_test])
    return _thinned(found, photos.y, seed % len(photos.classes)) if has_rare_class else found


def _thinned(found: Draw, y: torch.Tensor, rare: int) -> Draw:
    is_rare = y[found.pool] == rare
    kept = round(RARE / (1 - RARE) * int((~is_rare).sum()))
    return replace(found, pool=found.pool[~is_rare | (is_rare.cumsum(dim=0) <= kept)], rare=rare)


def _class_of(file: Path) -> str:
    return SCENES[(int(file.stem) - 1) // 100] if file.parent.name == "images" else file.parent.name
