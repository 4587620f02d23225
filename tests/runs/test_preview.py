"""A preview is what sites will do: its noise, its cost on a central test, and who takes part."""

import shutil
from pathlib import Path

import pytest
import yaml

import quorate
from quorate.api.functions import read
from quorate.data.splitting.central_images import without_owned_tests
from quorate.data.splitting.owners import read_images
from quorate.data.splitting.run_split import Splitter
from quorate.schemas.experiment import Data
from quorate.schemas.scores.central_test import CENTRAL_TEST
from tests.support.hospitals import BACKBONE, SITES
from tests.support.objectives import command
from tests.support.toys import paint
from tests.support.videos import film

slow = pytest.mark.slow
QUICK = {"model": {"backbone": BACKBONE}, "rounds": {"versions": 2}, "evaluate": {"every": 0}}


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def test_init_writes_the_protection_of_default_sites_and_offers_shared_noise():
    paint(Path("images"), domains=SITES)
    assert "full noise" in command("init", "images", "--backbone", "tiny", "--epsilon", "8")
    text = Path("images.yaml").read_text()
    preview = read(yaml.safe_load(text), "r", {})
    real = read({"sites": SITES, "model": "tiny", "method": "logistic", "privacy": {"epsilon": 8}}, "r", {})
    assert (preview.secure_aggregation, preview.privacy, preview.method) == (None, real.privacy, real.method)
    assert read(yaml.safe_load(text.replace("# secure_aggregation", "secure_aggregation")), "r", {}).secure_aggregation


@slow
@pytest.mark.parametrize(("asked", "said"), [({}, "the full noise"), ({"secure_aggregation": True}, "a share of")])
def test_train_shares_the_noise_only_if_asked_and_says_which(asked, said, capsys):
    images = paint(Path("images"), domains=SITES)
    owners = {name: [(str(file), file.parent.name) for file in (images / name).glob("*/*")] for name in SITES}
    result = quorate.train(owners, epsilon=8, **QUICK, **asked)
    recorded = yaml.safe_load((result.folder / "experiment.yaml").read_text())
    assert bool(recorded.get("secure_aggregation")) == bool(asked)
    assert said in capsys.readouterr().err


def central_files(data, **split):
    images = read_images(data, Path("cache"))
    splitter = Splitter(data, **split)
    owners = splitter.first_owners(splitter.with_copies(images, Path("cache")))
    central = without_owned_tests(owners, images, Path("cache")).held_out[CENTRAL_TEST]
    return {central.images.paths[i].absolute() for i in central.parts.test}


def with_central(**params):
    return Data(params={"root": "images", **params}, test={"name": "folder", "params": {"root": "central", **params}})


def test_a_central_test_loses_the_same_frames_with_every_seed_and_with_noise(tmp_path):
    film(tmp_path / "images", range(16), frames=range(4))
    scenes = film(tmp_path / "central", [*range(16), *range(40, 50)], frames=[4])
    first, *others = (central_files(with_central(), seed=n, independent=own) for n in (0, 1) for own in (False, True))
    assert others == [first] * 3
    assert len(first) >= 8 and {scenes[file] for file in first} <= set(range(40, 50))


def test_a_central_test_keeps_the_images_that_the_owners_only_test_on(tmp_path):
    film(tmp_path / "images/train", range(16), frames=[0])
    film(tmp_path / "images/test", range(16, 24), frames=[0])
    shutil.copytree("images/test", "central")
    assert len(central_files(with_central(), seed=0, independent=True)) == 8
