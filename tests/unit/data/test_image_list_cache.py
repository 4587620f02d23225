"""The list of a run's images, as it is kept for the worker processes of one machine."""

import gzip
import os
import time
from pathlib import Path

import numpy as np
import pytest

from quorate.data.image_list_cache import KEEP_S, ImageListCache
from quorate.plugin import Images


def _list(*names: str) -> Images:
    return Images(
        paths=tuple(map(Path, names)), labels=np.arange(len(names)), domains=("Süd",) * len(names), classes=names,
        parts=("train",) * len(names), skipped=(Path(os.fsdecode(b"f\xfcr.png")),), ignored=3, notes=("kept",),
    )  # fmt: skip


def _same(one: Images, other: Images) -> bool:
    return repr(one) == repr(other) and one.labels.dtype == other.labels.dtype


def test_a_list_is_read_once_and_the_same_for_every_process_until_it_is_made_anew(tmp_path: Path) -> None:
    first = ImageListCache(tmp_path / "lists").get("run", lambda: _list("a", "b"), refresh=True)
    lists = ImageListCache(tmp_path / "lists")
    sign = lists.file_id("run")
    assert _same(lists.get("run", lambda: _list("c"), refresh=False), first)
    assert lists.file_id("run") == sign is not None
    assert _same(lists.get("run", lambda: _list("c"), refresh=True), _list("c"))
    assert lists.file_id("run") != sign


@pytest.mark.parametrize(
    "damage",
    [b"", b"\x1f\x8b\x08", gzip.compress(b"[1]", mtime=0), gzip.compress(b'{"paths": 1}', mtime=0), b"\xff"],
    ids=["empty", "cut", "a list", "other facts", "no gzip"],
)
def test_a_damaged_list_is_made_anew(tmp_path: Path, damage: bytes) -> None:
    lists = ImageListCache(tmp_path)
    lists.get("run", lambda: _list("a"), refresh=True)
    (tmp_path / "run.json.gz").write_bytes(damage)
    assert _same(lists.get("run", lambda: _list("b"), refresh=False), _list("b"))
    assert _same(lists.get("run", lambda: _list("c"), refresh=False), _list("b"))


def test_where_nothing_can_be_kept_the_images_are_read_all_the_same(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("no folder")
    lists = ImageListCache(tmp_path / "file")
    assert _same(lists.get("run", lambda: _list("a"), refresh=False), _list("a")) and lists.file_id("run") is None


def test_lists_of_old_runs_are_deleted_when_another_begins(tmp_path: Path) -> None:
    lists = ImageListCache(tmp_path)
    for key in ("old", "recent"):
        lists.get(key, lambda: _list("a"), refresh=True)
    os.utime(tmp_path / "old.json.gz", (0, time.time() - KEEP_S - 60))
    lists.get("new", lambda: _list("a"), refresh=True)
    assert sorted(p.name for p in tmp_path.iterdir()) == ["new.json.gz", "recent.json.gz"]
