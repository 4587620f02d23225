"""The clients of a task upload one blob: the run is the same, and a bad row costs only its own client."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
import torch

from quorate import CodecError
from quorate.compute.tensors import metadata
from quorate.infra.object_store import blobs
from quorate.learning.codecs.raw import Raw
from quorate.learning.pipeline import Label
from quorate.learning.update_stack import Row, open_stack, read_labels, write_stack
from quorate.orchestrator.engine.core.decide import training
from quorate.orchestrator.engine.effects import stacks
from quorate.orchestrator.run import execute
from quorate.workers.execution import client_tasks
from tests.support import late_site
from tests.support.crashes import assert_survives_crashes
from tests.support.embedded import ignore, run, runtime, stopped
from tests.support.product import keys, pack, plan, unpack
from tests.support.small_runs import FEDBUFF, SYNC, events, small
from tests.support.toys import paint

RAW = Raw(Raw.Params())
TOGETHER = {**SYNC, "versions": 2, "clients_per_task": 4, "keep_latest": False}
QUIET = {"every": 0, "final": False}


@pytest.fixture
def uploads(monkeypatch) -> list[str]:
    """The keys of the updates and private states that workers upload."""
    found, put = [], blobs.put

    def noting(target, *rest):
        found.extend([target.key] if "/start/" not in target.key else [])
        return put(target, *rest)

    monkeypatch.setattr(blobs, "put", noting)
    return found


def together(tmp_path: Path, **changes):
    return small(
        paint(tmp_path / "i"), **{"rounds": TOGETHER, "method": {"name": "fedavg"}, "evaluate": QUIET} | changes
    )


def test_a_task_uploads_one_blob_and_gives_the_same_bytes_as_one_for_each(tmp_path, uploads, monkeypatch):
    made = together(tmp_path)
    stacked = run(made, tmp_path, name="stacked")
    assert [Path(key).stem for key in uploads] == [keys.STACK] * 2
    assert not list((tmp_path / "blobs/runs/stacked/updates").rglob("*.safetensors"))
    monkeypatch.setattr(training, "LARGEST_STACKED_ROUND", 0)
    single = run(made, tmp_path, name="single")
    assert len(uploads) == 2 + 8
    assert stacked.report.adapter_sha256 == single.report.adapter_sha256
    assert stacked.report.ledger == single.report.ledger
    ours, theirs = ([e.facts["metrics"] for e in events(o.events, "accepted")] for o in (stacked, single))
    assert ours == theirs


@pytest.mark.parametrize(
    "changes",
    [
        {"codec": {"name": "fp16"}},
        {"transforms": [{"name": "momentum"}]},
        {"aggregator": {"name": "ca2fl"}},
        {"method": {"name": "pfedmac"}},
        {"method": {"name": "tests.support.plugins:Refining", "params": {"last": 3}}},
        {"rounds": {**TOGETHER, "versions": 1, "keep_latest": True}},
    ],
    ids=["error feedback", "transform", "recalled updates", "private state", "merge task", "latest models"],
)
def test_updates_that_are_needed_one_by_one_are_not_stacked(tmp_path, uploads, changes):
    outcome = run(together(tmp_path, **{"rounds": {**TOGETHER, "versions": 1}} | changes), tmp_path)
    assert len(events(outcome.events, "accepted")) == 4
    assert keys.STACK not in {Path(key).stem for key in uploads}


def test_the_size_of_a_stack_does_not_depend_on_what_was_cached():
    labels = [Label("a", 1.0, {}, None, 10**digits - 1) for digits in range(10)]
    blobs = [write_stack([Row(label, {"w": torch.ones(2)})], Raw(Raw.Params()), torch.Generator()) for label in labels]
    assert len(set(map(len, blobs))) == 1
    assert [read_labels(blob) for blob in blobs] == [[label] for label in labels]


def changed_rows(monkeypatch, change: Callable[[Row], Row | None]) -> None:
    """Change or leave out the row of flat-1 before it is written."""

    def write(rows, *rest):
        changed = (change(row) if row.label.client == "flat-1" else row for row in rows)
        return write_stack([row for row in changed if row], *rest)

    monkeypatch.setattr(client_tasks, "write_stack", write)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda row: replace(row, tensors={k: t * torch.nan for k, t in row.tensors.items()}), "not finite"),
        (lambda row: replace(row, tensors={k: t + 1000 for k, t in row.tensors.items()}), "norm"),
        (lambda row: None, "no update"),
    ],
    ids=["nan", "too long", "left out"],
)
def test_a_bad_row_costs_only_its_own_client(tmp_path, monkeypatch, change, reason):
    changed_rows(monkeypatch, change)
    outcome = run(together(tmp_path, rounds={**TOGETHER, "versions": 1, "floor": 3, "max_norm": 100}), tmp_path)
    assert [(e.client, e.facts["reason"]) for e in events(outcome.events, "rejected")] == [("flat-1", reason)]
    assert len(events(outcome.events, "accepted")) == 3


def with_tensors(change):
    return lambda data: pack({name: change(t) for name, t in unpack(data).items()}, metadata(data))


@pytest.mark.parametrize(
    ("spoil", "reason"),
    [
        (lambda data: data[:-8], "unreadable"),
        (lambda data: data + bytes(2**20), "too large"),
        (with_tensors(lambda t: t[1:]), "unreadable"),
        (with_tensors(lambda t: t[:, 1:]), "shapes"),
        (with_tensors(lambda t: t.half()), "unreadable"),
    ],
    ids=["truncated", "huge", "a row less", "other shapes", "other type"],
)
def test_a_bad_stack_is_a_rejection_of_each_client(tmp_path, monkeypatch, spoil, reason):
    spoilers = iter([spoil])
    monkeypatch.setattr(client_tasks, "write_stack", lambda *given: next(spoilers, bytes)(write_stack(*given)))
    outcome = run(together(tmp_path, rounds={**TOGETHER, "versions": 1}), tmp_path)
    assert [e.facts["reason"] for e in events(outcome.events, "rejected")] == [reason] * 4
    assert len(events(outcome.events, "accepted")) == 4  # in the retry


def test_a_client_that_fails_is_left_out_of_the_stack(tmp_path, monkeypatch):
    prepare = client_tasks.ClientTask._prepare

    def failing(task, slot):
        return 1 / 0 if slot.client == "flat-1" else prepare(task, slot)

    monkeypatch.setattr(client_tasks.ClientTask, "_prepare", failing)
    outcome = run(together(tmp_path, rounds={**TOGETHER, "versions": 1, "floor": 3}), tmp_path)
    assert [e.client for e in events(outcome.events, "lost")] == ["flat-1"]
    assert len(events(outcome.events, "accepted")) == 3


def test_a_task_that_is_delivered_twice_reports_the_first_upload(tmp_path):
    made, stores = together(tmp_path), runtime(tmp_path / "twice")
    handle = stores.bus.execute
    append, muted = stores.stream.append, []

    def twice(text):
        muted.append(True)  # the first worker dies before its report
        handle(text)
        muted.clear()
        handle(text)

    stores.stream.append = lambda *given: None if muted else append(*given)
    stores.bus.execute = twice
    assert execute(plan(made), stores, "r", ignore).report.adapter_sha256 == run(made, tmp_path).report.adapter_sha256


def test_a_run_that_resumes_reads_its_stacks_again(tmp_path, sweep):
    rounds = {**FEDBUFF, "versions": 3, "in_flight": 4, "quorum": 3, "clients_per_task": 2}
    assert_survives_crashes(together(tmp_path, rounds=rounds), tmp_path, sweep, 12)


def test_an_accepted_update_is_read_from_its_row(tmp_path):
    commits, last = stopped(together(tmp_path), tmp_path, 1)
    fresh = stacks.Stacks(commits.blobs, RAW)
    before, after = (commits.get_model(commit.models[commit.version]["all"]) for commit in commits.all())
    step = sum(a.weight * fresh.tensors(a)["weight"] for a in last.counted) / sum(a.weight for a in last.counted)
    torch.testing.assert_close(before["weight"] + step, after["weight"])


@pytest.mark.parametrize("labels", [None, "[", "[{}]", "twice"])
def test_wrong_labels_are_a_codec_error(labels):
    row = Row(Label("a", 1.0, {}, None, 0), {"w": torch.ones(2)})
    data = write_stack([row, row], RAW, torch.Generator())
    with pytest.raises(CodecError):
        open_stack(data if labels == "twice" else pack(unpack(data), labels and {"labels": labels}), RAW)


def test_a_site_is_not_asked_to_stack(tmp_path, monkeypatch):
    monkeypatch.setattr(
        late_site, "ROUNDS", late_site.ROUNDS | {"versions": 1, "clients_per_task": 2, "keep_latest": False}
    )
    outcome = late_site.go(tmp_path, paint(tmp_path / "i"), broker=late_site.Broker(opens=0), method={"name": "fedavg"})
    assert [entry.accepted for entry in outcome.report.ledger.values()] == [1, 1, 1]
