"""Commands that start no run: their lists and their help, and one line with exit code 2 for a mistake."""

import json
from pathlib import Path

import pytest
import yaml

from quorate.orchestrator.experiment import plugin_list
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from tests.support.command_line import Quorate, assert_mistake, cli, file, images
from tests.support.product import Experiment, names
from tests.support.toys import ToyBackbone

__all__ = ["cli", "file", "images"]


def test_list_shows_every_plugin_in_three_forms(cli: Quorate) -> None:
    every = [(family, name) for family, package in FAMILIES.items() for name in names(package)]
    text, as_json, page = cli("list"), cli("list", "--json"), cli("list", "--markdown")
    assert (text.code, as_json.code, page.code) == (0, 0, 0)
    assert [tuple(line.split()[:2]) for line in text.out.splitlines()] == every
    assert [(row["family"], row["name"]) for row in json.loads(as_json.out)] == every
    assert all(row["summary"] for row in json.loads(as_json.out))
    assert [line[4:] for line in page.out.splitlines() if line.startswith("### ")] == [name for _, name in every]


def test_list_describes_a_plugin_with_its_parameters_and_a_family(cli: Quorate) -> None:
    fedavg = cli("list", "fedavg").out
    assert fedavg.startswith("method fedavg\n") and '  optimiser = "adamw"  sgd or adam or adamw\n' in fedavg
    assert "  smallest = 1  whole number above 0\n      batches with fewer images are skipped\n" in fedavg
    assert "\nSource: McMahan et al." in fedavg and "\nDifferent from the source:\n" in fedavg
    assert "  quorum = 6  whole number above 0\n" in cli("list", "rounds").out
    assert [line.split()[0] for line in cli("list", "codec").out.splitlines()] == list(names(FAMILIES["codec"]))
    assert cli("list", "fedavgg").err == "quorate: there is no plugin 'fedavgg' (did you mean 'fedavg'?)\n"


@pytest.mark.parametrize("family", FAMILIES)
def test_every_plugin_can_be_described(family: str) -> None:
    for name in names(FAMILIES[family]):
        assert f"{family} {name}\n" in plugin_list.details(name)


def test_where_nothing_ran_runs_says_what_to_do(cli: Quorate) -> None:
    said = cli("runs")
    assert said.code == 0 and "quorate run" in said.out


@pytest.mark.parametrize("arguments", [["--help"], ["run", "-h"], ["data", "shapes", "--help"]])
def test_help_is_no_mistake(cli: Quorate, arguments: list[str]) -> None:
    said = cli(*arguments)
    assert said.code == 0 and said.out.startswith("Usage: quorate") and said.err == ""


def test_without_a_command_there_is_help(cli: Quorate) -> None:
    said = cli()
    assert said.code == 2 and "Usage: quorate" in said.err and "Traceback" not in said.err


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["rum"], ["rum"]),
        (["run"], ["experiment file", "--resume"]),
        (["run", "a.yaml", "--resume", "b", "--name", "c"], ["--resume names the run"]),
        (["run", "--bogus"], ["--bogus", "(see quorate run --help)"]),
        (["data", "plot"], ["(see quorate data plot --help)"]),
        (["run", "--seeds", "0..4", "--resume", "b"], ["--seeds"]),
        (["run", "absent.yaml", "--seeds", "0..4"], ["cannot read absent.yaml"]),
        (["run", "absent.yaml", "--seeds", "4..0"], ["--seeds '4..0'"]),
        (["compare"], ["RUN"]),
        (["compare", "nobody"], ["no run 'nobody'"]),
        (["compare", "../up"], ["'../up'", "name"]),
        (["run", "absent.yaml"], ["cannot read absent.yaml", "No such file"]),
        (["check", "absent.yaml"], ["cannot read absent.yaml"]),
        (["check"], ["EXPERIMENT"]),
        (["run", "--resume", "nobody"], ["no run 'nobody'", "quorate runs"]),
        (["run", "--resume", "nobody", "--set", "seed=1"], ["--set cannot be combined with --resume"]),
        (["report", "nobody"], ["no run 'nobody'", "quorate runs"]),
        (["report", "../up"], ["'../up'", "name"]),
        (["run", "--resume", "../up"], ["'../up'", "name"]),
        (["report", "nobody", "--html"], ["no run 'nobody'", "quorate runs"]),
        (["report", "toy", "--json", "--html"], ["--html"]),
        (["cancel", "nobody"], ["no run 'nobody'"]),
        (["cancel", "../up"], ["'../up'", "name"]),
        (["worker"], ["--pool"]),
        (["worker", "--pool", "--site", "a"], ["--pool"]),
        (["worker", "--site", "a"], ["--data"]),
        (["up", "--workers", "0"], ["workers"]),
        (["data", "shapes"], ["OUT"]),
        (["predict", "absent.safetensors"], ["IMAGES"]),
        (
            ["predict", "absent.safetensors", "a.png"],
            ["no run, export or adapter file 'absent.safetensors'"],
        ),
        (["predict", "absent.safetensors", "a.png", "--top", "0"], ["--top"]),
        (["predict", "absent.safetensors", "."], ["no image in ."]),
        (["export", "nobody", "--to", "made"], ["no run, export or adapter file 'nobody'", "quorate runs"]),
        (["export", "nobody"], ["--to"]),
        (["data", "shapes", "out", "--seed", "soon"], ["soon"]),
    ],
)
def test_a_mistake_is_one_line_and_exit_code_2(cli: Quorate, arguments: list[str], words: list[str]) -> None:
    assert_mistake(cli(*arguments), *words)


