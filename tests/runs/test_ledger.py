"""The ledger of a site has everything that left in its runs."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from quorate.reports.site_results import own_scores
from quorate.schemas.site_records import SentRecord
from quorate.workers.governance.ledger import FILE
from tests.support.product import KeptResults, digest
from tests.support.site_federation import Federation, command, ledger_of


@pytest.fixture(scope="module")
def federation(tmp_path_factory):
    made = Federation(tmp_path_factory.mktemp("sites"), policy={"methods": ["fedclip"]})
    made.run("plain")
    made.run("masked", secure_aggregation=True)
    made.run("refused", method={"name": "gda"}, rounds={"versions": 1, "quorum": 1, "floor": 1})
    return made


@pytest.mark.parametrize("site", ["north", "south"])
def test_the_ledger_has_exactly_what_the_stores_received(federation, site):
    recorded = sorted((record.sha256, record.bytes) for record in ledger_of(federation.root / site))
    assert recorded == sorted((digest(data), len(data)) for data in federation.received[site])


def test_a_line_says_what_it_was_and_has_the_figures_of_an_answer(federation):
    records, sent = ledger_of(federation.root / "north"), {digest(d): d for d in federation.received["north"]}
    updates = [(r.run, r.version, r.method, r.masked) for r in records if r.what == "update"]
    assert updates == [(run, v, "fedclip", run == "masked") for run in ("plain", "masked") for v in (0, 1)]
    assert {r.what for r in records} == {"description", "model", "update", "answer", "refusal"}
    assert all(r.content == json.loads(sent[r.sha256]) for r in records if r.what not in ("model", "update"))
    assert (federation.root / "north" / "private" / FILE).stat().st_mode & 0o777 == 0o600


def test_the_command_sums_up_each_run_and_lists_one(federation, monkeypatch):
    monkeypatch.chdir(federation.root / "north")
    summary, detail = command("ledger").stdout, command("ledger", "masked").stdout
    rows = {words[0]: words[-4:] for words in map(str.split, summary.splitlines())}
    assert (rows["plain"], rows["masked"]) == (["2", "0", "–", "0"], ["2", "2", "–", "0"])
    assert "refused: this site's policy does not allow method 'gda'" in summary
    assert "18 training, 6 validation and 6 test images" in detail and detail.count(" masked update") == 2
    assert "counts and scores per class" in detail and max(map(len, (summary + detail).splitlines())) <= 80
    total = sum(run["bytes"] for run in json.loads(command("ledger", "--json").stdout))
    assert total == sum(map(len, federation.received["north"]))
    lines = [SentRecord(**one) for one in json.loads(command("ledger", "plain", "--json").stdout)]
    assert lines == [record for record in ledger_of(Path()) if record.run == "plain"]
    assert "nothing has left this site for a run 'other'" in str(command("ledger", "other").exception)


def test_the_owner_s_commands_load_no_torch(federation):
    program = (
        "import sys; from quorate.cli.app import quorate\n"
        "for name in ('ledger', 'approve', 'runs'): quorate.main([name], standalone_mode=False)\n"
        "assert not {'torch', 'numpy'} & set(sys.modules)"
    )
    subprocess.run([sys.executable, "-c", program], cwd=federation.root / "north", check=True, capture_output=True)


def test_a_private_run_spends_the_budget_and_its_scores_stay_at_the_site(tmp_path):
    sites = Federation(tmp_path, policy={"epsilon": 8})
    private = {"method": {"name": "clipped_logistic"}, "privacy": {"epsilon": 5, "unit": "image", "participations": 2}}
    assert sites.run("first", **private).report.status == "finished"
    assert "accuracy" not in str([record.content for record in ledger_of(tmp_path / "north")])
    (own,) = own_scores(KeptResults(tmp_path / "north" / "private"))
    assert own["version"] == 2 and own["joint"] is not None
    assert "quorate approve" in sites.run("second", start_s=1, pause_s=1, **private).report.reason
    assert "epsilon 3 of 8 left" in ledger_of(tmp_path / "north")[-1].content["message"]


def test_no_other_user_can_read_what_a_site_has_written(federation):
    files = [f for folder in ("north/private", "cache") for f in (federation.root / folder).rglob("*") if f.is_file()]
    assert {".sqlite", ".safetensors", ".jsonl"} <= {file.suffix for file in files}
    assert [file for file in files if file.stat().st_mode & 0o077] == []
