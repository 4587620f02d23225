"""Tables and Hugging Face data sets with several labels or with captions."""

import datasets
import pytest
from PIL import Image

from quorate import DataError
from quorate.data.image_list_cache import ImageListCache
from tests.support.product import Data, read_images

LABELS = (("cat", "dog"), ("cat",), ())


@pytest.fixture
def read(tmp_path):
    for name in "abc":
        Image.new("RGB", (8, 8)).save(tmp_path / name, "PNG")

    def table(text, **params):
        (tmp_path / "t.csv").write_text(text, encoding="utf-8")
        return read_images(Data(name="csv", params={"file": tmp_path / "t.csv", **params}), tmp_path)

    return table


@pytest.mark.parametrize(
    ("text", "params"),
    [
        ("path,labels\na,dog|cat\nb,cat\nc,", {}),
        ("Path;Labels\na;cat, dog\nb;cat\nc;\n", {}),
        ("path\tlabels\na\t['cat', 'dog']\nb\t[\"cat\"]\nc\t[]\n", {}),
        ("path,label\nc,\na,cat\nb,cat\na,dog\n", {"columns": {"labels": "label"}}),
        ("path,labels\na,0 1\nb,0\nc,\n", {"separator": " ", "classes": {"0": "cat", "1": "dog"}}),
        ("path,Cat,age,Dog\na,1,3,TRUE\nb,1.0,4,0\nc,0,5,no\n", {"label_columns": ["cat", "dog"]}),
    ],
)
def test_all_forms_of_several_labels_give_the_same_images(read, text, params):
    images = read(text, **params)
    assert (images.objective, images.classes, images.texts) == ("multi_label", ("cat", "dog"), LABELS)
    assert images.labels.tolist() == [1, 0, -1]  # the rarest label of each
    assert images.class_counts().tolist() == [2, 1]


def test_the_captions_of_an_image_are_joined_and_are_no_classes(read, tmp_path):
    text = "path,caption\na,\"A cat,\nasleep\"\nb,[sic] a dog\na,A pet\nc,\"['One', 'Two']\"\n"
    cache = ImageListCache(tmp_path / "lists")
    cache.get("key", lambda: read(text), refresh=True)
    images = cache.get("key", pytest.fail, refresh=False)
    assert (images.objective, images.classes) == ("captions", ())
    assert images.texts == (("A cat, asleep", "A pet"), ("[sic] a dog",), ("One", "Two"))


def test_a_label_is_read_before_a_caption_unless_the_caption_is_named(read):
    text = "path,caption,label\na,A cat,cat\n"
    assert read(text).classes == ("cat",)
    assert read(text, columns={"caption": "caption"}).texts == (("A cat",),)


@pytest.mark.parametrize(
    ("text", "params", "message"),
    [
        ("path,labels\na,cat|dog;cow\n", {}, "row 2: .* has both"),
        ("path,labels\na,['cat' 'dog']\n", {}, "is not a list"),
        ('path,labels\na,"[0, 1, 0]"\n', {}, "vector of 0 and 1"),
        ("path,labels\na,nan\n", {}, "missing value"),
        ("path,labels\na,\n", {}, "no image has a label"),
        ("path,labels\na,Cat\nb,cat\n", {}, "differ in"),
        ("path,labels\na,dog\nb,cat|do", {}, "the file ends in 'do'"),
        ("path,cat\na,2\n", {"label_columns": ["cat"]}, "row 2: cat is '2'"),
        ("path,cat\na,1\n", {"label_columns": ["cats"]}, "no column 'cats'"),
        ("path,label\na,cat\n", {"columns": {"caption": "text"}}, "no column 'text'"),
        ("path,caption\na,\n", {}, "row 2: no caption"),
        ("path,caption,split\na,One,train\na,Two,test\n", {}, "row 3: .* is listed twice"),
        pytest.param(f"path,caption\na,{'x' * 20_000}\n", {}, "20,000 characters", id="long"),
    ],
)
def test_mistakes_are_refused(read, text, params, message):
    with pytest.raises(DataError, match=message):
        read(text, **params)


@pytest.mark.parametrize(
    ("params", "texts"),
    [
        ({"labels": "numbers"}, LABELS),
        ({"labels": "joined"}, LABELS),
        ({"caption": "text"}, [("A",), ("B", "C"), ("D",)]),
    ],
)
def test_columns_of_hugging_face_hold_lists_or_texts(tmp_path, params, texts):
    rows = datasets.Dataset.from_dict({
        "image": [Image.new("L", (8, 8), shade) for shade in range(3)], "numbers": [[0, 1], [1], []],
        "joined": ["cat|dog", "cat", ""], "text": [["A"], ["B", "C"], ["D"]],
    })  # fmt: skip
    rows.cast_column("numbers", datasets.List(datasets.ClassLabel(names=["dog", "cat"]))).save_to_disk(tmp_path / "d")
    images = read_images(Data(name="huggingface", params={"folder": tmp_path / "d", **params}), tmp_path)
    assert sorted(images.texts) == sorted(texts)
