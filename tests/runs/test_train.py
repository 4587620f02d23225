"""Whole runs of `quorate.train`. tests/integration/test_dataset_copy.py has the forms of data, and the mistakes."""

import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner
from torchvision.datasets import ImageFolder

import quorate
from quorate import ConfigError
from tests.support.api_experiments import TOY
from tests.support.product import quorate as command
from tests.support.toys import COLOURS, paint

QUICK: dict[str, Any] = {"model": TOY, "rounds": {"versions": 2}, "evaluate": {"alone": False}, "verbose": False}


@pytest.fixture
def owners(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    root = paint(Path("images"), domains=("north", "south"))
    return {name: ImageFolder(root / name) for name in ("north", "south")}


def recorded(result: quorate.Result) -> dict[str, Any]:
    experiment: dict[str, Any] = yaml.safe_load((result.folder / "experiment.yaml").read_text())
    return experiment


def test_datasets_give_the_usual_result_with_the_current_defaults(owners: dict[str, Any]) -> None:
    result = quorate.train(owners, method={"name": "fedavg", "params": {"epochs": 2}}, **QUICK)
    assert (result.name, result.classes) == ("python", tuple(COLOURS))
    assert [row["client"] for row in result.clients] == ["north", "south"]
    assert result.predict([owners["north"][i][0] for i in (0, 10, 20)]) == list(COLOURS)
    assert recorded(result)["rounds"]["keep_latest"] and "defaults" not in recorded(result)
    assert recorded(result)["method"]["params"]["epochs"] == 2


def test_the_settings_are_those_of_the_command_init(owners: dict[str, Any]) -> None:
    assert CliRunner().invoke(command, ["init", "images"]).exit_code == 0
    ours, theirs = recorded(quorate.train(owners, **QUICK)), recorded(quorate.run("images.yaml", **QUICK))
    assert {key for key in ours | theirs if ours.get(key) != theirs.get(key)} == {"name", "data"}


def test_a_named_run_resumes_with_the_same_data_and_refuses_others(owners: dict[str, Any]) -> None:
    def stop(progress: quorate.Progress) -> None:
        if progress.version == 1:
            raise TimeoutError

    with pytest.raises(TimeoutError):
        quorate.train(owners, name="a", callback=stop, **QUICK)
    shutil.rmtree("cache/python")
    resumed, other = quorate.train(owners, name="a", **QUICK), quorate.train(owners, **QUICK)
    assert resumed.details.adapter_sha256 == other.details.adapter_sha256
    assert other.details.encodes == 0
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("QUORATE_CACHE", str(Path("cache").rename("moved").absolute()))
        assert quorate.train(owners, name="a", **QUICK).details == resumed.details
    more = owners | {"north": owners["north"] + [(owners["south"][0][0].rotate(90), "blue")]}
    with pytest.raises(ConfigError, match=r"run a exists with other data.*another name"):
        quorate.train(more, name="a", **QUICK)


def test_the_commands_work_on_the_run_even_without_the_copy(owners: dict[str, Any]) -> None:
    quorate.train(owners, backbone="small", rounds={"versions": 2}, verbose=False)
    assert "python/" in CliRunner().invoke(command, ["cache"]).output
    shutil.rmtree("cache/python")
    for line in ("report python --html", "predict python images/north/blue/000.png", "export python --to model"):
        done = CliRunner().invoke(command, line.split(), catch_exceptions=False)
        assert done.exit_code == 0, done.output
    assert quorate.load("model").classes == tuple(COLOURS)


@pytest.mark.parametrize(("key", "objective"), [("label", "multi_label"), ("caption", "captions")])
def test_the_items_decide_the_objective(owners: dict[str, Any], key: str, objective: str) -> None:
    def items(dataset: Any) -> Any:
        for i, (image, label) in enumerate(dataset):
            texts = [f"{dataset.classes[label]} number {i}"] if key == "caption" else [label, (label + i % 2) % 3]
            yield {"image": image, key: list(set(texts)), "group": f"{dataset.root} {i // 2}"}

    result = quorate.train({name: items(own) for name, own in owners.items()}, classes=list(COLOURS), **QUICK)
    assert result.details.objective == objective
    assert (f"recall {100 * result.recall:.1f} %" in repr(result)) if key == "caption" else result.recall is None
    assert recorded(result)["data"]["params"]["roles"]["group"] == ["group"]


def test_a_given_split_and_a_budget_reach_the_run(owners: dict[str, Any], capsys: pytest.CaptureFixture[str]) -> None:
    named = {name: [(path, own.classes[label]) for path, label in own.samples] for name, own in owners.items()}
    splits = {name: {"train": own[1::2], "test": own[::2]} for name, own in named.items()}
    result = quorate.train(splits, epsilon=3, model=TOY, rounds={"versions": 2})
    printed = capsys.readouterr().err
    assert "test (30)" in printed and "north (30)" in printed
    assert "layout" not in printed and "column" not in printed  # the user has made neither
    assert recorded(result)["privacy"]["epsilon"] == 3


def test_advice_speaks_of_the_items_and_names_no_option(
    owners: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    classes = ["x1", "x2", "page, layout error"]
    items = {
        name: [{"image": path, "label": label, "lesion_id": path} for path, label in own.samples]
        for name, own in owners.items()
    }
    with pytest.warns(UserWarning, match="lesion_id") as caught:
        quorate.train(items, classes=classes, epsilon=3, model=TOY, rounds={"versions": 2})
    assert caught[0].filename == __file__
    printed = capsys.readouterr().err
    assert "`group`" in next(line for line in printed.splitlines() if line.startswith("epsilon 3"))
    assert "rename={'OLD': 'NEW'}" in printed and "page, layout error (20)" in printed
    assert " --" not in printed and "items.csv" not in printed


def test_an_argument_that_is_not_used_is_warned_of_in_a_quiet_call(
    owners: dict[str, Any], capsys: pytest.CaptureFixture[str]
) -> None:
    quiet: dict[str, Any] = {"rounds": {"versions": 1}, "verbose": False}
    quorate.train(owners, epsilon=3, privacy={"epsilon": 8}, backbone="tiny", model=TOY, **quiet)
    printed = capsys.readouterr().err
    assert all(f"warning: {asked} is not used" in printed for asked in ("epsilon=3", "backbone='tiny'"))
    with pytest.raises(quorate.ConfigError, match=r"method lora .* use logistic, fedclip"):
        quorate.init("images", method="lora", backbone="tiny", epsilon=3, verbose=False)
