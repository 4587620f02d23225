"""Patterns find the parts of a name by their place."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.data.reading.group_rules import NamePattern
from quorate.data.reading.name_parts import Span, places_of
from quorate.data.reading.path_patterns import PathPattern


@pytest.mark.parametrize(
    ("name", "span", "text"),
    [
        ("NP1041-17r.jpg", "1", "NP"),
        ("NP1041-17r.jpg", "2", "1041"),
        ("NP1041-17r.jpg", "-1", "r"),
        ("NP1041-17r.jpg", "1..2", "NP1041"),
        ("pitted_surface_7.tiff", "1..-2", "pitted_surface"),
        ("Kröte (2).PNG", "-2..-1", "Kröte (2"),
        ("left_8f3a2b1c_2.png", "2", "8f3a2b1c"),
        ("1.2.840.77", "-1", "77"),
        ("subject01.sad", "-1", "sad"),
        ("बिल्ली_5.png", "1", "बिल्ली"),
        ("7.png", "2", None),
        ("7.png", "1..-2", None),
    ],
)
def test_a_field_takes_its_parts(name: str, span: str, text: str | None) -> None:
    assert PathPattern(f"a/{{class:{span}}}").match(f"a/{name}") == (text and {"class": text})


@settings(max_examples=200, deadline=None)
@given(st.text("ab12_-. é", min_size=1, max_size=12), st.sampled_from(["1", "3", "-2", "1..2", "2..-2", "-3..-2"]))
def test_the_list_of_fields_and_a_pattern_agree(name: str, text: str) -> None:
    span = Span.parse(text)
    for path, end, is_file in ((name, "", True), (f"{name}/x.png", "/*", False)):
        found = PathPattern(f"{{class:{span}}}{end}").match(path) or {"class": ""}
        assert found["class"] == span.text(name, places_of(name, is_file=is_file))


def test_several_fields_share_a_name_and_a_pattern_may_follow() -> None:
    pattern = PathPattern("{split:2}{class:1}/{owner:-1}{group}_*")
    assert pattern.match("cat_train/p7_rome.jpg") == {
        "split": "train",
        "class": "cat",
        "owner": "rome",
        "group": "p7",
    }
    assert pattern.match("cat_old/p7_north.jpg") is None


def test_a_rule_of_groups_takes_parts_too() -> None:
    assert NamePattern("{group}/{group:1..2}").key("/data/Cat/P007_left.png") == "cat/p 7"
    assert NamePattern("{group:2}").key("/data/Ka\u0308fer_10_0.png") == "10"
    assert NamePattern("{group:3}").key("/data/7.png") == "7"


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("{group:0}", "names no parts"),
        ("{group:3..1}", "names no parts"),
        ("{group:-1..2}", "names no parts"),
        ("{group:99999}", "names no parts"),
        ("x{group:1}", "beginning of a name"),
    ],
)
@pytest.mark.parametrize("kind", [PathPattern, NamePattern])
def test_wrong_parts_are_refused(kind: type, text: str, says: str) -> None:
    with pytest.raises(ValueError, match=says):
        kind(text)
