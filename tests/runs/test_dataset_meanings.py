"""The labels and the images of a dataset keep their meaning in `quorate.train`, or else it stops and asks."""

import ast
import csv
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import datasets
import numpy as np
import pytest
import torch
from PIL import Image, ImageOps
from timm.data import ImageDataset
from torch.utils.data import ConcatDataset, Dataset, Subset, TensorDataset
from torchvision import transforms
from torchvision.datasets import ImageFolder

import quorate
from quorate import ConfigError, DataError
from quorate.api.dataset_classes import ClassNames
from quorate.api.dataset_copy import copy_datasets, copy_test
from quorate.api.image_inputs import encoded
from quorate.pixels.decoding import ORIENTATION
from tests.support.api_experiments import TOY

# timm leaves the files of its datasets open.
pytestmark = pytest.mark.filterwarnings("ignore:unclosed file.*name='(north|south)/:ResourceWarning")

CACHE = Path("cache")
CLASSES = ["boat", "fish", "star"]
QUICK: dict[str, Any] = {"model": TOY, "rounds": {"versions": 1}, "evaluate": {"alone": False}, "verbose": False}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / CACHE))


def picture(seed: int, size: tuple[int, int] = (40, 40)) -> Image.Image:
    return Image.fromarray(np.random.default_rng(seed).integers(0, 256, (6, 6, 3), dtype=np.uint8)).resize(size)


def draw(root: str, names: Sequence[str], each: int = 1) -> str:
    for place, name in enumerate(names):
        Path(root, name).mkdir(parents=True)
        for number in range(each):
            picture(1000 * ord(root[0]) + 100 * place + number).save(Path(root, name, f"{number}.png"))
    return root


def pairs(*labels: Any) -> list[tuple[Any, Any]]:
    return [(picture(seed), label) for seed, label in enumerate(labels)]


def labels(owners: Any, classes: Any = None, rename: Any = None) -> list[str]:
    table = copy_datasets(owners, ClassNames(classes, rename), CACHE).table
    return [row["label"] for row in csv.DictReader(table.read_text(encoding="utf-8").splitlines())]


class Wrapper(Dataset[Any]):
    def __init__(self, base: Any, places: Any = None, relabel: Callable[[Any], Any] = int) -> None:
        self.base = base
        self.places = range(len(base)) if places is None else places
        self.relabel = relabel

    def __len__(self) -> int:
        return len(self.places)

    def __getitem__(self, index: int) -> Any:
        item = self.base[self.places[index]]
        image, label = item.values() if isinstance(item, dict) else item
        return np.asarray(image), self.relabel(label)


def on_hub(root: str) -> Any:
    folder = ImageFolder(root)
    kinds = datasets.Features({"image": datasets.Image(), "label": datasets.ClassLabel(names=folder.classes)})
    return datasets.Dataset.from_dict({"image": [image for image, _ in folder], "label": folder.targets}, kinds)


def named(**attributes: Callable[[list[str]], Any]) -> Callable[[str], Any]:
    def make(root: str) -> Any:
        folder = ImageFolder(root)
        return type("Own", (list,), {key: value(folder.classes) for key, value in attributes.items()})(folder)

    return make


WITH_NAMES: dict[str, Callable[[str], Any]] = {
    "timm": ImageDataset,
    "timm with a class map": lambda root: ImageDataset(root, class_map={"star": 0, "boat": 1, "fish": 2}),
    "a subset of timm": lambda root: Subset(own := ImageDataset(root), range(len(own))),
    "a wrapper": lambda root: Wrapper(ImageFolder(root)),
    "wrappers around parts": lambda root: Wrapper(ConcatDataset([Wrapper(ImageDataset(root))])),
    "labels as tensors": lambda root: ImageFolder(root, target_transform=torch.tensor),
    "Hugging Face": on_hub,
    "a wrapper around Hugging Face": lambda root: Wrapper(on_hub(root)),
    "class_names": named(class_names=list),
    "id2label": named(id2label=lambda names: dict(enumerate(names))),
    "an odd order": named(classes=lambda names: names[::-1], label2id=lambda own: {n: own.index(n) for n in own[::-1]}),
    "MedMNIST": named(info=lambda names: {"label": {str(number): name for number, name in enumerate(names)}}),
}


