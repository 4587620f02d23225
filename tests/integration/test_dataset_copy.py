"""What `quorate.train` copies into the cache, and what it refuses. tests/runs/test_train.py has the whole runs."""

import csv
import gc
import io
import json
import re
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import datasets
import numpy as np
import pandas
import pytest
import torch
from PIL import Image
from torch.utils.data import ConcatDataset, DataLoader, IterableDataset, Subset, TensorDataset, random_split
from torchvision import transforms
from torchvision.datasets import ImageFolder, OxfordIIITPet

import quorate
from quorate import ConfigError, DataError, QuorateError
from quorate.api.dataset_classes import ClassNames
from quorate.api.dataset_copy import copy_datasets, copy_test
from quorate.infra.terminal.formatting import print_warning
from quorate.pixels.decoding import decode
from quorate.plugin import Images
from tests.support.product import read_images
from tests.support.toys import paint

CACHE = Path("cache")


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / CACHE))


def pixels(seed: int = 0, side: int = 8) -> Any:
    return np.random.default_rng(seed).integers(0, 256, (side, side, 3), dtype=np.uint8)


def pairs(*labels: Any, first: int = 0) -> list[tuple[Any, Any]]:
    return [(pixels(first + i), label) for i, label in enumerate(labels)]


def encode(array: Any, kind: str = "PNG") -> bytes:
    Image.fromarray(array).save(file := io.BytesIO(), kind)
    return file.getvalue()


def copied(owners: Any, classes: Any = None) -> list[dict[str, Any]]:
    """The rows of the copy, each with the bytes of its file."""
    table = copy_datasets(owners, names := ClassNames(classes), CACHE).table
    for warning in names.warnings():
        print_warning(warning)
    rows = csv.DictReader(io.StringIO(table.read_text(encoding="utf-8")))
    return [row | {"file": (table.parent / row["path"]).read_bytes()} for row in rows]


def labels(dataset: Any, classes: Any = None) -> list[Any]:
    return [row.get("label") or json.loads(row["labels"]) for row in copied({"north": dataset}, classes)]


@contextmanager
def one_warning(facts: str) -> Iterator[None]:
    with redirect_stderr(io.StringIO()) as printed:
        yield
    (line,) = printed.getvalue().splitlines()
    assert re.match(f"warning: .*{facts}", line)


def found(owners: Any) -> Images:
    """The images as the run reads them."""
    return read_images(copy_datasets(owners, ClassNames(), CACHE).data(), CACHE)


