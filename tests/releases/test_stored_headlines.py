"""A stored report gets its headline when it is read, and keeps its other figures."""

import json
import tarfile
from pathlib import Path

import pytest

from quorate.orchestrator.storage.run_folder import read_report

SAMPLES = sorted([*Path(__file__).parent.glob("runs_of_*.tar.xz"), Path(__file__).with_name("format1.tar.xz")])


@pytest.mark.parametrize("sample", SAMPLES, ids=lambda sample: sample.name)
def test_a_stored_report_has_a_headline(sample, tmp_path):
    with tarfile.open(sample) as archive:
        archive.extractall(tmp_path, [m for m in archive if m.name.endswith(("/report.json", "/journal.jsonl"))])
    files = sorted(tmp_path.rglob("report.json"))
    assert files
    for file in files:
        stored, report = json.loads(file.read_text()), read_report(file)
        assert report.accuracy.mean == stored["accuracy"]["mean"]
        if report.trust and report.trust.has_too_many_near_copies:
            assert report.headline.unstated == "near_copies"
            continue
        if report.accuracy.mean is not None:
            assert report.headline.images and report.headline.score, file
        if report.overall:
            assert dict(report.headline.score) == pytest.approx(dict(report.overall.accuracy))
        if report.ranking:
            assert dict(report.headline.score) == pytest.approx(dict(report.ranking.auc))
        if report.best:
            assert report.best.validation == stored["best"]["validation"]
