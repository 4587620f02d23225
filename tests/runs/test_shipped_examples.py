"""Every experiment that comes with Quorate runs briefly with its own data, partition, method and rounds.

A toy backbone saves the time to encode the images, and `shapes` draws fewer of them.
"""

from pathlib import Path
from typing import Any

import pytest

import quorate
from quorate.orchestrator.experiment.shipped import shipped_files
from tests.support.few_shapes import changes_of_example, read_example
from tests.support.product import Data
from tests.support.toys import paint, parquet

VERSIONS = {"fedmd": 3}
"""Its owners first distil for that version."""
SHORTER = {"tripleplay": {"generator_steps": 1, "epochs": 1}}


def stand_in(data: Data, folder: Path) -> dict[str, Any]:
    """Parameters that replace a published data set with a few painted images in the same domains."""
    if data.name == "huggingface":
        images = paint(folder / "images", domains=("art_painting", "cartoon", "photo", "sketch"))
        return {"name": None, "folder": parquet(images, folder / "parquet"), "domain": data.params["domain"]}
    return {"root": paint(folder / "images", domains=tuple(data.params["domains"])), "expect": None, "classes": {}}


@pytest.mark.parametrize("name", shipped_files())
def test_it_runs(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    data = read_example(name).data
    versions = VERSIONS.get(name, 1)
    changes = changes_of_example(name) | {"rounds": {"versions": versions}, "evaluate": {"final": False}}
    if data.name in ("folder", "huggingface"):  # their images are downloads
        changes["data"] = {"params": stand_in(data, tmp_path)}
    if name in SHORTER:
        changes["method"] = {"params": SHORTER[name]}
    result = quorate.run(name, verbose=False, model="tests.support.toys:ToyBackbone", **changes)
    assert result.details.version == versions