FORMS: dict[str, Callable[[Any], Any]] = {
    "array": lambda a: a,
    "channels first": lambda a: np.moveaxis(np.atleast_3d(a), 2, 0),
    "floats": lambda a: a / 255,
    "tensor": torch.from_numpy,
    "ToTensor": transforms.ToTensor(),
    "with gradients": lambda a: transforms.ToTensor()(a).requires_grad_(),
    "Pillow": Image.fromarray,
    "bytes": encode,
    "path": lambda a: Path("a.png").write_bytes(encode(a)) and "a.png",
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("array", [pixels(side=32), pixels(side=32)[..., 0].copy()], ids=["colour", "grey"])
def test_every_form_of_an_image_keeps_its_pixels(form: str, array: Any) -> None:
    (row,) = copied({"north": [(FORMS[form](array), "cat")]})
    assert (np.asarray(decode(row["file"])) == np.atleast_3d(array)).all()


def test_a_grey_image_that_resizing_has_pushed_beyond_1_stays_white() -> None:
    (row,) = copied({"north": [(torch.full((1, 8, 8), 1.05), "cat")]})
    assert np.asarray(decode(row["file"])).min() == 255


def test_files_are_copied_byte_for_byte_even_if_a_dataset_would_decode_them() -> None:
    Path("photos/cat").mkdir(parents=True)
    Path("photos/cat/a.jpg").write_bytes(jpeg := encode(pixels(), "JPEG"))
    hub = datasets.Dataset.from_dict({"img": [jpeg], "label": ["cat"]}).cast_column("img", datasets.Image())
    owners = {"a": Subset(ImageFolder("photos"), [0]), "b": hub.with_format("torch"), "c": [(jpeg, "cat")]}
    assert [(row["file"], Path(row["path"]).suffix) for row in copied(owners)] == [(jpeg, ".jpeg")] * 3


def test_the_transform_of_a_dataset_is_applied() -> None:
    resize = transforms.Resize(5)
    hub = datasets.Dataset.from_dict({"image": [Image.fromarray(pixels())], "label": ["cat"]})
    hub.set_transform(lambda batch: batch | {"image": list(map(resize, batch["image"]))})
    rows = copied({"a": ImageFolder(paint(Path("images"), per_class=1) / "flat", resize), "b": hub})
    assert {decode(row["file"]).size for row in rows} == {(5, 5)}


def test_integers_get_the_names_of_the_dataset_that_they_come_from() -> None:
    root = paint(Path("images"), per_class=2)
    (root / "noisy/amber").rename(root / "noisy/yellow")  # so 0 is amber in one, and blue in the other
    one, other = ImageFolder(root / "flat"), ImageFolder(root / "noisy")
    first, rest = random_split(ConcatDataset([one, other]), [5, 7])
    rows = copied({"a": first, "b": Subset(rest, range(7))})
    files = [Path(path) for path, _ in one.samples + other.samples]
    assert {row["file"]: row["label"] for row in rows} == {file.read_bytes(): file.parent.name for file in files}


def test_classes_name_integers_and_rename_classes_but_never_reorder_them() -> None:
    tensors = TensorDataset(torch.rand(2, 3, 8, 8), torch.tensor([1, 0]))
    assert labels(tensors, ["cat", "dog"]) == labels(tensors, {0: "cat", 1: "dog"}) == ["dog", "cat"]
    assert labels(pairs(np.array([1]), np.int64(0), True), ["cat", "dog"]) == ["dog", "cat", "dog"]
    named = ImageFolder(paint(Path("images"), per_class=1) / "flat")
    with one_warning("0 is 'amber'.*'green' in `classes`.*dataset's order counts"):
        assert labels(named, ["green", "blue", "amber"]) == ["amber", "blue", "green"]
    assert labels((item for item in named), ["green", "blue", "amber"]) == ["green", "blue", "amber"]
    assert labels(named, named.classes) == labels(named, named.class_to_idx) == ["amber", "blue", "green"]
    assert labels(named, {"blue": "navy"}) == ["amber", "navy", "green"]
    with pytest.raises(DataError, match=r"dataset's own class 'amber'.*rename=\{'amber'"):
        labels(named, ["green", "blue", "yellow"])
    named.target_transform = lambda label: int(label > 0)
    with pytest.raises(DataError, match="classes="):
        labels(named)
    assert labels(named, ["warm", "cold"]) == ["warm", "cold", "cold"]


def test_the_numbers_of_a_dataset_count_more_than_the_order_of_its_classes() -> None:
    class Reversed(ImageFolder):
        def find_classes(self, directory: Any) -> Any:
            return ["amber", "blue", "green"], {"amber": 2, "blue": 1, "green": 0}

    assert labels(Reversed(paint(Path("images"), per_class=1) / "flat")) == ["amber", "blue", "green"]


def test_classes_that_were_renamed_on_the_dataset_keep_their_new_names() -> None:
    dataset = ImageFolder(paint(Path("images"), per_class=1) / "flat")
    dataset.classes = ["yellow", ("navy", "dark blue"), "olive"]
    assert labels(dataset) == ["yellow", "navy", "olive"]


def test_a_series_is_read_in_its_order_whatever_its_index_is() -> None:
    series = pandas.Series(pairs("cat", "dog", "owl"))
    assert labels(series) == ["cat", "dog", "owl"]
    assert labels(series[[False, True, True]]) == ["dog", "owl"]


def test_numbered_names_must_fit_the_classes_of_the_dataset() -> None:
    root = paint(Path("images"), per_class=1) / "flat"
    with one_warning("0 is 'amber'.*'a' in `classes`; `classes` counts"):
        assert labels(ImageFolder(root), {0: "a", 1: "b", 2: "c"}) == ["a", "b", "c"]
    for number, folder in enumerate(sorted(root.iterdir()), 1):
        folder.rename(root / str(number))
    assert labels(ImageFolder(root), {1: "a", 2: "b", 3: "c"}) == ["a", "b", "c"]
    with pytest.raises(DataError, match="'3' is not in `classes`"):
        labels(ImageFolder(root), {0: "a", 1: "b", 2: "c"})


def test_a_subclass_that_renumbers_its_labels_gets_the_names_of_classes() -> None:
    order = ["green", "amber", "blue"]

    class InMyOrder(ImageFolder):
        def __getitem__(self, index: int) -> Any:
            image, label = super().__getitem__(index)
            return image, order.index(self.classes[label])

    dataset = InMyOrder(paint(Path("images"), per_class=1) / "flat")
    assert labels(dataset, order) == ["amber", "blue", "green"]
    with pytest.raises(DataError, match=r"label 1 .*classes="):
        labels(dataset)
    with pytest.raises(DataError, match=r"label 1 .*'blue'.*folder 'amber'"):
        labels(dataset, dataset.classes)


def test_the_pets_of_torchvision_are_cats_and_dogs_if_it_is_asked_for_these() -> None:
    for part in ("images", "annotations"):
        Path("oxford-iiit-pet", part).mkdir(parents=True)
    for breed in ("Bengal", "boxer"):
        Path(f"oxford-iiit-pet/images/{breed}_1.jpg").write_bytes(encode(pixels(), "JPEG"))
    Path("oxford-iiit-pet/annotations/trainval.txt").write_text("Bengal_1 1 1 1\nboxer_1 2 2 1\n")
    pets = Subset(OxfordIIITPet(".", target_types="binary-category"), [0, 1])
    assert labels(pets) == labels(pets, ["Cat", "Dog"]) == ["Cat", "Dog"]
    assert labels(OxfordIIITPet(".")) == ["Bengal", "Boxer"]


def numbered(*numbers: int) -> Any:
    images = [encode(pixels(i)) for i in range(len(numbers))]
    kinds = {"image": datasets.Image(), "label": datasets.ClassLabel(names=["bird", "cat", "deer", "dog"])}
    return datasets.Dataset.from_dict({"image": images, "label": numbers}, datasets.Features(kinds))


def test_classes_that_may_be_another_numbering_than_the_datasets_are_refused() -> None:
    with pytest.raises(DataError, match=r"'south'.*'bird'.*label 0 'cat'.*names\[label\]"):
        copied({"north": numbered(1), "south": numbered(1, 0)}, ["cat", "dog"])
    assert labels(iter(numbered(1, 0)), ["cat", "dog"]) == ["dog", "cat"]
    with one_warning("dataset's order counts"):
        assert labels(numbered(1, 3), ["cat", "dog"]) == ["cat", "dog"]


def test_a_later_copy_such_as_the_test_set_keeps_the_names_that_count() -> None:
    names = ClassNames(["Vogel", "Katze", "Reh", "Hund"])
    copies = [copy_datasets({"north": numbered(0, 1)}, names, CACHE), copy_test(numbered(1), names, CACHE)]
    assert [read_images(copy.data(), CACHE).classes for copy in copies] == [("Katze", "Vogel"), ("Katze",)]
    assert len(names.warnings()) == 1


def test_labels_that_use_only_the_first_few_names_must_be_confirmed() -> None:
    with pytest.raises(DataError, match=r"2 of the dataset's 4 names.*classes=\['bird', 'cat'\]"):
        labels(numbered(0, 1))
    assert labels(numbered(0, 1), ["bird", "cat"]) == ["bird", "cat"]
    assert labels(numbered(1, 3)) == ["cat", "dog"]
    assert len(copied({"north": numbered(0, 1), "south": numbered(3)})) == 3
    with pytest.raises(DataError, match="3 of the dataset's 4 names"):
        copied({"north": numbered(0, 1), "south": numbered(2)})


def test_classes_that_agree_with_the_dataset_get_no_warning(capsys: pytest.CaptureFixture[str]) -> None:
    named = ImageFolder(paint(Path("images"), per_class=1) / "flat")
    for classes in (None, named.classes, named.class_to_idx, {"blue": "navy"}):
        labels(named, classes)
    labels(numbered(0, 1), ["bird", "cat"])
    labels(numbered(1, 3))
    assert not capsys.readouterr().err


def test_classes_that_have_no_effect_are_warned_of() -> None:
    with one_warning("renames cats"):
        assert labels(pairs("cat", "dog"), {"cats": "kitten", "dog": "puppy"}) == ["cat", "puppy"]
    with one_warning("`classes` is not used"):
        copied({"north": [{"image": pixels(), "caption": "a cat"}]}, ["cat"])


def test_one_hot_vectors_are_warned_of() -> None:
    with one_warning("exactly one label.*argmax"):
        assert labels(pairs(*torch.eye(2)), ["cat", "dog"]) == [["cat"], ["dog"]]


@pytest.mark.parametrize("is_stream", [False, True], ids=["stored", "streamed"])
@pytest.mark.parametrize("form", [None, "torch", "numpy", "pandas"])
def test_the_format_of_hugging_face_changes_no_label(form: str | None, is_stream: bool) -> None:
    def read(values: list[Any], kind: Any) -> list[Any]:
        kinds = datasets.Features({"image": datasets.Image(), "labels": datasets.Sequence(kind)})
        stored = datasets.Dataset.from_dict({"image": [encode(pixels())] * 3, "labels": values}, kinds)
        return labels((stored.to_iterable_dataset() if is_stream else stored).with_format(form), ["cat", "dog"])

    expected = [["cat", "dog"], ["dog"], ["cat"]]
    assert read([[1, 1], [0, 1], [1, 0]], datasets.Value("float32")) == expected
    assert read([[1, 1], [0, 1], [1, 0]], datasets.Value("int64")) == expected
    assert read([[0, 1], [1], [0]], datasets.Value("int64")) == expected
    assert read([[0, 1], [1], [0]], datasets.ClassLabel(names=["cat", "dog"])) == expected


def test_one_hot_lists_of_two_classes_are_not_read_as_both_labels() -> None:
    with pytest.raises(DataError, match=r"both labels.*tensors"):
        labels(pairs([0, 1], [1, 0]), ["cat", "dog"])


def test_patients_and_splits_that_hugging_face_has_numbered_get_their_names() -> None:
    columns = {"label": ["cat"], "group": [None], "patient_id": [1], "split": [0]}
    part = datasets.Dataset.from_dict({"image": [Image.fromarray(pixels())], **columns})
    part = part.cast_column("patient_id", datasets.ClassLabel(names=["p7", "p9"]))
    (row,) = copied({"north": part.cast_column("split", datasets.ClassLabel(names=["test"]))})
    assert (row["group"], row["split"]) == ("p9", "test")


def test_several_labels_are_a_list_or_a_vector() -> None:
    items = pairs(["dog", "cat"], {1}, [], torch.tensor([1.0, 0, 1]), np.array(["owl"]))
    assert labels(items, ["cat", "dog", "owl"]) == [["cat", "dog"], ["dog"], [], ["cat", "owl"], ["owl"]]


def test_hugging_face_gives_class_names_splits_and_patients() -> None:
    columns = {"image": [Image.fromarray(pixels(i)) for i in range(2)], "labels": [1, 0], "patient_id": [0, 7]}
    part = datasets.Dataset.from_dict(columns).cast_column("labels", datasets.ClassLabel(names=["cat", "dog"]))
    rows = copied({"north": datasets.DatasetDict(train=part.select([0]), validation=part.select([1]))})
    assert [(row["label"], row["split"], row["group"]) for row in rows] == [("dog", "train", "0"), ("cat", "val", "7")]
    assert labels(part.to_iterable_dataset()) == ["dog", "cat"]
    several = datasets.Dataset.from_dict(columns | {"labels": [[0, 1], [1]]})
    several = several.cast_column("labels", datasets.Sequence(datasets.ClassLabel(names=["cat", "dog"])))
    assert labels(several.with_format("torch")) == [["cat", "dog"], ["dog"]]


def test_streams_are_read() -> None:
    class Stream(IterableDataset[Any]):
        classes = ("cat", "dog")

        def __iter__(self) -> Iterator[Any]:
            return iter(pairs(1, 0))

        def __len__(self) -> int:
            return 2

    assert labels(Stream()) == labels(iter(pairs("dog", "cat"))) == ["dog", "cat"]


def test_any_names_arrive_as_they_are_and_stay_inside_the_cache() -> None:
    owners, classes = ["../x", "a/b", "masks", "test", "Süd"], ["../y", "c/d", '=1, "2"', "[x]", "a|b"]
    images = found({owner: pairs(*classes * 2, first=10 * i) for i, owner in enumerate(owners)})
    assert (set(images.clients), set(images.classes), len(images)) == (set(owners), set(classes), 50)
    assert not images.parts and not images.groups
    assert {path.parents[3] for path in images.paths} == {CACHE.absolute() / "python"}


def test_lists_of_labels_and_captions_arrive_as_they_are() -> None:
    texts = ["a, b|c", "the dogs' 'toy'", '["x"]', "-süß \\ 🐈"]
    assert set(found({"north": pairs(*[texts] * 9)}).texts) == {tuple(sorted(texts))}
    once_each = [{"image": pixels(i), "caption": text} for i in range(9) for text in texts]
    images = found({"north": once_each})
    assert (images.objective, images.texts) == ("captions", (tuple(sorted(texts)),) * 9)


def test_an_image_may_occur_twice_with_another_owner_or_label() -> None:
    assert len(found({"north": pairs(*"ab" * 5) + pairs("b"), "south": pairs(*"ab" * 5)})) == 21


def test_the_same_data_give_the_same_copy_and_any_change_another() -> None:
    def table(**owners: Any) -> Path:
        return copy_datasets(owners, ClassNames(), CACHE).table

    north, south = pairs("cat", "dog"), pairs("cat", first=2)
    first = table(north=north, south=south)
    stamps = {path: path.stat().st_mtime_ns for path in first.parent.rglob("*.*")}
    assert table(south=iter(south), north=north) == first
    assert {path: path.stat().st_mtime_ns for path in first.parent.rglob("*.*")} == stamps
    (touched := pixels(2))[0, 0, 0] ^= 1
    changes = [[(touched, "cat")], [(pixels(2), "dog")], [{"image": pixels(2), "label": "cat", "group": 1}]]
    others = {table(north=north, west=south), *(table(north=north, south=changed) for changed in changes)}
    assert len(others - {first}) == 4 and len(list(CACHE.glob("python/*"))) == 5


def keyed(**keys: Any) -> dict[str, Any]:
    return {"north": [{"image": image, "label": label, **keys} for image, label in pairs("cat", "dog")]}


@pytest.mark.parametrize(
    ("key", "value", "role"),
    [
        ("lesion_id", "L1", "group"),
        ("lesion_id", 1.0, "group"),
        ("slide", torch.tensor(1), "group"),
        ("Split", "test", "split"),
    ],
)
def test_a_key_that_may_give_the_groups_or_the_split_is_warned_of_but_not_used(key: str, value: Any, role: str) -> None:
    with pytest.warns(UserWarning, match=f"'{key}'.*`{role}`") as caught:
        rows = copied(keyed(**{key: value}))
    assert len(caught) == 1 and rows == copied(keyed())


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("keys", "group"),
    [
        ({"patient_id": 7, "study": 1}, "7"),
        ({"group": "", "patient_id": None, "age": 3}, None),
        ({"clip": np.zeros(512)}, None),
    ],
)
def test_other_keys_get_no_warning(keys: dict[str, Any], group: str | None) -> None:
    assert copied(keyed(**keys))[0].get("group") == group