@pytest.mark.parametrize("classes", [None, CLASSES], ids=["alone", "with classes"])
@pytest.mark.parametrize("kind", WITH_NAMES)
def test_an_owner_that_lacks_a_class_keeps_its_own_names(kind: str, classes: Any) -> None:
    owners = {name: WITH_NAMES[kind](draw(name, own)) for name, own in (("north", CLASSES), ("south", CLASSES[1:]))}
    assert labels(owners, classes) == [*CLASSES, *CLASSES[1:]]


def test_a_run_on_the_datasets_of_timm_counts_each_class_rightly(capsys: pytest.CaptureFixture[str]) -> None:
    owners = {name: ImageDataset(draw(name, own, 5)) for name, own in (("north", CLASSES), ("south", CLASSES[1:]))}
    quorate.train(owners, classes=CLASSES, **QUICK | {"verbose": True})
    assert "boat (5), fish (10), star (10)" in capsys.readouterr().err


@pytest.mark.parametrize("classes", [CLASSES, dict(enumerate(CLASSES)), {"boat": 0, "fish": 1, "star": 2}])
def test_classes_are_refused_if_an_owner_may_have_numbered_only_its_own(classes: Any) -> None:
    with pytest.raises(DataError, match=r"'south'.* 2 of the 3 .*'boat' and 'fish'.*names\[label\]"):
        labels({"north": pairs(0, 1, 2), "south": pairs(0, 1)}, classes)
    assert labels({"north": pairs(0, 1, 2), "south": pairs("fish", "star")}, classes) == [*CLASSES, *CLASSES[1:]]


def test_the_same_holds_for_the_central_test_set() -> None:
    copy_datasets({"north": pairs(0, 1, 2)}, names := ClassNames(CLASSES), CACHE)
    with pytest.raises(DataError, match=r"`test`.* 2 of the 3 "):
        copy_test(pairs(0, 1), names, CACHE)


@pytest.mark.parametrize("others", [{}, {"north": pairs(0, 2)}, {"north": pairs(2)}], ids=["alone", "gap", "last"])
def test_the_first_few_numbers_are_refused_whatever_other_owners_have(others: dict[str, Any]) -> None:
    with pytest.raises(DataError, match=r"'south'.* 2 of the 3 "):
        labels({**others, "south": pairs(0, 1)}, CLASSES)


def test_a_gap_in_one_split_does_not_vouch_for_another_owner() -> None:
    north, south = {"train": pairs(0, 1, 2), "test": pairs(0, 2)}, {"train": pairs(0, 1), "test": pairs(0, 1)}
    with pytest.raises(DataError, match=r"'south'.* 2 of the 3 "):
        labels({"north": north, "south": south}, CLASSES)


def test_a_gap_a_common_source_or_the_folders_show_that_owners_number_alike() -> None:
    assert labels({"north": pairs(0, 2), "south": pairs(1)}, CLASSES) == ["boat", "star", "fish"]
    whole = TensorDataset(torch.rand(4, 3, 8, 8), torch.tensor([0, 1, 2, 0]))
    assert labels({"north": Subset(whole, range(3)), "south": Subset(whole, [3])}, CLASSES) == [*CLASSES, "boat"]
    files = ImageFolder(draw("south", CLASSES[:2])).samples
    for south in (files, [(Image.open(file), label) for file, label in files]):
        assert labels({"north": pairs(0, 1, 2), "south": south}, CLASSES) == [*CLASSES, *CLASSES[:2]]


def test_names_that_the_folders_of_the_files_contradict_are_refused() -> None:
    with pytest.raises(DataError, match=r"label 0 .*'boat'.*folder 'fish'"):
        labels({"south": ImageFolder(draw("south", CLASSES[1:])).samples}, CLASSES)
    chosen = ImageFolder(draw("north", CLASSES))
    chosen.samples = [(file, number - 1) for file, number in chosen.samples[1:]]
    with pytest.raises(DataError, match=r"label 0 .*'boat'.*folder 'fish'"):
        labels({"north": chosen})
    assert labels({"north": chosen}, CLASSES[1:]) == CLASSES[1:]


