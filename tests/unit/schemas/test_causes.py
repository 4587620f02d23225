"""Causes are stored and sent as codes. Records that have only sentences get theirs when they are read."""

import errno
import json

import pytest
from pydantic import ValidationError

from quorate import BlobError, QuorateError
from quorate.schemas.causes import Cause, Reason, Stop
from quorate.schemas.decisions import Expired, read_entry
from quorate.schemas.errors import ApprovalPending, GrantRefused, KeyExpired, StillEncoding
from quorate.schemas.messages import TaskFailure, to_loop
from quorate.schemas.migrations import causes as stored_causes
from quorate.schemas.run_records import read_event
from quorate.workers.execution.failures import task_failure
from tests.support.messages import TASK

KEY_EXPIRED = "the S3 key that signed the URL has expired or was revoked"
OVERDUE = "did not finish within the deadline of 60 s (rounds.deadline_s)"
ADDRESS = {"run": "r", "task_id": "t", "attempt": 1, "code": "infra"}

# The sentences of formats 1 to 11, with their codes. Stored runs have both: never change one.
OF_WORKERS = [
    ("still encoding", "still encoding images: 1,200 left, up to 3 min"),
    ("deadline", OVERDUE),
    ("disk full", "a machine of site north failed: its disk is full"),
    ("disk full", "a machine of site north failed: its disk quota is used up"),
    ("key expired", f"GET answered 400: {KEY_EXPIRED}"),
    ("unapproved", "the owner has not approved experiment 0123 yet (at the site: quorate approve 0123)"),
    *(("failed", words) for words in ("out of memory", "two\nlines", "{0} {} .* [", "worker gone again")),
]
OF_TASKS = [
    *OF_WORKERS,
    ("attempts", "worker gone (3 attempts)"),
    ("attempts", f"infra: {OVERDUE} (3 attempts)"),
    ("worker gone", "worker gone"),
    ("lost on the way", "lost on the way"),
    ("keys renewed", f"grant: {KEY_EXPIRED}"),
    ("grant", f"grant: GET answered 400: {KEY_EXPIRED}"),
    ("infra", "infra: S3 said no"),
    ("never begun", "deadline: no worker has begun it within 32 s"),
    ("deadline", "deadline"),
    ("not begun", "no worker has begun it in time"),
    ("offline", "the site is offline"),
    ("removed", "the site was removed"),
    ("run on hold", "the run is on hold"),
    ("given up", "given up"),
    ("too stale", "too stale"),
    ("moved", "moved"),
    ("started anew", "started anew"),
    ("no result in the manifest", "no result in the manifest"),
]
OF_STOPS = [
    ("settled", "the model has settled"),
    ("on request", "it was ended with `quorate finish`"),
    ("needs removed site", "it needs north, south, which the coordinator has removed"),
    ("on hold", "an offline site may still return"),
    ("no improvement", "the validation macro_f1 has not improved since version 7"),
    ("budgets spent", "3 of 4 owners have spent their privacy budget"),
    ("other", "a reason that nobody knows"),
]
OF_EVENTS = [
    *((event, *row) for event in ("lost", "unevaluated", "resent", "postponed") for row in OF_TASKS[:2]),
    ("refined", "given up", "given up"),
    ("rejected", "not finite", "not finite"),
    ("warned", "unheard", "no update of c was counted, so the model has not learned from their images"),
    ("paused", "absent sites", "waiting for south (no answer)"),
    ("ignored", "duplicate", "duplicate"),
    ("ignored", "unknown or too old", "unknown or too old"),
    ("ignored", "unreadable entry", "unreadable manifest: Field required"),
    ("ignored", "wrong sender", "north has no open task v1-south-2"),
    ("ignored", "invalid decision", "closed: 2 counted updates are gone"),
    ("ignored", "not signed", "an answer of site north has no valid signature: is its key retired?"),
]


def stored_facts(event, **facts):
    return read_event(json.dumps({"event": event, "at": 0, "wall": 0, "version": 1, "facts": facts})).facts


def stored_decision(kind, **fields):
    return read_entry("decision", json.dumps({"kind": kind, "version": 1, **fields}))


