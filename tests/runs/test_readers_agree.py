"""`init`, `evaluate`, `review` and `predict` find the same images, classes and patients in the same data.

What a run reads by the file of `init` is compared with the data as they were drawn, and each other command with that.
"""

import csv
import json
import os
from collections import Counter, defaultdict
from pathlib import Path
from unicodedata import normalize

import numpy as np
import pytest

from quorate import DataError
from quorate.data.reading.review_tables import review_columns
from quorate.discovery.propose.fields import PathFields
from quorate.discovery.propose.groups import SUBJECT_PATTERNS
from quorate.discovery.propose.layout_roles import group_pattern
from quorate.use.predicting.group_names import by_pattern
from tests.support.capabilities import needs_case
from tests.support.layouts import expand, found, photos, table, texts
from tests.support.product import Data, read_images
from tests.support.scans import scans
from tests.support.serving import TOY, run
from tests.support.site_federation import command

__all__ = ["run"]

VALUES = {"c": ("amber", "blue"), "p": range(1, 7), "i": range(2)}
IMAGES, PATIENTS = 24, 12


@pytest.fixture(autouse=True)
def in_a_new_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def draw(template, **values):
    photos(template, **VALUES | values)


def rows(file, header, *templates, **values):
    table(file, header, *templates, **VALUES | values)


def absolute(path):
    return Path(normalize("NFC", os.path.abspath(path)))  # on a Mac, both forms name one file


def partition(paths, groups):
    """The sets of images of one patient. An image without a group is alone."""
    members = defaultdict(set)
    for path, group in zip(paths, groups or [""] * len(paths), strict=True):
        members[group or path].add(path)
    return set(map(frozenset, members.values()))


def described(images):
    """The class of each image, and the patients."""
    paths = list(map(absolute, images.paths))
    labels = [images.classes[label] for label in images.labels]
    return dict(zip(paths, labels, strict=True)), partition(paths, images.groups)


def answer_of(*words):
    done = command(*map(str, words), "--json", "--plugin", TOY)
    assert done.exit_code == 0, (done.output, done.exception)
    return json.loads(done.stdout)


def amber(answer):
    return next(one["probability"] for one in answer["top"] if one["class"] == "amber")


def assert_predict_agrees(run, labels, patients, per):
    """Returns the images that the model gets wrong. The mean answer of a group shows which images are in it."""
    answers = answer_of("predict", run, "data")["images"]
    assert sorted(absolute(one["image"]) for one in answers) == sorted(labels)
    answers = {absolute(one["image"]): one for one in answers}
    if per:
        assert len(set(map(amber, answers.values()))) == len(answers)
        groups = answer_of("predict", run, "data", "--per", *per)["groups"]
        means = sorted((np.mean([amber(answers[path]) for path in own]), len(own)) for own in patients)
        assert np.array(sorted((amber(one), one["images"]) for one in groups)) == pytest.approx(np.array(means))
    return {path for path, one in answers.items() if one["top"][0]["class"] != labels[path]}


def assert_evaluate_agrees(run, labels, patients, wrong, words):
    evaluation = answer_of("evaluate", run, *words)
    scores = evaluation["scores"]
    assert Counter({one["name"]: one["images"] for one in scores["classes"]}) == Counter(labels.values())
    assert scores["groups"] == len(patients)
    mistakes = {absolute(one["image"]): one["labels"] for one in evaluation["mistakes"]}
    assert mistakes == {path: [labels[path]] for path in wrong}


def assert_review_agrees(labels, patients, words):
    """Also a run that reads the review's table."""
    done = command("review", *words, "--to", "found", "--backbone", TOY, "--pictures", "1")
    assert done.exit_code == 0, (done.output, done.exception)
    with open("found.csv", encoding="utf-8-sig", newline="") as file:
        assert len(list(csv.DictReader(file))) == len(labels)
    columns = {"group": "group"} if "group" in review_columns(Path("found.csv")) else {}
    params = {"file": "found.csv", "columns": columns}
    assert described(read_images(Data(name="csv", params=params), Path("cache"))) == (labels, patients)


def assert_all_agree(run, *words, per=(), images=IMAGES, patients=PATIENTS):
    """words: what the first three commands are given. `predict` gets the folder `data`, and `--per` with `per`.

    Returns the parameters that `init` has written.
    """
    written = found(*words)
    labels, groups = described(written.images)
    assert (len(labels), len(groups)) == (images, patients if per else images), written.said
    wrong = assert_predict_agrees(run, labels, groups, per)
    assert_evaluate_agrees(run, labels, groups, wrong, words)
    assert_review_agrees(labels, groups, words)
    return written.params


@pytest.mark.parametrize(
    "template",
    ["data/{o}/{c}/{p}{i}.JPG", "data/{s}/{c}/{s}{p}{i}.Png"],
)
def test_folders(run, template):
    draw(template)
    assert_all_agree(run, "data", images=len(expand(template, **VALUES)))


