"""One spelling for each name that people type, and what is said of names that only read the same."""

import unicodedata

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import TypeAdapter, ValidationError

from quorate.infra.terminal.formatting import plain
from quorate.schemas.base import Label, TypedName
from quorate.schemas.names import alike, difference, matching_name, normalise_name, reading, unknown_names

ODD = "\u00ad\u034f\u061c\u200b\u200c\u200d\u200e\u202c\u2060\ufe0f\ufeff\u00a0\u3000\u0301\u0308éüßﬁ²İＡ蛙ه❤\t _-"
NAMES = st.text(st.one_of(st.characters(exclude_categories=("Cs", "Cc")), st.sampled_from(ODD)), max_size=12)
QUICK = settings(max_examples=300, deadline=None, database=None)


@QUICK
@given(NAMES)
def test_a_name_has_one_spelling_however_unicode_writes_it(name: str) -> None:
    spelled = normalise_name(name)
    assert normalise_name(spelled) == spelled
    assert unicodedata.is_normalized("NFC", spelled) and spelled == spelled.strip() and "  " not in spelled
    for form in ("NFC", "NFD"):
        assert normalise_name(unicodedata.normalize(form, name)) == spelled


@QUICK
@given(NAMES, st.integers(0, 12), st.sampled_from("\u00ad\u200b\u200e\u200f\u2060\ufeff"))
def test_an_invisible_character_changes_no_name(name: str, place: int, mark: str) -> None:
    name = normalise_name(name)
    assert normalise_name(name[:place] + mark + name[place:]) == name


@QUICK
@given(NAMES)
def test_the_spelling_of_a_name_reads_like_what_was_typed(name: str) -> None:
    assert reading(normalise_name(name)) == reading(name)
    assert reading(reading(name)) == reading(name)


@QUICK
@given(st.lists(NAMES.map(normalise_name).filter(bool), min_size=2, max_size=2, unique=True))
def test_two_names_are_alike_or_strangers_and_what_differs_is_said(names: list[str]) -> None:
    one, other = sorted(names)
    assert (alike(names) is None) == (unknown_names([one], [other]) == [one]) == (matching_name(one, [other]) is None)
    assert difference(one, other).isprintable() and difference(one, other)


@QUICK
@given(NAMES)
def test_a_label_is_never_empty(name: str) -> None:
    kind: TypeAdapter[str] = TypeAdapter(Label)
    try:
        assert kind.validate_python(name) == normalise_name(name) != ""
    except ValidationError:
        assert not normalise_name(name) or not normalise_name(name).isprintable()


@pytest.mark.parametrize(
    ("typed", "spelled"),
    [
        ("  Real\u00a0 World ", "Real World"),
        ("Kro\u0308te\ufeff", "Kr\u00f6te"),
        ("\u202aSketch\u202c", "Sketch"),  # as Windows copies a path
        ("ske\u200btch\u00ad", "sketch"),
        ("می\u200cخواهم", "می\u200cخواهم"),  # the joiner has a meaning
        ("\U0001f469\u200d\U0001f33e", "\U0001f469\u200d\U0001f33e"),  # a farmer, not a woman and some rice
        ("boat\u200d\n", "boat"),
        ("\u200b", ""),
    ],
)
def test_names_as_people_type_them(typed: str, spelled: str) -> None:
    assert normalise_name(typed) == spelled


@pytest.mark.parametrize(
    ("one", "other", "told"),
    [
        ("Boat", "boat", "case"),
        ("می\u200cخواهم", "میخواهم", "U+200C (ZERO WIDTH NON-JOINER)"),
        ("❤", "❤\ufe0f", "U+FE0F (VARIATION SELECTOR-16)"),
        ("m²", "m2", "U+00B2 (SUPERSCRIPT TWO)"),
        ("\u0130zmir", "izmir", "U+0130 (LATIN CAPITAL LETTER I WITH DOT ABOVE)"),
        ("قط\u0640ة", "قطة", "U+0640 (ARABIC TATWEEL)"),
        ("baker\u2019s", "baker's", "U+2019 (RIGHT SINGLE QUOTATION MARK)"),
        ("T\u2011shirt", "T-shirt", "U+2011 (NON-BREAKING HYPHEN)"),
        ("ＡB", "ab", "U+FF21 (FULLWIDTH LATIN CAPITAL LETTER A)"),
    ],
)
def test_what_tells_two_names_apart_is_said_by_code_point_where_no_eye_sees_it(one: str, other: str, told: str) -> None:
    assert set(alike([one, other]) or ()) == {one, other}
    assert difference(one, other) == difference(other, one) == told


def test_the_name_of_a_site_loses_what_was_copied_with_it() -> None:
    kind: TypeAdapter[str] = TypeAdapter(TypedName)
    assert kind.validate_python(" clinic-a\u200b\u00a0") == "clinic-a"
    with pytest.raises(ValidationError):
        kind.validate_python("Süd")


def test_a_name_is_shown_as_it_was_typed() -> None:
    for name in ("می\u200cخواهم", "\U0001f469\u200d\U0001f33e"):
        assert plain(normalise_name(name)) == name
    assert plain("a\x1b[31m\nb\u202e") == "a [31m b "
