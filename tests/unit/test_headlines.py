"""The README's headline figures are those of the stored measurements, and its first screen says what Quorate is."""

import re
from pathlib import Path

from benchmarks import stragglers
from benchmarks.machine import ROOT
from benchmarks.photos import page, results
from benchmarks.stragglers.page import summary
from benchmarks.stragglers.results import read
from quorate.orchestrator.experiment.loader import read_experiment
from quorate.orchestrator.experiment.shipped import shipped_files

README = (ROOT / "README.md").read_text(encoding="utf-8")
WORDS = " ".join(README.split())
WHOLE_RUNS = read(Path(stragglers.__file__).with_name("results.json"))


def test_the_first_screen_names_the_parts_and_the_method_of_the_demo():
    first_screen = "\n".join(README.splitlines()[:24])
    what_it_is = ("asynchronous", "federated", "FedCLIP", "Celery", "Redis", "MinIO")
    names = (*what_it_is, "docker compose up", "make demo", "make test", "live-page.png")
    assert [name for name in names if name not in first_screen] == []
    assert read_experiment(shipped_files()["demo"]).method.name == "fedclip"


def test_the_accuracies_are_those_of_the_default():
    found = results.newest("default", page.RESULTS)
    names = ("joint", "pooled", "other_owners_alone", "own_images_alone")
    joint, pooled, others_alone, alone = (found.means("logistic", name)[-1] for name in names)
    assert f"reaches {joint:.1f} %, against {pooled:.1f} %" in WORDS
    assert f"gets {others_alone:.0f} % at the other sites" in WORDS
    assert round(joint - alone) == 1 and "joining gains only about a point" in WORDS


def test_the_figures_beside_the_paper_are_those_of_its_table():
    table = (ROOT / "docs" / "data-sets.md").read_text(encoding="utf-8")
    rows = ("preset `paper`", "FedCLIP, published", "preset `narrow`")
    last_column = [re.search(rf"(?m){row} \|.* (\S+) \|$", table)[1] for row in rows]
    assert re.findall(r"\d\d\.\d\d(?= %)", WORDS) == last_column


def test_the_times_of_whole_runs_are_the_stored_ones():
    cases = ("healthy", "slow", "dies-in-training")
    healthy, slow, dead = (WHOLE_RUNS[f"masked4-fedclip-{case}"].releases[0].typical for case in cases)
    assert f"their model in {healthy.model_seconds:.0f} s, at {100 * healthy.accuracy:.1f} %" in WORDS
    assert f"slower, it takes {slow.model_seconds:.0f} s, and reaches {100 * slow.accuracy:.1f} %" in WORDS
    assert f"dies, it takes {dead.model_seconds:.0f} s, and the other three get {100 * dead.accuracy:.1f} %" in WORDS
    assert summary(WHOLE_RUNS) in (ROOT / "docs" / "benchmarks.md").read_text(encoding="utf-8")
