"""The data sets `folder` and `csv` give the rows and splits that release 0.17.0 gave. Stored runs depend on both.

Each line of readings_of_0_17.jsonl.xz is a layout with these keys. `<top>` stands for the folder that holds it.

- name: the test of 0.17.0 that has this layout. Names that begin with `keys` are further combinations of parameters.
- needs: what the file system must support. `case` also stands for telling Unicode forms apart.
- files: the kind and the content of each path. An ordinary image has only its format, and its original if it is a copy.
- readings: the `data` of experiments, each with the `facts` and `columns` that 0.17.0 read. Refusals are not recorded.

Never record the file again with a later release.
"""

import functools
import io
import json
import lzma
import os
from collections.abc import Iterator, Mapping, Sequence
from itertools import zip_longest
from pathlib import Path
from typing import Any

import pytest
from PIL import Image

from quorate import DataError
from quorate.data.images import NO_CLASS
from quorate.data.splitting.owners import owners_of
from quorate.plugin import Images
from quorate.schemas.migrations.readings import lenient
from tests.support.capabilities import needs_case, needs_raw_names
from tests.support.product import Data, read_images

RECORD = Path(__file__).with_name("readings_of_0_17.jsonl.xz")
TOP = "<top>"
MARKS = {"case": needs_case, "raw_names": needs_raw_names}

Columns = dict[str, Sequence[object]]


def layouts() -> Iterator[object]:
    """Yield each line of the record as a test case."""
    for line in lzma.decompress(RECORD.read_bytes()).splitlines():
        layout = json.loads(line)
        yield pytest.param(line, id=layout["name"], marks=[MARKS[need] for need in layout["needs"]])


@functools.cache
def blank_image(image_format: str) -> bytes:
    """Return a small image file. Bytes after its end make it another file, which is still readable."""
    file = io.BytesIO()
    Image.new("RGB", (4, 4)).save(file, image_format)
    return file.getvalue()


def write_files(files: Mapping[str, Sequence[str]], top: Path) -> None:
    for folder in set(map(os.path.dirname, files)):
        (top / folder).mkdir(parents=True, exist_ok=True)
    for name, (kind, content) in files.items():
        path = top / name
        if kind == "folder":
            path.mkdir()
        elif kind == "pipe":
            os.mkfifo(path)
        elif kind == "link":
            path.symlink_to(content.replace(TOP, str(top)))
        elif kind == "bytes":
            path.write_bytes(content.encode("latin-1").replace(TOP.encode(), bytes(top)))
        else:
            path.write_bytes(blank_image(kind) + os.fsencode(content or name))


def relative(paths: Sequence[Path], top: Path) -> list[str]:
    return [str(path).removeprefix(f"{top}/") for path in paths]


def facts_of(images: Images, top: Path) -> dict[str, object]:
    return {
        "objective": images.objective,
        "classes": list(images.classes),
        "splits": list(images.splits),
        "is_val_added": images.is_val_added,
        "skipped": relative(images.skipped, top),
    }


def columns_of(images: Images, top: Path) -> Columns:
    """Return what was read of each image. Several labels or captions follow the class that stratifies the split."""
    labels: list[object] = ["" if i == NO_CLASS else images.classes[i] for i in images.labels.tolist()]
    if images.texts:
        labels = [[label, list(texts)] for label, texts in zip(labels, images.texts, strict=True)]
    return {
        "path": relative(images.paths, top),
        "labels": labels,
        "owner": images.clients,
        "domain": images.domains,
        "group": [group.replace(str(top), TOP) for group in images.groups],
        "given split": images.parts,
    }


def split_of(images: Images, data: Data) -> Columns:
    """Return the client and the part of each image in a run with seed 0."""
    owners = owners_of(images, data, seed=0)
    places = {}
    for name, owner in (owners.clients | owners.held_out).items():
        for part in ("train", "val", "test"):
            places |= {str(owner.images.paths[i]): (name, part) for i in getattr(owner.parts, part).tolist()}
    clients, parts = zip(*(places.get(str(path), ("", "")) for path in images.paths), strict=True)
    return {"client": clients, "part": parts}


def rows_of(columns: Columns) -> list[dict[str, object]]:
    """Return the rows without their empty cells."""
    rows = zip_longest(*columns.values())
    return [{name: cell for name, cell in zip(columns, row, strict=True) if cell} for row in rows]


def differing_row(recorded: Columns, found: Columns) -> str:
    """Describe the first row that differs; empty if none does."""
    before, now = rows_of(recorded), rows_of(found)
    for number, (old, new) in enumerate(zip_longest(before, now), start=1):
        if old != new:
            return f"row {number} of {len(before)} was {old}\nrow {number} of {len(now)} is  {new}"
    return ""


def first_difference(reading: Mapping[str, Any], top: Path) -> str:
    """Describe the first difference from a recorded reading; empty if there is none."""
    data = Data.model_validate_json(json.dumps(reading["data"]).replace(TOP, str(top)))
    try:
        images = read_images(lenient(data), top.with_name("cache"))
        split = split_of(images, data) if "part" in reading["columns"] else {}
    except DataError as e:
        return f"is refused: {e}"
    recorded, found = reading["columns"], columns_of(images, top)
    without_split = {name: cells for name, cells in recorded.items() if name in found}
    if difference := differing_row(without_split, found):  # first, because one changed row moves many in the split
        return difference
    for name, value in facts_of(images, top).items():
        if value != reading["facts"][name]:
            return f"{name} was {reading['facts'][name]}\n{name} is  {value}"
    return differing_row(recorded, found | split)


@pytest.mark.parametrize("line", list(layouts()))
def test_rows_and_splits_stay(line: bytes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    layout, top = json.loads(line), tmp_path / "top"
    write_files(layout["files"], top)
    monkeypatch.chdir(top)
    monkeypatch.setenv("HOME", str(top))  # a table has paths with ~
    for reading in layout["readings"]:
        if difference := first_difference(reading, top):
            pytest.fail(f"in {top}\ndata: {json.dumps(reading['data'])}\n{difference}", pytrace=False)
