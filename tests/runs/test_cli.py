"""The command line as a user meets it: exit codes, one line for a mistake, and only JSON where JSON was asked."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from quorate import __version__
from quorate.compute.tensors import metadata
from quorate.infra.plugins import names
from quorate.orchestrator.experiment import plugin_list
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.comparison import Comparison
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from tests.support.command_line import Quorate, Said, clean_environment, cli, file, images, quorate
from tests.support.toys import ToyBackbone

__all__ = ["cli", "file", "images", "quorate"]


def _mistake(said: Said, *words: str, code: int = 2) -> None:
    """One line on stderr that holds the words, no traceback, nothing on stdout."""
    assert (said.code, said.out) == (code, ""), said
    (line,) = said.err.splitlines()
    assert line.startswith("quorate: ")
    for word in words:
        assert word in line


# --- looking


def test_the_installed_command_prints_its_version(tmp_path: Path) -> None:
    command = shutil.which("quorate", path=str(Path(sys.executable).parent))
    assert command is not None
    for word in ("version", "--version"):
        ran = subprocess.run(
            [command, word], cwd=tmp_path, env=clean_environment(), capture_output=True, text=True, check=False
        )
        assert (ran.returncode, ran.stdout, ran.stderr) == (0, __version__ + "\n", "")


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


# --- a user's mistakes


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
    _mistake(cli(*arguments), *words)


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
    _mistake(cli(command, str(file), "--set", override), *words)


@pytest.mark.parametrize("name", ["a b", "../up", "a/b", "", "x" * 65, "naïve"])
def test_a_run_has_a_name_that_is_safe_everywhere(cli: Quorate, file: Path, name: str) -> None:
    _mistake(cli("run", str(file), "--name", name), "name", "letters")


@pytest.mark.parametrize(
    ("variable", "value"), [("QUORATE_BUS", "ftp://x"), ("QUORATE_BLOBS", "nowhere"), ("QUORATE_LOG", "loud")]
)
def test_a_wrong_environment_is_one_line_that_names_the_variable(
    cli: Quorate, file: Path, variable: str, value: str
) -> None:
    _mistake(cli("run", str(file), **{variable: value}), variable)


@pytest.mark.parametrize("text", ["", "{}", "[1", '{"run": "x"}', "\x00"])
def test_a_report_that_is_none_is_a_mistake_that_names_it(cli: Quorate, tmp_path: Path, text: str) -> None:
    (tmp_path / "runs" / "odd").mkdir(parents=True)
    (tmp_path / "runs" / "odd" / "report.json").write_text(text)
    _mistake(cli("report", "odd"), "runs/odd/report.json is not a report")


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
        _mistake(cli("data", "shapes", str(taken)), "is not an empty folder", "new folder")


def test_data_that_is_not_there_is_a_mistake(cli: Quorate, file: Path) -> None:
    said = cli("check", str(file), "--set", "data.params.root=/no/such/folder")
    assert said.code == 2 and said.err.count("\n") == 1 and "/no/such/folder" in said.err


# --- running


@pytest.mark.parametrize(
    ("params", "words"),
    [
        ("{model: ViT-B-32, pretrained: openai}", ["activation", "use model: ViT-B-32-quickgelu"]),
        ("{model: ViT-B-32, weights: toy.yaml}", ["which activation", "quick_gelu: true"]),
        ("{weights: .}", ["open_clip_config.json", "model.backbone.params.weights"]),
        (
            "{model: ViT-B-32, pretrained: laion2b_s34b_b79k}",
            ["cannot download", "local file or folder", "params.weights"],
        ),
    ],
)
def test_a_backbone_that_cannot_be_had_is_one_line_before_anything_is_made(
    quorate: Quorate, file: Path, params: str, words: list[str]
) -> None:
    changes = ["--set", "model.backbone.name=open_clip", "--set", f"model.backbone.params={params}"]
    offline = {"HF_HUB_OFFLINE": "1", "HF_HUB_CACHE": str(file.parent / "hub")}  # so that nobody waits for a hub
    _mistake(quorate("run", str(file), *changes, **offline), *words)
    assert not (file.parent / "runs").exists()


@pytest.mark.parametrize(
    ("backbone", "method", "words"),
    [
        ("tests.support.toys:ToyBackbone", "fedavg, params: {adapter: {name: lora, params: {targets: [attn]}}}",
         ["no matrix of this image tower matches attn", "its matrices: 1.weight"]),
        ("tests.support.toys:ToyBackbone", "fedavg, params: {adapter: {name: lora, params: {targets: [1.weight]}}}",
         []),
        ("tests.support.toys:Speechless", "promptfl", ["this text tower has no words"]),
    ],
)  # fmt: skip
def test_what_a_tower_does_not_hold_is_one_line_before_anything_is_made(
    cli: Quorate, file: Path, backbone: str, method: str, words: list[str]
) -> None:
    changes = ["--set", f"model.backbone.name={backbone}", "--set", f"method={{name: {method}}}"]
    said = cli("run", str(file), *changes)
    assert (said.code, (file.parent / "runs").exists()) == ((2, False) if words else (0, True)), said
    assert all(word in said.err for word in words)
    checked = cli("check", str(file), *changes)
    assert checked.code == said.code and all(word in checked.err for word in words)
    assert checked.err.count("\n") == said.err.count("\n") == 1 or not words


def test_check_prints_the_resolved_experiment_and_what_the_data_hold(cli: Quorate, file: Path) -> None:
    said = cli("check", str(file), "--set", "seed=5")
    assert (said.code, said.err) == (0, "")
    assert Experiment.model_validate(yaml.safe_load(said.out)).seed == 5
    # 3 classes of 5 images, of each of which 3 train, 1 is for validation and 1 for the test.
    assert "# flat: 15 images of 3 classes: 9 train, 3 val, 3 test" in said.out.splitlines()
    assert "# striped: 15 images of 3 classes: held out, 15 test" in said.out.splitlines()
    fingerprint = ToyBackbone(ToyBackbone.Params()).fingerprint
    assert f"# backbone tests.support.toys:ToyBackbone: fingerprint {fingerprint[:12]}" in said.out.splitlines()


def test_a_run_leaves_a_folder_that_report_and_runs_show_again(cli: Quorate, file: Path) -> None:
    said = cli("run", str(file), "--json")
    assert (said.code, said.err) == (0, "")
    made = Report.model_validate_json(said.out)
    assert (made.status, made.version, set(made.ledger)) == ("finished", 1, {"flat-0", "noisy-0"})
    folder = file.parent / "runs" / "toy"
    assert {p.name for p in folder.iterdir()} == {
        "experiment.yaml",
        "journal.jsonl",
        "report.json",
        "split.json",
        "adapter.safetensors",
        "best.safetensors",
    }
    assert (folder / "report.json").read_text() == said.out
    told = RunTimeline.model_validate_json(cli("report", "toy", "--json").out)
    assert (told.status, told.report, [r.version for r in told.rounds]) == ("finished", made, [1])
    assert Event.model_validate_json((folder / "journal.jsonl").read_text().splitlines()[-1]).event == "finished"
    assert json.loads(metadata((folder / "adapter.safetensors").read_bytes())["sha256"]) == made.adapter_sha256
    table, listed = cli("report", "toy", "--verbose"), cli("runs")
    assert "flat" in table.out and made.adapter_sha256 in table.out
    assert any(line.split()[:3] == ["toy", "finished", "1"] for line in listed.out.splitlines())
    assert [(r["run"], r["status"]) for r in json.loads(cli("runs", "--json").out)] == [("toy", "finished")]
    assert "counted flat, noisy" in table.out
    one = TimelineRound.model_validate_json(cli("report", "toy", "--version", "1", "--json").out)
    assert one == told.rounds[0] and set(one.counted) == {"flat-0", "noisy-0"}
    assert "asked (2): flat, noisy" in cli("report", "toy", "--version", "1").out
    _mistake(cli("report", "toy", "--version", "2"), "no version 2", "1 to 1")
    page = cli("report", "toy", "--html")
    assert (page.code, page.out) == (0, "") and page.err.startswith("wrote toy.html")
    assert "</html>" in (file.parent / "toy.html").read_text()
    said_no = cli("report", "toy", "--html", "absent/page.html")
    assert said_no.code == 2 and said_no.err.count("\n") == 1 and "absent" in said_no.err
    again = cli("run", str(file), "--name", "toy", "--json")
    assert (again.code, again.out) == (0, said.out)  # continues a run that has ended: nothing is done twice
    _mistake(cli("run", str(file), "--name", "toy", "--set", "seed=1"), "another experiment", "--name")


def test_predict_classifies_what_can_be_read_and_names_what_cannot(cli: Quorate, file: Path, images: Path) -> None:
    toy = ("--plugin", "tests.support.toys:ToyBackbone")
    assert cli("run", str(file), "--name", "seen", "--json").code == 0
    folder = shutil.copytree(images / "flat", file.parent / "mine")
    (folder / "blue" / "cut.png").write_bytes((folder / "blue" / "000.png").read_bytes()[:40])
    (folder / "blue" / ".hidden.png").write_bytes(b"")
    (folder / "notes.txt").write_text("no image")
    said = cli("predict", "seen", "mine", "mine/notes.txt", "--top", "2", "--verbose", *toy)
    readable = [f"mine/{colour}/{i:03}.png" for colour in ("amber", "blue", "green") for i in range(5)]
    assert said.code == 1 and [line.split()[0] for line in said.out.splitlines()] == readable
    assert all(re.fullmatch(r"\S+ {2,}(\w+ [0-9.]+ %( {2})?){2}", line) for line in said.out.splitlines())
    no_flag, cut, notes, left_out = said.err.splitlines()
    assert no_flag.startswith("note: ") and no_flag.removeprefix("note: ") == (
        "this model has no flag for unfamiliar images (that needs a new logistic run without privacy, "
        "on 50 training images and 10 validation images or patients)"
    )
    assert cut.startswith("quorate: cannot read mine/blue/cut.png: ") and "cannot read mine/notes.txt" in notes
    assert left_out == "note: left out 1 of 18 files (not images): mine/notes.txt"
    told = json.loads(cli("predict", "runs/seen", "mine", "--json", "--top", "9", *toy).out)
    assert [i["image"] for i in told["images"]] == readable and told["run"] == "seen"
    assert [u["image"] for u in told["unreadable"]] == ["mine/blue/cut.png"]
    assert told["left_out"] == ["mine/notes.txt"]
    for image in told["images"]:
        assert {t["class"] for t in image["top"]} == {"amber", "blue", "green"}
        assert sum(t["probability"] for t in image["top"]) == pytest.approx(1, abs=1e-5)
    whole = cli("predict", "runs/seen/adapter.safetensors", "mine/amber", *toy)
    brief = "note: no flag for unfamiliar images (--verbose says more)\n"
    assert (whole.code, whole.err, len(whole.out.splitlines())) == (0, brief, 5)
    _mistake(cli("predict", "seen", "mine"), "tests.support.toys:ToyBackbone", "--plugin")
    _mistake(cli("export", "seen", "--to", "made", *toy), "ToyBackbone", "open_clip")
    _mistake(cli("predict", "runs/seen/report.json", "mine", *toy), "runs/seen/report.json is not an adapter")
    assert not (file.parent / "made").exists()


def test_a_run_tells_its_progress_on_stderr_and_its_result_on_stdout(quorate: Quorate, file: Path) -> None:
    said = quorate("run", str(file), "--name", "a" * 64, "--set", "evaluate={}")
    assert said.code == 0
    assert "version 1 of 1\n" in said.err and "counted" not in said.err and "\x1b" not in said.err + said.out
    assert (
        said.out.splitlines()[1].startswith("Result: the joint model has an accuracy")  # the test is too small
        and "sha256" not in said.out
        and f"runs/{'a' * 64}/" in said.out
    )
    assert "Did joining help?" in said.out and "\nNext:\n" in said.out


def test_a_verbose_run_tells_every_version_and_all_figures(cli: Quorate, file: Path) -> None:
    said = cli("run", str(file), "--verbose")
    assert "v1     2 counted (0 late)" in said.err
    assert "adapter sha256" in said.out and "runs/toy/ holds adapter.safetensors" in said.out


def test_the_demo_is_a_run_that_needs_no_file(quorate: Quorate, file: Path) -> None:
    toy = yaml.safe_load(file.read_text())
    small = [
        word for key in ("data", "model", "method", "rounds") for word in ("--set", f"{key}={json.dumps(toy[key])}")
    ]
    said = quorate("demo", "--json", "--set", "simulate.dropout=0", *small)
    report = Report.model_validate_json(said.out)
    assert (said.code, said.err, report.run, report.version) == (0, "", "demo", 1)
    assert (file.parent / "runs/demo/adapter.safetensors").exists()
    _mistake(quorate("demo", "--seeds", "4..0"), "--seeds '4..0'")


def test_a_second_run_of_a_long_name_gets_a_name_too(cli: Quorate, file: Path) -> None:
    (file.parent / "runs" / ("b" * 64)).mkdir(parents=True)
    said = cli("run", str(file), "--json", "--set", f"name={'b' * 64}")
    assert said.code == 0, said.err
    name = Report.model_validate_json(said.out).run
    assert name.endswith("-2") and len(name) <= 64


def test_a_failed_run_is_exit_code_1_and_has_a_report(quorate: Quorate, file: Path) -> None:
    said = quorate("run", str(file), "--json", "--set", "simulate={dropout: 0.999}")
    assert (said.code, said.err) == (1, "")
    made = Report.model_validate_json(said.out)
    assert (made.status, made.version) == ("failed", 0) and "rounds.floor" in made.reason


def test_a_result_that_cannot_be_kept_is_said_without_a_traceback(cli: Quorate, file: Path) -> None:
    (file.parent / "runs").write_text("a file where a folder should be")
    said = cli("run", str(file), "--name", "toy", "--json", "--set=method.name=zero_shot", "--set=rounds.versions=0")
    assert (said.code, said.out) == (1, "")
    assert said.err.startswith("quorate: runs") and said.err.count("\n") == 1


# --- a run that has failed


def test_a_failed_run_is_tried_again_under_the_next_name_by_the_same_command(
    cli: Quorate, file: Path, images: Path
) -> None:
    folder = shutil.copytree(images, file.parent / "mine")
    broken = folder / "flat" / "blue" / "000.png"
    whole = broken.read_bytes()
    broken.write_bytes(whole[:-30])
    command = ("run", str(file), "--name", "a", "--set", f"data.params.root={folder}")
    first = cli(*command)
    assert first.code == 1 and first.out.startswith("Result: run a has failed")
    assert "on_unreadable: skip" in " ".join(first.out.split())
    broken.write_bytes(whole)
    again = cli(*command)
    assert again.code == 0 and "runs/a-2/ holds" in again.out
    told = again.err.splitlines()[0]
    assert told.startswith("note: run a failed before: ") and told.endswith("trying again as a-2")
    third = cli(*command)
    assert third.code == 0 and "run a-2 has already ended (finished), so there is nothing to do" in third.err
    resumed = cli("run", "--resume", "a")
    assert resumed.code == 1 and "quorate run EXPERIMENT --name a tries again" in resumed.err


def test_seeds_that_failed_are_tried_again(cli: Quorate, file: Path) -> None:
    assert cli("run", str(file), "--seeds", "0,1", "--set", "simulate={dropout: 0.999}", "--json").code == 1
    again = cli("run", str(file), "--seeds", "0,1", "--json")
    assert again.code == 0, again.err
    found = Comparison.model_validate_json(again.out)
    assert [(r.run, r.seed, r.status) for r in found.runs] == [("toy-s0-2", 0, "finished"), ("toy-s1-2", 1, "finished")]


# --- a run per seed


def test_seeds_run_once_each_and_end_in_a_table_with_intervals(cli: Quorate, file: Path) -> None:
    first = cli("run", str(file), "--seeds", "0,2", "--json")
    assert (first.code, first.err) == (0, ""), first.err
    found = Comparison.model_validate_json(first.out)
    assert [(r.run, r.seed, r.status) for r in found.runs] == [("toy-s0", 0, "finished"), ("toy-s2", 2, "finished")]
    kept = {p: p.stat().st_mtime_ns for p in (file.parent / "runs").glob("*/*")}
    again = cli("run", str(file), "--seeds", "0..2")
    assert again.code == 0, again.err
    begun = [line.split()[1] for line in again.err.splitlines() if line.startswith("run ")]
    assert begun == ["toy-s1:"], "those that are done are not done again"
    assert {p: p.stat().st_mtime_ns for p in kept} == kept
    headline, of_owners = [line.split() for line in again.out.splitlines() if line.startswith("fedclip ")]
    assert headline[1] == "3" and "to" in headline
    assert of_owners.count("±") == 4  # mean, gain, worst and held out
    beside = cli("compare", "toy-s0", "toy-s1", "toy-s2")
    assert (beside.code, beside.out) == (0, again.out)


def test_seeds_end_with_the_warnings_of_their_runs(cli: Quorate, file: Path) -> None:
    assert cli("run", str(file), "--seeds", "0,1").code == 0
    for seed, warnings in enumerate((["7 of both"], ["9 of both", "of one"])):
        path = file.parent / "runs" / f"toy-s{seed}" / "report.json"
        path.write_text(json.dumps(json.loads(path.read_text()) | {"warnings": warnings}))
    said = cli("run", str(file), "--seeds", "0,1").err
    assert "Watch out:\n- 7 of both (figures of toy-s0)\n" in said
    assert said.count("of both") == 1 and "- toy-s1: of one\n" in said


def test_of_seeds_one_that_goes_wrong_leaves_the_others(cli: Quorate, file: Path) -> None:
    (file.parent / "runs" / "other-s1").mkdir(parents=True)  # in its way, and no result
    untrained = ("--set=method.name=zero_shot", "--set=rounds.versions=0")
    said = cli("run", str(file), "--seeds", "0..2", "--name", "other", *untrained, "--json")
    assert said.code == 1
    (line,) = said.err.splitlines()
    assert line.startswith("quorate: other-s1: ")
    assert [r.run for r in Comparison.model_validate_json(said.out).runs] == ["other-s0", "other-s2"]


def test_seeds_of_a_run_that_fails_end_with_1_and_no_interval(cli: Quorate, file: Path) -> None:
    said = cli("run", str(file), "--seeds", "0,1", "--set", "simulate={dropout: 0.999}", "--json")
    assert said.code == 1 and [line.partition(":")[0] for line in said.err.splitlines()] == ["quorate", "quorate"]
    found = Comparison.model_validate_json(said.out)
    assert [r.status for r in found.runs] == ["failed", "failed"] and found.groups[0].estimates == {}
    assert cli("compare", "toy-s0", "toy-s1").code == 0


def test_seeds_do_not_mix_with_what_another_experiment_left(cli: Quorate, file: Path) -> None:
    assert cli("run", str(file), "--seeds", "0", "--set", "method.name=fedavg").code == 0
    _mistake(cli("run", str(file), "--seeds", "0..1"), "runs/toy-s0 belongs to another experiment", "--name")
    assert not (file.parent / "runs" / "toy-s1").exists(), "nothing has run"
    for damaged in (b"name: [", b"\xff\xfe", b""):
        (file.parent / "runs" / "toy-s0" / "experiment.yaml").write_bytes(damaged)
        _mistake(cli("run", str(file), "--seeds", "0"), "runs/toy-s0/experiment.yaml", "")


def test_a_mistake_that_every_seed_would_make_is_said_once(cli: Quorate, file: Path) -> None:
    _mistake(cli("run", str(file), "--seeds", "0..4", "--set", "rounds.quorum=3"), "quorum 3")
    _mistake(cli("run", str(file), "--seeds", "0..4", "--set", "data.params.root=absent"), "absent")