def test_a_bad_image_that_hugging_face_has_embedded_is_named() -> None:
    with pytest.raises(DataError, match=r"ISIC_1\.jpg"):
        copied({"north": [({"bytes": b"xx", "path": "ISIC_1.jpg"}, "cat")]})


@pytest.mark.parametrize("content", [b"\x00\x05\x16\x07", encode(pixels(side=64))[:-200]], ids=["Mac", "truncated"])
def test_a_bad_file_of_an_image_folder_is_named(content: bytes) -> None:
    root = paint(Path("images"), domains=("north",))
    (root / "north/blue/._000.png").write_bytes(content)
    with pytest.raises(DataError, match=r"item 10 of owner 'north'.*blue.\._000\.png"):
        copied({"north": ImageFolder(root / "north")})


def test_a_damaged_copy_is_mended() -> None:
    before = copied(owners := {"north": pairs("cat", "dog")})
    one, other = CACHE.rglob("*.png")
    one.write_bytes(other.read_bytes())
    other.unlink()
    assert copied(owners) == before


def test_an_interruption_leaves_nothing() -> None:
    def stream() -> Iterator[Any]:
        yield from pairs("cat", "dog")
        assert [path.name[0] for path in (CACHE / "python").iterdir()] == ["."], "nor does a kill leave a visible part"
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        copied({"north": stream()})
    assert not list((CACHE / "python").iterdir())


