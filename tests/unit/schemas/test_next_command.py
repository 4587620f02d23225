"""The commands that a run suggests at its end can be copied."""

import re
from pathlib import Path

import pytest

from quorate.cli.run import print_result
from quorate.learning import methods
from quorate.reports import _result, next_steps, run_screen
from quorate.reports.run_document import verdicts
from quorate.schemas.method_profile import profile_of
from quorate.schemas.report import Accuracies
from quorate.schemas.scores._trust import Contradiction, CopyCounts, NearCopies, Trust
from quorate.schemas.scores.benefit import Benefit, Gain
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import share_of
from quorate.use.client_model import has_personal_models
from tests.support.product import Report, run_document


def _report(name: str, benefit: Benefit | None = None) -> Report:
    counts = dict.fromkeys(("version", "seconds", "bytes_up", "bytes_down", "wasted_share", "mean_staleness"), 0)
    return Report.model_validate(
        {"run": name, "status": "finished", "accuracy": {"final": {"ann": 0.5}, "zero_shot": {"ann": 0.4}},
         "ledger": {}, "closed_without": {}, "encodes": 0, "seed": 0,
         "adapter_sha256": None, "code_version": "0", "backbone_fingerprint": "", "benefit": benefit, **counts}
    )  # fmt: skip


def test_personal_models_are_suggested_only_where_they_are(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    gain = Gain(zero_shot=0.5, alone=0.75, joint=0.5, personal=0.8, gain=-0.25, margin=0.125)
    report = _report("r", Benefit(mean=gain, clients={"ann": gain, "bob": gain}))
    print_result(report, tmp_path, as_json=False, verbose=True)
    assert "--owner" not in capsys.readouterr().out
    (tmp_path / "personal").mkdir()
    print_result(report, tmp_path, as_json=False, verbose=True)
    assert "quorate predict r NEW_IMAGES --owner ann\n" in capsys.readouterr().out


@pytest.mark.parametrize("name", ["r", "chest-x-rays-of-three-hospitals-with-balanced-classes-seed-4"])
def test_each_command_ends_its_line_or_goes_on_after_a_backslash(
    name: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    print_result(_report(name), Path("runs", name), as_json=False)
    said = capsys.readouterr().out
    commands = [" ".join(found.split()) for found in re.findall("quorate .*", said.replace("\\\n", ""))]
    assert commands[:2] == [f"quorate report {name} --html", f"quorate evaluate {name} NEW_IMAGES"]
    assert max(map(len, said.splitlines())) <= 80


def _commands(report: Report, **experiment: object) -> list[str]:
    return [step.command for step in next_steps.after_run(report, Path("runs/r"), {"name": "mine", **experiment})]


def test_only_commands_that_work_for_the_run_are_suggested(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    report, data = _report("r"), {"name": "folder"}
    Path("mine.yaml").write_text("name: mine")
    Path("r-model").mkdir()
    assert {"quorate review mine.yaml", "quorate export r --to r-model-2"} < set(_commands(report, data=data))
    for objective, unfit in (("multi_label", {"adapt"}), ("captions", {"adapt", "review", "evaluate"})):
        commands = _commands(report.model_copy(update={"objective": objective}), data=data)
        assert unfit.isdisjoint(command.split()[1] for command in commands)
    assert "review" not in " ".join(_commands(report, sites=["north"])), "the images are elsewhere"
    Path("mine.yaml").write_text("name: another")
    assert "review" not in " ".join(_commands(report, data=data))
    assert "quorate serve r --plugin my.code:Method" in _commands(report, method={"name": "my.code:Method"})


def test_only_a_failed_run_with_sites_can_be_tried_again() -> None:
    failed = _report("r").model_copy(update={"status": "failed", "code": "too_few_updates"})
    assert _commands(failed) == ["quorate report r --verbose"]
    assert _commands(failed, sites=["north"])[1:] == ["quorate run --resume r"]


@pytest.mark.parametrize("method", ["perada", "local_only"])
def test_scores_of_personal_models_are_named_so_and_the_steps_take_such_a_model(method: str) -> None:
    gain = Gain(zero_shot=0.5, alone=0.75, joint=0.5, gain=-0.25, margin=0.125)
    report = _report("r", Benefit(mean=gain, clients={"ann": gain, "bob": gain}))
    report = report.model_copy(update={"accuracy": Accuracies(final={"ann": 0.5, "bob": 0.5})})
    report = report.model_copy(update={"headline": Headline(score=share_of(0.5, 1000), images=1000, units=1000)})
    said = "\n".join(_result.result(report, method))
    assert said.startswith("Result: the personal models have an") and "joint" not in said
    uses = {"quorate evaluate r NEW_IMAGES", "quorate serve r", "quorate predict r NEW_IMAGES"}
    assert {f"{use} --owner ann" for use in uses} < set(_commands(report, method={"name": method}))
    assert uses < set(_commands(report, method={"name": "fedavg"}))
    at_sites = set(_commands(report, method={"name": method}, sites=["north"]))
    assert "quorate predict r NEW_IMAGES --owner OWNER" in at_sites and "--owner ann" not in str(at_sites)
    shared = {f"{use} --variant all" for use in uses}
    assert not uses & at_sites
    assert shared & at_sites == (shared if method == "perada" else set()), "the shared model of local_only is untrained"


def test_reports_know_all_methods_that_train_personal_models() -> None:
    names = [file.stem for file in Path(methods.__path__[0]).glob("[a-z]*.py")]
    assert set(filter(has_personal_models, names)) == {name for name in names if profile_of(name).has_personal_models}


def test_a_finding_is_one_worry_and_contradictions_come_first() -> None:
    copies = NearCopies.of({"ann": CopyCounts(searched=200, found=100)})
    crossed = Contradiction(fewer=("ann",), more=("bob", "cy"), classes=("cat", "dog"), zero_shot_agrees_with="more")
    report = _report("r").model_copy(update={"trust": Trust(near_copies=copies, contradictions=(crossed,))})
    labels, leak = run_document.worries(report)
    assert labels.startswith("the labels of ann contradict") and "no accuracy" in leak and "100 of 200" in leak
    assert len(list(verdicts(report))) == 4, "the full report has the details and the cures"


@pytest.mark.parametrize(("status", "content"), [("finished", "result"), ("failed", "report"), ("cancelled", "report")])
def test_the_ending_calls_no_pause_training_and_no_failure_a_result(status: str, content: str) -> None:
    report = _report("r").model_copy(update={"status": status, "seconds": 22 * 60})
    assert run_screen.ending_of(report, Path("r")) == f"Ended after 22 min; r/ holds the {content}."


@pytest.mark.parametrize("verbose", [False, True])
@pytest.mark.parametrize("rules", ["", "*: docker compose exec service quorate {}"])
def test_a_folder_in_a_container_is_not_named(
    rules: str, verbose: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("QUORATE_COMMANDS", rules)
    print_result(_report("r"), tmp_path, as_json=False, verbose=verbose)
    assert ("holds" in capsys.readouterr().out) == (not rules)
