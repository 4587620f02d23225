"""Runs from the command line: exit codes, the two streams, and only JSON where JSON was asked."""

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
from quorate.schemas.from_events.comparison import Comparison
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from tests.support.command_line import Quorate, assert_mistake, clean_environment, cli, file, images, quorate
from tests.support.product import Event, Report

__all__ = ["cli", "file", "images", "quorate"]


def test_the_installed_command_prints_its_version(tmp_path: Path) -> None:
    command = shutil.which("quorate", path=str(Path(sys.executable).parent))
    assert command is not None
    for word in ("version", "--version"):
        ran = subprocess.run(
            [command, word], cwd=tmp_path, env=clean_environment(), capture_output=True, text=True, check=False
        )
        assert (ran.returncode, ran.stdout, ran.stderr) == (0, __version__ + "\n", "")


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
    assert_mistake(quorate("run", str(file), *changes, **offline), *words)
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
    assert_mistake(cli("report", "toy", "--version", "2"), "no version 2", "1 to 1")
    page = cli("report", "toy", "--html")
    assert (page.code, page.out) == (0, "") and page.err.startswith("wrote toy.html")
    assert "</html>" in (file.parent / "toy.html").read_text()
    said_no = cli("report", "toy", "--html", "absent/page.html")
    assert said_no.code == 2 and said_no.err.count("\n") == 1 and "absent" in said_no.err
    again = cli("run", str(file), "--name", "toy", "--json")
    assert (again.code, again.out) == (0, said.out)  # continues a run that has ended: nothing is done twice
    assert_mistake(cli("run", str(file), "--name", "toy", "--set", "seed=1"), "another experiment", "--name")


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
    assert_mistake(cli("predict", "seen", "mine"), "tests.support.toys:ToyBackbone", "--plugin")
    assert_mistake(cli("export", "seen", "--to", "made", *toy), "ToyBackbone", "open_clip")
    assert_mistake(cli("predict", "runs/seen/report.json", "mine", *toy), "runs/seen/report.json is not an adapter")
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
    assert_mistake(quorate("demo", "--seeds", "4..0"), "--seeds '4..0'")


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
    assert_mistake(cli("run", str(file), "--seeds", "0..1"), "runs/toy-s0 belongs to another experiment", "--name")
    assert not (file.parent / "runs" / "toy-s1").exists(), "nothing has run"
    for damaged in (b"name: [", b"\xff\xfe", b""):
        (file.parent / "runs" / "toy-s0" / "experiment.yaml").write_bytes(damaged)
        assert_mistake(cli("run", str(file), "--seeds", "0"), "runs/toy-s0/experiment.yaml", "")
