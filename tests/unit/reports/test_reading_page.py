"""The page on which a person confirms what `quorate init` has read."""

import base64
import io
import re
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from quorate.data.images import NO_CLASS
from quorate.data.splitting.owners import owners_of
from quorate.discovery.check.close_pairs import closest_pairs
from quorate.plugin import Images, build_images
from quorate.reports.html import reading_page as module
from tests.support.alike_images import bursts, listed, scene
from tests.support.product import Data

ODD = "<script>&\"'"


def page_of(images: Images, data: dict | None = None, site: str | None = None, **given) -> str:
    owners = owners_of(images, Data.model_validate({"name": "folder"} | (data or {})), seed=0, site=site)
    empty = {"lines": [], "left_out": {}, "fields": [], "pairs": []}
    return module.reading_page(given.pop("name", "mine"), images, owners, **(empty | given))


def section(page: str, heading: str) -> str:
    return page.split(f"<h2>{heading}</h2>")[1].partition("<h2>")[0]


def text(html: str) -> str:
    return " ".join(re.sub("<[^>]*>", " ", html).split())


def rows(page: str, heading: str) -> dict[str, list[str]]:
    """The caption of each row, with the names of its pictures."""
    figures = re.findall("<figure>(.*?)</figcaption>(.*?)</figure>", section(page, heading), re.DOTALL)
    return {text(caption): re.findall('alt="([^"]*)"', pictures) for caption, pictures in figures}


@pytest.fixture(scope="module")
def trap(tmp_path_factory) -> Images:
    return bursts(tmp_path_factory.mktemp("trap"), has_groups=True)


@pytest.fixture
def six(tmp_path) -> Images:
    owners = {"a": "north", "b": "north", "c": "south"}
    files = [(tmp_path / name / f"{n}.png", owner) for name, owner in owners.items() for n in range(2)]
    return build_images([listed(path, scene(i), client=owner) for i, (path, owner) in enumerate(files)])


def test_classes_owners_groups_and_pairs_are_shown_with_their_own_pictures(trap):
    page = page_of(trap, {"partition": {"name": "iid", "params": {"clients": 2}}}, pairs=closest_pairs(trap, 2))
    classes = {caption: [Path(name).parent.name for name in own] for caption, own in rows(page, "Classes").items()}
    assert classes == {"badger 40 images": ["badger"] * 6, "fox 40 images": ["fox"] * 6}
    assert list(rows(page, "Owners")) == ["client-0 40 images", "client-1 40 images"]
    assert "These owners are simulated" in page
    assert {Path(name).stem for name in rows(page, "Groups")["visit 0 5 images"]} == {f"trap_{n}" for n in range(5)}
    assert "6 of the 16 groups" in page
    assert section(page, "Closest pairs").count("<img") == 4
    assert "All 80 images were compared" in page
    assert "keep it where you keep them" in page


def test_owners_that_the_data_name_are_counted_by_class(six):
    page = page_of(six)
    assert text(section(page, "Owners")).endswith("images north south a 2 0 b 2 0 c 0 2")
    assert "simulated" not in page
    assert "each image counts as independent" in page
    assert list(rows(page_of(replace(six, clients=()), site="clinic"), "Owners")) == ["clinic 6 images"]


def test_domains_held_out_owners_and_a_given_split_are_shown(six):
    images = replace(six, clients=(), domains=tuple("xyzxyz"), parts=("train", "val", "test") * 2, is_val_added=True)
    page = page_of(images, {"hold_out": ["z"]})
    assert list(rows(page, "Owners")) == ["client-0 4 images", "z 2 images, held out: only tested on"]
    assert list(rows(page, "Domains")) == ["x 2 images", "y 2 images", "z 2 images"]
    assert list(rows(page, "Split")) == ["training 4 images", "test 2 images"]


