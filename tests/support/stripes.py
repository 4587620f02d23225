"""A small ViT, and three owners' stripes that differ only in texture. Only inner blocks can tell them apart."""

from pathlib import Path

import numpy as np
import pytest
from PIL import Image

import quorate
from tests.support.mini_clip import save_with_inner_blocks

CLASSES = {"across": (1, 0), "down": (0, 1), "checked": (1, 1)}
OWNERS = ("flat", "noisy", "striped")


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("inner-blocks"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        save_with_inner_blocks(Path("vit"))
        save_with_inner_blocks(Path("vit-for-gates"), embed_dim=16)  # a gate needs texts that differ
        draw, (rows, columns) = np.random.default_rng(0), np.indices((32, 32))
        grain = np.random.default_rng(1)
        for owner, (name, (a, b)), number in ((o, c, n) for o in OWNERS for c in CLASSES.items() for n in range(15)):
            pixels = draw.uniform(60, 170, 3) + 20 * ((a * rows + b * columns) % 2)[..., None]
            pixels += grain.uniform(0, 3, (32, 32, 1))  # or images of similar colours would count as copies
            Path("images", owner, name).mkdir(parents=True, exist_ok=True)
            Image.fromarray(pixels.astype(np.uint8)).save(f"images/{owner}/{name}/{number}.png")
        yield


def model(inner_blocks=True, weights="vit"):
    """In fp32, as exports are. By default, some processors would take bf16."""
    backbone = {"name": "open_clip", "params": {"weights": str(Path(weights).absolute()), "precision": "fp32"}}
    return {"backbone": backbone, "inner_blocks": inner_blocks}


def run(**changes):
    experiment = {
        "name": "stripes",
        "data": {"params": {"root": "images"}, "partition": "by_domain", "hold_out": ["striped"]},
        "model": model(),
        "method": "logistic",
        "rounds": {"versions": 6, "in_flight": 2, "quorum": 2, "floor": 2},
        "evaluate": {"personal": True},
    }
    return quorate.run(experiment | changes, verbose=False)


def files(owner):
    return sorted(Path("images", owner).glob("*/*.png"))


def share_right(result, owner):
    return np.mean(
        [found == file.parent.name for found, file in zip(result.predict(files(owner)), files(owner), strict=True)]
    )
