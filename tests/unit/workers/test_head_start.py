"""A site encodes between its description and its next task."""

import threading
from pathlib import Path

import pytest

from quorate.infra import activity
from quorate.schemas.experiment import Setting
from quorate.schemas.withdrawals import MARKS, state_line, states_id
from quorate.workers.execution import idle_gpu, targets
from tests.support.policies import site_data
from tests.support.product import Approvals, Data, Features, Site, canonical
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.toys import paint, table
from tests.support.up_process import eventually
from tests.support.worker_bench import Bench

PER_CLASS, IMAGES = 50, 150


class Encoder:
    """Counts the encoded images, and calls `after_chunk` in the encoding thread."""

    def __init__(self, monkeypatch):
        self.images, self.after_chunk, encode = 0, lambda: None, Features._encode

        def counted(features, chunk, **options):
            self.images += len(chunk.fresh)
            found = encode(features, chunk, **options)
            self.after_chunk()
            return found

        monkeypatch.setattr(Features, "_encode", counted)


@pytest.fixture
def encoder(monkeypatch):
    return Encoder(monkeypatch)


def site_bench(tmp: Path, state: str = "running", data=None, objective="single_label", **settings) -> Bench:
    """A site and a run that has not agreed on its classes."""
    data = data or Data(params={"root": paint(tmp / "own", domains=["east"], per_class=PER_CLASS) / "east"})
    site = Site("east", site_data(data=data, private=tmp / "private", plugins=(SLOW_BACKBONE,), **settings))
    bench = Bench(tmp, site=site, sites=["east"], model=SLOW_BACKBONE, objective=objective, method={"name": "fedavg"})
    draft = bench.office.put("draft.json", canonical(Setting(experiment=bench.office.asked)))
    bench.agreed, bench.office.setting = bench.office.setting, draft
    tell(bench, state)
    return bench


def tell(bench: Bench, state: str) -> None:
    notes = {(MARKS, states_id("east")): state_line("toy", state)} if state else {}
    bench.worker.state.notes = lambda run, ids: {id: notes[run, id] for id in ids if (run, id) in notes}


def describe_and_rest(bench: Bench) -> None:
    bench.say(bench.office.task("describe", "describe"))
    if bench.worker.head_start:
        bench.worker.head_start.thread.join()


def encode(bench: Bench, name: str) -> int:
    bench.office.setting = bench.agreed
    return bench.do(bench.office.task("encode", name)).encodes


def test_a_site_encodes_before_the_run_asks_and_reports_each_image_once(tmp_path, encoder):
    bench = site_bench(tmp_path)
    describe_and_rest(bench)
    assert encoder.images == IMAGES
    assert [encode(bench, "first"), encode(bench, "second"), encoder.images] == [IMAGES, 0, IMAGES]


@pytest.mark.parametrize("state", ["failed", "cancelled", ""], ids=["failed", "cancelled", "older coordinator"])
def test_a_site_encodes_nothing_unless_it_is_told_that_the_run_goes_on(tmp_path, encoder, state):
    describe_and_rest(site_bench(tmp_path, state))
    assert encoder.images == 0


@pytest.mark.parametrize("policy", [{"methods": ["ridge"]}, {"approve": True}], ids=str)
def test_the_policy_and_the_approval_come_first(tmp_path, encoder, policy):
    bench = site_bench(tmp_path, policy=policy)
    assert bench.fail(bench.office.task("describe", "describe")).refused
    assert bench.worker.head_start is None and encoder.images == 0


def test_a_run_that_fails_stops_the_encoding_after_the_chunk_under_way(tmp_path, encoder):
    bench, counts = site_bench(tmp_path), []
    encoder.after_chunk = lambda: (counts.append(encoder.images), tell(bench, "failed"))
    describe_and_rest(bench)
    assert counts == [encoder.images] and encoder.images < IMAGES


@pytest.mark.parametrize("decision", [Approvals.refuse, Approvals.revoke])
def test_an_owner_who_takes_the_approval_back_stops_the_encoding(tmp_path, encoder, decision):
    bench, approvals = site_bench(tmp_path, policy={"approve": True}), Approvals(tmp_path / "private")
    bench.fail(bench.office.task("describe", "pending"))
    (asked,) = approvals.requests()
    approvals.approve(asked)
    encoder.after_chunk = lambda: decision(approvals, asked)
    describe_and_rest(bench)
    assert 0 < encoder.images < IMAGES


def test_a_run_that_fails_stops_the_encoding_of_captions_too(tmp_path, monkeypatch):
    file = table(paint(tmp_path / "captioned", per_class=10), caption=lambda number: f"picture {number}")
    data = Data(name="csv", params={"file": str(file), "columns": {"caption": "caption"}})
    bench, chunks, encode_texts = site_bench(tmp_path, data=data, objective="captions"), [], targets._encode

    def fail_the_run(captions, features):
        chunks.append(captions)
        tell(bench, "failed")
        return encode_texts(captions, features)

    monkeypatch.setattr(targets, "CHUNK", 8)
    monkeypatch.setattr(targets, "_encode", fail_the_run)
    describe_and_rest(bench)
    assert len(chunks) == 1


def test_a_gpu_is_released_only_after_the_head_start(monkeypatch):
    happened, looks = [], iter([True, True, False])
    monkeypatch.setattr(idle_gpu, "BATCHES_S", 0)
    monkeypatch.setattr(idle_gpu, "WEIGHTS_S", 0)
    monkeypatch.setattr(idle_gpu.IdleGpu, "_empty_cache", lambda _: None)
    idle_gpu.IdleGpu(None, lambda: happened.append(next(looks, "over")), lambda: next(looks))._thread.join()
    assert happened == ["over"]


def test_the_next_task_waits_only_for_the_chunk_under_way(tmp_path, encoder):
    bench, started, shown, has_chunk = site_bench(tmp_path), [], [], threading.Event()

    def hold() -> None:
        has_chunk.set()
        eventually(lambda: bool(started) and started[0]._is_ended, "the next task has come")
        shown.append(activity.current().work)

    encoder.after_chunk = hold
    bench.do(bench.office.task("describe", "describe"))
    started.append(bench.worker.head_start)
    assert has_chunk.wait(60)
    first_chunk, bench.office.setting = encoder.images, bench.agreed
    assert bench.do(bench.office.task("init", "init")).encodes == first_chunk == encoder.images < IMAGES
    assert shown == ["encoding images"]
    assert encode(bench, "rest") == IMAGES - first_chunk


def test_an_unreadable_image_is_reported_by_the_task_that_needs_it(tmp_path, encoder):
    bench = site_bench(tmp_path)
    encoder.after_chunk = lambda: [file.write_bytes(b"broken") for file in (tmp_path / "own").glob("*/*/*")]
    describe_and_rest(bench)
    bench.office.setting = bench.agreed
    assert bench.fail(bench.office.task("encode", "first")).code == "client"
