"""Four sites of different sizes, and a method whose versions a test can compute."""

import pytest
import torch

from quorate.api.functions import read
from quorate.learning.method import Method, Update
from quorate.learning.readout import Cosine
from quorate.schemas.base import Frozen
from tests.support.hospitals import BACKBONE, JOINT_ONLY, SITES, Federation
from tests.support.toys import paint

FOUR = (*SITES, "west")
GOALS = {"east": 0.0, "north": 1.0, "south": 5.0, "west": 2.0}
IMAGES = {"east": 9, "north": 9, "south": 18, "west": 9}
"""For training."""
HALFWAY = "tests.support.four_sites:Halfway"
NARROW = {"name": "fedclip", "params": {"preset": "narrow", "epochs": 1}}


class Halfway(Method):
    """The model is one number, and each owner moves it halfway to a goal of its own."""

    class Params(Frozen):
        pass

    def build(self, setting, group, generator):
        model = Cosine(setting.texts, setting.scale)
        model.register_buffer("x", torch.zeros(1))
        return model

    def train(self, client):
        return Update({"x": (GOALS[client.name] - client.incoming["x"]) / 2}, weight=float(len(client.train)))


def joint(**changes):
    document = {"sites": FOUR, "model": BACKBONE, "method": HALFWAY, "use_all_labels": False}
    return read(document | {"evaluate": JOINT_ONLY | {"every": 0}} | changes, "r", {})


def four(root, images, **more):
    return Federation(root, images, plugins=(HALFWAY,), **more)


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    root = paint(tmp_path_factory.mktemp("images"), domains=("east", "north", "west"), per_class=5)
    return paint(root, domains=("south",), per_class=10)


@pytest.fixture
def sites(images, tmp_path):
    return four(tmp_path, images)