@pytest.mark.parametrize("words", [(), ("--layout", "{class}/*")], ids=["found", "given"])
def test_what_is_no_image(run, words):
    draw("data/{c}/{p}{i}.png")
    draw("data/{name}", name=["amber/._10.png", "blue/.hidden.png", ".trash/1.png", "__MACOSX/amber/1.png"])
    texts("data/{name}", name=["README.md", "amber/10.json", "blue/Thumbs.db", "blue/9.png.part", "blue/@eaDir/1.png"])
    assert_all_agree(run, "data", *words)


def without_layout(**params):
    return described(read_images(Data(params={"root": Path("data").absolute(), **params}), Path("cache")))


def test_the_usual_folders_without_a_layout(run):
    draw("data/amber/{p}{i}.png")
    draw("archive/{p}{i}.png")
    Path("data/blue").symlink_to("../archive")
    Path("data/amber/10.png").rename("data/amber/scan.pdf")
    Path("data/amber/11.png").rename("data/amber/scan")
    texts("data/{name}", name=["README.md", "amber/notes.pdf", "amber/._1.png", "notes/1.json", "blue/@eaDir/1.png"])
    labels, patients = without_layout()
    assert len(labels) == IMAGES
    assert_predict_agrees(run, labels, patients, per=())


@pytest.mark.parametrize(
    "add", [lambda path: path.symlink_to(".."), lambda path: path.write_text("x")], ids=["circle", "no image"]
)
def test_what_only_training_without_a_layout_refuses(run, add):
    draw("data/{c}/{p}{i}.png")
    add(Path("data/amber/notes.docx"))
    with pytest.raises(DataError, match=r"notes\.docx|not in a class folder"):
        without_layout()
    assert_predict_agrees(run, *without_layout(layout=["{class}/*"]), per=())


def test_links_to_folders_and_files(run):
    draw("data/amber/{p}{i}.png")
    draw("archive/{p}{i}.png")
    Path("data/blue").symlink_to("../archive")
    Path("data/amber/10.png").rename("far.png")
    Path("data/amber/10.png").symlink_to("../../far.png")
    assert_all_agree(run, "data")


@pytest.mark.parametrize(
    ("link", "target"), [("amber/up", ".."), ("here", "."), ("amber/loop", "loop"), ("amber/gone", "nowhere")]
)
def test_links_that_lead_nowhere(run, link, target):
    draw("data/{c}/{p}{i}.png")
    Path("data", link).symlink_to(target)
    assert_all_agree(run, "data")


@pytest.mark.parametrize(
    ("template", "group", "rule"),
    [
        ("data/{c}/{c}{p}_{side}_1.png", "name:1..2", "{group:1..2}"),
        ("data/{c}/{c}{p}{letter}.png", "", "{group}{letter}.*"),
        ("data/{c}/my_{c}_{p}_frame{i}.png", "", "{group}_frame*"),
        ("data/{c}/{p}_{side}.png", "folder1+name:1", "{group}/{group:1}"),
    ],
)
def test_the_rule_that_init_writes(run, template, group, rule):
    draw(template, side=("left", "right"), letter="ab")
    words = ["--role", f"group={group}"] if group else []
    assert assert_all_agree(run, "data", *words, per=[rule])["groups"] == [rule]


def test_every_rule_that_init_can_write_gives_the_groups_of_training():
    names = ["c7_left_1", "C07_right_1", "c7", "7a", "7b", "v-1-frame2", "v-1-frame3", "x (1)", "x (2)", "s.rf.1", "_"]
    draw("data/{c}/{o}/{name}.png", name=names)
    paths = PathFields([path.relative_to("data").as_posix() for path in sorted(Path("data").rglob("*.png"))])
    chosen = ["name", "name:1", "name:-1", "name:1..-2", "name:2..3", "folder1+name:1", "folder1:1+folder2", "folder1"]
    rules = [group_pattern([paths.named(name) for name in text.split("+")], paths.depths) for text in chosen]
    rules += ["{group}-frame*", "{group}{letter}.*", "{group}/{group}/{group}.rf*", *SUBJECT_PATTERNS[:2]]
    for rule in rules:
        params = {"root": Path("data").absolute(), "layout": ["{class}/*/*"], "groups": rule}
        labels, patients = described(read_images(Data(params=params), Path("cache")))
        group_of = by_pattern(rule, [Path("data")])
        assert partition(labels, [group_of(path.relative_to(Path.cwd())) for path in labels]) == patients, rule


