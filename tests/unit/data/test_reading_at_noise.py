"""At the level `noise`, one file or cell changes neither the unit nor the class of another patient's image."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest

from quorate.data.splitting.private_units import private_units
from quorate.workers.privacy.usable_images import site_images
from tests.support.dicom_files import dicom
from tests.support.policies import site_data
from tests.support.product import Data
from tests.support.toys import paint

ROLES = {"class": "label", "group": "patient"}


def listed(root, header, line, name="table.csv"):
    """Twelve images in a table. line: the form of a row, with fields such as `patient`, of whom there are six."""
    files = sorted(paint(root, domains=["all"], per_class=4).rglob("*.png"))
    facts = [
        {"path": file.relative_to(root), "number": n // 4, "patient": f"p{n // 2}"} for n, file in enumerate(files)
    ]
    lines = [line.format(label=own["path"].parent.name, stem=own["path"].with_suffix(""), **own) for own in facts]
    (root / name).write_text("\n".join([*filter(None, [header]), *lines, ""]))
    return {"file": str(root / name), "key": "path"}


def in_table(header, line, /, **params):
    return lambda root: Data(name="csv", params=listed(root, header, line) | {"roles": ROLES} | params)


def with_other_extensions(root):
    params = listed(root, "path,label,patient", "{stem}.jpg,{label},{patient}")
    return Data(name="csv", params=params | {"root": str(root), "match": "name", "roles": ROLES})


def in_json_lines(root):
    listed(root, "", "{{" + json.dumps({"file": "{path}", "patient": "{patient}"})[1:-1] + "}}", "table.jsonl")
    tables = {"table.jsonl": {"key": "file"}}
    return Data(params={"root": str(root), "roles": {"group": "table.jsonl:patient"}, "tables": tables})


def in_dicom_folders(root):
    """The folders are studies, of which each patient has two."""
    for n in range(24):
        (folder := root / "scan" / f"s{n // 2:02}").mkdir(parents=True, exist_ok=True)
        pixels = np.random.default_rng(n).integers(0, 256, (16, 16), dtype=np.uint8)
        (folder / f"{n}.dcm").write_bytes(dicom(pixels, PatientID=f"p{n // 4}", StudyInstanceUID=f"2.25.{n // 2 + 1}"))
    return Data(params={"root": str(root), "layout": ["{class}/{group}/*"]})


def edit(*pairs):
    """Replace the first of each text in the table."""

    def apply(root):
        (table,) = root.glob("table.*")
        for old, new in pairs:
            assert old in table.read_bytes()
            table.write_bytes(table.read_bytes().replace(old, new, 1))

    return apply


def add_to_each_study(root):
    for folder in (root / "scan").iterdir():
        (folder / "blank.dcm").write_bytes(dicom(np.zeros((16, 16), np.uint8), PatientID="PHANTOM"))


WITH_NOTES = in_table("path,label,patient,note", "{path},{label},{patient},of {patient}")
CASES = {
    "a misfiled scan": (in_dicom_folders, lambda root: shutil.copy(root / "scan/s11/23.dcm", root / "scan/s00")),
    "a placeholder in each study": (in_dicom_folders, add_to_each_study),
    "the visit of another patient": (
        in_table(
            "path,label,patient,visit",
            "{path},{label},{patient},v{patient}",
            roles=ROLES | {"group": ["patient", "visit"]},
        ),
        edit((b"vp0", b"vp5")),
    ),
    "a slip in the selection": (
        in_table("path,label,selection,group", "{path},{label},random,{patient}", roles={"class": "label"}),
        edit((b"random", b"randm")),
    ),
    "a line of JSON that is cut off": (in_json_lines, edit((b'"p0"}', b'"p'))),
    "one file with the listed extension": (
        with_other_extensions,
        lambda root: shutil.copy(root / "all/amber/000.png", root / "all/amber/000.jpg"),
    ),
    "a comma among spaces": (
        in_table("", "{path} {label}", header=False, key="1", roles={"class": "2"}),
        edit((b" amber", b",amber")),
    ),
    "a whole number among decimals": (
        in_table("path,label,patient", "{path},{number}.0,{patient}"),
        edit((b",0.0", b",0")),
    ),
    "a stray quotation mark before an inch": (WITH_NOTES, edit((b",of p0", b',"of p0'), (b"of p4\n", b'5"\n'))),
    "another encoding in an unused column": (WITH_NOTES, edit((b"of p3", b"gr\xfcn"))),
}


def read(data, cache):
    images = site_images(site_data(data=data, policy={"protection": "noise"}), cache)
    rows = zip(images.paths, private_units(images, by_patient=True), images.labels, strict=True)
    return {Path(path): (unit, images.classes[label]) for path, unit, label in rows}


@pytest.mark.parametrize("name", CASES)
def test_the_images_of_other_patients_keep_their_units_and_classes(tmp_path, name):
    make, change = CASES[name]
    data = make(tmp_path / "own")
    before = read(data, tmp_path / "cache")
    change(tmp_path / "own")
    first = next(iter(before.values()))[0]
    others = {path: own for path, own in before.items() if own[0] != first}
    assert len(others) >= 10 and others.items() <= read(data, tmp_path / "cache").items()


def test_the_studies_of_a_patient_are_one_unit(tmp_path):
    assert len(set(read(in_dicom_folders(tmp_path / "own"), tmp_path / "cache").values())) == 6
