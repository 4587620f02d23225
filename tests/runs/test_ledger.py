"""The ledger of a site has everything that left, and nothing leaves without it."""

import errno
import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

import pytest
import structlog

from quorate.data.feature_cache.sqlite_store import SqliteStore
from quorate.infra.state_store.stream import START
from quorate.reports.site_results import own_scores
from quorate.schemas.base import digest
from quorate.schemas.errors import LedgerError, StoreUnavailable
from quorate.schemas.site_records import SentRecord
from quorate.workers.execution import heartbeat
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.ledger import FILE, Ledger
from tests.support.site_federation import Federation, command, ledger_of, site_in
from tests.support.worker_bench import Bench


def line(run: str = "r", **more: object) -> SentRecord:
    facts = {"time": datetime.now(UTC), "run": run, "what": "model", "to": "key", "bytes": 1, "sha256": "0" * 64}
    return SentRecord.model_validate(facts | more)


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


def test_without_a_site_the_command_says_where_to_go(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert "there is no site.yaml here" in str(command("ledger").exception)
    site_in(tmp_path / "north")
    assert command("ledger", "--data", "north/site.yaml").stdout == "nothing has left this site yet\n"


@pytest.mark.parametrize("kind", ["describe", "init", "no task"])
def test_nothing_leaves_if_the_ledger_cannot_be_written(tmp_path, kind):
    bench = Bench(tmp_path, site=site_in(tmp_path))
    (tmp_path / "private" / FILE).mkdir(parents=True)
    text = bench.office.task("init", "t").model_dump_json().replace('"init"', f'"{kind}"')
    bench.worker.handle(bench.office.task(kind, "t").model_dump_json() if kind == "describe" else text)
    assert not list(bench.office.blobs.keys("t/")) and not bench.stream.read("toy", START, 0)


def test_a_site_that_cannot_record_its_answer_tells_only_the_cause(tmp_path, monkeypatch):
    def over_quota(_):
        raise OSError(errno.EDQUOT, "Disk quota exceeded")

    bench, told = Bench(tmp_path, site=site_in(tmp_path)), []
    task = bench.office.task("describe", "t")
    monkeypatch.setattr("quorate.workers.governance.disk_reports.report_disk", lambda _, fault, __: told.append(fault))
    monkeypatch.setattr("os.fsync", over_quota)
    bench.worker.handle(task.model_dump_json())
    assert told == ["quota used up"] and not bench.stream.read("toy", START, 0)


def test_an_answer_is_recorded_first_and_once_however_often_it_is_tried(tmp_path, monkeypatch):
    bench, seen = Bench(tmp_path, site=site_in(tmp_path)), []
    append = bench.stream.append

    def twice_away(*message):
        seen.append([record.what for record in ledger_of(tmp_path)])
        if len(seen) < 3:
            raise StoreUnavailable("away")
        return append(*message)

    monkeypatch.setattr(bench.stream, "append", twice_away)
    monkeypatch.setattr(heartbeat, "RETRY_S", 0)
    bench.do(bench.office.task("describe", "t"))
    assert seen == [["description", "answer"]] * 3


def test_the_log_says_method_bytes_and_masked(tmp_path):
    bench = Bench(tmp_path, site=site_in(tmp_path))
    task = bench.office.task("train", "t", ["north"], model=bench.model(), own=True)
    with structlog.testing.capture_logs() as said:
        _, body = bench.say(task)
    size = len(body) + json.loads(body)["results"][0]["payload_bytes"]
    (done,) = [entry for entry in said if entry["event"] == "task done"]
    assert (done["method"], done["bytes"], done["masked"]) == ("fedclip", size, False)


@pytest.mark.parametrize("torn", [b'{"time":', b"x" * 200_000], ids=["short", "long"])
@pytest.mark.parametrize("before", [0, 2])
def test_the_line_that_a_crash_cut_off_is_dropped(tmp_path, before, torn):
    ledger = Ledger(tmp_path / "private")
    ledger.check()
    for _ in range(before):
        ledger.append(line())
    with ledger.path.open("ab") as file:
        file.write(torn)
    assert len(ledger_of(tmp_path)) == before
    ledger.append(line("next"))
    assert [record.run for record in ledger_of(tmp_path)] == ["r"] * before + ["next"]


def test_a_damaged_line_is_named_and_leaves_the_spent_epsilon_unknown(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    ledger = Ledger(site_in(tmp_path).data.private)
    ledger.append(line())
    ledger.path.write_bytes(ledger.path.read_bytes() + b"{}\n")
    ledger.append(line("next"))
    shown = command("ledger")
    assert shown.exit_code == 1 and "next" in shown.stdout and "first line 2" in shown.stderr
    with pytest.raises(LedgerError, match="spent epsilon is unknown"):
        ledger.spending()


def test_writers_at_the_same_time_lose_no_line(tmp_path):
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda i: Ledger(tmp_path / "private").append(line(f"r{i}", to="x" * 20_000)), range(12)))
    assert {record.run for record in ledger_of(tmp_path)} == {f"r{i}" for i in range(12)}


def test_no_other_user_can_read_what_a_site_has_written(federation):
    files = [f for folder in ("north/private", "cache") for f in (federation.root / folder).rglob("*") if f.is_file()]
    assert {".sqlite", ".safetensors", ".jsonl"} <= {file.suffix for file in files}
    assert [file for file in files if file.stat().st_mode & 0o077] == []


@pytest.mark.parametrize(("before", "after"), [(0o644, 0o600), (0o664, 0o664)])
def test_an_older_feature_cache_becomes_private_unless_a_group_shares_it(tmp_path, before, after):
    store = SqliteStore(tmp_path / "features.sqlite")
    store.write({"a": b"1"})
    store.path.chmod(before)
    assert store.write({"a": b"2"}) == {"a": b"1"} and store.path.stat().st_mode & 0o777 == after
