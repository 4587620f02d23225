"""A site that was not there before the first round encodes for longer than a task may take."""

from pathlib import Path

import pytest

from quorate.orchestrator.engine.startup_tasks import ABSENT_S
from quorate.workers.data import features
from quorate.workers.execution import cache_filler
from tests.support.hospitals import Federation, Trouble, federated, painted
from tests.support.small_runs import events
from tests.support.toys import ToyBackbone


@pytest.fixture
def images(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """15 images for each site, in chunks of four. With a LATE_SHARE of 0, a task has time for one chunk."""
    monkeypatch.setattr(ToyBackbone, "is_slow", True, raising=False)
    monkeypatch.setattr(features, "MAX_CHUNK", 4)
    return painted(tmp_path / "images")


def test_a_run_pauses_for_a_site_that_still_encodes(
    images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = federated({"versions": 1, "retries": 0})
    expected = Federation(tmp_path / "in-time", images).run(made).report
    monkeypatch.setattr(cache_filler, "LATE_SHARE", 0)
    outcome = Federation(tmp_path / "slow", images).run(made)
    assert (outcome.report.status, outcome.report.adapter_sha256) == ("finished", expected.adapter_sha256)
    assert "(still encoding images: 7 left, up to 1 min)" in events(outcome.events, "paused")[0].facts["reason"]
    assert not events(outcome.events, "retried", "lost", "rejected")


def test_a_late_site_joins_when_it_has_encoded_its_images(
    images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = federated({"versions": 2, "quorum": 2, "floor": 2})
    Federation(tmp_path, images).run(made.model_copy(update={"sites": ("east", "north")}))  # fills their cache
    (tmp_path / "again").mkdir()
    (tmp_path / "cache").rename(tmp_path / "again" / "cache")
    monkeypatch.setattr(cache_filler, "LATE_SHARE", 0)
    away = [Trouble("south", "describe", seconds=2 * ABSENT_S), Trouble("east", "train", seconds=200)]
    sites = Federation(tmp_path / "again", images, away)
    outcome = sites.run(made)
    south = [task.kind for site, task in sites.done if site == "south"]
    assert south[:5] == ["describe"] * 5 and "describe" not in south[5:]  # the task from the start, then four chunks
    assert outcome.report.ledger["south"].asked == outcome.report.ledger["south"].accepted > 0
