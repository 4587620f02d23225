"""Tables with values that may be missing, with a single finding, or in the format of the hub."""

from pathlib import Path
from typing import Any

import pytest

import quorate
from quorate.plugin import Choice
from tests.support.product import Data, read_owners
from tests.support.toys import paint, parquet, table


@pytest.fixture
def images(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return paint(tmp_path / "images")


def asked(file: Path, **columns: str) -> dict[str, Any]:
    return {
        "name": "mine",
        "data": {"name": "csv", "params": {"file": str(file), "columns": columns}},
        "model": "tests.support.toys:ToyBackbone",
        "method": "fedavg",
        "rounds": {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1},
    }


def test_check_refuses_a_class_that_may_be_a_missing_value(images: Path) -> None:
    file = table(images, odd=lambda i: "blue" if i else "NA")
    assert 'drop: ["NA"]' in str(quorate.check(asked(file, label="odd")).problems[0])


@pytest.mark.parametrize(("column", "value"), [("client", "NULL"), ("domain", "None")])
def test_check_warns_of_a_name_that_may_be_a_missing_value(images: Path, column: str, value: str) -> None:
    file = table(images, odd=lambda i: "blue" if i else value)
    (warning,) = [w for w in quorate.check(asked(file, **{column: "odd"})).warnings if "missing value" in w]
    assert repr(value) in warning


def test_one_label_that_is_present_or_absent_is_enough(images: Path) -> None:
    file = table(images, finding=lambda i: "amber" if i % 30 < 10 else "")
    result = quorate.run(asked(file, labels="finding"), objective="multi_label", verbose=False)
    assert result.classes == ("amber",) and result.accuracy is not None
    assert len(result.predict([images / "flat" / "amber" / "000.png"])) == 1


def test_the_permutation_of_the_paper_is_the_same_for_folders_and_for_the_hub(images: Path, tmp_path: Path) -> None:
    def tested(name: str, **params: object) -> set[bytes]:
        data = Data(name=name, params=params, split="permutation", partition=Choice(name="by_domain"))
        owners = read_owners(data, seed=0, cache=tmp_path / "cache").clients.values()
        return {owner.images.paths[i].read_bytes() for owner in owners for i in owner.parts.test}

    parquet(images, tmp_path / "hub")
    assert tested("huggingface", folder=tmp_path / "hub", domain="domain") == tested("folder", root=images)