@pytest.mark.parametrize("read", [ImageFolder, lambda root: ImageFolder(root).samples], ids=["names", "folders"])
@pytest.mark.parametrize("south", [("n02", "n03"), ("n01", "n03")])
def test_classes_never_give_one_name_to_other_classes_of_two_owners(read: Any, south: Sequence[str]) -> None:
    owners = {"north": read(draw("north", ("n01", "n02"))), "south": read(draw("south", south))}
    with pytest.raises(DataError, match=r"'south'.*n02.*rename="):
        labels(owners, CLASSES[:2])


def test_a_wrapper_that_changes_the_labels_never_gets_the_names_within() -> None:
    merged = Wrapper(ImageFolder(draw("north", CLASSES)), relabel=lambda label: min(label, 1))
    with pytest.raises(DataError, match="classes="):
        labels({"north": merged})
    assert labels({"north": merged}, ["made", "grown"]) == ["made", "grown", "grown"]


def test_names_within_a_wrapper_that_cannot_be_checked_must_be_confirmed() -> None:
    some = Wrapper(ImageFolder(draw("north", CLASSES, 2)), places=[0, 2, 4])
    with pytest.raises(DataError, match=r"'boat'.*classes="):
        labels({"north": some})
    with pytest.raises(DataError, match=r"label 0 is 'star' in `classes`, but 'boat'"):
        labels({"north": some}, CLASSES[::-1])
    assert labels({"north": some}, CLASSES) == CLASSES


def test_a_number_with_several_names_takes_none_of_them() -> None:
    merged = ImageDataset(draw("north", CLASSES), class_map={"boat": 0, "fish": 1, "star": 1})
    with pytest.raises(DataError, match="classes="):
        labels({"north": merged})
    assert labels({"north": merged}, ["made", "grown"]) == ["made", "grown", "grown"]


@pytest.mark.parametrize("classes", [None, CLASSES])
def test_the_label_minus_one_is_never_the_last_class(classes: Any) -> None:
    with pytest.raises(DataError, match=r"label -1 .*leave out"):
        labels({"north": on_hub(draw("north", CLASSES)).map(lambda _: {"label": -1})}, classes)


@pytest.mark.parametrize("names", [("A", "a"), ("oak tree", "oak_tree"), ("Oak-Tree", "oak tree")])
def test_two_spellings_are_merged_or_told_apart_only_as_asked(names: tuple[str, str]) -> None:
    owners = {"north": pairs(0, 1, 2)}
    with pytest.raises(DataError, match=f"{names[0]!r} and {names[1]!r}") as caught:
        quorate.train(owners, classes=[*names, "elm"], verbose=False)
    merge, part = map(ast.literal_eval, re.findall(r"rename=(\{.*?\})", caught.value.hint))
    assert [len(set(labels(owners, [*names, "elm"], rename))) for rename in (merge, part)] == [2, 3]


def test_two_spellings_are_noticed_between_owners_and_in_the_test_set() -> None:
    with pytest.raises(DataError, match="'Cat' and 'cat'"):
        labels({"north": pairs("cat", "dog"), "south": pairs("Cat", "dog")})
    with pytest.raises(DataError, match="'oak tree' and 'oak_tree'"):
        quorate.train({"north": pairs("oak tree", "elm")}, test=pairs("oak_tree"))


def test_rename_keeps_upper_and_lower_case_apart_in_a_run() -> None:
    rename = {"A": "capital A", "B": "capital B"}
    result = quorate.train({"north": pairs(*[0, 1, 2, 3] * 5)}, classes=[*"ABab"], rename=rename, **QUICK)
    assert result.classes == ("a", "b", "capital A", "capital B")


def test_a_wrong_rename_is_named() -> None:
    with pytest.raises(ConfigError, match="rename="):
        quorate.train({"north": pairs("cat", "dog")}, rename=["cat"])
    copy_datasets({"north": pairs("cat")}, names := ClassNames(rename={"cats": "kitten"}), CACHE)
    assert ["cats" in warning for warning in names.warnings()] == [True]


def test_numbers_written_as_text_are_checked_like_integers() -> None:
    assert labels({"north": pairs("2", "0", "1")}, CLASSES) == ["star", "boat", "fish"]
    with pytest.raises(DataError, match=r"'south'.* 2 of the 3 "):
        labels({"north": pairs("0", "1", "2"), "south": pairs("0", "1")}, CLASSES)
    files = [(file, str(number)) for file, number in ImageFolder(draw("north", CLASSES)).samples]
    assert labels({"north": files[:2]}, CLASSES) == CLASSES[:2]
    with pytest.raises(DataError, match=r"label 0 .*'star'.*folder 'boat'"):
        labels({"north": files}, CLASSES[::-1])


