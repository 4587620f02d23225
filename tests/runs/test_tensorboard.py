"""Scalars for TensorBoard: what the events say, read back by TensorBoard's own reader."""

import importlib.util
import random
import signal
import subprocess
import sys
from contextlib import closing
from itertools import takewhile
from pathlib import Path

import pytest
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

from quorate import ConfigError
from quorate.orchestrator.monitoring import tensorboard
from tests.support.call_counts import ctrl_c_at
from tests.support.command_line import Quorate, cli
from tests.support.embedded import run
from tests.support.held_method import held
from tests.support.long_run import long, started
from tests.support.product import Outcome, read_journal
from tests.support.small_runs import QUORUM, SLOW, small
from tests.support.toys import paint

__all__ = ["cli"]


@pytest.fixture(scope="module")
def outcome(tmp_path_factory: pytest.TempPathFactory) -> Outcome:
    root = tmp_path_factory.mktemp("run")
    evaluate = {"every": 2, "final": True}
    return run(small(paint(root / "images"), rounds=QUORUM, simulate=SLOW, evaluate=evaluate), root)


def read(folder: Path) -> dict[str, dict[int, float]]:
    """{tag: {step: value}}, as TensorBoard reads it."""
    found = EventAccumulator(str(folder)).Reload()
    return {tag: {e.step: e.value for e in found.Scalars(tag)} for tag in found.Tags()["scalars"]}


def test_a_journals_scalars_are_what_the_report_says(outcome: Outcome, tmp_path: Path) -> None:
    tensorboard.write(outcome.events, tmp_path / "tb")
    found, report = read(tmp_path / "tb"), outcome.report
    assert list(found["accuracy/mean"]) == [0, 2, 4, 6, 8]
    assert found["accuracy/mean"][8] == pytest.approx(report.accuracy.mean)
    assert found["accuracy/worst"][8] == pytest.approx(report.accuracy.worst)
    for client, accuracy in report.accuracy.final.items():
        assert found[f"accuracy_client/{client}"][8] == pytest.approx(accuracy)
    assert found["accuracy_held_out/striped"][8] == pytest.approx(report.accuracy.held_out["striped"].final)
    assert list(found["updates/counted"]) == list(range(1, 9))
    ledger = report.ledger.values()
    counted = sum(found["updates/counted"].values())
    assert counted == sum(e.facts["counted"] for e in outcome.events if e.event == "closed")
    assert counted <= sum(s.accepted + s.late for s in ledger)
    assert found["bytes/up"][8] <= report.bytes_up
    staleness = sum(found["updates/staleness"][v] * found["updates/counted"][v] for v in range(1, 9)) / counted
    assert staleness == pytest.approx(report.mean_staleness, abs=1e-6)


def test_a_run_that_goes_on_is_drawn_as_the_journal_would_be(outcome: Outcome, tmp_path: Path) -> None:
    tensorboard.write(outcome.events, tmp_path / "after")
    with closing(tensorboard.ScalarWriter(tmp_path / "live")) as made:
        for event in outcome.events:
            made.watch(event)
        assert read(tmp_path / "live") == read(tmp_path / "after")  # not only when the run has ended


def test_a_run_that_was_interrupted_is_drawn_once_and_from_its_beginning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_TENSORBOARD", str(tmp_path / "live"))
    rounds = {"versions": 80, "in_flight": 3, "quorum": 3, "floor": 3, "max_staleness": 0, "grace_s": 0}
    asked = long(
        tmp_path, method=held(70, tmp_path / "signalled"), rounds=rounds, evaluate={"every": 20, "final": True}
    )
    first = started(tmp_path / "a", str(asked))
    lines = list(takewhile(lambda line: not line.startswith("version 16 "), first.stderr))
    first.send_signal(signal.SIGINT)
    (tmp_path / "signalled").touch()
    lines.append(first.communicate()[1])
    assert first.returncode == 130, "".join(lines)
    before = read(tmp_path / "live" / "long")
    resumed = started(tmp_path / "a", "--resume", "long")
    said = resumed.communicate()[1]
    assert resumed.returncode == 0, said
    tensorboard.write(read_journal(tmp_path / "a" / "runs" / "long"), tmp_path / "after")
    live, after = read(tmp_path / "live" / "long"), read(tmp_path / "after")
    assert live == after and list(live["bytes/up"]) == list(range(1, 81))
    assert 0 < before["bytes/up"][9] == live["bytes/up"][9] < live["bytes/up"][80]
    counted = EventAccumulator(str(tmp_path / "live" / "long")).Reload().Scalars("updates/counted")
    assert len(counted) == 80, "what both lives told would stand there twice"


