"""The README's headline figures are those of the stored measurements, and its first screen says what Quorate is."""

import re
from pathlib import Path

from benchmarks import stragglers
from benchmarks.machine import ROOT
from benchmarks.photos import page, results
from benchmarks.stragglers.page import duration, summary
from benchmarks.stragglers.results import read
from quorate.orchestrator.experiment.loader import read_experiment
from quorate.orchestrator.experiment.shipped import shipped_files

README = (ROOT / "README.md").read_text(encoding="utf-8")
WORDS = " ".join(README.split())
WHOLE_RUNS = read(Path(stragglers.__file__).with_name("results.json"))


def test_the_first_screen_names_the_parts_and_the_method_of_the_demo():
    first_screen = "\n".join(README.splitlines()[:24])
    names = ("FedCLIP", "Celery", "Redis", "MinIO", "make demo", "`logistic`", "SigLIP", "live-page.png")
    assert [name for name in names if name not in first_screen] == []
    assert read_experiment(shipped_files()["demo"]).method.name == "fedclip"


def test_the_accuracies_are_those_of_the_default():
    found = results.newest("default", page.RESULTS)
    names = ("joint", "pooled", "other_owners_joint", "other_owners_alone", "own_images_alone")
    joint, pooled, others, others_alone, alone = (found.means("logistic", name)[-1] for name in names)
    assert f"Quorate reaches {joint:.1f} %, and *pooled* {pooled:.1f} %" in WORDS
    assert re.search(rf"gets {others:.0f} % of the other owners' images right, [^.]* only {others_alone:.0f} %", WORDS)
    assert round(joint - alone) == 1 and "joining gains only about a point" in WORDS


def test_the_times_of_whole_runs_are_the_stored_ones():
    cases = ("healthy", "slow", "dies-in-training")
    healthy, slow, dead = (duration(WHOLE_RUNS[case].releases[0].typical) for case in cases)
    assert re.search(rf"takes {healthy} once [^.]*\. It takes {slow} if one site [^.]*, and {dead} if one dies", WORDS)
    assert summary(WHOLE_RUNS) in (ROOT / "docs" / "benchmarks.md").read_text(encoding="utf-8")
