"""Groups: `quorate init` takes those that words and DICOM name, and warns of pictures that are alike."""

import re
import shutil
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from PIL import Image

import quorate
from quorate import DataError, PluginError
from quorate.cli.data import data
from quorate.data.findings import Finding
from quorate.data.reading.group_rules import NamePattern
from quorate.discovery.check.group_advice import SIGNS
from tests.support.layouts import Found, found, photos, table
from tests.support.product import Data, read_images
from tests.support.scans import scans

TOY = "tests.support.toys:ToyBackbone"
PETS = ("cat", "dog")


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def _scenes(template: str, count: int = 12, *, are_alike: bool = True) -> dict[Path, int]:
    """Three pictures of each scene, of which one is mirrored. g, k: its number, of all and in its class."""
    random, scenes = np.random.default_rng(0), {}
    for g in range(count):
        scene = random.integers(0, 200, (6, 6, 3))
        for i in range(3):
            pixels = (scene if are_alike else random.integers(0, 200, (6, 6, 3))) + random.integers(0, 50, (6, 6, 3))
            fields = {"c": PETS[g % 2], "g": g, "k": g // 2, "i": i, "n": 3 * g + i, "x": ("", "_flip", "_rot_90")[i]}
            path = Path("data", template.format(**fields, h=random.bytes(8).hex(), a="abc"[i])).absolute()
            path.parent.mkdir(parents=True, exist_ok=True)
            Image.fromarray((pixels[:, ::-1] if i == 1 else pixels).astype("u1")).resize((24, 24)).save(path)
            scenes[path] = g
    return scenes


def _assert_grouped(result: Found, scenes: dict[Path, int]) -> None:
    pairs = {(scenes[path], group) for path, group in zip(result.images.paths, result.images.groups, strict=True)}
    assert len(pairs) == len(set(scenes.values())) == len(set(result.images.groups))
    assert {scenes[path] for path in result.files("test")}.isdisjoint(scenes[path] for path in result.files("train"))
    assert f"in {len(pairs)} groups" in result.said and "groups from " in result.said and not result.warnings


def _alike(result: Found) -> Finding:
    (kind,) = result.warnings & SIGNS.keys()
    return result.finding(kind)


def _as_advised(*words: str) -> Found:
    """The reading with the option that the warning about the first one names."""
    first = found(*words)
    assert not first.images.groups
    return first.following(_alike(first).kind)


@pytest.mark.parametrize(
    "template", ["{c}/{c}-clip{g}.mp4_frame{i}.png", "{c}/{g}_jpg.rf.{h}.png", "{c}/X-{g:03}{a}.png"]
)
def test_pieces_of_one_video_or_picture_are_preselected(template: str) -> None:
    scenes = _scenes(template)
    _assert_grouped(found("data"), scenes)


@pytest.mark.parametrize(
    "template", ["{c}/{g}{x}.png", "{c}/{k}_{i}.png", "{c}/SOB_B-14-{g}AB-40-{n}.png", "{c}/{h}_{g}.png"]
)
def test_a_warning_names_the_part_of_the_names_that_ties_alike_pictures(template: str) -> None:
    scenes = _scenes(template, 14)
    _assert_grouped(_as_advised("data"), scenes)


def test_the_advice_takes_persons_rather_than_their_videos_and_gives_up_a_split_that_parts_them() -> None:
    for path, g in _scenes("{c}/{g}_{i}.png", 48).items():
        (folder := Path("faces", "test" if path.stem.endswith("2") else "train", path.parent.name)).mkdir(
            parents=True, exist_ok=True
        )
        path.rename(folder / f"S{g // 4}_{path.name}")
    images = _as_advised("faces").images
    assert (len(set(images.groups)), images.parts) == (12, ())


def test_the_advice_takes_an_id_rather_than_an_age_and_names_finer_groups() -> None:
    rows = [f"{path.name},{g // 5},x{g // 3},v{g}" for path, g in _scenes("{c}/{h}.png", 60).items()]
    table("data/about.csv", "file,age,animal_id,pose_id", *rows)
    option = _alike(found("data", "--role", "class=folder1", "--role", "group=")).option
    assert re.search(r"group=animal_id .* 20 groups.* pose_id.* 60 groups", option)


def test_the_advice_names_a_group_that_is_much_larger_than_the_others() -> None:
    _scenes("{c}/{g}_{i}.png", 60)
    assert "of which one has" not in found("data").said
    photos("data/{c}/img_{i}.png", size=(24, 24), i=range(100, 120))
    assert "in 61 groups, of which one has 40 images" in " ".join(found("data").said.split())


def test_the_advice_says_that_it_would_replace_the_present_groups() -> None:
    for path, g in _scenes("{c}/{g}_{i}.png", 48).items():
        path.rename(path.with_name(f"{path.stem}_{(g + 7 * int(path.stem[-1])) % 24}.png"))
    assert "present groups" not in found("data").said
    assert "to keep the present groups too" in " ".join(found("data", "--role", "group=name:3").said.split())


def test_no_option_is_advised_if_none_keeps_alike_images_together() -> None:
    _scenes("{c}/{h}.png", 24)
    assert not _alike(found("data")).option


def test_bursts_with_running_numbers_are_warned_of_and_can_be_kept_together() -> None:
    scenes = _scenes("{c}/trap_{n:04}.png", 60)
    assert "groups from blocks" in _as_advised("data").said
    _assert_grouped(found("data", "--role", "group=neighbours:3"), scenes)


@pytest.mark.parametrize("template", ["{c}/{g}_{i}.png", "{c}/{i}_{k}.png"])
def test_a_repeated_part_of_the_names_is_no_group_if_the_pictures_differ(template: str) -> None:
    _scenes(template, 24, are_alike=False)
    result = found("data")
    assert not result.images.groups and not result.warnings


def test_names_that_say_patient_need_no_other_evidence() -> None:
    scenes = _scenes("{c}/patient{g}_{i}.png", are_alike=False)
    _assert_grouped(found("data"), scenes)


def test_a_level_of_folders_that_the_layout_ignores_is_a_candidate() -> None:
    scenes = _scenes("{c}/x{g}/{n}.png")
    _assert_grouped(_as_advised("data", "--layout", "{class}/**"), scenes)


@pytest.mark.parametrize("source", ["data", "data/patches"])
@pytest.mark.parametrize(("header", "cells"), [("file", "A7_{n}.png"), ("set,uid", "A7,{n}")])
def test_any_column_of_a_table_beside_the_images_is_a_candidate(source: str, header: str, cells: str) -> None:
    scenes = _scenes("patches/{c}/A7_{n}.png")
    rows = [f"{cells.format(n=n)},{n % 9},w{n // 3}" for n in range(36)]
    table("data/about.csv", f"{header},shelf,origin", *rows)
    result = _as_advised(source, "--layout", "**/{class}/*")
    _assert_grouped(result, scenes)
    assert result.words[-1] == "group=origin"


def test_ids_that_are_all_different_raise_no_warning() -> None:
    photos("data/{c}{i}.png")
    table("data/labels.csv", "CaseID,image,label", "{c}{i},{c}{i}.png,{c}")
    assert not found("data").warnings


def test_videos_that_are_too_few_to_split_are_warned_of() -> None:
    for path, g in _scenes("{c}/v{g}_{i}.png", 6).items():
        Image.open(path).rotate(180).save(path.with_name(f"v{g}_1{path.stem[-1]}.png"))
    result = found("data")
    assert not result.images.groups and _alike(result)


def test_check_searches_too_and_its_cure_works() -> None:
    _scenes("{c}/v{g}_frame{i}.png")
    experiment = {"data": {"params": {"root": "data"}}, "model": TOY, "method": "fedavg"}
    assert 'set `groups: ["{group}_frame*"]`' in " ".join(quorate.check(experiment).warnings)
    assert "groups" not in str(quorate.check(experiment, data={"params": {"groups": "{group}_frame*"}}).warnings)


@pytest.mark.parametrize(
    ("pattern", "path", "key"),
    [
        ("{group}_*", "a/007_rot_90.png", "7"),
        ("{group}_*", "a/7.png", "7"),
        ("{group}/*/{group}-*-{group}.*", "/x/Cat/orig/p-left-2.png", "cat/p 2"),
        ("{group}/*", "/x/p1/2.png", "p 1"),
    ],
)
def test_a_pattern_takes_as_little_as_it_can(pattern: str, path: str, key: str) -> None:
    assert NamePattern(pattern).key(path) == key


@pytest.mark.parametrize(
    ("rule", "says"),
    [
        ("*_1", "needs {group}"),
        ("{group}{class}", "which is none of"),
        ("{group}" + "*_" * 9, "over 6 wildcards"),
        ({"table": "t.csv", "image": "file", "column": "slid"}, "has no column 'slid'"),
        ({"table": "t.csv", "image": "slide", "column": "file"}, "gives no image a group"),
        ({"table": "none.csv", "image": "file", "column": "slide"}, "cannot read"),
    ],
)
def test_a_wrong_rule_is_refused(rule: object, says: str) -> None:
    photos("data/{c}/{c}.png")
    table("data/t.csv", "file,slide", "{c},s")
    with pytest.raises((DataError, PluginError), match=says):
        read_images(Data(name="folder", params={"root": "data", "groups": rule}), Path("cache"))


@pytest.mark.parametrize("patient", ["", "anonymous", "{p}-{i}"])
def test_studies_stand_in_for_patient_ids_that_say_nothing(patient: str) -> None:
    scans("data/{c}/{c}{p}{i}.dcm", i=range(2), PatientID=patient and "{c}" * ("{" in patient) + patient)
    result = found("data")
    assert len(set(result.images.groups)) == 12 and "DICOM" in result.kinds


def test_one_id_of_two_issuers_means_two_patients() -> None:
    scans("data/{c}/{c}{p}{i}.dcm", i=range(2), PatientID="{p}", IssuerOfPatientID="{c}")
    assert len(set(found("data").images.groups)) == 12


def test_dicom_files_without_any_id_are_warned_of() -> None:
    scans("data/{c}/{c}{i}.dcm", PatientID="", StudyInstanceUID="")
    assert "no patient ids" in found("data").warnings


def test_patients_in_a_table_for_each_class_are_used_beside_the_names() -> None:
    scenes = _scenes("{c}/s{g}_{i}.png", 48)
    for pet in PETS:  # a patient has two scenes, which do not look alike; pandas leaves the first cell empty
        rows = [f"{g},{path.name},{pet}{g // 4}\n" for path, g in scenes.items() if path.parent.name == pet]
        Path(f"data/{pet}.csv").write_text("".join([",image,patient id\n", *rows]), encoding="utf-8")
    assert len(set(found("data", "--layout", "{class}/*").images.groups)) == 24


def test_icons_of_one_style_are_no_groups_against_their_split() -> None:
    assert CliRunner().invoke(data, ["icons", "all", "--owners", "3"]).exit_code == 0
    for name in ("bag", "battery", "book", "briefcase"):
        for folder in Path("all").glob(f"*/*/{name}"):
            shutil.copytree(folder, "data" / folder.relative_to("all"))
    result = found("data")
    assert len(result.images.classes) == 4 and not result.images.groups and "tested groups" not in result.kinds