def test_digits_that_are_names_never_shift() -> None:
    assert labels({"north": pairs("0", "1")}) == labels({"north": pairs("0", "1")}, [*"012"]) == ["0", "1"]
    with pytest.raises(DataError, match=r"'1'.*'2'.*leave out `classes`"):
        labels({"north": pairs("1", "2", "3")}, [*"123"])


def with_classes(wrapper: Any, classes: Sequence[str] = CLASSES) -> Any:
    wrapper.classes = classes
    return wrapper


@pytest.mark.parametrize("read", [ImageFolder, on_hub, lambda root: ConcatDataset([ImageFolder(root)] * 2)])
def test_the_names_of_a_wrapper_must_fit_the_dataset_whose_labels_it_keeps(read: Any) -> None:
    north, south = ImageFolder(draw("north", CLASSES)), read(draw("south", CLASSES[1:]))
    with pytest.raises(DataError, match=r"'south'.*label 0 .*'boat'.*'fish'"):
        labels({"south": with_classes(Wrapper(ConcatDataset([north, south])))})
    assert set(labels({"south": with_classes(Wrapper(south, relabel=lambda label: label + 1))})) == {"fish", "star"}
    assert set(labels({"south": with_classes(Wrapper(south), ["Fisch", "Stern"])})) == {"Fisch", "Stern"}


def test_a_transform_of_hugging_face_that_renumbers_the_labels_gets_the_names_of_classes() -> None:
    stored = on_hub(draw("north", CLASSES))
    turned = stored.with_transform(lambda batch: {**batch, "label": [2 - label for label in batch["label"]]})
    assert labels({"north": turned}, CLASSES[::-1]) == labels({"north": stored.with_transform(dict)}) == CLASSES
    with pytest.raises(DataError, match="classes="):
        labels({"north": turned})


def test_names_that_map_may_have_left_behind_are_refused() -> None:
    stored = on_hub(draw("north", CLASSES))
    with pytest.raises(DataError, match=r"2 of the dataset's 3 names"):
        labels({"north": stored.filter(lambda row: row["label"] > 0).map(lambda row: {"label": row["label"] - 1})})
    with pytest.raises(DataError, match=r"label 0 is 'boat' .*'star' in `classes`"):
        labels({"north": stored.map(lambda row: {"label": 2 - row["label"]})}, CLASSES[::-1])
    assert labels({"north": stored, "south": pairs(2, 1, 0)}, CLASSES[::-1]) == CLASSES * 2


@pytest.mark.parametrize("read", [ImageFolder, on_hub, lambda root: pairs("moon", "star")])
def test_the_advised_classes_also_fit_an_owner_with_other_classes(read: Any) -> None:
    owners = {"north": on_hub(draw("north", CLASSES)).select([0, 1]), "south": read(draw("south", ["moon", "star"]))}
    with pytest.raises(DataError, match="2 of the dataset's 3 names") as caught:
        labels(owners)
    (advised,) = map(ast.literal_eval, re.findall(r"classes=(\[.*?\])", caught.value.hint))
    assert labels(owners, advised) == ["boat", "fish", "moon", "star"]


def saved(image: Image.Image, name: str = "a.png", **options: Any) -> str:
    image.save(name, **options)
    return name


def with_meta(image: Image.Image, file: str) -> Any:
    """A tensor that names its file, as those of MONAI do."""
    tensor = transforms.ToTensor()(image)
    tensor.meta = {"filename_or_obj": file}
    return tensor


@pytest.mark.parametrize("size", [(40, 40), (64, 40)], ids=["square", "wide"])
@pytest.mark.parametrize("turn", Image.Transpose, ids=lambda turn: turn.name)
def test_an_image_that_shows_its_file_turned_is_refused(turn: Image.Transpose, size: tuple[int, int]) -> None:
    file = saved(image := picture(0, size))
    with pytest.raises(DataError, match=r"item 0 of owner 'north'.*a\.png.*reverse_indexing=False"):
        quorate.train({"north": [(with_meta(image.transpose(turn), file), "cat")]}, verbose=False)


