"""Programs that call the readers of 0.9 get what they got then. These tests also pass with release 0.17.0."""

import warnings
from pathlib import Path
from random import Random

import pytest
from PIL import Image

from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
    from quorate.orchestrator.api.discovery import folders
    from quorate.orchestrator.api.discovery.columns import Columns
    from quorate.orchestrator.api.discovery.given_table import table_reading
    from quorate.orchestrator.api.discovery.huggingface import huggingface_reading
    from quorate.orchestrator.api.discovery.reading import Choices, Reading
    from quorate.orchestrator.api.discovery.search import search
    from quorate.orchestrator.api.discovery.split_lists import with_lists
    from quorate.orchestrator.api.discovery.summary import summary
    from quorate.orchestrator.api.discovery.tables import TableSearch
    from quorate.workers.data.file_tree import FileTree, left_out, list_files
    from quorate.workers.data.image_folders import Expected, list_class_folders, read_folders
    from quorate.workers.data.image_index import ImageIndex
    from quorate.workers.data.image_tables import ImageTable, index_images, open_image_table, read_table
    from quorate.workers.data.images import NO_DOMAIN, Images, ListedImage
    from quorate.workers.data.layouts import Listing, list_layout, listed_in, with_split_lists
    from quorate.workers.data.owners import owners_of, read_images
    from quorate.workers.data.path_patterns import with_fields
    from quorate.workers.data.table_paths import TableFiles

PATHS = [f"{('east', 'west')[i // 12]}/{('cat', 'dog')[i // 6 % 2]}/{i + 10}.png" for i in range(24)]
LAYOUT = "{owner}/{class}/*"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    for path in PATHS:
        (file := tmp_path / "images" / path).parent.mkdir(parents=True, exist_ok=True)
        Image.frombytes("L", (8, 8), Random(path).randbytes(64)).save(file)
    return tmp_path / "images"


def write(file: Path, *lines: str) -> Path:
    file.write_text("".join(f"{line}\n" for line in lines))
    return file


def write_lists(root: Path) -> None:
    write(root / "train.txt", *PATHS[2::2])
    write(root / "test.txt", *PATHS[1::2])


def write_labels(root: Path) -> Path:
    rows = (f"{path},{'ab'[i % 2]},{'xyz'[i % 3]},{path[:4]},p{i // 2}" for i, path in enumerate(PATHS))
    return write(root / "labels.csv", "file,diagnosis,category,site,patient", *rows)


def rows_of(images: Images) -> list[tuple[str, str]]:
    return [(path.stem, images.classes[label]) for path, label in zip(images.paths, images.labels, strict=True)]


def test_read_folders(root: Path) -> None:
    images = read_folders(root, {"w": ["nowhere", "west"]}, {"cat": "lion"}, Expected(classes=2))
    assert (len(images), set(images.domains), rows_of(images)[0]) == (12, {"w"}, ("28", "dog"))
    write_lists(root)
    options = {"layout": [LAYOUT], "exclude": ["west"], "split_lists": "{split}.txt", "groups": ("{group}.png",)}
    images = read_folders(root, None, {}, None, "skip", **options)
    assert (images.clients, images.parts.count("test"), len(images.groups)) == (("east",) * 11, 6, 11)
    with pytest.raises(DataError):
        read_folders(root, None, {}, Expected(classes=3))


def test_listings(root: Path) -> None:
    listed = [ListedImage(*path.split("/")[:2], root / path) for path in PATHS]
    notes = tuple(left_out(PATHS[:1], "excluded"))
    assert list_class_folders(root, None, None, ["10.png"]) == Listing(listed[1:], notes=notes)
    assert list_layout(root, [LAYOUT], []) == Listing([image._replace(client=image.domain) for image in listed])
    assert list_class_folders(root / "east", None, None, []).images[0].domain == NO_DOMAIN
    tree = list_files(root, ["10.png"])
    assert isinstance(tree, FileTree) and tuple(tree.notes()) == notes and PATHS[0] in notes[0]
    fields = {"class": "apple", "subclass": "scab", "owner": "a", "split": "valid", "group": "7"}
    image = with_fields(ListedImage(NO_DOMAIN, "", root, group="8"), fields)
    assert image == ListedImage("a", "apple scab", root, "a", "val", group="8")


def test_split_lists(root: Path) -> None:
    listing = list_layout(root, [LAYOUT], [])
    write_lists(root)
    split = with_split_lists(listing, root, "{split}.txt")
    assert [image.part for image in split.images] == ["test", *["train", "test"] * 11]
    assert (split.parts, len(split.notes)) == ({"test.txt": "test", "train.txt": "train"}, 1)
    file = write(root / "val.txt", "12 cat", "99 cat", "10.png dog")
    assert list(listed_in(file, index_images(root))) == [(f"{file}: row 1: ", PATHS[2]), (f"{file}: row 3: ", PATHS[0])]
    with pytest.raises(DataError):
        with_split_lists(listing, root, "{split}.txt")


