"""Each label of `quorate label` stays with its pixels, whatever happens to the files."""

import hashlib
import shutil
import tempfile
from collections import Counter
from contextlib import nullcontext
from itertools import count
from pathlib import Path

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

import quorate
from quorate import DataError
from tests.support.labelling import CLASSES, answer, draw, labels_in, names, opened, rows_of, save, truth, whole_rows
from tests.support.product import Choices, read_labelled
from tests.support.reading import read_table

ARCHIVE = Path("archive")
TABLE = ARCHIVE / "labels.csv"
PLACES = [f"{folder}IMG_{number}.png" for folder in ("", "card1/", "card2/") for number in range(3)]


@pytest.fixture
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def hash_of(file):
    return hashlib.sha256(file.read_bytes()).hexdigest()


class Camera:
    """Writes files whose names say nothing. classes: of the pixels, by their hash."""

    def __init__(self, scratch):
        self.classes = {}
        self._scratch = scratch
        self._numbers = count()

    def shoot(self, file):
        (name,) = names(1, start=next(self._numbers))
        file.parent.mkdir(parents=True, exist_ok=True)
        (draw(self._scratch, name) / name).replace(file)
        self.classes[hash_of(file)] = truth(name)


def change(kind, one, other, camera):
    """Do something to the files at two paths, if they are there."""
    away = other.parents[other.parent.name != "archive"].with_name("away.png")
    other.parent.mkdir(exist_ok=True)
    if kind == "overwrite":
        camera.shoot(other)
    elif kind == "bring back" and away.exists():
        away.replace(other)
    elif one == other or not one.exists():
        return
    elif kind == "swap" and other.exists():
        contents = one.read_bytes(), other.read_bytes()
        other.write_bytes(contents[0])
        one.write_bytes(contents[1])
    elif kind == "copy":
        shutil.copy(one, other)
    else:
        one.replace(away if kind == "delete" else other)


def assert_labels_are_with_their_pixels(session, camera, given):
    """given: the hash of each answer so far."""
    rows = [row for row in rows_of(session.table) if row["label"]]
    assert sorted(row["sha256"] for row in rows) == sorted(given)
    assert all(row["label"] == camera.classes[row["sha256"]] for row in rows)
    files = {name: hash_of(session.folder / name) for name in session.listing.names}
    labelled = {name for image, name in enumerate(files) if session.entry(image).label}
    assert labelled == {row["path"] for row in rows if files.get(row["path"]) == row["sha256"]}
    for content in given:
        copies = [name for name in files if files[name] == content]
        assert len(labelled.intersection(copies)) == min(len(copies), given.count(content))
    assert all(session.entry(session.listing.places[own]).label == camera.classes[files[own]] for own in labelled)


def assert_the_reader_agrees(archive, camera):
    """`init` and `evaluate`, and a run or a site, give each row's label to a file with its pixels, and to no other."""
    rows = Counter(row["sha256"] for row in rows_of(archive / "labels.csv") if row["label"])
    expected = rows & Counter(map(hash_of, archive.rglob("*.png")))
    readers = (
        lambda: read_labelled(archive, Choices(), archive.with_name("cache")).images,
        lambda: read_table(archive / "labels.csv"),
    )
    for read in readers:
        with nullcontext() if expected else pytest.raises(DataError):
            images = read()
            contents = list(map(hash_of, images.paths))
            assert [images.classes[i] for i in images.labels] == [camera.classes[own] for own in contents]
            assert Counter(contents) == expected


KINDS = st.sampled_from(["move", "delete", "bring back", "copy", "swap", "overwrite"])
CHANGES = st.lists(st.tuples(KINDS, st.sampled_from(PLACES), st.sampled_from(PLACES)), min_size=1, max_size=6)