CHANGES: dict[str, Callable[[Image.Image], Image.Image]] = {
    "nothing": lambda image: image,
    "squeezed": lambda image: image.resize((24, 24)),
    "cropped": transforms.Compose([transforms.Resize(32), transforms.CenterCrop(28)]),
    "centre": transforms.CenterCrop(24),
    "padded": transforms.Pad(6),
    "padded and resized": transforms.Compose([transforms.Pad(16), transforms.Resize(144)]),
    "padded and cropped": transforms.CenterCrop(51),
    "gamma": lambda image: image.point(lambda level: round(255 * (level / 255) ** 4)),
    "equalised": ImageOps.equalize,
    "grey": ImageOps.grayscale,
    "darker": lambda image: image.point(lambda level: level // 3 + 20),
}


@pytest.mark.parametrize("change", CHANGES)
def test_other_changes_neither_look_like_a_turn_nor_hide_one(change: str) -> None:
    file = saved(image := picture(0, (64, 40)), "a.jpg")
    assert labels({"north": [(with_meta(CHANGES[change](image), file), "cat")]}) == ["cat"]
    turned = CHANGES[change](image.transpose(Image.Transpose.TRANSPOSE))
    with pytest.raises(DataError, match="transposed"):
        labels({"north": [(with_meta(turned, file), "cat")]})


def test_a_crop_that_looks_like_the_mirrored_middle_is_taken() -> None:
    middle, wide = picture(0), picture(1, (120, 40))
    wide.paste(middle, (40, 0))
    wide.paste(ImageOps.mirror(middle), (0, 0))
    assert labels({"north": [(with_meta(wide.crop((0, 0, 40, 40)), saved(wide)), "cat")]}) == ["cat"]


def test_images_that_cannot_show_a_turn_are_taken() -> None:
    ramp = Image.linear_gradient("L")
    Path("broken.png").write_text("no image")
    images = [
        with_meta(ImageOps.invert(ramp), saved(ramp, "ramp.png")),
        with_meta(flat := Image.new("L", (9, 9), 7), saved(flat, "flat.png")),
        with_meta(picture(1), saved(picture(2), "other.png")),
        with_meta(picture(1), "broken.png"),
        with_meta(picture(1), "absent.png"),
        with_meta(picture(1), f"{'long' * 5000}.png"),
    ]
    assert labels({"north": [(image, "cat") for image in images]}) == ["cat"] * len(images)


def test_a_turn_is_found_after_symmetric_images() -> None:
    flat = with_meta(image := Image.new("L", (9, 9)), saved(image, "flat.png"))
    turned = with_meta(ImageOps.flip(picture(0)), saved(picture(0)))
    with pytest.raises(DataError, match="upside down"):
        labels({"north": [(flat, "cat")] * 10 + [(turned, "cat")] * 10})


def test_the_file_may_be_named_by_a_key_of_the_item_or_by_the_dataset() -> None:
    item = {"image": np.asarray(picture(0)).swapaxes(0, 1), "label": "cat", "path": saved(picture(0))}
    root = draw("north", CLASSES)
    for dataset in ([item], ImageFolder(root, ImageOps.mirror), Wrapper(ImageDataset(root, transform=ImageOps.flip))):
        with pytest.raises(DataError, match=r"\.png.*transform"):
            labels({"north": dataset})
    assert labels({"north": list(ImageFolder(root, ImageOps.mirror))}, CLASSES) == CLASSES


def test_a_photo_whose_orientation_a_transform_has_lost_is_refused() -> None:
    Path("north/cat").mkdir(parents=True)
    (tags := Image.Exif())[ORIENTATION] = 6
    saved(picture(0), "north/cat/a.jpg", exif=tags)
    assert labels({"north": ImageFolder("north"), "south": ImageDataset("north")}) == ["cat", "cat"]
    with pytest.raises(DataError, match=r"rotated.*orientation"):
        labels({"north": ImageFolder("north", transforms.ToTensor())})


def test_a_turned_image_is_refused_for_a_prediction_too() -> None:
    file = saved(image := picture(0))
    assert encoded(with_meta(image, file))
    with pytest.raises(DataError, match="reverse_indexing=False"):
        encoded({"image": with_meta(image.transpose(Image.Transpose.TRANSPOSE), file)})
