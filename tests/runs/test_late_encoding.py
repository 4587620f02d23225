"""A site that was not there before the first round encodes for longer than a task may take."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.data.encoding import features
from quorate.data.encoding.encoding_progress import Step, reporting_to
from quorate.orchestrator.engine.core.site_status import ABSENT_S
from quorate.orchestrator.engine.effects import encoding
from quorate.schemas.errors import StillEncoding
from quorate.workers.execution import cache_filler
from tests.support.hospitals import BACKBONE, Federation, Trouble, joint_only, painted
from tests.support.policies import site_data
from tests.support.product import Data, Site
from tests.support.small_runs import events
from tests.support.toys import TOY, ToyBackbone
from tests.support.worker_bench import Bench


@pytest.fixture
def images(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """15 images for each site, in chunks of four."""
    monkeypatch.setattr(ToyBackbone, "is_slow", True, raising=False)
    monkeypatch.setattr(features, "MAX_CHUNK", 4)
    return painted(tmp_path / "images")


def hurry(monkeypatch: pytest.MonkeyPatch) -> None:
    """Give each task time for one chunk."""
    monkeypatch.setattr(cache_filler, "LATE_SHARE", 0)
    monkeypatch.setattr(cache_filler, "LAST_SHARE", 0)


def test_a_task_goes_on_encoding_if_the_rest_fits_into_its_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cache_filler, "time", SimpleNamespace(monotonic=lambda: 41.0))
    cache_filler.within_deadline(0.0, 60.0)(Step(encoded=41, seconds=41.0, left=12))  # ends after 53 of 54 s
    with pytest.raises(StillEncoding, match="14 left"):
        cache_filler.within_deadline(0.0, 60.0)(Step(encoded=41, seconds=41.0, left=14))


def test_a_site_without_a_working_cache_does_not_begin_again_and_again(
    images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    hurry(monkeypatch)
    (tmp_path / "cache").mkdir()
    (tmp_path / "cache" / "features").write_text("in the way")
    made = joint_only({"versions": 1}).model_copy(update={"pause_s": 100})
    outcome = Federation(tmp_path, images).run(made)
    assert outcome.report.status == "finished" and not events(outcome.events, "paused", "postponed", "lost")


def test_a_round_waits_for_a_site_that_still_encodes(
    images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(encoding, "encodes_first", lambda _: False)  # as with workers that do not know such tasks
    made = joint_only({"versions": 1, "retries": 0})
    expected = Federation(tmp_path / "in-time", images).run(made).report
    hurry(monkeypatch)
    outcome = Federation(tmp_path / "slow", images).run(made)
    assert (outcome.report.status, outcome.report.adapter_sha256) == ("finished", expected.adapter_sha256)
    assert "still encoding images: 11 left, up to 1 min" in events(outcome.events, "postponed")[0].facts["reason"]
    assert not events(outcome.events, "paused", "retried", "lost", "rejected")


def test_a_late_site_joins_when_it_has_encoded_its_images(
    images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = joint_only({"versions": 2, "quorum": 2, "floor": 2})
    Federation(tmp_path, images).run(made.model_copy(update={"sites": ("east", "north")}))  # fills their cache
    (tmp_path / "again").mkdir()
    (tmp_path / "cache").rename(tmp_path / "again" / "cache")
    hurry(monkeypatch)
    away = [Trouble("south", "describe", seconds=2 * ABSENT_S), Trouble("east", "train", seconds=200)]
    sites = Federation(tmp_path / "again", images, away)
    outcome = sites.run(made)
    south = [task.kind for site, task in sites.done if site == "south"]
    assert south[:5] == ["describe"] * 5 and "describe" not in south[5:]  # the task from the start, then four chunks
    assert outcome.report.ledger["south"].asked == outcome.report.ledger["south"].accepted > 0


def test_a_cache_that_failed_once_keeps_features_again(images: Path, tmp_path: Path) -> None:
    (tmp_path / "features").write_text("in the way")
    toy, paths, steps = features.Features(TOY, tmp_path), sorted(images.rglob("*.png"))[:4], list[Step]()
    with reporting_to(steps.append):
        toy.images(paths)
        (tmp_path / "features").unlink()
        toy.images(paths)
    assert [step.is_kept for step in steps] == [False, True]


def test_without_a_working_cache_nothing_is_encoded_in_advance(images: Path, tmp_path: Path) -> None:
    data = site_data(
        data=Data(params={"root": str(images / "east")}), private=tmp_path / "private", plugins=(BACKBONE,)
    )
    bench, steps = Bench(tmp_path, site=Site("elsewhere", data)), list[Step]()
    (tmp_path / "w1" / "cache").mkdir()
    (tmp_path / "w1" / "cache" / "features").write_text("in the way")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(cache_filler, "log_if_due", lambda step, *_: steps.append(step))
        bench.do(bench.office.task("describe", "late"))
        assert not steps
    assert bench.do(bench.office.task("encode", "early")).encodes == 0  # so the run asks no more
