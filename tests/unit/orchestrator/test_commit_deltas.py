"""Commits in the store: whole ones, and between them such as say what has changed. Who reads sees whole ones alone."""

import json
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorate import BlobError
from quorate.schemas.errors import BlobExists
from quorate.schemas.run_records import Commit, LedgerEntry
from tests.support.product import BlobRef, Commits, Description, FileBlobs, Split, keys

RUN = "r"
BLOB = BlobRef(key="k", sha256="0" * 64, size=0)
MANY = tuple(f"client-{i:04}" for i in range(1000))


def _commits(folder: Path) -> Commits:
    return Commits(RUN, FileBlobs(folder))


def _described(clients: tuple[str, ...]) -> tuple[Description, ...]:
    return (Description(clients={c: Split(train=3) for c in clients}, classes=("a", "b"), fingerprint="f"),)


def _commit(version: int, ledger: dict[str, LedgerEntry], **changes: Any) -> Commit:
    facts = {"run": RUN, "at": 1.0, "setting": BLOB, "models": {}, "cursor": "0", "journal": BLOB, "descriptions": ()}
    return Commit(**{**facts, "version": version, "ledger": ledger, **changes})


def _written(commits: Commits) -> list[dict[str, Any]]:
    return [json.loads(commits.blobs.read(key, limit=10**7)) for key in commits.blobs.keys(keys.versions(RUN))]


def test_a_commit_costs_what_its_version_did_and_not_who_takes_part(tmp_path: Path) -> None:
    """Eight of a thousand clients count in each of a hundred versions: the store holds at most twice what the short
    ones take, beside the first."""
    commits, ledger, described = _commits(tmp_path), dict.fromkeys(MANY, LedgerEntry()), _described(MANY)
    made = []
    for version in range(100):
        ledger |= {c: LedgerEntry(asked=version) for c in MANY[8 * version % 1000 :][:8]}
        made.append(commits.write(_commit(version, ledger, descriptions=described)))
    sizes = [len(commits.blobs.read(key, limit=10**7)) for key in commits.blobs.keys(keys.versions(RUN))]
    whole = [i for i, written in enumerate(_written(commits)) if written["since"] is None]
    short = sum(sizes) - sum(sizes[i] for i in whole)
    assert whole[0] == 0 and 2 <= len(whole) <= 10
    assert sum(sizes) <= sizes[0] + 2 * short + max(sizes)
    assert sum(sizes) < 0.15 * 100 * sizes[0], "a hundred whole ones"
    assert _commits(tmp_path).all() == made
    assert _commits(tmp_path).last() == made[-1]


ENTRIES = st.dictionaries(st.sampled_from("abcde"), st.integers(0, 3), max_size=5)


@settings(deadline=None, suppress_health_check=(HealthCheck.too_slow,), max_examples=60)
@given(steps=st.lists(st.tuples(ENTRIES, ENTRIES, ENTRIES, st.booleans(), st.booleans()), min_size=1, max_size=12))
def test_whatever_changes_is_read_back_also_by_a_loop_that_goes_on(
    tmp_path_factory: pytest.TempPathFactory, steps: list[Any]
) -> None:
    """Entries come, change and go; now and then a late site joins, or another loop takes over."""
    folder = tmp_path_factory.mktemp("commits")
    commits, clients, made = _commits(folder), "a", []
    for version, (ledger, private, homes, joins, over) in enumerate(steps):
        clients += str(version) if joins else ""
        made.append(
            _commit(
                version,
                {c: LedgerEntry(asked=n) for c, n in ledger.items()},
                private={c: BLOB.model_copy(update={"size": n}) for c, n in private.items()},
                assignment={c: str(n) for c, n in homes.items()},
                descriptions=_described(tuple(clients)),
            )
        )
        assert commits.write(made[-1]) == made[-1] == commits.last()
        if over:
            commits = _commits(folder)
            assert commits.last() == made[-1]
    assert _commits(folder).all() == made


def test_two_loops_that_write_the_same_in_other_words_are_of_one_mind(tmp_path: Path) -> None:
    first, second = _commits(tmp_path), _commits(tmp_path)
    ledger = dict.fromkeys(MANY, LedgerEntry())
    first.write(_commit(0, ledger))
    now = ledger | {MANY[0]: LedgerEntry(asked=1)}
    assert second.write(_commit(1, now)) == first.write(_commit(1, now)), "the second has never seen a whole one"
    with pytest.raises(BlobExists):
        first.write(_commit(1, now, cursor="other"))
    third = first.write(_commit(2, now | {MANY[1]: LedgerEntry(asked=1)}))
    assert [written["since"] for written in _written(first)] == [None, None, 1]
    assert _commits(tmp_path).last() == third


def test_a_commit_that_is_too_large_or_cut_off_is_an_error_also_where_another_adds_to_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    commits, ledger = _commits(tmp_path), dict.fromkeys(MANY, LedgerEntry())
    for version in range(2):
        commits.write(_commit(version, ledger))
    whole = commits.blobs.read(keys.version(RUN, 0), limit=10**7)
    with monkeypatch.context() as patch:
        patch.setattr("quorate.orchestrator.storage.commits.LARGEST", len(whole) - 1)
        with pytest.raises(BlobError, match="larger than"):
            _commits(tmp_path).last()
    commits.blobs.put(keys.version(RUN, 0), whole[: len(whole) // 2])
    with pytest.raises(BlobError, match=r"00000000\.json is not a commit"):
        _commits(tmp_path).last()


@pytest.mark.parametrize(("since", "reason"), [(1, "another delta"), (2, "another delta"), (7, "00000007")])
def test_what_adds_to_no_whole_commit_is_an_error_that_names_it(tmp_path: Path, since: int, reason: str) -> None:
    commits, ledger = _commits(tmp_path), dict.fromkeys(MANY, LedgerEntry())
    for version in range(3):
        commits.write(_commit(version, ledger))
    key = keys.version(RUN, 2)
    commits.blobs.put(key, json.dumps(_written(commits)[2] | {"since": since}).encode())
    with pytest.raises(BlobError, match=reason):
        _commits(tmp_path).last()
