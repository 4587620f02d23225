"""The rule `neighbours` ties images that follow each other in number or in time."""

from collections import defaultdict
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import ExifTags, Image

from quorate import DataError, PluginError
from quorate.data.datasets.folder import Folder
from quorate.data.images import NO_DOMAIN
from quorate.data.reading.data_params import recipe_of
from quorate.data.reading.group_rules import with_groups
from quorate.data.reading.neighbours import NeighbourRule, has_numbers, has_times
from quorate.data.splitting.owners import owners_of
from quorate.discovery.check.unused_tables import table_findings
from quorate.discovery.propose.files import Files
from quorate.discovery.show.origins import origins
from quorate.plugin import Images
from tests.support.product import Choices, Data, read_images


def grouped(names: list[str], neighbours: int | str, root: Path = Path("data"), **fields: Any) -> Images:
    fields = {"domains": (NO_DOMAIN,) * len(names)} | fields
    images = Images([root / name for name in names], np.zeros(len(names), np.int64), classes=("a",), **fields)
    return with_groups(images, [NeighbourRule(neighbours=neighbours)], root)


def partition(images: Images) -> str:
    """The names in each group, with a bar between two groups."""
    groups = defaultdict(list)
    for path, group in zip(images.paths, images.groups, strict=True):
        groups[group or path].append(path.relative_to("data").as_posix())
    return " | ".join(map(" ".join, groups.values()))


def save(path: Path, time: str = "", serial: str = "", tag: int = ExifTags.Base.DateTimeOriginal) -> Path:
    exif = Image.Exif()
    exif[ExifTags.IFD.Exif] = {tag: time, ExifTags.Base.BodySerialNumber: serial}
    path.parent.mkdir(parents=True, exist_ok=True)
    Image.new("RGB", (8, 8)).save(path, exif=exif.tobytes() if time else b"")
    return path


@pytest.mark.parametrize(
    ("neighbours", "expected"),
    [
        (2, "mdb001.pgm mdb002.pgm | mdb003.pgm MDB004.png | mdb006.pgm"),
        (2, "0.png 1.png | 2.png 3.png"),
        (5, "t_4.jpg t_5.jpg | t_6.jpg t_10.jpg | t_11.jpg | u_4.jpg | plain.jpg | other.jpg"),
        (5, "P1-2r.jpg P1-3r.jpg | P2-2r.jpg | NP1-4r.jpg | P1-4l.jpg"),
        (2, "c2_1_64x48.jpg c2_2_64x48.jpg | c2_3_64x48.jpg"),
        (4, "fox/1.jpg fox/2.jpg empty/3.jpg fox/4.jpg empty/4.jpg | empty/5.jpg empty/6.jpg"),
        (2, "cat/1.jpg cat/2.jpg | cat/3.jpg | dog/1.jpg dog/2.jpg | dog/3.jpg"),
        ("5min", "2009-04-21__23-52-00(1).JPG 20090421_235700.jpg 2009-04-22T00:02:00Z.jpg | 20090422000701.jpg"),
        ("1s", "PXL_20210421_004000123.jpg PXL_20210421_004001999.jpg | PXL_20210421_004003000.jpg"),
        ("1h", "a/2020-01-01_10-30.jpg b/2020-01-01_11h30.jpg | a/2020-01-01_12-31.jpg | 20200101_106199.jpg"),
        ("1h", "c1_20200101_100000.jpg c1_20200101_100100.jpg | c2_20200101_100000.jpg c2_20200101_100100.jpg"),
        ("1h", "17_20200101_100000.jpg 18_20200101_100100.jpg | 19_20200102_100000.jpg"),
    ],
)
def test_neighbours_form_groups_in_any_order_and_place(neighbours: int | str, expected: str) -> None:
    names = expected.replace("| ", "").split()
    images = grouped(names, neighbours)
    assert partition(images) == expected
    assert grouped(names[::-1], neighbours, Path("/moved")).groups == images.groups[::-1]


@pytest.mark.parametrize("field", ["clients", "domains"])
@pytest.mark.parametrize("neighbours", [60, "1min"])
def test_owners_and_domains_share_no_group(field: str, neighbours: int | str) -> None:
    names = [f"20200101_00000{i}.jpg" for i in range(1, 5)]
    places: dict[str, Any] = {field: ("a", "b", "a", "b")}
    one, other, *rest = grouped(names, neighbours, **places).groups
    assert one != other and rest == [one, other]


