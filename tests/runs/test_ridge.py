"""The method `ridge` in whole runs."""

from pathlib import Path

import pytest
import torch

from quorate.learning.methods._moments import HIGH
from quorate.learning.methods.ridge import Ridge
from quorate.plugin import Client, Update
from tests.support.embedded import run, runtime
from tests.support.product import ALL, Commits, Experiment
from tests.support.toys import experiment, paint

ROUNDS = {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def unscored(images: Path, **changes: object) -> Experiment:
    return experiment(images, evaluate={"every": 0, "final": False}, **changes)


def test_one_version_is_all_there_is_to_learn(images: Path, tmp_path: Path) -> None:
    heads = []
    for versions in (1, 3):
        asked = unscored(images, method={"name": "ridge"}, rounds={**ROUNDS, "versions": versions})
        heads.append(run(asked, tmp_path / str(versions)).tensors[ALL])
    assert all(torch.equal(heads[0][k], heads[1][k]) for k in heads[0])


def test_who_comes_in_the_second_version_changes_nothing_of_the_end(images: Path, tmp_path: Path) -> None:
    whole = run(unscored(images, method={"name": "ridge"}, rounds=ROUNDS), tmp_path / "whole").tensors[ALL]
    one_by_one = {"versions": 6, "in_flight": 1, "quorum": 1, "floor": 1, "max_staleness": 0}
    outcome = run(unscored(images, method={"name": "ridge"}, rounds=one_by_one), tmp_path / "one")
    assert {c for c, share in outcome.report.ledger.items() if share.accepted} == {"flat-0", "noisy-0"}
    commit = Commits("r", runtime(tmp_path / "one").blobs).last()
    assert commit is not None and commit.server is not None
    for k, t in whole.items():
        assert torch.allclose(outcome.tensors[ALL][k], t, atol=1e-6, rtol=0)


def test_a_client_that_lies_about_its_moments_is_rejected_and_the_run_goes_on(images: Path, tmp_path: Path) -> None:
    method = {"name": "tests.runs.test_ridge:Liar"}
    rounds = {**ROUNDS, "quorum": 1, "floor": 1}
    report = run(unscored(images, method=method, rounds=rounds), tmp_path).report
    assert report.status == "finished"
    assert (report.ledger["noisy-0"].rejected, report.ledger["flat-0"].accepted) == (1, 1)


class Liar(Ridge):
    """Ridge with one client who sends what cannot be."""

    class Params(Ridge.Params):
        """As of ridge."""

    def train(self, client: Client) -> Update:
        """Honest, but for one."""
        update = super().train(client)
        if client.name == "noisy-0":
            update.tensors[HIGH][0] = -1e30
        return update
