"""A run with exact masked sums has no folds, because the sums of a fold could show single images."""

from pathlib import Path

import pytest

from quorate.orchestrator.experiment.loader import resolve_file
from quorate.schemas.splits import FOLDS, FOLDS_ISOLATE
from tests.support.hospitals import BACKBONE, SITES, Federation, joint_only
from tests.support.product import Commits
from tests.support.toys import paint

MASKS = "secure_aggregation: true"
ONE_ROUND = {"versions": 1, "keep_sums": True}
FOLDED = {"use_all_labels": True, "evaluate": {"every": 0}}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_a_masked_run_has_no_sums_per_fold_although_every_site_could_fill_them():
    sites = Federation(Path.cwd(), paint(Path("images").absolute(), domains=SITES, per_class=2 * FOLDS))
    masked = sites.run(joint_only(ONE_ROUND, **FOLDED, secure_aggregation=True), name="masked")
    described = [task for task in sites.sent if task.kind == "describe"]
    plain = sites.run(joint_only(ONE_ROUND, **FOLDED), name="plain")
    blobs = sites.runtime().blobs
    models = [Commits(run.report.run, blobs).get_server(run.commit)["products"].shape[1] for run in (masked, plain)]
    assert models[1] == (1 + FOLDS) * models[0] and not masked.report.cross_validated
    assert len(described) == len(SITES), "no site is asked for folds first"


@pytest.mark.parametrize(("written", "notes"), [("use_all_labels: true", 1), ("use_all_labels: auto", 0), ("", 0)])
def test_only_a_file_that_insists_on_folds_gets_a_note(written, notes):
    file = Path("masked.yaml")
    file.write_text(f"{{name: r, sites: [a, b, c], model: '{BACKBONE}', method: logistic, {MASKS}, {written}}}")
    resolved = resolve_file(file, ())
    assert resolved.experiment.use_all_labels is False
    assert sum(FOLDS_ISOLATE in note for note in resolved.notes) == notes
