"""Four sites with a backbone that encodes before the rounds. South takes minutes for that, and alone has green."""

import shutil
from pathlib import Path

import pytest

from quorate.orchestrator.storage.commits import Commits
from tests.support.four_sites import FOUR, joint
from tests.support.hospitals import Federation, Trouble
from tests.support.toys import ToyBackbone, paint

SLOW_BACKBONE = "tests.support.slow_encoder:SlowToy"
ENCODING_S = 300.0
METHODS = {
    "logistic": {"method": "logistic"},
    "fedclip": {"method": {"name": "fedclip", "params": {"preset": "narrow"}}},
    "lora": {"method": "lora", "rounds": {"versions": 3}},
}


class SlowToy(ToyBackbone):
    is_slow = True


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    root = paint(tmp_path_factory.mktemp("images"), domains=FOUR, per_class=15)
    for site in ("east", "north", "west"):
        shutil.rmtree(root / site / "green")
    return root


def as_written(method: str, /, *, masks: bool, **changes):
    """The experiment as `init` writes it."""
    document = METHODS[method] | {"model": SLOW_BACKBONE, "secure_aggregation": masks or None}
    return joint(**document | changes | {"rounds": document.get("rounds", {}) | changes.get("rounds", {})})


def with_slow_south(root: Path, images: Path, seconds: float = ENCODING_S, **more) -> Federation:
    """South is online, but answers nothing for so many seconds after its first `encode` task."""
    own = {"troubles": [Trouble("south", "encode", seconds=seconds)], "seconds": {"south": 0.0}}
    return Federation(root, images, plugins=(SLOW_BACKBONE,), **own | more)


def commits_of(sites: Federation) -> Commits:
    return Commits("r", sites.runtime().blobs)
