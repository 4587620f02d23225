"""Reduced JPEG decoding beside full decoding: the time for an image, and how close SigLIP's features are.

`python -m benchmarks.reduced_decoding FOLDER` prints two tables for large photographs.

Quorate keeps twice the backbone's size, because features then change about as much as when a file is saved again with
quality 90. The lowest cosines were 0.9950 and 0.9946, and 0.9764 with a margin of 1. The files were from Debian's
mate-backgrounds, ukui-wallpapers, lomiri-wallpapers-16.04 and lomiri-wallpapers-20.04.

These files have 1 to 24 megapixels, and about two thirds are photographs. A progressive JPEG gains less: at 12
megapixels, it was read 2.6 times as fast instead of 6 times.
"""

import io
import time
from dataclasses import replace
from pathlib import Path
from statistics import median

import click
import torch
from PIL import Image
from torch.nn import functional

from benchmarks.markdown import table
from quorate.models._inner_blocks import WithStatistics
from quorate.models._recommended import pinned
from quorate.models.open_clip import OpenClip
from quorate.pixels import jpeg_reduction
from quorate.pixels.decoding import decode, find_images
from quorate.pixels.image_transform import MARGIN, Bytes, ImageTransform

MARGINS = (1, 1.5, 2, 4)
SIZES = ((500, 375), (1920, 1080), (4000, 3000))
TIMED, REPEATS = 6, 2
"""Photographs that are timed in each size, and the repeats of which the fastest counts."""


def pixels(data: bytes, transform: ImageTransform) -> Bytes:
    """From a file to the model's size."""
    return transform.resized(decode(data, transform.min_side))


def milliseconds(files: list[bytes], transform: ImageTransform) -> float:
    """The mean CPU time of `pixels`."""

    def once(data: bytes) -> float:
        began = time.process_time()
        pixels(data, transform)
        return time.process_time() - began

    return 1000 * sum(min(once(data) for _ in range(REPEATS)) for data in files) / len(files)


def saved(image: Image.Image, *, progressive: bool) -> bytes:
    """The image as a JPEG file with quality 90."""
    file = io.BytesIO()
    image.save(file, "JPEG", quality=90, progressive=progressive)
    return file.getvalue()


def times(files: list[bytes], full: ImageTransform) -> str:
    """A table of the time for some of the photographs, saved in each of SIZES."""
    photos, rows = [decode(data) for data in files[:: max(1, len(files) // TIMED)][:TIMED]], []
    for size, progressive in (*((size, False) for size in SIZES), (SIZES[-1], True)):
        resaved = [saved(photo.resize(size), progressive=progressive) for photo in photos]
        whole, reduced = (milliseconds(resaved, t) for t in (full, replace(full, min_side=MARGIN * full.size)))
        name = "{} x {}".format(*size) + (", progressive" if progressive else "")
        rows.append([name, f"{whole:.1f} ms", f"{reduced:.1f} ms", f"{whole / reduced:.1f}"])
    return table(["JPEG", "full", "reduced", "times as fast"], rows)


def cosines(files: list[bytes], clip: OpenClip, full: ImageTransform) -> str:
    """A table of the cosines with the features of the fully decoded files, for each of MARGINS."""
    backbone, known, rows = WithStatistics(clip), dict[tuple[bytes, int], torch.Tensor](), []

    def feature(data: bytes, min_side: int) -> torch.Tensor:
        if (key := (data, jpeg_reduction.factor(data, min_side))) not in known:
            image = full.scaled(pixels(data, replace(full, min_side=min_side)))
            known[key] = backbone.encode_images(torch.from_numpy(image)[None]).view(-1, clip.dim)
        return known[key]

    def add(name: str, pairs: list[tuple[torch.Tensor, torch.Tensor]]) -> None:
        found = torch.stack([functional.cosine_similarity(*pair) for pair in pairs])
        parts = found[:, 0].tolist(), found[:, 1:].min(dim=1).values.tolist()
        rows.append([name, str(len(pairs)), *(f"{median(part):.4f} ({min(part):.4f})" for part in parts)])

    for margin in MARGINS:
        side = round(margin * full.size)
        reduced = [data for data in files if jpeg_reduction.factor(data, side) > 1]
        add(f"margin {margin}", [(feature(data, side), feature(data, 0)) for data in reduced])
    add("saved again", [(feature(saved(decode(data), progressive=False), 0), feature(data, 0)) for data in files])
    return table(["change", "files", "embedding: median (lowest)", "inner blocks, the worst part"], rows)


@click.command(help=__doc__)
@click.argument("images", nargs=-1, required=True, type=click.Path(exists=True, path_type=Path))
def main(images: tuple[Path, ...]) -> None:
    """Print both tables."""
    files = [path.read_bytes() for path in find_images(images)[0]]
    clip = OpenClip(OpenClip.Params(repo=pinned()))
    assert clip.transform is not None
    print(times(files, clip.transform), cosines(files, clip, clip.transform), sep="\n\n")


if __name__ == "__main__":
    main()
