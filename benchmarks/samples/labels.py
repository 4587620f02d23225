"""The tables of the multi-label sets, from the sources' label files."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from zipfile import ZipFile

# The columns of CheXNet's lists, which have no header.
FINDINGS = (
    "atelectasis", "cardiomegaly", "effusion", "infiltration", "mass", "nodule", "pneumonia", "pneumothorax",
    "consolidation", "edema", "emphysema", "fibrosis", "pleural thickening", "hernia",
)  # fmt: skip


@dataclass(frozen=True)
class Table:
    """How labels.csv is made. read: for one of the files, the cells after `path`, by the stem of the source image."""

    header: str
    files: tuple[str, ...]
    read: Callable[[Path], dict[str, str]]


def _read_aerial(file: Path) -> dict[str, str]:
    with ZipFile(file) as archive:
        header, *rows = map(str.split, archive.read("multilabels/LandUse_Multilabeled.txt").decode().splitlines())
    names = [name.replace("-", " ") for name in header[1:]]
    return {stem: _join(names, flags) for stem, *flags in rows}


def _read_chest(file: Path) -> dict[str, str]:
    rows = map(str.split, file.read_text(encoding="utf-8").splitlines())
    return {name.removesuffix(".png"): f"{_join(FINDINGS, flags)},p{name.split('_')[0]}" for name, *flags in rows}


def _join(names: Iterable[str], flags: list[str]) -> str:
    return ";".join(name for name, flag in zip(names, flags, strict=True) if flag == "1")


AERIAL = Table("path,labels", ("bigearth.eu/assets/docs/multilabels.zip",), _read_aerial)
CHEST = Table(
    "path,labels,patient",
    tuple(f"CheXNet/ChestX-ray14/labels/{split}_list.txt" for split in ("train", "val", "test")),
    _read_chest,
)
