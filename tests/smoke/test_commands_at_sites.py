"""The commands of a site with the default protection, before and after a run."""

import shutil
from contextlib import chdir
from pathlib import Path

import pytest

import quorate
from tests.support.cohorts import OWNERS
from tests.support.local_sites import sites_at_work
from tests.support.outcomes import TOY
from tests.support.screens import days_later
from tests.support.shell import shell

NOISY = "Result:|The test is too small|at each site, label more"


def test_init_and_check_say_what_would_leave(site, screen):
    screen("site-init", site.said["north"], shell("quorate check site.yaml"))


def test_the_coordinator_gets_only_noisy_scores(site, screen):
    report = quorate.load("../runs/joint").details
    assert report.levels == dict.fromkeys(OWNERS, "noise")
    assert report.headline.is_noisy
    screen("run-at-sites", site.said["run"], figures_in=NOISY)


def test_the_ledger_has_each_update_and_the_budget(site, screen):
    (run,) = shell("quorate ledger --json").json
    assert (run["sent"]["update"], run["epsilon"], run["protection"]) == (4, 8, ["noise"])
    screen("site-ledger", shell("quorate ledger"))


def test_a_site_has_exact_scores_and_a_personal_model(site):
    assert "joint north 4/4" in shell("quorate runs").words
    said = shell(f"quorate predict joint images/cyst --top 1 --plugin {TOY}")
    assert "personal model of north" in said.words
    assert said.out.count(" cyst ") > 0.8 * len(list(Path("images/cyst").iterdir()))


def test_encode_fills_the_cache_once(site, tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path))
    images = len(list(Path("images").glob("*/*.png")))
    assert f"Encoded {images} new images" in shell(f"quorate encode {TOY}").out
    assert "Encoded 0 new images" in shell(f"quorate encode {TOY}").out


def test_a_run_above_the_budget_waits_for_the_owner(site, screen, tmp_path):
    def stop_once_asked(_):
        if " more " in shell("quorate approve --data north/site.yaml").out:
            raise KeyboardInterrupt

    with chdir(shutil.copytree(site.folder, tmp_path / "federation")):
        with sites_at_work(*OWNERS), pytest.raises(KeyboardInterrupt):
            quorate.run("joint.yaml", name="more", privacy={"epsilon": 12}, callback=stop_once_asked, verbose=False)
        with chdir("north"), days_later():
            listed, asked = shell("quorate approve"), shell("quorate approve more", answers="y\n")
            assert "approved" in shell("quorate approve").out
    assert "waits" in listed.out
    screen("site-approve", listed, asked)