@settings(max_examples=25, deadline=None)
@given(st.lists(st.tuples(CHANGES, st.booleans()), min_size=1, max_size=3))
@example([([("swap", one, other) for one, other in zip(PLACES[:3], PLACES[3:], strict=False)], True)] * 2)
def test_each_label_stays_with_its_pixels(sittings):
    with tempfile.TemporaryDirectory() as scratch:
        archive = Path(scratch, "archive")
        camera = Camera(Path(scratch))
        for name in ("stays.png", *PLACES[:6]):
            camera.shoot(archive / name)
        given, spreadsheet = [], None
        for changes, saves_old_table in [([], False), *sittings]:
            for kind, one, other in changes:
                change(kind, archive / one, archive / other, camera)
            if saves_old_table:
                save(archive / "labels.csv", spreadsheet)
            if saves_old_table and len(spreadsheet) < len(given):
                with pytest.raises(DataError):
                    read_table(archive / "labels.csv")
                (archive / ".labels.csv.log").rename(Path(scratch, "log"))
                assert_the_reader_agrees(archive, camera)
                Path(scratch, "log").rename(archive / ".labels.csv.log")
            elif given:
                assert_the_reader_agrees(archive, camera)
            with opened(archive, size=4) as session:
                for image in session.batch().open[:3]:
                    given.append(hash_of(session.path(image)))
                    session.answer(image, camera.classes[given[-1]])
                assert_labels_are_with_their_pixels(session, camera, given)
            assert_the_reader_agrees(archive, camera)
            spreadsheet = spreadsheet or whole_rows(archive / "labels.csv")


@pytest.mark.usefixtures("_in_own_folder")
def test_the_labels_of_a_card_that_is_away_go_to_no_namesake_and_return_with_it():
    camera = Camera(Path("scratch"))
    for number in range(12):
        camera.shoot(ARCHIVE / f"card1/IMG_{number}.png")
    first = quorate.next_images(ARCHIVE, CLASSES, count=8, backbone="tiny")
    quorate.next_images(ARCHIVE, answers={path: camera.classes[hash_of(path)] for path in first})
    before = rows_of(TABLE)
    (ARCHIVE / "card1").rename("backup")
    for number in range(12):
        camera.shoot(ARCHIVE / f"card2/IMG_{number}.png")
    with pytest.raises(DataError, match="sha256"):
        quorate.init(ARCHIVE, backbone="tiny")
    with opened(ARCHIVE) as session:
        assert session.progress().labelled == 0
        assert any("card1" in own.text for own in session.findings if own.level == "warning")
        answer(session, 1)
    assert rows_of(TABLE)[:8] == before and len(rows_of(TABLE)) == 9
    Path("backup").rename(ARCHIVE / "back")
    with opened(ARCHIVE):
        assert rows_of(TABLE)[:8] == [row | {"path": row["path"].replace("card1", "back")} for row in before]


@pytest.mark.usefixtures("_in_own_folder")
@pytest.mark.filterwarnings("ignore:.*(have changed|are gone)")
@pytest.mark.parametrize("start", ["archive/", "/data/local-files/?d=archive/"], ids=["batch", "export"])
@pytest.mark.parametrize("kind", ["swap", "overwrite", "move", "other card"])
def test_an_answer_is_for_the_file_that_was_handed_out(kind, start):
    camera = Camera(Path("scratch"))
    for number in range(4):
        camera.shoot(ARCHIVE / f"card1/IMG_{number}.png")
    files = sorted(quorate.next_images(ARCHIVE, CLASSES, backbone="tiny"))
    given = {hash_of(file): camera.classes[hash_of(file)] for file in files}
    rows = [f"{start}card1/{file.name},{camera.classes[hash_of(file)]}\n" for file in files]
    Path("answers.csv").write_text("".join(["path,label\n", *rows]))
    if kind in ("move", "other card"):
        for number, file in enumerate(files):
            file.rename(ARCHIVE / f"{number}.png" if kind == "move" else file.name)
            camera.shoot(ARCHIVE / "card2" / files[number - 1].name)
    else:
        change(kind, files[0], files[1], camera)
    quorate.next_images(ARCHIVE, answers="answers.csv")
    assert {row["sha256"]: row["label"] for row in rows_of(TABLE)} == given
    with opened(ARCHIVE) as session:
        assert_labels_are_with_their_pixels(session, camera, list(given))


@pytest.mark.usefixtures("_in_own_folder")
def test_a_changed_file_gets_its_label_back_when_its_hash_is_emptied():
    with opened(draw(ARCHIVE, *names(4))) as session:
        file = session.path(answer(session, 2)[0])
    expected = labels_in(TABLE)
    file.write_bytes(file.read_bytes() + b"a new tag")
    with opened(ARCHIVE) as session:
        assert session.progress().labelled == 1
    save(TABLE, [row | {"sha256": ""} for row in whole_rows(TABLE)])
    with opened(ARCHIVE) as session:
        assert session.progress().labelled == len(rows_of(TABLE)) == 2 and labels_in(TABLE) == expected
