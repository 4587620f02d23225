"""A run waits until the owner of a site has answered its question."""

import pytest

from tests.support.product import Approvals
from tests.support.site_federation import Federation, command, ledger_of

PRIVATE = {"method": {"name": "clipped_logistic"}, "privacy": {"epsilon": 8}}


def test_a_run_waits_for_the_approval_and_then_ends_with_the_site(tmp_path, monkeypatch):
    sites = Federation(tmp_path, policy={"approve": True})
    approvals, send = Approvals(tmp_path / "north" / "private"), sites.send

    def approve_later(task, site):
        send(task, site)
        for sha256 in approvals.requests():
            approvals.approve(sha256)

    monkeypatch.setattr(sites, "send", approve_later)
    report = sites.run().report
    assert report.status == "finished" and report.ledger["north"].accepted == 2
    assert [line.what for line in ledger_of(tmp_path / "north")][:2] == ["refusal", "description"]


@pytest.mark.parametrize("answer", ["--yes", "--refuse"])
def test_a_run_beyond_the_budget_waits_for_the_answer(tmp_path, monkeypatch, answer):
    monkeypatch.chdir(tmp_path)
    sites = Federation(tmp_path, policy={"protection": "noise", "epsilon": 4})
    send = sites.send

    def answer_later(task, site):
        send(task, site)
        if site == "north" and [line.what for line in ledger_of(tmp_path / "north")] == ["refusal"]:
            assert command("approve", "r", answer, "--data", "north/site.yaml").exit_code == 0

    monkeypatch.setattr(sites, "send", answer_later)
    report, lines = sites.run(**PRIVATE).report, ledger_of(tmp_path / "north")
    assert (report.status == "finished") == any(line.what == "update" for line in lines) == (answer == "--yes")
    assert lines[0].content["pending"] and {line.protection for line in lines} == {"noise"}