@pytest.mark.parametrize(
    ("override", "words"),
    [
        ("rounds.quorom=3", ["rounds.quorom", "did you mean 'quorum'?"]),
        ("rounds.quorum=3", ["quorum 3 can never be reached with in_flight 2"]),
        ("method.name=fedclap", ["did you mean 'fedclip'?"]),
        ("name=../up", ["name"]),
    ],
)
@pytest.mark.parametrize("command", ["run", "check"])
def test_a_wrong_experiment_is_one_line_and_exit_code_2(
    cli: Quorate, file: Path, command: str, override: str, words: list[str]
) -> None:
    assert_mistake(cli(command, str(file), "--set", override), *words)


@pytest.mark.parametrize("name", ["a b", "../up", "a/b", "", "x" * 65, "naïve"])
def test_a_run_has_a_name_that_is_safe_everywhere(cli: Quorate, file: Path, name: str) -> None:
    assert_mistake(cli("run", str(file), "--name", name), "name", "letters")


@pytest.mark.parametrize(
    ("variable", "value"), [("QUORATE_BUS", "ftp://x"), ("QUORATE_BLOBS", "nowhere"), ("QUORATE_LOG", "loud")]
)
def test_a_wrong_environment_is_one_line_that_names_the_variable(
    cli: Quorate, file: Path, variable: str, value: str
) -> None:
    assert_mistake(cli("run", str(file), **{variable: value}), variable)


@pytest.mark.parametrize("text", ["", "{}", "[1", '{"run": "x"}', "\x00"])
def test_a_report_that_is_none_is_a_mistake_that_names_it(cli: Quorate, tmp_path: Path, text: str) -> None:
    (tmp_path / "runs" / "odd").mkdir(parents=True)
    (tmp_path / "runs" / "odd" / "report.json").write_text(text)
    assert_mistake(cli("report", "odd"), "runs/odd/report.json is not a report")


def test_a_run_that_cannot_be_read_does_not_hide_the_others(cli: Quorate, tmp_path: Path) -> None:
    (tmp_path / "runs" / "odd").mkdir(parents=True)
    (tmp_path / "runs" / "odd" / "report.json").write_text("{}")
    experiment = tmp_path / ".quorate" / "blobs" / "runs" / "begun" / "experiment.json"
    experiment.parent.mkdir(parents=True)
    experiment.write_text('{"rounds": {"versions": 7}}')
    said = cli("runs")
    assert said.code == 0 and "begun unfinished" in " ".join(said.out.split()) and "0/7" in said.out
    (line,) = said.err.splitlines()
    assert "runs/odd/report.json is not a report" in line


def test_shapes_are_not_drawn_into_a_folder_that_holds_something(cli: Quorate, file: Path) -> None:
    for taken in (file.parent, file):
        assert_mistake(cli("data", "shapes", str(taken)), "is not an empty folder", "new folder")


def test_data_that_is_not_there_is_a_mistake(cli: Quorate, file: Path) -> None:
    said = cli("check", str(file), "--set", "data.params.root=/no/such/folder")
    assert said.code == 2 and said.err.count("\n") == 1 and "/no/such/folder" in said.err


def test_check_prints_the_resolved_experiment_and_what_the_data_hold(cli: Quorate, file: Path) -> None:
    said = cli("check", str(file), "--set", "seed=5")
    assert (said.code, said.err) == (0, "")
    assert Experiment.model_validate(yaml.safe_load(said.out)).seed == 5
    # 3 classes of 5 images, of each of which 3 train, 1 is for validation and 1 for the test.
    assert "# flat: 15 images of 3 classes: 9 train, 3 val, 3 test" in said.out.splitlines()
    assert "# striped: 15 images of 3 classes: held out, 15 test" in said.out.splitlines()
    fingerprint = ToyBackbone(ToyBackbone.Params()).fingerprint
    assert f"# backbone tests.support.toys:ToyBackbone: fingerprint {fingerprint[:12]}" in said.out.splitlines()


def test_a_mistake_that_every_seed_would_make_is_said_once(cli: Quorate, file: Path) -> None:
    assert_mistake(cli("run", str(file), "--seeds", "0..4", "--set", "rounds.quorum=3"), "quorum 3")
    assert_mistake(cli("run", str(file), "--seeds", "0..4", "--set", "data.params.root=absent"), "absent")
