import os
import random
import re
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from PIL import Image

from quorate import DataError
from quorate.data.images import NO_DOMAIN
from quorate.data.splitting.owners import Owners
from quorate.pixels.decoding import MAX_FILE_SIZE
from quorate.plugin import Choice, read_folder
from tests.support.product import Data, load, read_owners
from tests.support.reading import read_table
from tests.support.toys import paint, table
from tests.support.workbooks import workbook


@pytest.fixture(scope="module")
def root(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three images and nothing else: `a/1.png` to `a/3.png`."""
    folder = tmp_path_factory.mktemp("listed")
    (folder / "a").mkdir()
    for i in (1, 2, 3):
        Image.new("RGB", (4, 4), (9 * i, 9, 9)).save(folder / "a" / f"{i}.png")
    return folder


def _file(root: Path, content: str | bytes) -> Path:
    path = root / "images.csv"
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return path


def test_a_table_of_a_folder_gives_what_the_folder_gives_in_whatever_order_its_rows_are(tmp_path: Path) -> None:
    whole = read_folder(paint(tmp_path / "i", per_class=3))
    file = table(tmp_path / "i")
    header, *rows = file.read_text().splitlines(keepends=True)
    for seed in range(3):
        random.Random(seed).shuffle(rows)
        file.write_text(header + "".join(rows))
        images = read_table(file)
        assert (images.paths, images.domains, images.classes) == (whole.paths, whole.domains, whole.classes)
        assert images.labels.tolist() == whole.labels.tolist() and images.clients == images.parts == ()


def test_two_columns_are_enough_and_their_order_is_free(root: Path) -> None:
    images = read_table(_file(root, "label,path\ncat,a/1.png\nant,a/2.png\n"))
    assert [p.name for p in images.paths] == ["2.png", "1.png"]  # by class, then by path
    assert (images.classes, images.domains) == (("ant", "cat"), (NO_DOMAIN, NO_DOMAIN))


@pytest.mark.parametrize(
    "text",
    [
        "\ufeffpath,label\na/1.png,cat\na/2.png,ant\n",  # as spreadsheets begin a file
        "path,label\r\na/1.png,cat\r\na/2.png,ant\r\n",
        'path , label\n"a/1.png", cat\n\n a/2.png ,ant\n',
        "path,label\n./a/../a/1.png,cat\nHERE/a/2.png,ant\n",
        "path,label\na/1.png,cat\na/2.png,ant",  # no line end behind the last row
        "path;label\na/1.png;cat\na/2.png;ant\n",  # as Excel saves in half of Europe
        "path\tlabel\na/1.png\tcat\na/2.png\tant\n",
        "sep=;\npath;label\na/1.png;cat\na/2.png;ant\n",
        "Path, LABEL \na/1.png,cat\na/2.png,ant\n",
        "Our scans,\n,\npath,label\na/1.png,cat\na/2.png,ant\n",
        "path,label\na/1.png,cat\n,\na/2.png,ant\n , \n,\n",  # emptied rows
        "path,label,\na/1.png,cat,\na/2.png,ant,,\n",  # emptied columns
        ",path,label\n0,a/1.png,cat\n1,a/2.png,ant\n",  # the index that pandas writes
        'age,path,note,label\n,a/1.png,"two\nlines",cat\n31,a/2.png,,ant\n',
        'path, "label"\na/1.png, "cat"\na/2.png,\u00a0ant\u00a0\n',
        "path,label\na\\1.png,cat\n.\\a\\2.png,ant\n",  # of a table made on Windows
        "path,label\n~/a/1.png,cat\na/2.png,ant\n",
    ],
    ids=repr,
)
def test_what_other_programs_write_is_understood(root: Path, monkeypatch: pytest.MonkeyPatch, text: str) -> None:
    monkeypatch.setenv("HOME", str(root))
    images = read_table(_file(root, text.replace("HERE", str(root))))
    assert [p.relative_to(root).as_posix() for p in images.paths] == ["a/2.png", "a/1.png"]
    assert images.classes == ("ant", "cat")


def test_columns_may_have_other_names_or_be_none_of_ours(root: Path) -> None:
    file = _file(root, "Filename,Class,clients,split\na/1.png,cat,3,x\na/2.png,ant,5,y\n")
    Csv = load("quorate.data.datasets", Choice(name="csv", params={
        "file": file, "columns": {"path": "filename", "label": "Class", "client": None, "split": None},
    }))  # fmt: skip
    images = Csv.images(root)
    assert (images.classes, images.clients, images.parts) == (("ant", "cat"), (), ())
    assert images.notes == (f"ignored columns of {file}: clients, split",)


def test_labels_may_be_given_names(root: Path) -> None:
    file = _file(root, "path,label\na/1.png,0\na/2.png,1\na/3.png,1.0\n")
    images = read_table(file, classes={"0": "cat", "1": "ant"})
    assert (images.classes, images.labels.tolist()) == (("ant", "cat"), [0, 0, 1])
    with pytest.raises(DataError, match=r"classes: '2' is not a label \(there are: 0, 1\)"):
        read_table(file, classes={"2": "dog"})


def test_a_split_may_go_by_its_usual_names(root: Path) -> None:
    text = "path,label,split\na/1.png,cat,Train\na/2.png,cat,valid\na/3.png,cat,TEST\n"
    assert read_table(_file(root, text)).parts == ("train", "val", "test")


def test_a_number_with_and_without_a_point_is_one_class(root: Path) -> None:
    text = "path,label\na/1.png,1\na/2.png,1.0\na/3.png,2.5\n"
    assert read_table(_file(root, text)).classes == ("1", "2.5")
    assert read_table(_file(root, text.replace(",1\n", ",3.0\n"))).classes == ("1.0", "2.5", "3.0")  # as it always was


def test_a_number_with_and_without_a_point_is_one_client_and_one_domain(root: Path) -> None:
    text = "path,label,domain,client\na/1.png,cat,2023,7.0\na/2.png,cat,2023.0,7\n"
    images = read_table(_file(root, text))
    assert (set(images.domains), set(images.clients)) == ({"2023"}, {"7"})


def test_names_for_labels_may_change_places(root: Path) -> None:
    file = _file(root, "path,label\na/1.png,small\na/2.png,medium\na/3.png,3.0\n")
    images = read_table(file, classes={"small": "medium", "medium": "large", "3": "huge"})
    assert [images.classes[i] for i in images.labels] == ["huge", "large", "medium"]
    assert [path.stem for path in images.paths] == ["3", "2", "1"]


@pytest.mark.parametrize(
    "text",
    [
        'path,label,note\na/1.png,cat,"round\na/2.png,ant,ok\na/3.png,cat,5"\n',
        'note,path,label\n"round,a/1.png,cat\n5",a/2.png,ant\n,a/3.png,cat\n',
        'path;label;note\r\na\\1.png;cat;"round\r\na\\2.png;ant;5"\r\na/3.png;cat;\r\n',
    ],
)
def test_no_row_is_lost_in_a_note_that_a_stray_quotation_mark_opens(root: Path, text: str) -> None:
    with pytest.raises(DataError, match=r"row 2: a quotation mark opens a cell here that also contains the rows below"):
        read_table(_file(root, text))


@pytest.mark.parametrize("missing", ["nan", "<NA>", "#N/A", "#REF!"])
def test_what_programs_write_for_a_missing_value_is_no_class_and_no_client(root: Path, missing: str) -> None:
    file = _file(root, f"path,label\na/1.png,cat\na/2.png,{missing}\n")
    if missing == "#REF!":  # a broken formula
        with pytest.raises(DataError, match=f"row 3: no label: {missing} stands for a missing value"):
            read_table(file)
    else:
        images = read_table(file)
        assert (images.classes, images.notes) == (("cat",), (f"left out (no label): {root / 'a/2.png'}",))
    with pytest.raises(DataError, match=f"row 2: no client: {missing} stands"):
        read_table(_file(root, f"path,label,client\na/1.png,cat,{missing}\n"))


def test_no_image_is_taken_for_the_name_of_a_column(root: Path) -> None:
    with pytest.raises(DataError, match=r"row 1: no column 'path' \(add a row above the images that names"):
        read_table(_file(root, "a/1.png,cat\na/2.png,ant\n"))


def test_no_sheet_of_images_is_passed_over(root: Path) -> None:
    sheets = {
        "train": [["path", "label"], ["a/1.png", "cat"]],
        "test": [["path", "label", "domain"], ["a/2.png", "cat", "new"]],
        "about": [["label", "what it means"], ["cat", "a cat"]],
    }
    with pytest.raises(DataError, match="the sheets 'train', 'test' each have such a table"):
        read_table(workbook(root / "images.xlsx", sheets))
    del sheets["test"]
    assert len(read_table(workbook(root / "images.xlsx", sheets))) == 1


def test_a_path_in_another_unicode_form_finds_its_file(tmp_path: Path) -> None:
    Image.new("RGB", (4, 4)).save(tmp_path / "Kro\u0308te.png")  # as a Mac wrote it
    assert len(read_table(_file(tmp_path, "path,label\nKr\u00f6te.png,toad\n"))) == 1


def test_a_file_whose_name_has_a_back_slash_is_found_as_it_is(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    for name in ("a\\1.png", "a/1.png"):
        Image.new("RGB", (4, 4)).save(tmp_path / name)
    (found,) = read_table(_file(tmp_path, "path,label\na\\1.png,cat\n")).paths
    assert found.name == "a\\1.png"


def test_two_dots_behind_a_link_lead_to_where_the_system_goes(tmp_path: Path) -> None:
    for folder in ("far/deep", "far/x", "x"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "link").symlink_to("far/deep")
    for folder in ("far/x", "x"):
        Image.new("RGB", (4, 4)).save(tmp_path / folder / "0.png")
    (found,) = read_table(_file(tmp_path, "path,label\nlink/../x/0.png,cup\n")).paths
    assert found.samefile(tmp_path / "far/x/0.png")
    with pytest.raises(DataError, match="listed twice"):
        read_table(_file(tmp_path, "path,label\nlink/../x/0.png,cup\nfar/x/0.png,pot\n"))


def test_a_repeated_row_counts_once_unless_it_says_something_else(tmp_path: Path) -> None:
    Image.new("RGB", (4, 4)).save(tmp_path / "0.png")
    images = read_table(_file(tmp_path, "path,label\n0.png,cup\n./0.png,Cup\n"))
    assert (len(images), images.classes) == (1, ("cup",)) and "left out (a repeated row)" in images.notes[0]
    for column in ("split", "client", "group"):
        with pytest.raises(DataError, match=r"row 3: .* is listed twice"):
            read_table(
                _file(tmp_path, f"path,label,{column}\n0.png,cup,train\n0.png,cup,test\n"), columns={column: column}
            )


def test_a_wrong_path_is_told_before_the_files_behind_it_are_looked_at(root: Path) -> None:
    with pytest.raises(DataError, match=r"row 2: cannot read .*z\.png: No such file"):
        read_table(_file(root, "path,label\nz.png,z\na/1.png,cat\na/9.png,ant\n"))


WRONG = {
    "path,label\na/1.png,cat\na/2.png\n": "row 3: 1 cells for 2 columns",
    "path,label\na/1.png,cat,dog\n": "row 2: 3 cells for 2 columns",
    "path,label\n\na/1.png,\n": "no row has a label",
    "path,label\n,cat\n": "row 2: no path",
    "path,lable\na/1.png,cat\n": "row 1: no column 'label' (did you mean 'lable'? Then rename it",
    "file,kind\na/1.png,cat\n": "row 1: no column 'path' (say which of these it is, e.g. `columns: {path: file}`",
    "path,label,domian\na/1.png,cat,x\n": "row 1: no column 'domain' (did you mean 'domian'? Then rename it, or set",
    "path,label,path\na/1.png,cat,a/1.png\n": "row 1: column 'path' is there twice",
    "path,domain\na/1.png,cat\n": "row 1: no column 'label'",
    "": "row 1: no column 'path'",
    "path,label\n": "lists no image",
    "path,label\na/1.png,cat\na/9.png,cat\n": "row 3: cannot read ROOT/a/9.png: No such file",
    "path,label\na,cat\n": "row 2: cannot read ROOT/a: Is a directory",
    "path,label\na/1.png,cat\na/2.png,ant\na/./1.png,ant\n": "row 4: ROOT/a/1.png is listed twice",
    "path,label\na/1.png,cat\na/2.png,Cat\n": "classes 'Cat' and 'cat' differ in case",
    "path,label,client\na/1.png,cat,St.\u2028Mary\n": "row 2: client 'St.\\u2028Mary' is not the name of an owner",
    "path,label,split\na/1.png,cat,some\n": "row 2: split 'some' is not one of train, val, test",
    "path,label,domain\na/1.png,cat,\u202eevil\n": "row 2: domain ",
    'path,label\n"a/1.png,cat\na/2.png,ant\n': "row 2: a quotation mark opens a cell here, and none closes it",
    'path,label\n"a/1.png"x,cat\n': "row 2: this is not CSV",
    'path,label\na/1.png,"cat\na/2.png,ant"\n': "row 2: a quotation mark opens a cell here that also contains",
    "path,label\na/1.png," + 200_000 * "x" + "\n": "row 2: this is not CSV: field larger",
    "path,label\na/1.png," + 300 * "x" + "\n": "row 2: label 'xxx",
    "path,label\n" + 300 * "x" + ".png,cat\n": "row 2: path 'xxx",
    "path,label\na/1.png,cat\na/2.png,ca": "row 3: the file ends in 'ca', which no other row has (if the file is",
    "path,label\na/1.png,c\0at\n": "row 2: a zero byte is not text",
}


@pytest.mark.parametrize("text", WRONG, ids=lambda text: repr(text[:40]))
def test_what_is_wrong_is_one_line_with_the_row(root: Path, text: str) -> None:
    file = _file(root, text)
    with pytest.raises(DataError) as caught:
        read_table(file)
    assert WRONG[text].replace("ROOT", str(root)) in str(caught.value)
    assert str(file) in str(caught.value) or "differ in case" in str(caught.value)
    assert "\n" not in str(caught.value) and len(str(caught.value)) < 500


def test_bytes_that_are_no_text_are_refused_with_the_row(root: Path) -> None:
    picture = (root / "a" / "1.png").read_bytes()
    for data, row in ((picture, 1), ("path,label\na/1.png,Käse\n".encode("latin-1"), 2)):
        with pytest.raises(DataError, match=rf"images.csv: row {row}: not UTF-8 text: b'.*encoding: cp1252"):
            read_table(_file(root, data))


def test_a_file_that_is_missing_a_pipe_or_huge_is_refused_unread(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    with (tmp_path / "huge").open("wb") as file:
        file.truncate(MAX_FILE_SIZE + 1)
    for name, why in (
        ("nowhere", "No such file"),
        ("pipe", "not a regular file"),
        ("huge", "bytes, at most"),
        (".", ""),
    ):
        with pytest.raises(DataError, match=f"cannot read {re.escape(str(tmp_path / name))}: .*{why}"):
            read_table(tmp_path / name)


def test_skip_leaves_out_files_and_never_rows_that_are_wrong(root: Path) -> None:
    text = "path,label\na/1.png,cat\na/9.png,dog\n"
    images = read_table(_file(root, text), "skip")
    assert (len(images), images.skipped, images.classes) == (1, (root / "a/9.png",), ("cat",))
    with pytest.raises(DataError, match="row 4: no path"):
        read_table(_file(root, f"{text},cat\n"), "skip")
    with pytest.raises(DataError, match="none of 1 files can be read"):
        read_table(_file(root, "path,label\na/9.png,dog\n"), "skip")


@settings(suppress_health_check=(HealthCheck.too_slow, HealthCheck.function_scoped_fixture), max_examples=200)
@given(data=st.binary(max_size=200) | st.text(max_size=100).map(lambda t: f"path,label,split\n{t}".encode()))
def test_whatever_the_bytes_are_there_is_a_reason_of_one_line(root: Path, data: bytes) -> None:
    with pytest.raises(DataError) as caught:
        read_table(_file(root, data))
    assert "\n" not in str(caught.value)


# --- the owner decides what is whose, and what it is for


def _owners(file: Path, **changes: object) -> Owners:
    data = Data.model_validate({"name": "csv", "params": {"file": file}, **changes})
    return read_owners(data, seed=0, cache=file.parent)


def test_the_column_client_says_whose_an_image_is(tmp_path: Path) -> None:
    # 3 domains of 3 classes of 4 images; every third image is of one and the same owner, whatever it shows.
    file = table(paint(tmp_path / "i", per_class=4), client=lambda i: f"owner-{i % 3}")
    owners = _owners(file)
    whole = read_folder(tmp_path / "i").paths
    assert {k: o.images.paths for k, o in owners.clients.items()} == {f"owner-{k}": whole[k::3] for k in range(3)}
    with pytest.raises(DataError, match="names the owner of each image, so partition by_domain has nothing to divide"):
        _owners(file, partition=Choice(name="by_domain"))


def test_a_held_out_domain_is_taken_from_every_client(tmp_path: Path) -> None:
    file = table(paint(tmp_path / "i", per_class=4), client=lambda i: "one" if i < 12 else "two")  # flat; the others
    owners = _owners(file, hold_out=("flat",))
    assert (list(owners.clients), list(owners.held_out)) == (["two"], ["flat"])
    assert owners.clients["two"].domains == ("noisy", "striped")


def test_the_column_split_says_what_an_image_is_for(tmp_path: Path) -> None:
    kinds = ("train", "val", "test", "test")
    file = table(paint(tmp_path / "i", per_class=4), split=lambda i: kinds[i % 4])
    parts = _owners(file, hold_out=("flat",)).clients["client-0"].parts
    assert parts.train.tolist() == list(range(0, 24, 4)) and parts.val.tolist() == list(range(1, 24, 4))
    assert sorted([*parts.train, *parts.val, *parts.test]) == list(range(24))
    held = _owners(file, hold_out=("flat",)).held_out["flat"].parts
    assert (len(held.train), len(held.val), len(held.test)) == (0, 0, 12)


def test_split_goes_with_a_partition_and_client_with_the_stratified_split(tmp_path: Path) -> None:
    root = paint(tmp_path / "i", per_class=5)
    split = _owners(table(root, split=lambda i: "train"), partition=Choice(name="iid", params={"clients": 3}))
    assert [len(o.parts.train) for o in split.clients.values()] == [15, 15, 15]
    whose = _owners(table(root, client=lambda i: "one")).clients["one"].parts
    assert (len(whose.train), len(whose.val), len(whose.test)) == (27, 9, 9)  # 45 images 60/20/20


def test_at_a_site_the_clients_of_a_table_bear_its_name(tmp_path: Path) -> None:
    file = table(paint(tmp_path / "i", per_class=1), client=lambda i: f"ward-{i % 2}")
    data = Data.model_validate({"name": "csv", "params": {"file": file}})
    assert list(read_owners(data, seed=0, cache=tmp_path, site="north").clients) == ["north.ward-0", "north.ward-1"]
