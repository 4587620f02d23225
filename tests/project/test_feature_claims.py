"""Who makes what: one at a time, and nobody waits for the dead. Time passes where a test says so."""

from collections.abc import Callable
from pathlib import Path

import pytest

from quorate.data.feature_cache import claims
from quorate.data.feature_cache.claims import SILENT_S, EncodingClaims
from quorate.data.feature_cache.sqlite_store import SqliteStore


@pytest.fixture
def store(tmp_path: Path) -> SqliteStore:
    return SqliteStore(tmp_path / "x.sqlite")


@pytest.fixture
def passing(monkeypatch: pytest.MonkeyPatch) -> Callable[[Callable[[int], None]], None]:
    """From now on a look takes a second, and then something happens: called with how many there were."""

    def passing(happens: Callable[[int], None]) -> None:
        looks = 0

        def sleep(seconds: float) -> None:
            nonlocal looks
            looks += 1
            assert looks < 10 * SILENT_S, "waits for ever"
            happens(looks)

        monkeypatch.setattr(claims.time, "sleep", sleep)
        monkeypatch.setattr(claims.time, "monotonic", lambda: float(looks))

    return passing


def left(store: SqliteStore) -> dict[str, int]:
    return store.count_by_kind()


def test_a_key_is_one_claimants_until_it_is_dropped(store: SqliteStore) -> None:
    one, two = EncodingClaims(store), EncodingClaims(store)
    assert one.take(["a", "b"]) == {"a", "b"}
    assert two.take(["b", "c"]) == {"c"}
    two.drop(["a", "b"])  # which it does not hold
    assert two.take(["a", "b"]) == set()
    one.drop(["a"])
    assert two.take(["a", "b"]) == {"a"}
    assert one.take([]) == set()


def test_whoever_lives_is_waited_for_and_whoever_is_silent_loses_its_claims(
    store: SqliteStore, passing: Callable[[Callable[[int], None]], None]
) -> None:
    living, waiting, later = EncodingClaims(store), EncodingClaims(store), EncodingClaims(store)
    living.take(["a", "b"])
    long = int(3 * SILENT_S)

    def happens(looks: int) -> None:
        living.beat()
        if looks == long:
            living.drop(["a", "b"])

    passing(happens)
    waiting.wait(["a", "b"])
    assert waiting.take(["a", "b"]) == {"a", "b"}
    seen: list[int] = []
    passing(seen.append)
    later.wait(["b"])
    assert SILENT_S < len(seen) < SILENT_S + 3
    assert later.take(["a", "b"]) == {"b"}  # nobody waited for the other one


def test_of_two_who_wait_for_a_silent_one_the_second_does_not_take_the_firsts_claim(
    store: SqliteStore, passing: Callable[[Callable[[int], None]], None]
) -> None:
    dead, first, second = EncodingClaims(store), EncodingClaims(store), EncodingClaims(store)
    dead.take(["a"])
    taken: list[set[str]] = []

    def happens(looks: int) -> None:
        if looks == int(SILENT_S):  # just before the second gives the dead one up
            store.delete(dict.fromkeys(["claim:a"], dead._holder))
            taken.append(first.take(["a"]))
        if taken:
            first.beat()
        if looks == int(2 * SILENT_S):
            first.drop(["a"])

    passing(happens)
    second.wait(["a"])
    assert taken == [{"a"}] and second.take(["a"]) == {"a"}


def test_nothing_is_left_of_a_claimant_that_ends_or_fails(store: SqliteStore, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(claims, "BEAT_S", 0.001)
    with EncodingClaims(store) as one:
        one.take(["a", "b"])
        while not left(store).get("life"):
            pass
        one.drop(["a"])
    assert left(store) == {}
    with pytest.raises(ZeroDivisionError), EncodingClaims(store) as one:
        one.take(["a", "b"])
        raise ZeroDivisionError
    assert left(store) == {}


@pytest.mark.parametrize("damage", [b"", b"no claims", bytes(2**20), None], ids=["empty", "text", "huge", "truncated"])
def test_of_a_damaged_file_no_claim_is_left_and_the_next_one_holds(store: SqliteStore, damage: bytes | None) -> None:
    EncodingClaims(store).take(["a"])
    whole = store.path.read_bytes()
    store.path.write_bytes(whole[: len(whole) // 2] if damage is None else damage)
    one, two = EncodingClaims(store), EncodingClaims(store)
    assert one.take(["a", "b"]) == {"a", "b"}
    assert two.take(["a", "b"]) == set()


def test_a_shelf_that_cannot_be_written_keeps_nobody_waiting(
    tmp_path: Path, passing: Callable[[Callable[[int], None]], None]
) -> None:
    looks: list[int] = []
    passing(looks.append)
    (tmp_path / "file").write_text("a file where a folder should be")
    one = EncodingClaims(SqliteStore(tmp_path / "file" / "x.sqlite"))
    one.beat()
    one.drop(["a"])
    one.wait(["a"])
    assert looks == []
