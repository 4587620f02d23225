"""The baselines in whole runs: everybody alone, all in one place, and the linear head."""

from pathlib import Path
from statistics import fmean

import pytest
import torch

from quorate.data.splitting.owners import Owner
from quorate.learning.methods.fedavg import FedAvg
from quorate.learning.setting import agree
from quorate.plugin import Client, Examples
from quorate.schemas import experiment as schema
from tests.support.embedded import run
from tests.support.product import ALL, Experiment, Features, fingerprint, read_experiment, read_owners
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import ToyBackbone, experiment, paint

EXPERIMENTS = Path(__file__).parents[2] / "experiments"


ROUNDS = {"versions": 3, "in_flight": 2, "quorum": 2, "floor": 2, "grace_s": 0, "max_staleness": 0}
ALONE = {**ROUNDS, "in_flight": 1, "quorum": 1, "floor": 1}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def _only(images: Path, rounds: dict[str, object], **changes: object) -> Experiment:
    evaluate = {"every": 1, "alone": False}
    method = {"name": "local_only", "params": {"lr": 0.05, "epochs": 3}}
    return experiment(images, **{"method": method, "rounds": rounds, "evaluate": evaluate, **changes})


def test_nothing_is_shared_and_the_global_model_stays(images: Path, tmp_path: Path) -> None:
    outcome = run(_only(images, ROUNDS), tmp_path)
    assert outcome.tensors == {ALL: {}} and outcome.report.version == 3
    held_out = outcome.report.accuracy.held_out["striped"]
    assert held_out.final == held_out.zero_shot  # version 0 of the linear head is zero-shot


def test_who_else_takes_part_makes_no_difference_to_a_client(images: Path, tmp_path: Path) -> None:
    together = run(_only(images, ROUNDS), tmp_path / "together").events
    selector = {"name": "tests.support.plugins:Only", "params": {"client": "noisy-0"}}
    alone = run(_only(images, ALONE, selector=selector), tmp_path / "alone").events
    losses = [
        [e.facts["metrics"]["loss"] for e in events if e.event == "accepted" and e.client == "noisy-0"]
        for events in (together, alone)
    ]
    assert losses[0] == losses[1]
    assert len(losses[0]) == 3 and losses[0] == sorted(losses[0], reverse=True)  # each goes on from the last


def _union(owners: list[Owner], features: Features) -> Examples:
    x = torch.cat([features.images(o.images.paths).features[torch.from_numpy(o.parts.train)] for o in owners])
    y = torch.cat([torch.from_numpy(o.images.labels[o.parts.train]) for o in owners])
    return Examples(x, y)


def test_centralised_is_one_training_on_the_union_of_all_training_images(images: Path, tmp_path: Path) -> None:
    asked = experiment(images, evaluate=JOINT_ONLY, method={"name": "centralised"}, rounds={**ALONE, "versions": 1})
    assert asked.data is not None
    outcome = run(asked, tmp_path)
    (trained_by,) = [name for name, share in outcome.report.ledger.items() if share.accepted]
    features = Features(ToyBackbone(ToyBackbone.Params()), tmp_path / "mine")
    owners = read_owners(asked.data, seed=asked.seed, cache=tmp_path)
    agreed = schema.Setting(experiment=asked, classes=owners.classes, fingerprint=features.backbone.fingerprint)
    of = agree(agreed, features)
    average = FedAvg(FedAvg.Params())
    union = _union(list(owners.clients.values()), features)
    assert len(union) == 2 * 18  # two domains of 3 classes of 10 images, 60 % of each to train on
    start = average.init(of).tensors[ALL]
    update = average.train(Client(trained_by, 0, of, start, union, union))
    expected = {k: t + update.tensors[k] for k, t in start.items()}
    assert fingerprint(outcome.tensors[ALL]) == fingerprint(expected)
    assert outcome.report.ledger[trained_by].weight == 36


def test_everybody_is_still_judged_on_images_of_its_own(images: Path, tmp_path: Path) -> None:
    rounds = {**ALONE, "versions": 2}
    pooled = run(experiment(images, method={"name": "centralised"}, rounds=rounds), tmp_path / "pooled")
    average = run(experiment(images, method={"name": "fedavg"}, rounds={**ROUNDS, "versions": 2}), tmp_path / "average")
    tests = [
        {e.client: e.facts["examples"] for e in outcome.events if e.event == "evaluated"}
        for outcome in (pooled, average)
    ]
    assert tests[0] == tests[1] == {"flat-0": 6.0, "noisy-0": 6.0, "striped": 30.0}


def test_two_pictures_of_each_of_many_classes_do_not_ruin_the_linear_head(tmp_path: Path) -> None:
    for method in ("fedavg", "local_only"):  # in one test, so that the icons are encoded once
        changes = [f"method={method}", "rounds.versions=8", "evaluate={alone: false, every: 0}"]
        asked = read_experiment(EXPERIMENTS / "demo.yaml", changes)
        accuracy = run(asked, tmp_path, name=method).report.accuracy
        zero_shot = [value for value in accuracy.zero_shot.values() if value is not None]
        assert accuracy.mean is not None
        assert accuracy.mean > fmean(zero_shot) - 0.01, method  # with AdamW it falls by 20 points
