"""What Celery's monitors are told of a task that has failed, and of the key holder's work."""

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest

from quorate import ConfigError, StoreError
from quorate.infra.queues.bus import LONGEST_CAUSE, TaskFailed
from quorate.infra.queues.celery_request import Request
from quorate.infra.sites.events import SiteEvent, read_event
from quorate.infra.sites.monitor import Monitor
from quorate.protection.key_holder_events import KeyHolderEvents
from quorate.schemas.errors import ApprovalPending, BlobMissing, GrantRefused, Refused, StillEncoding
from quorate.schemas.messages import to_loop
from quorate.schemas.privacy import MaskRequest, SealedSeed, Terms
from quorate.workers.execution.outcomes import LastAnswer
from tests.support.messages import FAILURE, MANIFEST
from tests.support.product import BlobUnavailable, ClientResult, KeyHolder, canonical
from tests.support.site_federation import command


def failure_after(author: Any, body: str, error_type: type[Exception] | None = None) -> tuple[str, bool] | None:
    answers = LastAnswer(MagicMock())
    answers.append("toy", author, body)
    failed = answers.take_failure(error_type)
    return failed and (failed.cause, failed.is_late)


@pytest.mark.parametrize(
    ("error_type", "is_late"),
    [(StillEncoding, True), (GrantRefused, True), (BlobMissing, True), (BlobUnavailable, False), (None, False)],
)
def test_a_failure_has_the_message_that_the_run_got(error_type: type[Exception] | None, is_late: bool) -> None:
    cause, shown_as_late = failure_after("failure", to_loop(FAILURE), error_type)
    assert cause.endswith(FAILURE.message) and shown_as_late == is_late


def test_an_awaited_approval_is_no_failure_but_a_refusal_is() -> None:
    body = to_loop(FAILURE.model_copy(update={"refused": True, "pending": True}))
    assert failure_after("failure", body, ApprovalPending) == (FAILURE.message, True)
    assert failure_after("failure", body, Refused) == (f"refused: {FAILURE.message}", False)


def test_a_task_fails_if_one_of_its_clients_does() -> None:
    def of(*results: ClientResult) -> tuple[str, bool] | None:
        return failure_after("manifest", to_loop(MANIFEST.model_copy(update={"results": results})))

    well, ill = ClientResult(client="ann"), ClientResult(client="bob", failed="unreadable")
    assert of() is None and of(well) is None
    assert of(ill) == ("bob: unreadable", False)
    assert of(well, ill) == ("1 of 2 owners failed; bob: unreadable", False)


def test_an_answer_that_has_not_reached_the_run_is_not_shown_and_neither_is_the_one_before() -> None:
    answers = LastAnswer(MagicMock(append=MagicMock(side_effect=[None, StoreError("away")])))
    answers.append("toy", "manifest", to_loop(MANIFEST))
    assert answers.take_failure(None) is None
    with pytest.raises(StoreError):
        answers.append("toy", "failure", to_loop(FAILURE))
    assert answers.take_failure(None).cause == "no answer reached the run: see the worker's log"


@pytest.mark.parametrize(("is_confined", "field"), [(True, "cause"), (False, "exception")])
def test_of_an_unexpected_error_a_site_tells_only_the_class(is_confined: bool, field: str) -> None:
    request = Request.__new__(Request)
    request.id, request._task, request._eventer = "toy:t:1", MagicMock(), MagicMock()
    request._app = SimpleNamespace(is_confined=is_confined, handler=SimpleNamespace(site="north"))
    request.send_event("task-failed", exception="OSError('/data/ann smith')", traceback="/home/me")
    told = request._eventer.send.call_args
    assert told.kwargs[field] == "OSError: see the worker's log" and "/" not in str(told)


def test_a_cause_is_short_plain_text() -> None:
    assert len(TaskFailed("x" * 2000).cause) == LONGEST_CAUSE
    sent = {"type": "task-failed", "worker": "a", "cause": "<b>a/b</b>\n (it's 5 %)" + "x" * 2000, "exception": "/me"}
    event = read_event({"event": json.dumps(sent)})
    assert event.cause == "_b_a_b__b__ (it's 5 %)".ljust(LONGEST_CAUSE, "x") and "/" not in event.model_dump_json()


@pytest.mark.parametrize(
    ("fields", "type", "shown"),
    [
        ({"cause": "why"}, "task-failed", "why"),
        ({"cause": "why", "is_late": True}, "task-retried", "why"),
        ({}, "task-failed", "the log of the site has the reason"),  # from a site before 0.12
    ],
)
def test_the_relay_passes_the_cause_on(fields: dict[str, Any], type: str, shown: str) -> None:
    app = MagicMock()
    Monitor(app, MagicMock(), list).publish("north", SiteEvent(type="task-failed", worker="a", uuid="t", **fields))
    app.events.Dispatcher().send.assert_called_once_with(type, uuid="north:t", exception=shown)


def test_the_key_holder_shows_why_it_refuses_and_no_seed_or_path(tmp_path: Path) -> None:
    holder, sent = KeyHolder(tmp_path), list[dict[str, Any]]()
    events = KeyHolderEvents(lambda type, **fields: sent.append({"type": type, **fields}))
    seeds = [SealedSeed(client="ann", task_id="t", sealed="ab" * 100)]
    body = canonical(MaskRequest(terms=Terms(run="toy", length=4, threshold=2), seeds=seeds))
    assert events.answer(holder, "public-key", b"") == (200, holder.public_key().encode()) and not sent
    statuses = [events.answer(holder, "sum", body)[0], events.answer(holder, "sum", body[:-9])[0]]
    holder.file.write_text("no database" * 100)
    assert [*statuses, events.answer(holder, "check", body)[0]] == [422, 400, 503]
    assert [event["type"] for event in sent] == ["task-received", "task-started", "task-failed"] * 3
    assert [event["args"] for event in sent[::3]] == ["sum mask of ann", "unreadable request", "check mask of ann"]
    assert sent[2]["cause"].startswith("refused: a sum needs 2 to") and sent[2]["uuid"].startswith("toy:")
    assert sent[8]["cause"] == "Service Unavailable: see the key holder's log"
    assert "abab" not in str(sent) and "/" not in str(sent)


def test_a_key_holder_cannot_be_monitored_without_a_broker(tmp_path: Path) -> None:
    result = command("key-holder", "serve", "--monitor", "--port=0", "--folder", str(tmp_path / "keys"))
    assert isinstance(result.exception, ConfigError) and "QUORATE_BUS" in result.exception.hint
    assert not (tmp_path / "keys").exists()
