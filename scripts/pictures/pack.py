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

import numpy as np
import torch
import torch.nn.functional as F
from PIL import Image

from quorate.data.datasets.icons import HEAD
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
    print(f"{len(files)} pictures, {PACKED.stat().st_size:,} bytes; if they have changed, change icons.KEY too")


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
    names = sorted(contents.keys() - {"credits.csv"}, key=lambda name: ("emoji/" in name, name.split("/")[1:], name))
    palettes = [chunk(contents[name], b"PLTE") for name in names]
    pixels = [chunk(contents[name], b"IDAT")[2:-4] for name in names]  # without the header and checksum of zlib
    colours = np.frombuffer(b"".join(palettes), np.uint8).reshape(-1, 3)
    parts = (
        json.dumps([contents["credits.csv"].decode(), *names]).encode() + b"\n",
        bytes(len(palette) // 3 for palette in palettes),
        np.diff(colours, axis=1, prepend=np.uint8(0)).T.tobytes(),
        b"".join(stream[:HEAD] for stream in pixels),
        b"".join(stream[HEAD:] for stream in pixels),
    )
    return b"".join(map(compress, parts))


def chunk(png: bytes, kind: bytes) -> bytes:
    start = png.index(kind)
    return png[start + 4 :][: int.from_bytes(png[start - 4 : start])]


def compress(part: bytes) -> bytes:
    settings = {"id": lzma.FILTER_LZMA2, "pb": 0, "preset": 6 | lzma.PRESET_EXTREME}  # for unaligned data
    return min((lzma.compress(part, filters=[settings | {"lc": bits}]) for bits in range(5)), key=len)


if __name__ == "__main__":
    main()
