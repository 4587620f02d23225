"""PerAda in whole runs."""

from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest

from quorate import ConfigError
from tests.support.embedded import run
from tests.support.product import Commits, Experiment, FileBlobs, fingerprint, unpack
from tests.support.small_runs import SYNC, events, small
from tests.support.toys import paint


class Unlabelled:
    """Images that are nobody's: whoever asks for anything but their files gets an error."""

    def __init__(self, paths: tuple[Path, ...]) -> None:
        self.paths = paths

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"{name} of public images was read")


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def planned(images: Path, params: dict[str, Any] | None = None, **changes: Any) -> Experiment:
    public = {"name": "folder", "params": {"root": str(images)}}
    distilling = {"adapter": "gate", "teach_batch": 16, "steps": 20}  # linear heads leave nothing to distil
    method = {"name": "perada", "params": {"lr": 0.02, **(params or distilling)}}
    return small(images, **{"method": method, "public": public, **changes})


def test_no_label_of_a_public_image_is_read(images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from quorate.data.datasets.folder import Folder

    class Nobodys(Folder):
        class Params(Folder.Params):
            """As a folder."""

        def images(self, cache: Path) -> Any:
            return Unlabelled(super().images(cache).paths)

    monkeypatch.setattr("tests.support.plugins.Nobodys", Nobodys, raising=False)
    public = {"name": "tests.support.plugins:Nobodys", "params": {"root": str(images)}}
    outcome = run(planned(images, public=public), tmp_path)
    assert all(e.facts["model"] for e in events(outcome.events, "refined"))


def test_with_nothing_distilled_a_run_gives_the_plain_mean_bit_for_bit(images: Path, tmp_path: Path) -> None:
    fedavg = {"name": "fedavg", "params": {"lr": 0.02, "weight": "uniform"}}
    plain = run(small(images, method=fedavg), tmp_path / "plain").report
    ours = run(planned(images, {"distilled": 0}, public=None), tmp_path / "ours")
    assert ours.report.adapter_sha256 == plain.adapter_sha256
    assert not events(ours.events, "refined")


def test_with_nothing_distilled_it_trains_inside_the_image_tower_too(images: Path, tmp_path: Path) -> None:
    params = {"adapter": "lora", "distilled": 0}
    outcome = run(planned(images, params, public=None, rounds={**SYNC, "versions": 1}), tmp_path)
    assert outcome.report.status == "finished" and outcome.report.accuracy.mean is not None


def test_no_personal_adapter_is_in_what_travels_and_it_stays_while_its_owner_rests(
    images: Path, tmp_path: Path
) -> None:
    run(planned(images, rounds={**SYNC, "versions": 6, "in_flight": 2, "quorum": 2, "floor": 2}), tmp_path)
    blobs = FileBlobs(tmp_path / "blobs")
    made = Commits("r", blobs).all()
    rested = 0
    for before, after in pairwise(made):
        resting = set(before.private) - {a.client for a in after.counted}
        rested += len(resting)
        assert all(after.private[c] == before.private[c] for c in resting)
    assert rested > 0
    own = [fingerprint(unpack(blobs.get(ref))) for ref in made[-1].private.values()]
    models = [fingerprint(unpack(blobs.read(key, limit=10**6))) for key in blobs.keys("runs/r/models/")]
    assert len(set(own)) == 4 and set(own).isdisjoint(models)


def test_it_is_refused_without_public_images_in_one_sentence(images: Path, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="set `public` to a data set"):
        run(planned(images, public=None), tmp_path)
