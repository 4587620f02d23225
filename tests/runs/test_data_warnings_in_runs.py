"""A run shows the warnings on its data, and a site keeps them in its log."""

import json
from pathlib import Path

import structlog

import quorate
from quorate.workers.execution import run_data
from tests.support.api_experiments import asked
from tests.support.site_federation import Federation
from tests.support.toys import paint


def test_a_simulation_warns_once_of_an_owner_behind_a_broken_link(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (paint(Path("images"), domains=("flat", "noisy", "striped")) / "ward-47").symlink_to("unmounted")
    quorate.run(asked(), verbose=False)
    report = json.loads(Path("runs/mine/report.json").read_text())
    assert sum("ward-47" in warning for warning in report["warnings"]) == 1


def test_a_site_logs_the_warning_once_and_does_not_send_it(tmp_path, monkeypatch):
    monkeypatch.setattr(run_data, "log", log := structlog.testing.CapturingLogger())
    federation = Federation(tmp_path)
    for site in ("north", "south"):  # either may make version 0
        (tmp_path / site / "images" / f"ward-{site}").symlink_to("unmounted")
    federation.run()
    assert sum("ward-north" in str(call) for call in log.calls) == 1
    assert not any(b"ward-" in sent for own in federation.received.values() for sent in own)
