"""What the commands say of a run at the level `noise` is true of that level."""

import re
from pathlib import Path

import pytest

import quorate
from quorate.api import checks
from quorate.api.findings import Findings
from quorate.infra.sites.status import SiteStatus
from quorate.orchestrator.experiment.preflight import read_owners
from quorate.orchestrator.service import overview
from quorate.protection.accounting import cost_of, epsilon_of
from quorate.protection.price import expected_price
from quorate.schemas import waiting
from quorate.schemas.disclosure import AT_NOISE, DISCLOSURES
from quorate.schemas.site_terms import SiteTerms
from quorate.workers.governance import _exposure
from quorate.workers.governance.approvals import experiment_hash
from tests.support.default_sites import NOISE, private
from tests.support.hospitals import BACKBONE, SITES, Trouble
from tests.support.product import Approvals, Settings, Spool, plan, read_journal
from tests.support.site_federation import command, site_in
from tests.support.ticking import TickingSites
from tests.support.toys import COLOURS, paint, table


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorate.infra.logs.setup", lambda *_, **__: None)  # it would outlast the test


def words(*typed):
    said = command(*typed)
    assert said.exit_code == 0, said.exception
    return " ".join(said.stdout.split())


@pytest.mark.parametrize(
    ("levels", "noisy", "exact"),
    [
        (["noise"] * 3, ["each site"], []),
        (["none"] * 3, [], ["each site"]),
        (["noise", "noise", "none"], ["a site at the level noise"], ["a site at a lower level"]),
        (["noise"], ["a site at the level noise"], ["a site at a lower level"]),
    ],
    ids=["all noise", "all none", "mixed", "some unknown"],
)
def test_check_lists_what_leaves_at_the_levels_of_the_sites(monkeypatch, levels, noisy, exact):
    terms = {site: SiteTerms(policy={"protection": level}) for site, level in zip(SITES, levels, strict=False)}
    monkeypatch.setattr(checks, "keyed_settings", Settings)
    monkeypatch.setattr(checks, "announced_terms", lambda *_: terms)
    checks._note_what_sites_send(plan(private(method="fedclip")), findings := Findings(quiet=True))
    for row, senders in ((AT_NOISE[0], noisy), (DISCLOSURES[0], exact)):
        assert [fact for fact in findings.facts if row.what in fact] == [f"leaves {who}: {row}" for who in senders]
    assert "test images included" not in findings.facts[-1] and "has noise" in findings.facts[-1]


def test_approve_names_neither_counts_nor_the_exact_form_of_a_method(tmp_path):
    site_in(tmp_path, policy=NOISE)
    asked = private(method="fedclip")
    Approvals(Path("private")).request("r", asked)
    told = words("approve", experiment_hash(asked), "--yes")
    leaving = re.search(r"Would leave: (.*?); no images", told)[1]
    assert "noisy updates" in leaving and "counts" not in leaving
    assert "deviation" not in told and "test images" not in told and _exposure.NOISY_UPDATES in told


def test_a_site_at_noise_gets_no_alarm_about_sums(tmp_path):
    site_in(tmp_path, policy=NOISE)
    told = words("check", "site.yaml")
    assert "are sums" not in told and "requires privacy per image (no patients are named)" in told


@pytest.mark.parametrize(
    ("patient", "unit", "units"),
    [(True, "auto", "patients or images"), (True, "image", "images"), (False, "auto", "images")],
)
def test_the_price_counts_and_names_the_real_units(tmp_path, patient, unit, units):
    file = table(paint(tmp_path / "own", domains=SITES, per_class=20), patient=lambda i: f"p{i // 4}")
    params = {"file": str(file), "columns": {"group": "patient"} if patient else {}}
    if not patient:
        table(tmp_path / "own")
    data = {"name": "csv", "params": params, "partition": "by_domain"}
    made = private(sites=None, data=data, privacy={"epsilon": 8, "unit": unit})
    owners = read_owners(made, Settings())
    images = sum(len(owner.parts.train) for owner in owners.clients.values())
    per_class = images / len(owners.classes) / (1 if units == "images" else 4)
    assert expected_price(made, owners).endswith(f"with {per_class:.0f} training {units} per class")
    assert "with 50 patients or images per class" in expected_price(private())


def test_start_from_gives_the_total_of_private_runs_and_warns_of_an_exact_ancestor(tmp_path):
    data = {"params": {"root": str(paint(tmp_path / "images", domains=SITES))}, "partition": "by_domain"}

    def asked(**keys):
        return {"data": data, "model": BACKBONE, "method": "fedavg", "rounds": {"versions": 1}} | keys

    def said(lines):
        return [line for line in lines if "start_from" in line and "epsilon" in line]

    noisy = {"privacy": {"epsilon": 8}}
    quorate.run(asked(name="jan", **noisy), verbose=False)
    feb = quorate.run(asked(name="feb", start_from="jan", **noisy), verbose=False)
    notes = [event.facts["text"] for event in read_journal(Path("runs/feb")) if event.event == "noted"]
    assert len(said(notes)) == 1 and not said(feb.details.warnings)

    found = quorate.check(asked(name="mar", start_from="feb", **noisy))
    (note,) = said(found.facts)
    spent = cost_of(feb.details.privacy.epsilon, 1e-5)
    total = epsilon_of(2 * spent + cost_of(8, 1e-5), 1e-5)
    assert float(re.search(r"([\d.]+) in all", note)[1]) == pytest.approx(total, abs=0.011)
    assert not said(found.warnings)

    quorate.run(asked(name="exact"), verbose=False)
    child = quorate.run(asked(name="child", start_from="exact", **noisy), verbose=False)
    found = quorate.check(asked(name="grandchild", start_from="child", **noisy))
    assert said(child.details.warnings) and said(found.warnings) and not said(found.facts)


def test_a_site_that_waits_for_its_owner_is_not_told_to_start(monkeypatch):
    statuses = [SiteStatus("east", "site", 1, "waiting"), SiteStatus("north", "site", 1, "offline")]
    absent = dict.fromkeys(("east", "north"), waiting.Trouble(kind="absence"))
    monkeypatch.setattr("quorate.infra.sites.status.site_statuses", lambda *_: statuses)
    monkeypatch.setattr(overview, "_troubles", lambda *_: [("jan", absent)])
    east, north = map(str, overview.actions_here(Spool(), Settings(keys="keys")))
    assert east.startswith("to do at east: choose or confirm") and north.startswith("to do at north: start the site")


def test_the_wait_for_a_dead_site_names_no_limit_of_hours(tmp_path):
    settings = {site: {"policy": NOISE, "classes": tuple(COLOURS)} for site in SITES}
    images, seen = paint(tmp_path / "images", domains=SITES), []
    sites = TickingSites(tmp_path, images, troubles=[Trouble("east", "train", 0)], settings=settings)
    report = sites.run(private(rounds={"versions": 8, "deadline_s": 60}), watch=seen.append).report
    waits = [event for event in seen if event.event == "waiting" and event.facts["sites"] == ["east"]]
    lines = [waiting.WaitingEvent(**event.facts).line() for event in waits]
    assert report.status == "finished" and lines and seen[-1].at < 3600
    assert [line for line in lines if "h more" in line] == []