def test_read_table(root: Path) -> None:
    columns = {"path": "file", "label": "diagnosis", "client": "site", "group": "patient"}
    images = read_table(write_labels(root), "fail", columns, "cp1252", {"a": "ill"})
    assert (rows_of(images)[0], images.clients[0], images.groups[0]) == (("11", "b"), "east", "p0")
    assert images.classes == ("b", "ill")
    file = write(root / "t.csv", "path,labels,a,b", f"{PATHS[0]},x+y,0,1", f"{PATHS[1]},y,1,0")
    assert read_table(file, separator="+").texts == (("x", "y"), ("y",))
    assert rows_of(read_table(file, label_columns=["a", "b"], one_hot=True)) == [("11", "a"), ("10", "b")]
    assert rows_of(read_table(write(file, f"{PATHS[0]} x", "gone.png y"), "skip", header=False)) == [("10", "x")]


def test_read_table_with_an_index(root: Path) -> None:
    file = write(root.parent / "t.csv", "path,label", "10,x", "11,x", "22,y")
    index = index_images(root, ["{owner}/cat/*"], ["11.png"])
    for own in (index, ImageIndex(root, index.images)):
        images = read_table(file, "skip", index=own)
        assert (rows_of(images), images.clients) == ([("10", "x"), ("22", "y")], ("east", "west"))
    assert read_table(file, index=index_images(root, [LAYOUT])).classes == ("x", "y")
    assert (index.find("10", {}), index.find("10", {"owner": "west"}), len(index.outside)) == (PATHS[0], None, 12)
    assert TableFiles(file, {"group": "7"}, index).find("10", "") == (root / PATHS[0], {"owner": "east", "group": "7"})
    assert TableFiles(file, {}, None).find("a.png", "") == (root.parent / "a.png", {})


def test_open_image_table(tmp_path: Path) -> None:
    file = write(tmp_path / "t.csv", "File,caption,split,a,b", "1.png,a cat,train,0,1")
    table = open_image_table(file, {"path": "file"})
    assert table == ImageTable(table.text, {"path": 0, "caption": 1, "split": 2}, ("a", "b"), 5, {}, "captions")
    table = open_image_table(file, {"path": "1", "split": None}, None, ["a", "b"])
    assert table == ImageTable(table.text, {"path": 0}, ("caption", "split"), 5, {"a": 3, "b": 4}, "multi_label")
    table = open_image_table(write(file, "1.png cat 7"), {}, header=False)
    assert table == ImageTable(table.text, {"path": 0, "label": 1}, ("3",), 3, {}, "single_label", False)
    with pytest.raises(DataError):
        open_image_table(file, {})


def test_readings_of_folders(root: Path) -> None:
    write_lists(root)
    tree = list_files(root)
    reading = folders.reading_of(tree, [LAYOUT], 1.0)
    params, classes = {"root": root, "layout": [LAYOUT]}, {"cat": 12, "dog": 12}
    assert reading == Reading("folder", params, ("--layout", LAYOUT), 24, classes, ("east", "west"), 1.0, dropped=[])
    assert params in [own.params for own in folders.folder_readings(tree)]
    assert folders.without_usual_layout(reading).params == {"root": root}
    assert with_lists(reading, tree) == reading.changed({"split_lists": "{split}.txt"})
    deeper = folders.readings_of_all_depths(folders.reading_of(tree, ["east/{class}/*"]), tree)
    assert {(own.name, own.images) for own in deeper} == {("folder", 24)}
    best = search(root, Choices(), root)[0]
    assert (best.params, best.option) == ({"root": root, "split_lists": "{split}.txt"}, reading.option)


def test_readings_of_a_table(root: Path) -> None:
    file = write_labels(root)
    tables = TableSearch(list_files(root), Choices())
    columns = tables.open(file)
    titles = {"path": "file", "label": "diagnosis", "client": "site", "group": "patient"}
    assert isinstance(columns, Columns) and (columns.params(), columns.other_labels) == ({"columns": titles}, [2])
    assert columns.params(by_number=True)["columns"]["label"] == "2"
    assert columns.option(2).startswith("--column label=category")
    (reading,) = tables.readings()
    assert reading == table_reading(file, tables.tree, Choices())
    assert (reading.name, reading.params, reading.option) == ("csv", {"file": file, "columns": titles}, (str(file),))
    assert (reading.classes, reading.owners) == ({"a": 12, "b": 12}, ("east", "west"))
    assert (reading.label_column, reading.other_columns) == ("diagnosis", ["category"])
    best = search(file, Choices(), root)[0]
    assert (best.params, best.tables) == (reading.params, [file])
    write(file, "path,labels", *(f"{path},a|b" for path in PATHS))
    assert table_reading(file, tables.tree, Choices()).tags == {"a": 24, "b": 24}


@pytest.mark.filterwarnings("ignore:.* is now quorate:DeprecationWarning")
def test_a_reading_of_hugging_face(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    types = {"image": "Image", "label": "ClassLabel"}
    monkeypatch.setattr("quorate.workers.datasets.huggingface.HuggingFace.column_types", lambda *_: types)
    params = {"folder": tmp_path, "split": None, "image": "image", "label": "label"}
    assert huggingface_reading(FileTree(tmp_path), Choices(), tmp_path) == Reading("huggingface", params, (), 0)


def test_summary(root: Path) -> None:
    write_labels(root)
    best, *others = search(root, Choices(), root)
    data = Data(name=best.name, params=best.params)
    images = read_images(data, root)
    lines = summary([best.changed({}, "a note"), *others], images, owners_of(images, data, seed=0), "")
    assert isinstance(lines, tuple) and lines[0].startswith("24 images") and "a note" in lines
    assert others[-1].option[-1] in lines[-1]