@pytest.mark.parametrize(("code", "words"), OF_TASKS)
def test_a_stored_sentence_about_a_task_gets_its_code_and_keeps_its_words(code, words):
    facts = {"cause": code, "reason": words}
    assert stored_decision("expired", task_id="t", reason=words).reason.facts == facts
    assert stored_facts("lost", reason=words) == facts


@pytest.mark.parametrize(("code", "words"), OF_STOPS)
def test_a_stored_sentence_about_a_stop_gets_its_code_and_keeps_its_words(code, words):
    facts = {"cause": code, "reason": words}
    assert stored_decision("stopped", reason=words).reason.facts == facts
    assert stored_facts("stopped", reason=words) == facts
    assert stored_facts("finished", status="finished", reason=words) == facts | {"status": "finished"}


@pytest.mark.parametrize(("event", "code", "words"), OF_EVENTS)
def test_a_stored_event_gets_its_code(event, code, words):
    assert stored_facts(event, reason=words) == {"cause": code, "reason": words}


@pytest.mark.parametrize(("code", "words"), OF_WORKERS)
def test_a_stored_failure_gets_its_code(code, words):
    failure = read_entry("failure", json.dumps(ADDRESS | {"message": words}))
    assert failure.reason.facts == {
        "cause": code,
        "reason": words,
    }


def test_a_stored_report_says_of_which_owners_it_has_warned():
    missing = [{"site": "", "unscored": False}, {"site": "", "unscored": True}, {"site": "north", "unscored": False}]
    for warning, warned in (("no update of c was counted", [True, None, None]), ("any other", [None] * 3)):
        report = stored_causes.report({"status": "finished", "missing": missing, "warnings": [warning]})
        assert [absence.get("warned") for absence in report["missing"]] == warned


def test_a_stored_decision_without_a_sentence_has_no_reason():
    assert stored_decision("stopped", reason="").reason is None
    assert stored_decision("refined", task_id="t", refused="").refused is None


def test_a_code_counts_whatever_its_words_are():
    expired = Expired(version=1, task_id="t", reason=Cause.FAILED.reason("too stale"))
    assert read_entry("decision", expired.model_dump_json()) == expired
    assert stored_facts("lost", **expired.reason.facts)["cause"] == Cause.FAILED
    failure = TaskFailure(**ADDRESS, cause=Cause.DISK_FULL, message=OVERDUE)
    assert read_entry("failure", to_loop(failure)) == failure


def test_a_huge_sentence_is_read():
    huge = "a line of a traceback (one of many)\n" * 40_000 + "and no more"
    assert stored_facts("lost", reason=huge)["cause"] == Cause.FAILED
    assert stored_facts("lost", reason=f"{huge}its disk is full")["cause"] == Cause.DISK_FULL


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (type("SoftTimeLimitExceeded", (Exception,), {})("any words"), Cause.OVERDUE),
        (StillEncoding("any words"), Cause.STILL_ENCODING),
        (KeyExpired("any words"), Cause.KEY_EXPIRED),
        (ApprovalPending("any words"), Cause.UNAPPROVED),
        (OSError(errno.ENOSPC, "any words"), Cause.DISK_FULL),
        (OSError(errno.EDQUOT, "any words"), Cause.DISK_FULL),
        (GrantRefused(KEY_EXPIRED), Cause.FAILED),
        (BlobError("its disk is full"), Cause.FAILED),
        (QuorateError(OVERDUE), Cause.FAILED),
    ],
)
def test_a_worker_sends_the_cause_by_the_class_of_its_error(error, cause):
    assert task_failure(TASK, error).cause == cause


def test_a_worker_cannot_give_a_cause_of_the_loop():
    with pytest.raises(ValidationError):
        read_entry("failure", json.dumps(ADDRESS | {"cause": Cause.KEYS_RENEWED, "message": "no"}))


def test_a_failure_without_a_special_cause_has_the_fields_that_every_protocol_reads():
    assert json.loads(to_loop(TaskFailure(**ADDRESS, message="no"))) == ADDRESS | {"message": "no"}


def test_no_code_has_two_meanings():
    codes = [*Stop.__members__.values(), *Cause.__members__.values()]
    assert len(set(codes)) == len(codes)


def test_a_reason_needs_one_detail_for_each_gap():
    with pytest.raises(ValidationError):
        Reason.of(Cause.ALL_ATTEMPTS, "worker gone")
