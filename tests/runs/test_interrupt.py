"""Ctrl-C on a real process: 130, one line that says how to go on, and the same bytes at the end."""

import signal
from pathlib import Path

import pytest

from tests.support.held_method import held
from tests.support.long_run import long, started
from tests.support.product import Report

LEFT = "quorate: interrupted; continue with: quorate run --resume long"


def test_an_interrupted_run_says_how_to_go_on_and_ends_in_the_same_bytes(tmp_path: Path) -> None:
    asked = [str(long(tmp_path, method=held(50, tmp_path / "signalled"))), "--set", "rounds.versions=60"]
    first = started(tmp_path / "a", *asked)
    for line in first.stderr:
        if line.startswith("version 30 "):
            break
    first.send_signal(signal.SIGINT)
    (tmp_path / "signalled").touch()
    said = first.communicate()[1]
    assert first.returncode == 130, said
    assert said.splitlines()[-1] == LEFT
    assert "Traceback" not in said and not (tmp_path / "a" / "runs").exists()
    resumed, whole = started(tmp_path / "a", "--resume", "long", "--json"), started(tmp_path / "b", *asked, "--json")
    reports = [Report.model_validate_json(p.communicate()[0]) for p in (resumed, whole)]
    assert [r.status for r in reports] == ["finished", "finished"]
    assert reports[0].adapter_sha256 == reports[1].adapter_sha256
    assert reports[0].ledger == reports[1].ledger


@pytest.mark.parametrize(("number", "so"), [(signal.SIGINT, "an error"), (signal.SIGTERM, "dropped")])
def test_an_interrupt_that_a_library_makes_light_of_ends_the_run_all_the_same(
    tmp_path: Path, number: int, so: str
) -> None:
    deaf = {"name": "tests.support.plugins:Interrupted", "params": {"base": 3, "number": int(number), "so": so}}
    child = started(tmp_path / "a", str(long(tmp_path, method=deaf)), "--set", "rounds.versions=10")
    said = child.communicate()[1]
    assert child.returncode == 130, said
    assert said.splitlines()[-1] == LEFT
    assert "version 3 " in said and "version 4 " not in said and "Traceback" not in said
    resumed = started(tmp_path / "a", "--resume", "long", "--json").communicate()
    assert resumed[1].splitlines()[-1:] == [LEFT], "it is interrupted there again: nothing of the failed task was kept"


def test_interrupted_among_seeds_none_begins_after_it_and_the_same_command_goes_on(tmp_path: Path) -> None:
    asked = [str(long(tmp_path, method=held(290, tmp_path / "signalled"))), "--seeds", "0,1"]
    first = started(tmp_path / "a", *asked)
    for line in first.stderr:
        if line.startswith("version 30 "):
            break
    first.send_signal(signal.SIGINT)
    (tmp_path / "signalled").touch()
    out, said = first.communicate()
    assert (first.returncode, out) == (130, ""), said
    assert said.splitlines()[-1] == LEFT + "-s0"
    assert [p.name for p in (tmp_path / "a" / "blobs" / "runs").iterdir()] == ["long-s0"]
    second = started(tmp_path / "a", *asked)
    version = next(int(line.split()[1].rstrip(":")) for line in second.stderr if line.startswith("version "))
    second.send_signal(signal.SIGINT)
    second.communicate()
    assert version >= 29, "it went on from where it was: the line of version 30 comes just before its commit"