def test_ctrl_c_in_the_middle_of_a_line_ends_the_writer_too(outcome: Outcome, tmp_path: Path) -> None:
    for step in random.Random(0).sample(range(1, 1000), 300):
        made = tensorboard.ScalarWriter(tmp_path / f"{step}")
        with pytest.raises(KeyboardInterrupt), ctrl_c_at(step):
            for event in outcome.events:
                made.watch(event)
        made.close()
    assert {f.name[:19] for f in tmp_path.glob("*/*")} == {"events.out.tfevents"}


FULL = """
import resource, sys
from contextlib import closing
from pathlib import Path
from quorate.orchestrator.monitoring import tensorboard
from quorate.orchestrator.storage.journal import read_journal
resource.setrlimit(resource.RLIMIT_FSIZE, (2000, 2000))
events = read_journal(Path(sys.argv[1]))
with closing(tensorboard.ScalarWriter(Path(sys.argv[2]) / "live")) as made:
    for event in events:
        made.watch(event)
tensorboard.write(events, Path(sys.argv[2]) / "after")
"""


def test_a_disk_that_is_full_ends_the_scalars_and_not_the_run(outcome: Outcome, tmp_path: Path) -> None:
    lines = "".join(e.model_dump_json() + "\n" for e in outcome.events)
    (tmp_path / "journal.jsonl").write_text(lines)
    words = [sys.executable, "-c", FULL, str(tmp_path), str(tmp_path / "tb")]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    said = done.stdout + done.stderr
    assert said.count("cannot write scalars for TensorBoard any more") == 2, said  # by the run and by the command
    assert done.returncode == 1 and "ConfigError" in said and "is incomplete" in said
    assert [f.stat().st_size <= 2000 for f in (tmp_path / "tb").glob("*/*")] == [True, True]


def test_a_folder_that_holds_something_is_left_alone(outcome: Outcome, tmp_path: Path) -> None:
    (tmp_path / "mine.txt").write_text("keep me")
    with pytest.raises(ConfigError, match="is not an empty folder"):
        tensorboard.write(outcome.events, tmp_path)
    assert [p.name for p in tmp_path.iterdir()] == ["mine.txt"]


def test_a_file_in_the_place_of_the_folder_is_one_line(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(ConfigError, match="cannot write to"):
        tensorboard.ScalarWriter(tmp_path / "file" / "inside")


def test_without_the_library_it_says_what_to_install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None)
    with pytest.raises(ConfigError, match=r"\(pip install tensorboard\)"):
        tensorboard.ScalarWriter(tmp_path)


def test_the_command_writes_them_and_goes_alone(cli: Quorate, tmp_path: Path) -> None:
    images = paint(tmp_path / "images")
    asked = f"""
name: seen
data: {{name: folder, params: {{root: {images}}}, partition: {{name: by_domain}}}}
model: {{backbone: {{name: "tests.support.toys:ToyBackbone"}}}}
method: {{name: fedavg}}
rounds: {{versions: 2, in_flight: 3, quorum: 3, floor: 1}}
evaluate: {{alone: false}}
"""
    (tmp_path / "seen.yaml").write_text(asked)
    assert cli("run", str(tmp_path / "seen.yaml"), QUORATE_TENSORBOARD=str(tmp_path / "live")).code == 0
    done = cli("report", "seen", "--tensorboard", str(tmp_path / "after"))
    assert done.code == 0, done.err
    live, after = read(tmp_path / "live" / "seen"), read(tmp_path / "after")
    assert live == after and after["updates/counted"] == {1: 3.0, 2: 3.0}
    refused = cli("report", "seen", "--tensorboard", str(tmp_path / "other"), "--json")
    assert (refused.code, refused.err.count("\n")) == (2, 1)
