"""Pack the pictures of the demo into quorate/data/datasets/icons.xz, with their credits.

    python -m scripts.pictures.pack --data data/pictures

A picture is `<style>/<thing>/<team>_<drawing>_<icon>.png`. Variants of one drawing, such as outline and filled, have
the same number. The things are those that the bundled CLIP `small` often confuses, because they are what one fine-tunes
for. Which these are is measured on the icon sets for validation, and not on the pictures of the demo.
"""

import argparse
import io
import json
import lzma
from collections import defaultdict
from pathlib import Path
from statistics import fmean

import torch
import torch.nn.functional as F
from PIL import Image

from quorate.data.datasets.icons import toggle_checksums
from quorate.infra.plugins import load
from quorate.schemas.base import Choice
from scripts.pictures.bench_things import THINGS
from scripts.pictures.credits import as_csv
from scripts.pictures.manifest import sets_for
from scripts.pictures.teams import drawings, pictures
from scripts.pictures.things import EMOJI

PACKED = Path(__file__).parents[2] / "quorate/data/datasets/icons.xz"

FAMILIES = {
    "bootstrap": "bi",
    "boxicons": "boxicons",
    "coolicons": "coolicons",
    "fluent": "microsoft",
    "heroicons": "heroicons",
    "lucide": "lucide",
    "mingcute": "mingcute",
    "mynaui": "mynaui",
    "phosphor": "ph",
    "pixelarticons": "pixelarticons",
    "remix": "ri",
    "solar": "solar",
    "twemoji": "twemoji",
}
"""The owners, and the family of icon sets that each has. They have drawn most of the things."""

TEAMS = {
    team: [
        name
        for name, facts in sets_for("federation").items()
        if facts["family"] == family and (not facts["colour"] or EMOJI.search(name))
    ]
    for team, family in FAMILIES.items()
}
"""The icon sets of each owner: in black, and emoji."""

FEWEST = 8
"""Teams that must have drawn a thing."""

MOST = 6
"""Drawings of one thing by one team."""


CONFUSED = 0.5
"""Zero-shot accuracy below which a thing is taken."""


def main() -> None:
    arguments = argparse.ArgumentParser(description="Pack the pictures of the demo.")
    arguments.add_argument("--data", type=Path, required=True, help="folder with iconify/ and corpus/")
    data = arguments.parse_args().data
    files = {
        f"{picture.style}/{picture.thing}/{picture.team}_{number}_{picture.icon}.png": picture.image
        for number, picture in drawings(data, TEAMS, confused(data), fewest=FEWEST, most=MOST)
    }
    write(dict(sorted(files.items(), key=lambda file: file[0])))
    print(f"{len(files)} pictures, {PACKED.stat().st_size:,} bytes")


def confused(data: Path) -> dict[str, str]:
    """The names of the things that `small` often takes for others. Left and right it can never tell apart."""
    clip = load("quorate.models", Choice(name="small"))
    things = sorted({thing for thing in THINGS.values() if not thing.endswith((" left", " right"))})
    texts = F.normalize(clip.encode_texts([f"a picture of a {thing}" for thing in things]), dim=1)
    right = defaultdict(list)
    for name in sets_for("validation"):
        drawn = list(pictures(data, name, name, {icon: thing for icon, thing in THINGS.items() if thing in things}))
        features = clip.encode_images(torch.stack([clip.preprocess(picture.image) for picture in drawn]))
        for picture, nearest in zip(drawn, (features @ texts.T).argmax(dim=1).tolist(), strict=True):
            right[picture.thing].append(things[nearest] == picture.thing)
    return {name: thing for name, thing in THINGS.items() if thing in right and fmean(right[thing]) < CONFUSED}


def write(files: dict[str, Image.Image]) -> None:
    """The same bytes for the same pictures."""
    contents = {"credits.csv": as_csv(TEAMS).encode()}
    for name, image in files.items():
        png = io.BytesIO()
        image.quantize(64 if name.startswith("emoji/") else 16, dither=Image.Dither.NONE).save(
            png, "PNG", optimize=True
        )
        contents[name] = png.getvalue()
    PACKED.write_bytes(pack(contents))


def pack(contents: dict[str, bytes]) -> bytes:
    """The archive that `quorate.data.datasets.icons` reads."""
    sizes = json.dumps({name: len(content) for name, content in contents.items()})
    settings = {"id": lzma.FILTER_LZMA2, "lc": 4, "pb": 0, "preset": 6 | lzma.PRESET_EXTREME}  # for unaligned files
    archive = b"".join([sizes.encode(), b"\n", *contents.values()])
    return lzma.compress(toggle_checksums(archive), filters=[settings])


if __name__ == "__main__":
    main()
