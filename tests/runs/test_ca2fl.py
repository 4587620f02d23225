"""The aggregator CA2FL in whole runs."""

import contextlib
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
import torch

from quorate.learning.orchestrator_plugins import kept_by
from quorate.learning.pipeline import open_update
from quorate.plugin import Choice, Tensors
from quorate.schemas.run_records import Commit
from tests.support.crashes import assert_survives_crashes, operations
from tests.support.embedded import Fuse, Killed, run, stopped
from tests.support.product import ALL, Commits, Experiment, FileBlobs, load, unpack
from tests.support.small_runs import SLOW, SYNC, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"), per_class=4)


LATE = {"staleness": "constant", "min_updates": 0}
"""As in the paper, a late update counts in full, and the run waits for no particular client."""

MODES: dict[str, Any] = {
    "synchronous": {"rounds": SYNC},
    "k of n": {
        "rounds": {**SYNC, **LATE, "versions": 5, "quorum": 2, "floor": 1, "grace_s": 0.1, "deadline_s": 30,
                   "max_staleness": 2},
        "simulate": {**SLOW, "dropout": 0.1},
    },
    "buffered": {
        "rounds": {**SYNC, **LATE, "versions": 8, "quorum": 2, "floor": 1, "refill": "at_arrival", "max_staleness": 6},
        "simulate": SLOW,
    },
}  # fmt: skip


def planned(images: Path, mode: str, **changes: Any) -> Any:
    return small(images, **{"aggregator": {"name": "ca2fl"}, "codec": {"name": "fp16"}, **MODES[mode], **changes})


@pytest.mark.parametrize("mode", ["synchronous", "k of n"])
def test_the_last_update_of_each_client_is_kept_by_reference(images: Path, tmp_path: Path, mode: str) -> None:
    alive: dict[int, tuple[set[str], dict[str, str]]] = {}
    store = FileBlobs(tmp_path / "blobs")
    outcome = run(planned(images, mode), tmp_path)
    assert outcome.report.status == "finished"
    commits = Commits("r", store).all()
    for commit in commits[1:]:
        for a in commit.counted:
            assert a.base <= commit.table[a.client].base
        alive[commit.version] = (set(commit.table), {c: a.update.key for c, a in commit.table.items()})
    for before, after in pairwise(commits[1:]):
        members = {a.client for a in after.counted}
        assert all(after.table[c] == before.table[c] for c in before.table if c not in members)
    assert alive[commits[-1].version][0] == {c for commit in commits for c in (a.client for a in commit.counted)}


def known(made: Experiment, root: Path, version: int) -> tuple[Commit, Tensors, Tensors, dict[str, Tensors]]:
    """At a commit: the commit, its model, the sum that is kept, and everybody's last counted update."""
    commits, last = stopped(made, root, version)
    assert last.server is not None
    codec = load("quorate.learning.codecs", Choice(name="fp16"))
    said = {client: open_update(commits.blobs.get(a.update), codec)[0] for client, a in last.table.items()}
    model = commits.get_model(last.models[version][ALL])
    return last, model, kept_by(commits.get_model(last.server), ALL), said


def total(said: dict[str, Tensors]) -> Tensors:
    names = {name for update in said.values() for name in update}
    return {name: torch.stack([update[name].double() for update in said.values()]).sum(dim=0) for name in names}


def alike(one: Tensors, two: Tensors, within: float) -> bool:
    return one.keys() == two.keys() and all(torch.allclose(one[k], two[k], rtol=0, atol=within) for k in one)


@pytest.mark.parametrize("mode", ["k of n", "buffered"])
def test_what_a_run_keeps_is_the_sum_of_the_last_updates_and_its_next_step_is_the_formulas(
    images: Path, tmp_path: Path, mode: str
) -> None:
    found = []
    for version in (3, 4):  # the same run, and one version more
        rounds = {**MODES[mode]["rounds"], "versions": 5}
        found.append(known(planned(images, mode, rounds=rounds), tmp_path / str(version), version))
        assert alike(found[-1][2], total(found[-1][3]), 1e-12)
    (_, model, kept, before), (last, moved, _, after) = found
    # v = 1/N sum h + 1/M sum (delta - h) with the four clients' h of before, 0 for one who had none.
    members = [a.client for a in last.counted]
    assert len(set(members)) == len(members) and set(members) & set(before), "a cache has a say"
    news = {c: {k: t.double() - before.get(c, {}).get(k, 0 * t).double() for k, t in after[c].items()} for c in members}
    step = {k: t / 4 + total(news)[k] / len(members) for k, t in kept.items()}
    assert alike({k: moved[k].double() - model[k].double() for k in model}, step, 1e-6)
    assert not alike(total(news), {k: len(members) * t for k, t in step.items()}, 1e-4)


def test_killed_anywhere_it_ends_as_if_undisturbed(images: Path, tmp_path: Path, sweep: Sweep) -> None:
    assert_survives_crashes(planned(images, "buffered"), tmp_path, sweep, 8)


def test_updates_that_somebody_may_recall_stay_in_the_store_and_older_ones_go(images: Path, tmp_path: Path) -> None:
    made = planned(images, "buffered")
    with contextlib.suppress(Killed):
        run(made, tmp_path, fuse=Fuse(operations(made, tmp_path / "counted") * 3 // 4))
    store = FileBlobs(tmp_path / "blobs")
    last = Commits("r", store).last()
    assert last is not None and len(last.table) >= 3
    there = set(store.keys("runs/r/updates/"))
    assert {a.update.key for a in last.table.values()} <= there
    waiting = len(last.open) + len(last.accepted) + len(last.expired) + 4
    assert len(there) <= len(last.table) + waiting, "not one for each version"
    server = unpack(store.get(last.server)) if last.server else {}
    assert {t.dtype for t in server.values()} == {torch.float64}
