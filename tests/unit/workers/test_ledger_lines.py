"""Nothing leaves a site without a line in its ledger, and no line is lost."""

import errno
import json
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest
import structlog

from quorate.data.feature_cache.sqlite_store import SqliteStore
from quorate.infra.state_store.stream import START
from quorate.schemas.errors import LedgerError
from quorate.schemas.site_records import SentRecord
from quorate.workers.execution import heartbeat
from quorate.workers.governance.ledger import FILE
from tests.support.product import Ledger, StoreUnavailable
from tests.support.site_federation import command, ledger_of, site_in
from tests.support.worker_bench import Bench


def line(run: str = "r", **more: object) -> SentRecord:
    facts = {"time": datetime.now(UTC), "run": run, "what": "model", "to": "key", "bytes": 1, "sha256": "0" * 64}
    return SentRecord.model_validate(facts | more)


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


@pytest.mark.parametrize(("before", "after"), [(0o644, 0o600), (0o664, 0o664)])
def test_an_older_feature_cache_becomes_private_unless_a_group_shares_it(tmp_path, before, after):
    store = SqliteStore(tmp_path / "features.sqlite")
    store.write({"a": b"1"})
    store.path.chmod(before)
    assert store.write({"a": b"2"}) == {"a": b"1"} and store.path.stat().st_mode & 0o777 == after
