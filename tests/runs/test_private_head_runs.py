"""Whole runs of `logistic` in its private form: with several labels, and from an earlier model."""

import shutil
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file

import quorate
from tests.support.api_experiments import asked
from tests.support.findings import FINDINGS, LOGISTIC, Hospitals, draw, write_table
from tests.support.toys import paint

FAINT = {"privacy": {"epsilon": 1000}, "rounds": {"versions": 12}}
"""These sets are tiny, and the noise has no seed."""
COLUMNS = {"north": FINDINGS, "south": FINDINGS[:2], "west": FINDINGS[:2]}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(name, **changes):
    return quorate.run(asked(method="logistic", **changes), name=name, verbose=False)


def test_a_label_that_only_one_owner_records_is_learned():
    for seed, (owner, columns) in enumerate(COLUMNS.items()):
        write_table(f"data/{owner}", columns, seed=seed)
    data = {"name": "csv", "params": {"file": "data/{owner}/labels.csv", "label_columns": list(FINDINGS)}}
    result = quorate.run(LOGISTIC | FAINT | {"name": "r", "data": data}, verbose=False)
    files, has = draw("new", 60, seed=9)
    said = [[name in labels for name in FINDINGS] for labels in result.predict_labels(files)]
    assert result.details.privacy and (said == has).mean(axis=0).min() > 0.85


def test_sites_at_the_level_noise_learn_several_labels_and_send_noisy_scores(tmp_path):
    policy = {"protection": "noise", "epsilon": 2000, "run_epsilon": 1000}
    sites = Hospitals(tmp_path, COLUMNS, dict.fromkeys(COLUMNS, policy))
    report = sites.run(**FAINT, model=LOGISTIC["model"] | {"classes": FINDINGS}).report
    assert report.status == "finished" and report.noisy_scores.sites == tuple(COLUMNS)
    assert report.noisy_scores.accuracy.value > 0.7 and not report.noisy_scores.recall


@pytest.mark.parametrize("earlier", [{}, FAINT], ids=["exact", "private"])
def test_a_run_goes_on_from_an_earlier_model_and_learns_a_new_class(earlier):
    paint(Path("images"), per_class=20)
    shutil.copytree("images", "two", ignore=shutil.ignore_patterns("green"))
    first = run("first", **earlier, data={"params": {"root": "two"}, "partition": "by_domain"})
    centred = run("centred", start_from="first", privacy=FAINT["privacy"], rounds={"versions": 1})
    heads = [load_file(result.adapter_file)["weight"][:2] for result in (first, centred)]
    torch.testing.assert_close(*heads)
    later = run("later", start_from="first", **FAINT)
    files = sorted(Path("images").glob("*/*/*.png"))
    right = [str(answer) == file.parent.name for answer, file in zip(later.predict(files), files, strict=True)]
    assert later.details.privacy and sum(right) > 0.9 * len(files)
