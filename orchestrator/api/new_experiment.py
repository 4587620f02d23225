"""Proposes an experiment for the images in a folder, as a YAML text with comments."""

import io
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from pathlib import Path

import numpy as np
from PIL import Image

from quorate.orchestrator.formatting import counted, plain
from quorate.schemas.base import Choice
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.workers.class_texts import PUBLISHED
from quorate.workers.data.decoding import open_image
from quorate.workers.data.image_files import decode, read
from quorate.workers.data.owners import Owners, read_owners
from quorate.workers.models.small import Small

SIMULATED_OWNERS = 4
SAMPLE = 20
"""Images of each owner that are looked at to tell icons from other pictures."""

ICON_SIDE = 128
"""The most pixels a side of an icon that is not transparent."""

THUMBNAIL, COLOURS, FLAT = 64, 8, 0.55
"""In a thumbnail of an icon with so many pixels a side, so many colours fill at least this share."""

DARK = 64
"""Up to this brightness a corner is black, as in a medical scan."""

MOSTLY = 0.75
"""An owner has icons if this share of its images look like one."""

MOST_NAMES = 12
"""Names in a comment."""

PHOTOS = PUBLISHED
DOWNLOAD = "the first run downloads it (816 MB)"
TEXT = """\
# Paths are relative to this file. `quorate check` shows all other settings with their defaults.
name: {name}
data:
  name: folder
  params: {{root: {root}}}
  # {classes}
  partition: {partition}
  # {owners}
  # hold_out: [DOMAIN]  # only tests on a domain, and never trains on it
model:
  backbone: {backbone}
  # {reason}
method: logistic  # others: quorate list method
rounds:
  versions: 20
  in_flight: {in_flight}  # how many clients are asked at the same time
  quorum: {quorum}  # how many updates make a new version
  floor: {floor}  # with how many a round may close at its deadline
evaluate:
  personal: true  # each owner adapts the joint model to its own images
  # score: balanced_accuracy  # if rare classes matter as much as common ones
"""


@dataclass(frozen=True)
class Proposal:
    """An experiment for a folder of images. text: the YAML. owners: who has which images by it.

    backbone: a sentence on which one it names, and why.
    """

    text: str
    owners: Owners
    backbone: str = ""


def propose(images: Path, root: str, name: str, cache: Path) -> Proposal:
    """An experiment for a folder. root: the folder as the file names it. Raises DataError if it cannot be used."""
    for_tables = "for a table of labels write data: {name: csv, params: {file: TABLE}}, see `quorate list csv`"
    if images.is_file():
        raise DataError(f"{root} is a file, but a folder with a folder for each class is needed", hint=for_tables)
    # `quorate check` names the files that are left out here
    data = Data(params={"root": str(images), "on_unreadable": "skip"}, partition=Choice(name="by_domain"))
    owners = read_owners(data, seed=0, cache=cache)
    if len(owners.classes) < 2:
        hint = f"the folder above it may have a folder for each class; {for_tables}"
        raise DataError(f"{root} has a single class, {owners.classes[0]!r}: a classifier needs two", hint=hint)
    domains = {domain for owner in owners.clients.values() for domain in owner.domains}
    partition, note = "{name: by_domain}", "each folder of domains is an owner"
    if len(domains) == 1:
        simulated = Choice(name="dirichlet", params={"clients": SIMULATED_OWNERS})
        owners = read_owners(data.model_copy(update={"partition": simulated}), seed=0, cache=cache)
        partition = f"{{name: dirichlet, params: {{clients: {SIMULATED_OWNERS}}}}}"
        note = "there is only one domain, so the owners are simulated, each with other classes"
    backbone, reason = _backbone(owners)
    in_flight = len(owners.clients)
    text = TEXT.format(
        name=json.dumps(name), root=json.dumps(root, ensure_ascii=False), partition=partition, backbone=backbone,
        reason=reason, classes=f"{counted(len(owners.classes), 'class')}: {_names(owners.classes)}",
        owners=f"{counted(len(owners.clients), 'owner')}: {_names(list(owners.clients))} ({note})",
        in_flight=in_flight, quorum=ceil(0.75 * in_flight), floor=ceil(in_flight / 2),
    )  # fmt: skip
    return Proposal(text, owners, f"backbone {backbone}: {reason}")


def run_name(folder: Path) -> str:
    """The name of a folder as the name of an experiment."""
    return re.sub(r"[^a-zA-Z0-9_.-]+", "-", folder.resolve().name).strip("-_.")[:40] or "mine"


def _backbone(owners: Owners) -> tuple[str, str]:
    """The backbone that fits the images, and why."""
    if not all(_has_icons(owner.images.paths) for owner in owners.clients.values()):
        return PHOTOS, DOWNLOAD
    if unknown := Small(Small.Params()).unknown(owners.classes):
        return PHOTOS, f"{DOWNLOAD}; the bundled CLIP `small` does not know {_names(unknown)}"
    return "small", f"bundled, and only for icons; for other images write {PHOTOS}"


def _has_icons(paths: Sequence[Path]) -> bool:
    sample = paths[:: max(1, len(paths) // SAMPLE)]
    return sum(map(_is_icon, sample)) >= MOSTLY * len(sample)


def _is_icon(path: Path) -> bool:
    """Whether an image is small or transparent, and has a few flat colours. A doubtful one is no icon."""
    data = read(path)
    with open_image(io.BytesIO(data)) as image:
        is_transparent = image.has_transparency_data and np.asarray(image.convert("RGBA"))[..., 3].min() == 0
        if image.format == "JPEG" or (max(image.size) > ICON_SIDE and not is_transparent):
            return False
    return _is_flat(decode(path, data))


def _is_flat(image: Image.Image) -> bool:
    pixels = np.asarray(image.resize((THUMBNAIL, THUMBNAIL), Image.Resampling.NEAREST))
    counts = np.sort(np.unique(pixels.reshape(-1, 3), axis=0, return_counts=True)[1])
    if max(image.size) > THUMBNAIL:
        counts = counts[:-1]  # without the background, because it may be a photo of a product on white
    return bool(counts[-COLOURS:].sum() >= FLAT * counts.sum() and pixels[0, 0].max() > DARK)


def _names(names: Sequence[str]) -> str:
    more = f" and {len(names) - MOST_NAMES} more" if len(names) > MOST_NAMES else ""
    return plain(", ".join(names[:MOST_NAMES])) + more
