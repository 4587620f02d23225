"""FedDF in whole runs."""

from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from pydantic import ValidationError

from quorate import ConfigError
from quorate.learning.methods.feddf import FedDF
from quorate.plugin import Choice, Merged
from tests.support.embedded import run
from tests.support.product import Commits, Experiment, FileBlobs, load
from tests.support.small_runs import SYNC, events, small
from tests.support.toys import paint

ADAPTERS = {"heads": {"adapter": "linear", "clients": ["flat-0", "noisy-0"]}, "gates": {"adapter": "gate"}}


def feddf(**params: Any) -> FedDF:
    teaching = {"steps": 200, "teach_lr": 0.02, "teach_batch": 32}
    made: FedDF = load(
        "quorate.learning.methods", Choice(name="feddf", params={"adapters": ADAPTERS, **teaching, **params})
    )
    return made


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def planned(images: Path, **params: Any) -> Experiment:
    public = {"name": "folder", "params": {"root": str(images)}}
    method = {"name": "feddf", "params": {"adapters": ADAPTERS, "steps": 5, "teach_batch": 16, **params}}
    return small(images, method=method, public=public, rounds={**SYNC, "versions": 4, "floor": 1})


def test_with_one_adapter_and_nothing_distilled_a_run_is_fedavg_bit_for_bit(images: Path, tmp_path: Path) -> None:
    plain = run(small(images, method={"name": "fedavg"}), tmp_path / "plain")
    method = {"name": "feddf", "params": {"adapters": {"one": {}}, "distilled": 0}}
    ours = run(small(images, method=method), tmp_path / "ours")
    last = [Commits("r", FileBlobs(tmp_path / name / "blobs")).all()[-1] for name in ("plain", "ours")]
    assert ours.report.version == plain.report.version == 3
    assert last[0].models[3]["all"].sha256 == last[1].models[3]["one"].sha256


def test_each_adapter_is_merged_alone_and_distilled_from_the_clients_of_all(
    images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[Merged] = []
    refine = FedDF.refine
    monkeypatch.setattr(FedDF, "refine", lambda self, merged: (asked.append(merged), refine(self, merged))[1])
    outcome = run(planned(images), tmp_path)
    assert outcome.report.status == "finished"
    assert all(e.facts["model"] for e in events(outcome.events, "refined"))
    commits = Commits("r", FileBlobs(tmp_path / "blobs")).all()
    for before, after in pairwise(commits):
        was, now = before.models[before.version], after.models[after.version]
        assert [group for group in was if was[group].sha256 != now[group].sha256] == [after.counted[0].group]
        assert {a.client for a in after.counted} <= {c for c in ("flat-0", "noisy-0", "flat-1", "noisy-1")}
    first, second, *later = asked
    assert {first.group, second.group} == {"heads", "gates"}
    assert first.others == {} and len(second.others[first.group]) == 2, "its clients have sent nothing before"
    for merged in later:
        shapes = {name: {k: t.shape for k, t in model.items()} for name, (model, *_) in merged.others.items()}
        assert list(shapes) == [{"heads": "gates", "gates": "heads"}[merged.group]]
        assert shapes != {name: {k: t.shape for k, t in merged.model.items()} for name in shapes}


def test_a_client_that_nobody_has_or_that_has_two_adapters_is_an_error(images: Path, tmp_path: Path) -> None:
    report = run(planned(images, adapters={"one": {"clients": ["flat-9"]}}), tmp_path).report
    assert report.status == "failed" and "the owner flat-9, which nobody has (there are flat-0" in report.reason
    with pytest.raises((ConfigError, ValidationError), match="flat-0 is among the owners of two adapters"):
        feddf(adapters={"a": {"clients": ["flat-0"]}, "b": {"clients": ["flat-0"]}})
    with pytest.raises((ConfigError, ValidationError), match="cannot be called visitors"):
        feddf(adapters={"visitors": {}})