@pytest.mark.parametrize(
    ("template", "layout", "per"),
    [
        ("data/{c}/{c}{p}/{i}.png", "{class}/{group}/*", "folder"),
        ("data/{c}/{c}{p}/{i}.png", "{class}/{group}/*", "{class}/{group}/*"),
        ("data/{c}{p}/{c}/visit{i}/1.png", "{group}/{class}/**", "{group}/**"),
        pytest.param("data/{c}/{c}{p}{i}/1.png", "{class}/{group}/*", "{group}/*", marks=needs_case),
    ],
)
def test_patients_in_a_layout(run, template, layout, per):
    draw(template, **({"i": "xX"} if "{p}{i}" in template else {}))
    assert_all_agree(run, "data", "--layout", layout, per=[per])


@pytest.mark.parametrize(
    "tags",
    [
        {"PatientID": "{c}{p}"},
        {"PatientID": "{p}", "IssuerOfPatientID": "{c}"},
        {"PatientID": "ANON"},
        {"PatientID": "", "StudyInstanceUID": "{c}{p}"},
        {"PatientID": "{c}{p}-{i}", "StudyInstanceUID": "{c}{p}"},
    ],
    ids=["ids", "issuers", "a placeholder", "no ids", "an id for each file"],
)
def test_dicom_files_without_an_extension(run, tags):
    scans("data/{c}/IM{p}{i}", **VALUES, **tags)
    assert_all_agree(run, "data", per=["patient"])


def test_one_owner_with_a_placeholder_and_one_with_ids(run):
    scans("data/north/{c}/{p}{i}.dcm", **VALUES, PatientID="ANON")
    scans("data/south/{c}/{p}{i}.dcm", **VALUES | {"p": range(11, 17)})
    labels, patients = without_layout()
    assert len(patients) == 2 * PATIENTS
    assert_predict_agrees(run, labels, patients, per=["patient"])


@pytest.mark.parametrize(
    "name",
    [
        "data/Süd/{c}{p}{i}.png",
        ".\\data\\Süd\\{c}{p}{i}.png",
        normalize("NFD", "data/Süd/{c}{p}{i}.png"),
        "{c}{p}{i}.png",
        " {c}{p}{i} ",
        "SÜD/{c}{p}{i}.PNG",
        "D:/scans/Süd/{c}{p}{i}.png",
    ],
    ids=["path", "backslashes", "decomposed", "name", "id", "case", "another machine"],
)
def test_how_a_table_names_its_images(run, name):
    draw("data/Süd/{c}{p}{i}.png")
    rows("labels.csv", "path;label;patient", f"{name};{{c}};{{c}}{{p}}")
    words = ["labels.csv", "--column", "group=patient", *([] if "data" in name else ["--match", "name"])]
    assert_all_agree(run, *words, per=["patient", "--table", "labels.csv"])


@pytest.mark.parametrize(
    ("one", "other"),
    [("Zoë {p}", "ZOË  {p}"), ("Zoë {p}", normalize("NFD", "Zoë {p}")), ("{p}", "{p}.0"), ("a;={p}", "a;={p}")],
    ids=["case and spaces", "decomposed", "decimals", "formula"],
)
def test_how_a_table_names_its_patients(run, one, other):
    templates = [f"data/{{p}}{i}.png,{{c}},{name}" for i, name in enumerate([one, other])]
    patients = {"amber": range(1, 7), "blue": range(7, 13)}
    draw("data/{p}{i}.png", p=range(1, 13))
    lines = [line for c, p in patients.items() for template in templates for line in expand(template, c=[c], p=p)]
    rows("labels.csv", "path,label,patient", *lines)
    assert_all_agree(run, "labels.csv", "--column", "group=patient", per=["patient", "--table", "labels.csv"])


@pytest.mark.parametrize("name", ["{c}_{p}_0{i}.png", "{c}-{p}-{i}", "{c}_{p}_0{i}.tif"])
def test_patients_in_a_second_table(run, name):
    draw("data/{c}/{c}_{p}_0{i}.png")
    rows("data/slides.csv", "file,slide", f"{name},{{c}}{{p}}")
    params = assert_all_agree(run, "data", per=["slide", "--table", "data/slides.csv", "--path-column", "file"])
    assert list(params["roles"]["group"]) == ["slides.csv:slide"]


def test_how_a_second_table_names_its_patients(run):
    draw("data/{c}/{c}{p}{i}.png")
    known = ["{c}{p}0.png,S-{c}-0{p}", "{c}{p}1.png,S_{c}_{p}"]
    rows("data/slides.csv", "path,slide", *known, "{c}5{i}.png,unknown", "{c}6{i}.png,N/A", p=range(1, 5))
    labels, patients = without_layout(groups={"table": "slides.csv", "image": "path", "column": "slide"})
    assert Counter(map(len, patients)) == {2: 8, 1: 8}
    assert_predict_agrees(run, labels, patients, per=["slide", "--table", "data/slides.csv"])
