import pytest

from quorate import DataError
from quorate.schemas import collected_errors
from quorate.schemas.collected_errors import ErrorCollector


def _look(count: int, wrong: set[int]) -> int:
    """Look at things by number, of which some are wrong; how many were looked at."""
    found, looked = ErrorCollector(), 0
    for number in range(count):
        with found.collecting():
            looked += 1
            if number in wrong:
                raise DataError(f"{number} is wrong")
    found.raise_errors()
    return looked


def test_every_problem_is_told_at_once_and_in_order() -> None:
    with pytest.raises(DataError, match=r"^1 is wrong$") as caught:
        _look(10, {1, 4, 7})
    assert [e.message for e in caught.value.others] == ["4 is wrong", "7 is wrong"] and caught.value.complete


def test_without_a_problem_nothing_is_raised() -> None:
    assert _look(10, set()) == 10


def test_problems_of_a_look_within_a_look_are_told_once_each() -> None:
    outer = ErrorCollector()
    for wrong in ({0, 1}, {2}):
        with outer.collecting():
            _look(3, wrong)
    with pytest.raises(DataError) as caught:
        outer.raise_errors()
    assert [caught.value.message, *(e.message for e in caught.value.others)] == [f"{n} is wrong" for n in range(3)]


def test_a_look_ends_soon_after_its_first_problem(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(collected_errors, "FURTHER_S", -1.0)
    with pytest.raises(DataError, match=r"^0 is wrong$") as caught:
        _look(10**9, {0})
    assert not caught.value.complete


def test_a_look_ends_at_many_problems() -> None:
    with pytest.raises(DataError) as caught:
        _look(10**9, set(range(1000)))
    assert len(caught.value.others) == collected_errors.MOST - 1 and not caught.value.complete


def test_who_collects_problems_gets_on_with_what_is_right() -> None:
    with collected_errors.collect_errors() as found:
        assert _look(10, {1, 4}) == 10
    assert [e.message for e in found] == ["1 is wrong", "4 is wrong"]
    with pytest.raises(DataError):
        _look(10, {1})
