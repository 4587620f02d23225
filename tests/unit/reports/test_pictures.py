"""The icon sets behind the bundled CLIP `small`: which set is for what, and what their icons are called."""

import json
from collections import defaultdict
from pathlib import Path

import pytest

from scripts.pictures.manifest import LICENCES, MANIFEST, family, sets_for, use
from scripts.pictures.names import Emoji, key, plural


def test_no_family_is_on_two_sides() -> None:
    sides = defaultdict(set)
    for purpose in ("pretrain", "validation", "federation"):
        for facts in sets_for(purpose).values():
            sides[facts["family"]].add(purpose)
    assert {name for name, uses in sides.items() if len(uses) > 1} == set()


def test_every_set_in_use_has_a_free_licence_and_an_author() -> None:
    for purpose in ("pretrain", "validation", "federation"):
        for name, facts in sets_for(purpose).items():
            assert facts["licence"] in LICENCES, name
            assert facts["author"], name


def test_the_manifest_follows_the_choices() -> None:
    sets = json.loads(MANIFEST.read_text(encoding="utf-8"))["sets"]
    assert all(facts["family"] == family(name) for name, facts in sets.items())
    chosen = {name: facts for name, facts in sets.items() if not facts["use"].startswith("none")}
    assert all(facts["use"] == use(name, facts["licence"], "") for name, facts in chosen.items())
    assert use("tabler", "GPL-3.0", "") == "none: licence"


@pytest.mark.parametrize(
    ("icon", "words"),
    [
        ("home-outline", "home"),
        ("twotone-local-pizza", "local pizza"),
        ("police-car-light-24px", "police car light"),
        ("t-shirt-2-fill", "t shirt"),
        ("waving-hand-dark-skin-tone", ""),
        ("brand-github", ""),
        ("numeric-7-circle", ""),
        ("3", ""),
    ],
)
def test_only_the_words_that_say_what_an_icon_shows_are_kept(icon: str, words: str) -> None:
    assert key(icon) == words


def test_a_caption_has_other_names_and_hints(tmp_path: Path) -> None:
    emoji = {"name": "DOG FACE", "unified": "1F436", "short_names": ["dog"], "category": "Animals & Nature"}
    (tmp_path / "a.json").write_text(json.dumps([emoji | {"subcategory": "animal-mammal"}]))
    (tmp_path / "b.json").write_text(json.dumps({"🐶": ["dog_face", "woof"]}))
    known = Emoji(tmp_path / "a.json", tmp_path / "b.json")
    assert known.caption("dog").names == ("dog", "dog face", "puppy")
    assert known.caption("dog").hints == ("woof", "animal", "mammal")
    assert [known.caption(name).thing for name in ("dog", "dog bowl", "algorithm")] == [2, 1, 0]
    assert known.caption("car").names == ("car", "automobile")


def test_plurals() -> None:
    one = ["cat", "glass", "fox", "berry", "key", "leaf", "red tomato", "woman", "mouse", "sheep", "tooth", "giraffe"]
    many = "cats glass foxes berries keys leaves red_tomatoes women mice sheep teeth giraffes".replace("_", " ")
    assert " ".join(map(plural, one)) == many
