"""How long encoding takes: the estimate beforehand, the line of a run, and the log of a worker."""

from pathlib import Path
from types import SimpleNamespace

import pytest
import structlog
import torch

from quorate.api import checks
from quorate.data.encoding import encoding_progress, features
from quorate.data.encoding.encoding_progress import Progress, Step
from quorate.infra import activity
from quorate.orchestrator.monitoring.progress_display import EncodingCount
from quorate.schemas.activity import Activity
from quorate.schemas.events import DescribedEvent
from quorate.workers.execution.cache_filler import CacheFiller
from quorate.workers.execution.needed_features import Need
from tests.support.product import Features, read_owners
from tests.support.toys import TOY, ToyBackbone, experiment, paint


def expecting(clients: dict[str, int]) -> EncodingCount:
    line = EncodingCount()
    line.expect(DescribedEvent(clients={name: {"train": n - 10, "val": 0, "test": 10} for name, n in clients.items()}))
    return line


def test_cached_images_count_as_done_but_not_for_the_speed() -> None:
    line = expecting({"a": 600, "b": 1000})
    # 1,200 images are left, and 10 take 5 s.
    assert line.after_step(Step(10, 5.0, left=200, cached=390)) == "encoding images: 400 of 1,600, up to 10 min left"
    assert line.after_step(Step(1200, 600.0, left=0)) == "encoding images: 1,600 of 1,600"


def test_each_image_counts_again_for_its_captions() -> None:
    line = EncodingCount(has_captions=True)
    line.expect(DescribedEvent(clients={"a": {"train": 10, "val": 0, "test": 0}}))
    assert line.after_step(Step(10, 5.0, left=0)) == "encoding images and captions: 10 of 20, up to 5 s left"


def test_images_that_were_not_announced_raise_the_total() -> None:
    assert EncodingCount().after_step(Step(4, 2.0, left=20)) == "encoding images: 4 of 24, up to 10 s left"


def test_loading_the_model_does_not_count_as_encoding(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock, steps = SimpleNamespace(now=0.0, monotonic=lambda: clock.now), list[Step]()

    class SlowToLoad(ToyBackbone):
        def load_for_encoding(self) -> None:
            clock.now = max(clock.now, 100)

        def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
            self.load_for_encoding()
            clock.now += len(batch)
            return super().encode_images(batch)

    monkeypatch.setattr(features, "time", clock)
    with encoding_progress.reporting_to(steps.append):
        Features(SlowToLoad(SlowToLoad.Params()), tmp_path).images(sorted(paint(tmp_path, per_class=1).rglob("*.png")))
    assert steps and all(step.seconds == step.encoded for step in steps)


def test_a_worker_logs_done_total_and_time_left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(encoding_progress, "REPORT_EVERY_S", 0)
    monkeypatch.setattr(features, "MAX_CHUNK", 5)
    data = experiment(paint(tmp_path / "images", per_class=3)).data
    assert data is not None
    owners = read_owners(data, seed=0, cache=tmp_path)
    with structlog.testing.capture_logs() as said:
        CacheFiller().fill(Features(TOY, tmp_path), owners, deadline_s=10**6)
    total = sum(len(owner.images) for owner in (owners.clients | owners.held_out).values())
    assert [(line["done"], line["total"]) for line in (said[0], said[-1])] == [(5, total), (total, total)]
    assert said[-1]["left_s"] == 0


def test_heartbeats_describe_the_whole_work_and_not_one_task(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)

    class Slow(ToyBackbone):
        def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
            clock.now += 10 * len(batch)
            return super().encode_images(batch)

    monkeypatch.setattr(features, "time", clock)
    monkeypatch.setattr(features, "MAX_CHUNK", 2)
    data = experiment(paint(tmp_path / "images", per_class=2)).data
    assert data is not None
    owners, slow, filler = (
        read_owners(data, seed=0, cache=tmp_path),
        Features(Slow(ToyBackbone.Params()), tmp_path),
        CacheFiller(),
    )
    needs = [Need(slow, (owner,)) for owner in owners.clients.values()]
    total, done = sum(need.size for need in needs), 0
    while done < total:
        with activity.tracking():
            done += filler.meet(needs, deadline_s=20)  # one chunk
            left_s = 10 * (total - done)
            assert activity.current() == Activity(work="encoding images", percent=100 * done // total, left_s=left_s)


def test_the_time_left_expects_as_many_cached_files_as_since_the_first_new_one() -> None:
    progress = Progress(1000)
    with activity.tracking():
        progress.skip(left=500)
        assert activity.current() == Activity(work="reading features", percent=50)
        progress.begin(left=500)
        assert activity.current() == Activity(work="encoding images", percent=50)
        progress.add(Step(10, 20.0, left=490))
        assert activity.current() == Activity(work="encoding images", percent=51, left_s=2 * 490)
        progress.skip(left=400)
        assert activity.current() == Activity(work="encoding images", percent=60, left_s=4 * 20)


def test_a_finished_count_does_not_stay() -> None:
    with activity.tracking():
        activity.report("listing files")
        list(activity.counting("hashing files", range(70), 70))
        assert activity.current() == Activity(work="listing files")


def test_loading_the_backbone_is_not_reported_as_encoding(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seen, found = [], Features(ToyBackbone(ToyBackbone.Params()), tmp_path)
    monkeypatch.setattr(found.backbone, "load_for_encoding", lambda: seen.append(activity.current()))
    with activity.tracking():
        found.images(sorted(paint(tmp_path / "images", per_class=1).rglob("*.png")))
        assert seen == [Activity(work="loading the backbone")] and activity.current().work == "encoding images"


def test_filling_the_cache_holds_no_more_than_the_features_in_float16(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, held = experiment(paint(tmp_path / "images", per_class=1)).data, list[int]()
    assert data is not None
    monkeypatch.setattr(features, "Encoded", lambda rows, _: held.append(rows.nbytes))
    CacheFiller().fill(Features(TOY, tmp_path), read_owners(data, seed=0, cache=tmp_path), deadline_s=10**6)
    assert held == [9 * TOY.dim * 2]


def test_the_estimate_is_for_the_images_that_are_not_cached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(now=0.0, monotonic=lambda: clock.now)

    class MinutePerImage(ToyBackbone):
        def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
            clock.now += 60 * len(batch)
            return super().encode_images(batch)

    monkeypatch.setattr(checks, "time", clock)
    paths = sorted(paint(tmp_path / "images", domains=["noisy"], per_class=3).rglob("*.png"))[:7]
    slow = Features(MinutePerImage(MinutePerImage.Params()), tmp_path)
    slow.images(paths[:2])
    said = [list(checks.encoding_time(slow, some)) for some in (paths, paths[:2], [tmp_path / "lost.png"])]
    assert said == [
        ["the first run encodes 5 images: about 5 min on this machine"], ["the features of all images are cached"], [],
    ]  # fmt: skip
