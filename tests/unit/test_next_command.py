"""The commands that a run suggests at its end can be copied."""

from pathlib import Path

import pytest

from quorate.orchestrator.cli.run import print_result
from quorate.schemas.report import Report


@pytest.mark.parametrize("name", ["r", "chest-x-rays-of-three-hospitals-with-balanced-classes-seed-4"])
def test_each_command_has_one_line_of_its_own(
    name: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    counts = dict.fromkeys(("version", "seconds", "bytes_up", "bytes_down", "wasted_share", "mean_staleness"), 0)
    report = Report.model_validate(
        {"run": name, "status": "finished", "accuracy": {}, "ledger": {}, "closed_without": {}, "encodes": 0, "seed": 0,
         "adapter_sha256": None, "code_version": "0", "backbone_fingerprint": "", **counts}
    )  # fmt: skip
    print_result(report, Path("runs", name), as_json=False)
    lines = capsys.readouterr().out.splitlines()
    assert f"next: quorate predict {name} IMAGES" in lines
    assert f"  or: quorate report {name} --html" in lines
