"""`predict --per --table` finds the patients that training finds in the same table, also among only some images."""

from collections import defaultdict
from pathlib import Path

import pytest

from quorate.use.predicting.group_names import TableGroups
from tests.support.layouts import photos, table
from tests.support.product import Choices, read_labelled

UNIQUE, REPEATED = "data/scans/x{p}_{i}.png", "data/p{p}/ct/{i}.png"


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def groups_of(paths):
    return TableGroups(Path("data/t.csv"), "patient", "path", paths, None)


def names(paths):
    return list(map(groups_of(paths).name, paths))


def patients(paths, groups):
    members = defaultdict(set)
    for path, group in zip(paths, groups, strict=True):
        members[group or path].add(path)
    return set(map(frozenset, members.values()))


@pytest.mark.parametrize(
    ("files", "rows", "count"),
    [
        (UNIQUE, ["scans/x{p}_0.png,000{p}", "scans/x{p}_1.png,{p}"], 6),
        (UNIQUE, ["scans/x{p}_0.png,{p}.0", "scans/x{p}_1.png,0{p}"], 6),
        (UNIQUE, ["scans/x{p}_0.png,{p}", "scans/x{p}_1.png,NA"], 12),
        (UNIQUE, ["D:/old/scans/x{p}_{i}.png,{p}"], 6),
        (UNIQUE, [r"\\server\export\{p}\x{p}_{i}.png,{p}"], 6),
        (UNIQUE, ["/mnt/old/x{p}_0.png,{p}", "scans/x{p}_1.png,{p}"], 6),
        (UNIQUE, ["old/scans/x{p}_0.png,{p}", "scans/x{p}_1.png,{p}"], 6),
        (UNIQUE, ["/data/upload/3/0a1b2c3d-x{p}_{i}.png,{p}"], 6),
        (UNIQUE, ["/data/local-files/?d=scans/x{p}_{i}.png,{p}"], 6),
        (UNIQUE, ["scans/x{p}_{i}.dcm,{p}"], 6),
        (UNIQUE, ["scans/x{p}_0.dcm,{p}", "scans/x{p}_1.png,{p}"], 6),
        (REPEATED, [r"D:\old\p{p}\ct\{i}.dcm,{p}"], 6),
        (REPEATED, ["/mnt/old/p{p}/ct/{i}.png,{p}"], 6),
        (REPEATED, ["{i}.png,p{p}"], 6),
    ],
)
def test_the_patients_are_those_of_training(files, rows, count):
    photos(files, i=range(2))
    lines = [f"{row.replace('{p}', str(p))},{('cat', 'dog')[p % 2]}" for p in range(1, 7) for row in rows]
    table("data/t.csv", "path,patient,label", *lines, i=range(2))
    images = read_labelled(
        Path("data/t.csv"), Choices(roles={"group": ("patient",)}, match="name"), Path("cache")
    ).images
    expected = patients(images.paths, images.groups)
    assert (len(images), len(expected)) == (12, count)
    assert patients(images.paths, names(images.paths)) == expected
    for own in map(list, expected):
        assert patients(own, names(own)) == {frozenset(own)}


@pytest.mark.parametrize("start", ["", "D:/old/", "/mnt/old/", "{here}/data/"])
def test_an_image_without_a_row_does_not_take_that_of_an_absent_patient(start):
    paths = photos("data/ann/ct/{i}.png", i=range(2))
    table("data/t.csv", "path,patient", start + "ann/ct/0.png,A", start + "bob/ct/{i}.png,B", here=[Path.cwd()])
    assert names(paths) == ["A", ""]


def test_rows_that_share_only_the_file_name_are_warned_of():
    paths = photos("data/new/{i}.png")
    table("data/t.csv", "path,patient", "D:/bob/{i}.png,B")
    assert [finding.kind for finding in groups_of(paths).table.findings()] == ["rows by name alone"]


def test_a_linked_folder_and_broken_rows_of_other_images_do_no_harm():
    paths = photos("data/ann/{i}.png", i=range(2))
    Path("link").symlink_to("data/ann")
    table("data/t.csv", "path,patient", "ann/{i}.png,A", "other.png,B,surplus", ",C", "short.png")
    assert names([*paths, Path("link/0.png")]) == ["A"] * 3
