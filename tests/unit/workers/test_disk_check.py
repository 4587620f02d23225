"""A site finds out that it cannot write its ledger, and says only why."""

import errno
import os
import sqlite3
from types import SimpleNamespace

import pytest

from quorate import StoreError
from quorate.infra.disk.files import store_errors
from quorate.infra.state_store.state import disk_faults, hang_beat
from quorate.orchestrator.monitoring.actions import actions
from quorate.schemas.disk_faults import DiskFault, fault_in
from quorate.schemas.waiting import Trouble
from quorate.workers.execution.failures import task_failure
from quorate.workers.governance import disk_check, disk_reports
from quorate.workers.governance.disk_check import disk_fault
from quorate.workers.governance.disk_reports import FAILED_START_S, VALID_S, reporting_disk
from quorate.workers.governance.ledger import FILE
from tests.support.product import Cause


def refuse(monkeypatch, number):
    def failing(*_, **__):
        raise OSError(number, os.strerror(number), "/secret/private")

    monkeypatch.setattr(disk_check.tempfile, "TemporaryFile", failing)


def test_the_trial_leaves_no_trace_and_makes_no_ledger(tmp_path):
    assert disk_fault(tmp_path) is None and disk_fault(tmp_path / "new") is None and not os.listdir(tmp_path)
    (tmp_path / FILE).write_text("line\n")
    assert disk_fault(tmp_path) is None
    assert os.listdir(tmp_path) == [FILE] and (tmp_path / FILE).read_text() == "line\n"


@pytest.mark.parametrize(
    ("number", "words", "cure"),
    [
        (errno.ENOSPC, "disk is full", "make room"),
        (errno.EDQUOT, "quota", "raise the quota"),
        (errno.EROFS, "read-only", "mount"),
        (errno.EACCES, "may not write", "user"),
        (errno.ESTALE, "cannot be read or written", "mount it again"),
    ],
)
def test_each_fault_has_its_name_and_one_cure(tmp_path, monkeypatch, number, words, cure):
    refuse(monkeypatch, number)
    fault = disk_fault(tmp_path)
    (idle,) = actions({}, faults={"north": fault})
    (needed,) = actions({"r": {"north": Trouble(kind="disk", fault=fault)}}, faults={"north": fault})
    assert words in str(idle) and cure in str(idle) and str(needed) == str(idle) and needed.run == "r"


def test_a_site_that_cannot_start_leaves_the_cause_and_its_next_start_clears_it(tmp_path, monkeypatch):
    told = []
    monkeypatch.setattr(disk_reports, "report_disk", lambda *report: told.append(report))
    with pytest.raises(StoreError), reporting_disk("north", tmp_path), store_errors("the claim"):
        raise OSError(errno.ENOSPC, "No space left")
    assert told[-1] == ("north", DiskFault.FULL, FAILED_START_S)
    with reporting_disk("north", tmp_path):
        pass
    assert told[-1] == ("north", None, VALID_S)


def test_the_coordinator_takes_only_known_codes_from_a_site():
    notes = {hang_beat("north"): "disk full", hang_beat("south"): "run `rm -r`", hang_beat("east"): ""}
    state = SimpleNamespace(notes=lambda *_: notes)
    assert disk_faults(state, ["north", "south", "east"]) == {"north": DiskFault.FULL}


def test_a_full_disk_under_a_record_or_a_database_is_called_that():
    with pytest.raises(StoreError) as record, store_errors("/secret/state"):
        raise OSError(errno.ENOSPC, "No space left")
    failure = task_failure(SimpleNamespace(run="r", task_id="t", attempt=1), record.value)
    assert failure.cause == Cause.DISK_FULL and "disk is full" in failure.message and "secret" not in failure.message
    database = sqlite3.connect(":memory:")
    database.execute("PRAGMA max_page_count = 1")
    with pytest.raises(sqlite3.OperationalError) as full:
        database.execute("CREATE TABLE t (x)")
    database.close()
    assert fault_in(full.value) is DiskFault.FULL
