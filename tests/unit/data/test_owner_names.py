"""What owners are called where only ASCII letters, digits and `_.-` are safe."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import TypeAdapter

from quorate import DataError
from quorate.data.splitting.owner_names import owner_names, safe_name
from quorate.schemas.base import Name

SAFE: TypeAdapter[str] = TypeAdapter(Name)
TEXTS = st.text(
    st.one_of(st.characters(exclude_categories=("Cs",)), st.sampled_from("aé _-.素ß")), min_size=1, max_size=80
)


@settings(max_examples=300, deadline=None, database=None)
@given(st.sets(TEXTS, max_size=6), st.sampled_from([None, "clinic"]))
def test_every_text_has_a_safe_name_of_its_own_that_does_not_depend_on_their_order(
    texts: set[str], site: str | None
) -> None:
    names = owner_names(texts, site)
    assert len(set(names.values())) == len(texts)
    assert all(SAFE.validate_python(name) for name in names.values())
    assert owner_names(reversed(list(texts)), site) == names


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("photo-0", "photo-0"), ("Real World", "Real_World"), ("Süd-0", "Sud-0"), ("Łódź", "Lodz"),
        ("Straße", "Strase"),         ("Munich (south)-0", "Munich_south-0"), ("su\u0308d", "sud"),
    ],
)  # fmt: skip
def test_a_name_stays_readable_where_it_can(text: str, name: str) -> None:
    assert safe_name(text) == name


def test_a_text_that_is_a_safe_name_keeps_it() -> None:
    names = owner_names(["Süd", "Sud"], None)
    assert names["Sud"] == "Sud" and names["Süd"].startswith("Sud-")


def test_no_two_names_differ_in_case_alone() -> None:
    assert owner_names(["Isparta", "\u0131sparta"], None)["\u0131sparta"].startswith("isparta-")


def test_a_site_whose_name_leaves_no_room_is_told() -> None:
    with pytest.raises(DataError, match="too long, because the names of its owners begin with it"):
        owner_names(["photo"], "x" * 60)


def test_a_long_name_of_a_site_is_accepted_as_long_as_its_owners_fit() -> None:
    site = "x" * (64 - len(".photo"))
    assert owner_names(["photo"], site) == {"photo": f"{site}.photo"}
    with pytest.raises(DataError, match=site):
        owner_names(["photos"], site)
