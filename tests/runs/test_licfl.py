"""LICFL in whole runs: owners who call things by each other's names get models of their own, in every mode."""

import itertools
from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest
import torch

from quorate.learning.orchestrator_plugins import KEPT
from quorate.orchestrator.engine.core.groups import lag
from tests.support.crashes import assert_survives_crashes
from tests.support.embedded import run
from tests.support.planted_groups import CLIENTS, MODES, SYNC, listed, mean, planted
from tests.support.product import Commits, FileBlobs, Outcome, fingerprint
from tests.support.small_runs import events
from tests.support.sweeps import Sweep

__all__ = ["listed"]

type InMode = Callable[[str], tuple[Outcome, Path]]


@pytest.fixture(scope="module")
def in_mode(listed: Path, tmp_path_factory: pytest.TempPathFactory) -> InMode:
    """The run of a mode and the folder of its stores, for tests that only read them."""

    @cache
    def finished(mode: str) -> tuple[Outcome, Path]:
        root = tmp_path_factory.mktemp("licfl")
        return run(planted(listed, **MODES[mode]), root), root

    return finished


def cohorts(root: Path) -> list[list[str]]:
    last = Commits("r", FileBlobs(root / "blobs")).all()[-1]
    return sorted([c for c in CLIENTS if last.assignment.get(c) == group] for group in set(last.assignment.values()))


@pytest.mark.parametrize("mode", MODES)
def test_owners_are_grouped_as_they_were_planted_in_every_mode(in_mode: InMode, mode: str) -> None:
    outcome, root = in_mode(mode)
    assert outcome.report.status == "finished"
    assert cohorts(root) == [list(CLIENTS[:4]), list(CLIENTS[4:])]
    assert set(outcome.tensors) == {"all", "cohort-0", "cohort-1", "visitors"}


def test_models_of_their_own_serve_planted_groups_better_than_one_for_all(
    listed: Path, tmp_path: Path, in_mode: InMode
) -> None:
    # One model answers each image once, and half of the owners call it otherwise: it is right for half at most.
    one = run(planted(listed, "fedavg", rounds={**SYNC, "versions": 5}), tmp_path / "one")
    own, _ = in_mode("synchronous")  # version 1, then four rounds of each cohort
    assert mean(one) <= 0.6
    assert mean(own) >= 0.9


@pytest.mark.parametrize("aggregator", ["mean", "centered_clipping"])
def test_with_one_cohort_it_is_federated_averaging_whatever_the_aggregator_keeps(
    listed: Path, tmp_path: Path, aggregator: str
) -> None:
    # Lengths are about 1: a centre that began anew in version 2 would be another step.
    params = {} if aggregator == "mean" else {"tau": 0.1, "steps": 1}
    parts = {"aggregator": {"name": aggregator, "params": params}, "rounds": {**SYNC, "versions": 3}}
    method = {"name": "licfl", "params": {"lr": 0.05, "batch": 8, "epochs": 3, "cohorts": 1}}
    one = run(planted(listed, "fedavg", **parts), tmp_path / "one")
    own = run(planted(listed, method=method, **parts), tmp_path / "own")
    assert fingerprint(own.tensors["cohort-0"]) == fingerprint(one.tensors["all"])


def test_what_the_aggregator_has_kept_of_version_1_is_each_cohorts_own(listed: Path, tmp_path: Path) -> None:
    rounds, aggregator = {**SYNC, "versions": 1}, {"name": "centered_clipping", "params": {"tau": 0.1}}
    outcome = run(planted(listed, rounds=rounds, aggregator=aggregator), tmp_path)
    commits = Commits("r", FileBlobs(tmp_path / "blobs"))
    last = commits.all()[-1]
    assert last.server is not None
    kept = commits.get_model(last.server)
    for cohort in ("cohort-0", "cohort-1"):  # the centre is the step, so the model has moved by it
        moved = {k: t - outcome.tensors["all"][k] for k, t in outcome.tensors[cohort].items()}
        flat = torch.cat([moved[k].reshape(-1) for k in sorted(moved)])
        assert torch.allclose(kept[f"{KEPT}{cohort}/centre"], flat, atol=1e-6)


def test_a_client_sends_as_many_bytes_as_in_federated_averaging(listed: Path, tmp_path: Path) -> None:
    one = run(planted(listed, "fedavg", rounds={**SYNC, "versions": 2}), tmp_path / "one")
    own = run(planted(listed, rounds={**SYNC, "versions": 3}), tmp_path / "own")
    sizes = [{e.facts["bytes"] for e in events(o.events, "accepted")} for o in (one, own)]
    # The label in the file differs by a few digits of weight and loss.
    assert max(sizes[0] | sizes[1]) - min(sizes[0] | sizes[1]) < 64


def test_who_is_not_in_version_1_is_placed_by_its_first_update(in_mode: InMode) -> None:
    outcome, root = in_mode("buffered")
    made = Commits("r", FileBlobs(root / "blobs")).all()
    first = set(made[1].assignment)
    assert 0 < len(first) < len(CLIENTS), "some came later"
    assert set(made[-1].assignment) == set(CLIENTS)
    for client in set(CLIENTS) - first:
        closed = [e.facts["group"] for e in events(outcome.events, "closed") if client in dict(e.facts["updates"])]
        assert closed[0] == "all" and set(closed[1:]) <= {made[-1].assignment[client]}


def test_killed_anywhere_it_ends_as_if_undisturbed(listed: Path, tmp_path: Path, sweep: Sweep) -> None:
    changes = {**MODES["k of n"], "rounds": {**MODES["k of n"]["rounds"], "versions": 5}}
    method = {"name": "licfl", "params": {"rule": "adaptive", "selection": "loss", "cohorts": 2, "lr": 0.05}}
    made = planted(listed, **changes, method=method, codec={"name": "fp16"})
    assert_survives_crashes(made, tmp_path, sweep, 10)


def test_a_rule_is_judged_by_the_losses_of_fresh_updates_alone(listed: Path, tmp_path: Path) -> None:
    method = {"name": "licfl", "params": {"rule": "adaptive", "selection": "loss", "cohorts": 2, "lr": 0.05}}
    run(planted(listed, **MODES["buffered"], method=method), tmp_path)
    commits, said, lagging = Commits("r", FileBlobs(tmp_path / "blobs")), dict[str, float](), 0
    made = commits.all()
    for before, after in itertools.pairwise(made):
        group = after.counted[0].group
        lags = {a.client: lag(before.rounds, group, a.base) for a in after.counted}
        said = {k: t for k, t in said.items() if not k.startswith(f"{group}/")}  # of a cohort's last version alone
        fresh = [a for a in after.counted if group != "all" and not lags[a.client]]
        said |= {f"{group}/loss/{a.client}": a.loss for a in fresh if a.loss is not None}
        lagging += sum(map(bool, lags.values()))
    assert said and lagging
    assert made[-1].server is not None
    kept = commits.get_model(made[-1].server)
    assert {k: float(t) for k, t in kept.items() if "/loss/" in k} == pytest.approx(said)
