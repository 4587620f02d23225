"""The README's headline figures are those of the stored measurements, and its first screen says what Quorate is."""

import re
from pathlib import Path

from benchmarks import stragglers
from benchmarks.machine import ROOT
from benchmarks.peers import measurement
from benchmarks.photos import page, results
from benchmarks.stragglers.page import summary
from benchmarks.stragglers.results import read
from quorate.orchestrator.experiment.loader import read_experiment
from quorate.orchestrator.experiment.shipped import shipped_files

README = (ROOT / "README.md").read_text(encoding="utf-8")
WORDS = " ".join(README.split())
WHOLE_RUNS = read(Path(stragglers.__file__).with_name("results.json"))
SIMULATION = measurement.read(page.RESULTS / "peers.json").simulation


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
    assert f"| {joint:.1f} % | {pooled:.1f} % with all images" in WORDS
    others = found.means("logistic", "other_owners_joint")[-1]
    assert f"| {others:.1f} % | {others_alone:.1f} % if an owner trains alone" in WORDS
    assert round(joint - alone) == 1 and "joining gains only about a point" in WORDS


def test_the_figures_beside_the_paper_are_those_of_its_table():
    table = (ROOT / "docs" / "data-sets.md").read_text(encoding="utf-8")
    rows = ("preset `paper`", "FedCLIP, published", "zero-shot")
    last_column = [re.search(rf"(?m){row} \|.* (\S+) \|$", table)[1] for row in rows]
    assert re.findall(r"\d\d\.\d\d(?= %)", WORDS) == last_column


def test_the_times_of_whole_runs_are_the_stored_ones():
    cases = ("healthy", "slow", "slow-synchronous", "dies-in-training")
    trials = (WHOLE_RUNS[f"masked4-fedclip-{case}"].releases[0].typical for case in cases)
    healthy, slow, synchronous, dead = (trial.model_seconds for trial in trials)
    assert f"| {dead:.0f} s | {healthy:.0f} s if none dies" in WORDS
    assert f"| {slow:.0f} s | {synchronous:.0f} s with synchronous rounds" in WORDS
    assert summary(WHOLE_RUNS) in (ROOT / "docs" / "benchmarks.md").read_text(encoding="utf-8")


def test_the_simulated_round_is_the_stored_one():
    (row,) = SIMULATION.rows()
    assert f"| {row.figures['Quorate']:.2f} s | {row.figures['pfl-research']:.2f} s in pfl-research" in WORDS


def test_the_headlines_and_the_table_of_all_methods_are_of_one_commit():
    tables = [results.newest(name, page.RESULTS) for name in ("default", "methods")]
    sites = [found for name, found in WHOLE_RUNS.items() if name.startswith("masked4")]
    (commit,) = {found.where.commit for found in (SIMULATION, *tables, *sites)}
    assert not commit.endswith("+")
    assert f"commit {commit[:8]}" in (ROOT / "docs" / "data-sets.md").read_text(encoding="utf-8")
