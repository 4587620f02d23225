"""The README's headline figures are those of the stored measurements."""

import re
from pathlib import Path

from benchmarks import stragglers
from benchmarks.machine import ROOT
from benchmarks.peers import measurement
from benchmarks.photos import page, results
from benchmarks.stragglers.page import rows as compared
from benchmarks.stragglers.results import read
from quorate.orchestrator.experiment.shipped import shipped_files
from tests.support.product import read_experiment

README = (ROOT / "README.md").read_text(encoding="utf-8")
WHOLE_RUNS = read(Path(stragglers.__file__).with_name("results.json"))
SIMULATION = measurement.read(page.RESULTS / "peers.json").simulation


def figures(link: str) -> list[list[str]]:
    """For each of the README's results that has this link, its percentages and seconds."""
    results = re.findall(r"(?m)^- .*(?:\n  .*)*", README)
    return [re.findall(r"([\d.]+)\s(?:%|s\b)", text) for text in results if f"(docs/{link})" in text]


def test_the_demo_trains_the_method_that_the_readme_links_first():
    assert re.search(r"docs/methods/(\w+)\.md", README)[1] == read_experiment(shipped_files()["demo"]).method.name


def test_the_accuracies_are_those_of_the_default():
    found = results.newest("default", page.RESULTS)

    def means(*names: str) -> list[str]:
        return [f"{found.means('logistic', name)[-1]:.1f}" for name in names]

    assert figures("photos.md#the-default-beside-pooled-data") == [means("joint", "pooled")]
    assert figures("photos.md#where-joining-helps") == [means("own_images_alone", "other_owners_alone")]


def test_the_price_of_the_default_is_that_of_the_page_on_privacy():
    rows = re.findall(r"(?m)^\| ([^|]+) \|((?: [\d.]+ \|){5})", (ROOT / "docs/privacy.md").read_text(encoding="utf-8"))
    means = {}
    for name, cells in rows:
        *sets, means[name] = re.findall(r"[\d.]+", cells)
        assert abs(sum(map(float, sets)) / len(sets) - float(means[name])) <= 0.1
    assert figures("privacy.md#the-cost-in-accuracy") == [[means["**epsilon 8, the default**"], means["exact sums"]]]


def test_the_times_of_whole_runs_are_the_stored_ones():
    found = {(row.case.method, row.case.trouble): row for row in compared(WHOLE_RUNS)}
    death = [found["fedclip", trouble].trial for trouble in ("dies-in-training", "healthy")]
    slow = found["fedclip", "slow"].arms
    assert figures("benchmarks.md#real-sites") == [[f"{trial.final_seconds:.0f}" for trial in (*slow, *death)]]


def test_the_headlines_are_of_one_commit_and_no_table_has_local_changes():
    default, methods = (results.newest(name, page.RESULTS) for name in ("default", "methods"))
    (commit,) = {found.where.commit for found in (SIMULATION, default)}
    assert not commit.endswith("+") and not methods.where.commit.endswith("+")


def test_the_whole_runs_are_of_one_release_without_local_changes():
    measured = [found.releases[0] for found in WHOLE_RUNS.values()]
    assert len({release.version for release in measured}) == 1
    assert not any(release.commit.endswith("+") for release in measured)
