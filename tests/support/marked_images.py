"""Grey noise with a coloured mark at a known place, and a very small ViT that can learn the marks."""

from pathlib import Path
from typing import Any

import numpy as np
from PIL import Image

import quorate
from tests.support.mini_clip import save_with_inner_blocks

PATCH, GRID = 8, 4
MARKS = {"red": (255, 0, 0), "blue": (0, 0, 255)}


def marked(seed: int, **places: int) -> Image.Image:
    """An image with each of these marks in a patch. Patches are numbered row by row."""
    pixels = np.random.default_rng([seed, *places.values()]).integers(
        124, 133, (PATCH * GRID, PATCH * GRID, 3), dtype=np.uint8
    )
    for name, place in places.items():
        top, left = (PATCH * number for number in divmod(place, GRID))
        pixels[top : top + PATCH, left : left + PATCH] = MARKS[name]
    return Image.fromarray(pixels)


def draw(folder: Path) -> None:
    """Write class folders for two owners, a table in which an image has up to two labels, and two backbones.

    A map of the embedding shows the last attention. With random weights, that tells all only if there is no other.
    """
    save_with_inner_blocks(folder / "one-block", embed_dim=16, layers=1)
    save_with_inner_blocks(folder / "vit", embed_dim=16)
    (folder / "several").mkdir()
    rows = ["path,labels,client"]
    for number in range(96):
        name, owner, place = ("plain", *MARKS)[number % 3], "ab"[number // 48], number % 16
        (folder / "images" / owner / name).mkdir(parents=True, exist_ok=True)
        image = marked(number, **{name: place} if name in MARKS else {})
        image.save(folder / "images" / owner / name / f"{number}.png")
        places = {name: (number // 4 + 5 * bit) % 16 for bit, name in enumerate(MARKS, 1) if number & bit}
        marked(number, **places).save(folder / "several" / f"{number}.png")
        rows.append(f"several/{number}.png,{'|'.join(places)},{owner}")
    (folder / "several.csv").write_text("\n".join(rows))


def train(
    name: str, method: Any = "logistic", precision: str = "fp32", vit: str = "vit", **keys: Any
) -> quorate.Result:
    """A run on what `draw` has written into the current folder."""
    backbone = {"name": "open_clip", "params": {"weights": str(Path(vit).absolute()), "precision": precision}}
    asked = {
        "name": name, "method": method, "model": {"backbone": backbone},
        "data": {"name": "folder", "params": {"root": "images"}, "partition": "by_domain"},
        "evaluate": {"every": 0, "alone": False, "personal": False},
    }  # fmt: skip
    return quorate.run(asked | keys, verbose=False)
