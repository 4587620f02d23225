"""A Mac ignores the case and the Unicode form of file names, and lets a process open only 256 files."""

import os
from functools import partial
from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.infra.clock import WallClock
from quorate.infra.disk.files import read_whole
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.state_store.stream import FileStream
from quorate.use.predicting.group_names import TableGroups
from tests.support.capabilities import needs_case
from tests.support.product import FileBlobs
from tests.support.simulated_mac.sitecustomize import with_paths


@pytest.fixture
def apfs(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("stat", "lstat", "scandir"):
        monkeypatch.setattr(os, name, partial(with_paths((0,)), getattr(os, name)))


@pytest.mark.usefixtures("apfs")
def test_a_run_does_not_get_the_objects_of_one_in_another_case(tmp_path: Path) -> None:
    blobs = FileBlobs(tmp_path)
    blobs.put("runs/first/journal/1", b"")
    assert list(blobs.keys("runs/first/journal/")) == ["runs/first/journal/1"]
    with pytest.raises(ConfigError, match="has first, and this file system cannot tell that from First"):
        list(blobs.keys("runs/First/journal/"))


@needs_case
def test_such_runs_stay_apart_where_case_counts(tmp_path: Path) -> None:
    blobs = FileBlobs(tmp_path)
    for name in ("first", "FIRST"):
        assert not list(blobs.keys(f"runs/{name}/"))
        blobs.put(f"runs/{name}/1", b"")
        assert list(blobs.keys(f"runs/{name}/")) == [f"runs/{name}/1"]


@pytest.mark.usefixtures("apfs")
@pytest.mark.parametrize("written", ["Su\u0308d.png", "S\u00fcd.PNG"])
def test_an_image_has_its_group_however_the_table_spells_it(tmp_path: Path, written: str) -> None:
    image, table = tmp_path / "S\u00fcd.png", tmp_path / "visits.csv"
    image.touch()
    table.write_text(f"path,patient\n{written},7\n", encoding="utf-8")
    assert TableGroups(table, "patient", "path", [image], None).name(image) == "7"


def test_neither_a_refused_folder_nor_an_unfinished_run_keeps_a_file_open(tmp_path: Path) -> None:
    before = len(os.listdir("/dev/fd"))
    with pytest.raises(IsADirectoryError):
        read_whole(tmp_path, 1)
    with pytest.raises(ConfigError):
        read_mapping(tmp_path)
    FileStream(tmp_path, WallClock()).append("first", "manifest", "{}")
    assert len(os.listdir("/dev/fd")) <= before
