"""After `start_from`, whatever describes a model gives its epsilon together with that of the earlier runs."""

import json
import shutil
from pathlib import Path

import pytest

import quorate
from quorate.orchestrator.storage.journal import FILE
from quorate.orchestrator.storage.whole_privacy import of_model
from quorate.protection.accounting import cost_of, epsilon_of
from quorate.protection.budget import composed
from quorate.schemas.privacy import Guarantee, rounded_up
from tests.support.objectives import command
from tests.support.product import read_journal, run_folder
from tests.support.site_federation import Federation
from tests.support.toys import experiment, paint

NOISY = {"privacy": {"epsilon": 8}}


def total(runs):
    return epsilon_of(runs * cost_of(8, 1e-5), 1e-5)


def run(name, **keys):
    data = {"params": {"root": "images"}, "partition": "by_domain"}
    values = {"name": name, "data": data, "model": {"backbone": "tiny"}, "method": "logistic"}
    return quorate.run(values | {"rounds": {"versions": 2}} | keys, verbose=False)


def stated(name):
    return json.loads(Path("runs", name, "report.json").read_text())["privacy"].get("whole_epsilon")


@pytest.fixture
def january(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    paint(tmp_path / "images", domains=("east", "west"))
    run("jan", **NOISY)


def test_the_report_the_page_and_the_card_give_the_total_of_a_chain_whose_runs_are_gone(january):
    run("feb", start_from="jan", **NOISY)
    assert stated("jan") is None and stated("feb") == pytest.approx(total(2), abs=1e-3)
    shutil.rmtree("runs/jan")
    command("export", "feb", "--to", "exported")
    shutil.rmtree("runs/feb")
    run("mar", start_from="exported", **NOISY)
    assert stated("mar") == pytest.approx(total(3), abs=1e-3)

    shown = f"{rounded_up(total(3)):g}"
    command("report", "mar", "--html", "mar.html")
    assert f"epsilon {shown} " in " ".join(command("report", "mar").split())
    assert f"<dd>{shown} " in Path("mar.html").read_text()
    assert f"epsilon {rounded_up(total(2)):g} " in Path("exported/README.md").read_text()


def test_a_stored_run_that_has_not_recorded_the_earlier_guarantee_still_has_its_total(january):
    run("feb", start_from="jan", **NOISY)
    journal = Path("runs/feb", FILE)
    events = [json.loads(line) for line in journal.read_text().splitlines()]
    (continued,) = (event for event in events if event["event"] == "continued")
    del continued["facts"]["ancestors"][0]["privacy"]
    journal.write_text("".join(json.dumps(event) + "\n" for event in events))
    report = json.loads(Path("runs/feb/report.json").read_text())
    del report["privacy"]["whole_epsilon"]
    Path("runs/feb/report.json").write_text(json.dumps(report))
    assert f"epsilon {rounded_up(total(2)):g} " in " ".join(command("report", "feb").split())
    run("mar", start_from="feb", **NOISY)
    assert stated("mar") == pytest.approx(total(3), abs=1e-3)
    shutil.rmtree("runs/jan")
    assert of_model(read_journal(journal.parent)) is None


def test_no_total_is_claimed_if_a_run_of_the_chain_had_no_privacy_or_another_unit(january):
    run("exact", start_from="jan")
    run("mar", start_from="exact", **NOISY)
    assert stated("mar") is None
    assert "no guarantee" in " ".join(command("report", "mar", "--verbose").split())
    assert composed(*(Guarantee(epsilon=8, delta=1e-5, unit=unit) for unit in ("image", "group"))) is None


def test_the_card_that_a_site_exports_gives_the_total_too(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    sites = Federation(tmp_path)
    keys = {"model": {"backbone": {"name": "tiny"}}, "method": {"name": "clipped_logistic"}, **NOISY}
    run_folder.save(sites.run("jan", **keys), experiment(**keys))
    sites.run("feb", start_from=str(tmp_path / "runs/jan"), **keys)
    monkeypatch.chdir("north")
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path / 'no store'}")
    command("export", "feb", "--to", "exported")
    assert f"epsilon {rounded_up(total(2)):g} in all" in Path("exported/README.md").read_text()
