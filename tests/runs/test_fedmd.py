"""FedMD in whole runs."""

from pathlib import Path

import pytest

from quorate.learning.methods.fedmd import KIND
from tests.support.embedded import run
from tests.support.product import Commits, FileBlobs, unpack
from tests.support.small_runs import SYNC, small
from tests.support.toys import paint

ADAPTERS = {"heads": {"adapter": "linear", "clients": ["flat-0", "noisy-0"]}, "gates": {"adapter": "gate"}}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


def test_every_client_keeps_the_adapter_that_it_was_given(images: Path, tmp_path: Path) -> None:
    public = {"name": "folder", "params": {"root": str(images)}}
    method = {"name": "fedmd", "params": {"adapters": ADAPTERS, "images": 20}}
    outcome = run(small(images, method=method, public=public, rounds=SYNC), tmp_path)
    assert outcome.report.status == "finished" and outcome.report.accuracy.mean is not None
    last = Commits("r", FileBlobs(tmp_path / "blobs")).all()[-1]
    kept = {name: unpack(FileBlobs(tmp_path / "blobs").get(ref)) for name, ref in last.private.items()}
    assert {name: int(t[KIND]) for name, t in kept.items()} == {"flat-0": 1, "flat-1": 0, "noisy-0": 1, "noisy-1": 0}
    assert len({frozenset(t) for t in kept.values()}) == 2
    unknown = {"name": "fedmd", "params": {"adapters": {"all": {"clients": ["flat-9"]}}}}
    report = run(small(images, method=unknown, public=public), tmp_path / "unknown").report
    assert report.status == "failed" and "the owner flat-9, which nobody has" in report.reason