def test_added_files_move_no_block() -> None:
    before = ["a/t7.jpg", "a/t8.jpg", "b/t11.jpg"]
    assert grouped([*before, "a/t1.jpg", "c/t9.jpg", "a/t99.jpg"], 5).groups[:3] == grouped(before, 5).groups


def test_the_time_and_the_camera_come_from_exif(tmp_path: Path) -> None:
    shots = [("a.jpg", "00", "7"), ("b.png", "30", "7"), ("c.jpg", "10", "8"), ("d.webp", "20", "8")]
    shots.append(("d.tif", "40", "8"))
    paths = [save(tmp_path / name, f"2020:01:01 10:00:{second}", serial) for name, second, serial in shots]
    others = [save(tmp_path / "e.jpg"), save(tmp_path / "f.jpg", "0000:00:00 00:00:00"), tmp_path / "g.jpg"]
    others[2].write_bytes(paths[0].read_bytes()[:40])
    others.append(save(tmp_path / "h.jpg", "2020:01:01 10:00:00", "7", ExifTags.Base.DateTime))
    images = grouped([path.name for path in paths + others], "30s", tmp_path)
    assert images.groups == (*["7/2020-01-01 10:00:00"] * 2, *["8/2020-01-01 10:00:10"] * 3, *[""] * 4)
    assert f"4 of 9 lack it, such as {others[0]}" in images.warnings[0]
    assert has_times(paths) and not has_times(paths[:2] + others) and not has_times(paths[:1] * 3)


def test_numbers_are_offered_if_names_share_a_pattern() -> None:
    assert has_numbers([Path(f"trap_{i}.jpg") for i in range(1000)])
    assert not has_numbers([Path(name) for name in ("a1f.jpg", "b2c.jpg", "cat.jpg", "cat.png")])
    assert not has_numbers([]) and not has_times([])


@pytest.mark.parametrize(("neighbours", "says"), [(2, "a number"), ("2h", "a time")])
def test_images_without_numbers_or_times_are_refused(neighbours: int | str, says: str) -> None:
    with pytest.raises(DataError, match=f"none of the 2 images has {says}.*write a"):
        grouped(["a.jpg", "b.jpg"], neighbours)


@pytest.mark.parametrize("value", [1, 0, -3, 2.5, True, None, "", "5m", "0s", "min", "9" * 5000, [2]], ids=lambda _: "")
def test_a_wrong_value_is_refused_with_the_cure(value: object) -> None:
    with pytest.raises(PluginError, match=r"groups\.0\.neighbours: .* such as 30s, 5min or 2h") as error:
        read_images(Data(name="folder", params={"root": "data", "groups": {"neighbours": value}}), Path("cache"))
    assert len(str(error.value)) < 300 and "table" not in str(error.value)


def test_a_rule_is_written_as_it_is_read() -> None:
    rules = [{"neighbours": "20"}, NeighbourRule(neighbours="1 min"), "{group}_*"]
    params = Folder.Params.model_validate({"root": "data", "groups": rules})
    assert params.model_dump(mode="json")["groups"] == [{"neighbours": 20}, {"neighbours": "1min"}, "{group}_*"]
    assert list(map(str, params.groups[:2])) == ["blocks of 20 running numbers", "times at most 1 minute apart"]


def test_the_bursts_of_a_camera_trap_stay_in_one_part(tmp_path: Path) -> None:
    for i in range(50):
        save(tmp_path / ("badger", "fox")[i // 5 % 2] / f"trap_{i + 1:04}.jpg")
    data = Data(name="folder", params={"root": tmp_path, "groups": [{"neighbours": 5}]})
    images = read_images(data, tmp_path)
    (owner,) = owners_of(images, data, seed=0).clients.values()
    parts = (owner.parts.train, owner.parts.val, owner.parts.test)
    assert [len({(int(owner.images.paths[i].stem[5:]) - 1) // 5 for i in part}) for part in parts] == [6, 2, 2]
    assert "10 groups from blocks of 5 running numbers" in origins(images, data)
    assert not list(table_findings(recipe_of(data), Files(tmp_path, Choices())))


def test_a_block_spans_the_folders_of_a_split(tmp_path: Path) -> None:
    for name in ("train/a/1.png", "train/b/3.png", "test/a/2.png", "test/b/4.png"):
        save(tmp_path / name)
    images = read_images(Data(name="folder", params={"root": tmp_path, "groups": {"neighbours": 2}}), tmp_path)
    assert images.groups == ("1-2", "3-4", "1-2", "3-4")