@pytest.mark.parametrize(("bound", "value", "pictures"), [("USUAL", 50, 40), ("MOST", 7, 7), ("FIRST_WORK", 1, 1)])
def test_many_classes_get_fewer_pictures_but_all_are_named(trap, monkeypatch, bound, value, pictures):
    monkeypatch.setattr(module, "USUAL", 0)
    monkeypatch.setattr(module, bound, value)
    names = tuple(f"kind {n}" for n in range(40))
    page = page_of(replace(trap, labels=np.arange(80) // 2, classes=names, groups=()))
    found = rows(page, "Classes")
    assert list(found) == [f"{name} 2 images" for name in names]
    assert max(map(len, found.values())) == 1
    assert len(set(re.findall('alt="([^"]*)"', page))) == pictures
    assert ("have no picture here" in page) == (pictures < 40)


def test_several_labels_and_captions_are_shown(six):
    texts = (("a", "b"), ("a",), ("a",), (), ("c",), ("b", "c"))
    several = replace(six, objective="multi_label", texts=texts, labels=np.array([0, 0, 0, NO_CLASS, 2, 1]))
    assert list(rows(page_of(several), "Classes")) == ["a 3 images", "b 2 images", "c 2 images", "(no label) 1 image"]
    texts, names = tuple((f"view {n}",) for n in range(6)), tuple(f"original-{n}.jpg" for n in range(6))
    captioned = replace(six, objective="captions", texts=texts, classes=(), labels=np.full(6, NO_CLASS), names=names)
    page = page_of(captioned, pairs=closest_pairs(captioned))
    assert rows(page, "Captions") == {f"view {n}": [f"original-{n}.jpg"] for n in range(6)}
    long = replace(captioned, texts=tuple((f"view {n} " + "of a boat " * 99 * n, "second") for n in range(6)))
    shown = rows(page_of(long), "Captions")
    assert len(shown) == 6 and all(len(text) <= 80 and "second" not in text for text in shown)


def test_files_that_were_left_out_are_named_also_if_they_cannot_be_read(six, tmp_path):
    (tmp_path / "cut.png").write_bytes(six.paths[0].read_bytes()[:60])
    mask = listed(tmp_path / "mask.png", scene(9)).path
    files = [mask, tmp_path / "cut.png", *(tmp_path / f"gone-{n}.png" for n in range(6))]
    page = page_of(six, left_out={"odd": files, "nothing": []})
    assert rows(page, "Left out") == {"odd 8 files": ["mask.png"]}
    assert "mask.png, cut.png, gone-0.png, gone-1.png, gone-2.png, gone-3.png and 2 more" in page


def test_names_stay_text_and_the_page_loads_nothing(six):
    odd = replace(six, classes=(ODD, "b\udcfc", "c"), groups=(ODD, ODD, "", "", "", ""), names=(ODD,) * 6)
    given = {"lines": [ODD], "left_out": {ODD: [Path(ODD)]}, "fields": [(ODD,) * 3], "pairs": closest_pairs(odd)}
    page = page_of(odd, name=ODD, **given).encode().decode()
    assert "<script" not in page
    assert section(page, "Fields").count("&lt;script&gt;&amp;&#34;&#39;") == 3
    assert "default-src 'none'" in page
    assert set(re.findall(r'(?:src|href)="([^,"]*)', page)) == {"data:image/jpeg;base64"}


def test_pictures_are_small_upright_and_without_metadata(tmp_path):
    exif = Image.Exif()
    exif.update({0x0112: 6, 0x010E: "Jane Doe"})
    photo = listed(tmp_path / "a" / "1.jpg", scene(0))
    scene(0).resize((1200, 600)).save(photo.path, exif=exif, comment="Jane Doe")
    jpeg = base64.b64decode(re.findall('base64,([^"]*)', page_of(build_images([photo])))[0])
    assert Image.open(io.BytesIO(jpeg)).size == (64, 128)
    assert b"Jane" not in jpeg
