"""A cache with a bad page is named and mended, and keeps the values of its other pages."""

import random

import pytest
from structlog.testing import capture_logs

from quorate import StoreError
from quorate.data.feature_cache.sqlite_store import SqliteStore

PAGE = 4096
SIZE = 500
VALUES = {f"image:{number:064}": random.Random(number).randbytes(SIZE) for number in range(120)}


@pytest.fixture
def store(tmp_path):
    store = SqliteStore(tmp_path / "x.sqlite", durable=False)
    store.write(VALUES)
    return store


def read(store):
    with store.reading() as read_:
        return read_(iter(VALUES), SIZE)


def zero_a_page_of_rows(store):
    data = store.path.read_bytes()
    start = data.index(list(VALUES.values())[60]) // PAGE * PAGE
    store.path.write_bytes(data[:start] + bytes(PAGE) + data[start + PAGE :])


@pytest.mark.parametrize("junk", [bytes(PAGE), random.Random(0).randbytes(PAGE)], ids=["zeros", "noise"])
@pytest.mark.parametrize("is_read_first", [True, False])
def test_whichever_page_is_bad_all_values_can_be_kept_again(store, junk, is_read_first):
    whole = store.path.read_bytes()
    for start in range(0, len(whole), PAGE):
        store.path.write_bytes(whole[:start] + junk + whole[start + PAGE :])
        if is_read_first:
            assert read(store).items() <= VALUES.items()
        assert store.write(VALUES) == read(store) == VALUES
        assert store.count_by_kind() == {"image": len(VALUES)}


def test_the_file_is_named_once_and_loses_little_more_than_that_page(store):
    store.path.chmod(0o660)
    zero_a_page_of_rows(store)
    with capture_logs() as said, store.reading() as of_another_process:
        kept = read(store)
        assert of_another_process(VALUES, SIZE) == kept
    assert [line["file"] for line in said] == [str(store.path)]
    assert 0 < len(VALUES) - len(kept) <= PAGE // SIZE + 2
    assert store.path.stat().st_mode & 0o777 == 0o660


def test_a_bad_page_is_seen_by_a_count_and_does_not_prevent_clearing(store):
    zero_a_page_of_rows(store)
    with pytest.raises(StoreError):
        store.count_by_kind()
    store.clear()
    assert store.count_by_kind() == {}


@pytest.mark.parametrize("text", [b"CREATE TABLE", list(VALUES)[60].encode() + list(VALUES.values())[60]], ids=len)
def test_a_byte_that_is_no_text_in_the_definition_or_a_key_is_mended(store, text):
    store.path.write_bytes(store.path.read_bytes().replace(text, b"\xff" + text[1:]))
    assert store.write(VALUES) == read(store) == VALUES


def test_an_index_that_points_to_another_row_gives_no_wrong_value(store):
    key = list(VALUES)[60]
    data = store.path.read_bytes()
    store.path.write_bytes(data.replace(key.encode() + bytes([61]), key.encode() + bytes([5])))  # the number of its row
    with store.reading() as read_:
        assert store.path.read_bytes() != data
        assert read_([key], SIZE) == {key: VALUES[key]}