def test_a_cache_that_cannot_be_written_is_named() -> None:
    CACHE.write_text("a file")
    with pytest.raises(DataError, match=r"cache.python.*QUORATE_CACHE"):
        copied({"north": pairs("cat")})


def test_memory_does_not_grow_with_the_images() -> None:
    held = []

    def stream() -> Iterator[Any]:
        for i in range(1_101):
            if i in (100, 1_100):  # Python interns the parts of paths, in a table that it renews at any time
                gc.collect()  # empties Python's lists of freed tuples, which count as up to 96 kB in use
                traces = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(False, "*pathlib*")]).traces
                held.append(sum(trace.size for trace in traces))
                del traces
            yield pixels(i, side=16), ("cat", "dog")[i % 2]

    tracemalloc.start()
    try:
        copy_datasets({"north": stream()}, ClassNames(), CACHE)
    finally:
        tracemalloc.stop()
    assert held[1] - held[0] < 1_000 * 100, "a row of the table has more than 100 bytes, and an image 768"


class Broken:
    def __len__(self) -> int:
        return 2

    def __getitem__(self, index: int) -> Any:
        return pairs("cat")[index]


NORMALISE = transforms.Normalize([0.48], [0.27])


@pytest.mark.parametrize(
    ("item", "facts"),
    [
        ((NORMALISE(transforms.ToTensor()(pixels())), "cat"), "normalised.*remove Normalize"),
        ((NORMALISE(torch.zeros(1, 8, 8)), "cat"), "-1.78.*remove Normalize"),
        ((NORMALISE(torch.ones(3, 8, 8)).numpy(), "cat"), "1.93.*remove Normalize"),
        ((pixels().astype(float), "cat"), "divide.*255"),
        ((np.full((8, 8), np.nan), "cat"), "nan"),
        ((torch.rand(2, 3, 8, 8), "cat"), r"shape \(2, 3, 8, 8\)"),
        ((encode(pixels(side=64))[:-200], "cat"), "cannot read"),
        ((np.zeros((1, 5000), np.uint8), "cat"), "cannot read"),
        ((b"text", "cat"), "cannot read"),
        (("absent.png", "cat"), "absent.png"),
        ((None, "cat"), "not NoneType"),
        (pixels(), r"ndarray.*\(image, label\)"),
        ((pixels(), "cat", 7), "tuple of 3.*dict"),
        ({"photo": pixels(), "label": "cat"}, "photo.*`image`"),
        ({"image": pixels(), "text": "a cat"}, "text.*`caption`"),
        ({"image": pixels(), "label": "cat", "caption": "a cat"}, "either `label` or `caption`"),
        ({"image": pixels(), "caption": " "}, "caption is empty"),
        ({"image": pixels(), "caption": "a cat"}, "captions.*item 0 of owner 'north'"),
        ({"image": pixels(), "label": "cat", "split": "test"}, "split for all"),
        ({"image": pixels(), "label": "cat", "split": "later"}, "'later'.*train, val, test"),
        ((pixels(), 3), "label 3 .*classes="),
        ((pixels(), -1), "label -1 .*leave out"),
        ((pixels(), None), "leave out"),
        ((pixels(), 0.5), "float"),
        ((pixels(), "c" * 10_000), "caption"),
        ((pixels(), [0, 1, 0]), "vector"),
        ((pixels(), torch.tensor([0, 2])), "list of labels"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_bad_item_is_named_with_its_owner_and_the_cure(item: Any, facts: str) -> None:
    with pytest.raises(DataError, match=facts) as caught:
        quorate.train({"north": pairs("cat"), "south": [*pairs("dog"), item]})
    assert "item 1 of owner 'south'" in caught.value.message
    assert not list((CACHE / "python").iterdir())


@pytest.mark.parametrize(
    ("owners", "facts"),
    [
        (pairs("cat"), "dict from owners.*list"),
        ({}, "dict from owners"),
        ({"train": pairs("cat"), "test": pairs("cat")}, "splits, not owners"),
        ({"train": pairs("cat"), "test": pairs("cat"), "unsupervised": pairs("cat")}, "splits, not owners"),
        ({"north": {"train": [{"image": pixels(), "label": "cat", "split": "test"}]}}, "own split is test"),
        ({"north": {"image": [pixels()], "label": ["cat"]}}, r"columns.*zip\("),
        ({"north": (np.zeros((4, 8, 8)), np.zeros(4))}, r"zip\("),
        ({"north": pandas.DataFrame({"image": ["a.png"], "label": ["cat"]})}, "to_dict"),
        ({"north": SimpleNamespace(columns=["image", "label"], to_dicts=list)}, r"to_dicts\(\)"),  # as in polars
        ({"north": pairs("cat"), "North": pairs("cat")}, "North.*same name"),
        ({"": pairs("cat")}, "owner ''"),
        ({"north": pairs("cat"), "south": []}, "'south' has no items"),
        ({"north": "images"}, "'north'.*ImageFolder"),
        ({"north": None}, "'north'.*not a dataset"),
        ({"north": DataLoader(TensorDataset(torch.rand(2)))}, r"'north'.*loader\.dataset"),
        ({"north": {"later": pairs("cat")}}, "'north'.*'later'.*train, val, test"),
        ({"north": Broken()}, "item 1 of owner 'north': IndexError"),
        ({"north": pairs("a cat on a mat", "two dogs in snow")}, "'caption'"),
        ({"north": pairs("cat", "cat")}, "single class"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_wrong_owners_are_refused(owners: Any, facts: str) -> None:
    with pytest.raises(QuorateError, match=facts) as caught:
        quorate.train(owners)
    assert caught.value.exit_code == 2


@pytest.mark.parametrize("classes", ["cat", 2, {"cat", "dog"}], ids=["text", "number", "set"])
def test_classes_must_have_an_order(classes: Any) -> None:
    with pytest.raises(ConfigError, match="classes="):
        quorate.train({"north": pairs(0, 1)}, classes=classes)


@pytest.mark.parametrize("function", [quorate.init, quorate.run, quorate.check])
def test_other_functions_point_to_train(function: Any) -> None:
    dataset = TensorDataset(torch.rand(2, 3, 8, 8), torch.tensor([1, 0]))
    for data in (dataset, pairs("cat"), {"north": dataset}, {"north": pairs("cat")}):
        with pytest.raises(ConfigError, match=r"quorate\.train"):
            function(data)


@pytest.mark.parametrize("classes", [["boat", "fish", "star"], ["boat", "fish"]])
def test_a_list_of_classes_is_refused_if_the_owners_have_different_folders(classes: list[str]) -> None:
    for owner, folders in (("a", "123"[: len(classes)]), ("b", "23")):
        for number in folders:
            Path(owner, f"n0{number}").mkdir(parents=True)
            Path(owner, f"n0{number}/0.png").write_bytes(encode(pixels(int(number))))
    owners = {owner: ImageFolder(owner) for owner in "ab"}
    with pytest.raises(DataError, match=r"n02.*rename=\{"):
        copied(owners, classes)
    rows = copied(owners, {"n01": "boat", "n02": "fish", "n03": "star"})
    assert [row["label"] for row in rows][-2:] == ["fish", "star"]


def test_classes_can_tell_apart_two_classes_of_the_same_name() -> None:
    class Cranes(list):
        classes = ("crane", "crane", "dog")

    with one_warning("`classes` counts"):
        assert labels(Cranes(pairs(0, 1, 2)), ["bird", "machine", "dog"]) == ["bird", "machine", "dog"]
    assert labels(Cranes(pairs(0, 1, 2)), Cranes.classes) == ["crane", "crane", "dog"]
    with pytest.raises(DataError, match=r"0 and 1 .*'crane'.*classes="):
        labels(Cranes(pairs(0, 1, 2)))


def test_a_copy_has_the_folder_and_the_parameters_that_stored_runs_name() -> None:
    files = [b"P5 1 1 255 " + bytes([level]) for level in range(2)]
    items = [{"image": file, "label": n, "group": n, "split": "train"} for n, file in enumerate(files)]
    folder = CACHE.absolute() / "python" / "5974527cfc41f744"
    assert copy_datasets({"north": items}, ClassNames(["cat", "dog"]), CACHE).data().params == {
        "file": folder / "items.csv",
        "root": folder,
        "key": "path",
        "layout": ["*/*/*"],
        "roles": {"class": "label", "owner": "client", "group": "group", "split": "split"},
    }
