"""A preview is what sites will do: its noise, its cost on a central test, and who takes part."""

import json
import shutil
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner
from PIL import Image

import quorate
from quorate.api import site_checks
from quorate.api.findings import Findings
from quorate.data.splitting.central_images import without_owned_tests
from quorate.data.splitting.run_split import Splitter
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.sites.status import SiteStatus
from quorate.orchestrator.service.spool import Service
from quorate.schemas.from_events._image_sets import digests
from quorate.schemas.scores.central_test import CENTRAL_TEST
from tests.support.hospitals import BACKBONE, SITES, federated
from tests.support.objectives import command
from tests.support.product import Data, Spool, read, read_images
from tests.support.product import quorate as cli
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import paint
from tests.support.videos import film

QUICK = {"model": {"backbone": BACKBONE}, "rounds": {"versions": 2}, "evaluate": JOINT_ONLY}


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


def test_runs_with_and_without_noise_have_the_same_data():
    data = Data(params={"root": str(paint(Path("images")))})
    images = read_images(data, Path("cache"))
    splitters = (Splitter(data, 0, independent=has_noise) for has_noise in (False, True))
    exact, noisy = (digests(own.decide(own.with_copies(images, Path("cache")))[0]) for own in splitters)
    assert exact["images"] == noisy["images"]


def saved_again(file, target):
    Image.open(file).save(target, compress_level=0)


def of_the_same_patient(file, target):
    Image.open(file).point(lambda level: level // 2).rotate(45).save(target)


@pytest.mark.parametrize(
    ("relate", "params"),
    [(shutil.copy, {}), (saved_again, {}), (of_the_same_patient, {"roles": {"group": ["name:1"]}})],
)
def test_compare_gives_the_cost_of_noise_on_a_central_test_with_images_of_the_owners(relate, params):
    paint(Path("images"), domains=("north", "west"), per_class=16)
    shutil.move("images/west", "central")
    own = sorted(Path("central").glob("*/*"))
    for file in own:
        file.rename(file.with_stem(f"9{file.stem}"))
    shutil.move("images/north", "north")
    shutil.copytree("north", "images", dirs_exist_ok=True)
    for file in sorted(Path("images").glob("*/*"))[::2]:
        relate(file, Path("central", file.parent.name, file.name))
    data = with_central(**params).model_dump(mode="json") | {"partition": {"name": "iid", "params": {"clients": 3}}}
    values = {"name": "r", "data": data, "method": "logistic"} | QUICK
    exact = quorate.run(values, name="exact", verbose=False)
    noisy = quorate.run(values, name="noisy", verbose=False, privacy={"epsilon": 8})
    assert exact.test.images == noisy.test.images == len(own)
    assert all(any("leaves out 24 " in text for text in run.details.warnings) for run in (exact, noisy))
    (difference,) = json.loads(command("compare", "exact", "noisy", "--json"))["differences"]
    assert difference["estimates"]["central_test"]["mean"] == pytest.approx(noisy.test.value - exact.test.value)


@pytest.fixture
def four_sites(monkeypatch):
    """Returns a function that gives west a state."""
    monkeypatch.setenv("QUORATE_KEYS", "keys")
    KeyFolder(Path("keys")).init()

    def give(state):
        known = [*(SiteStatus(name, "site", 1, "online") for name in SITES), SiteStatus("west", "site", 1, state)]
        known.append(SiteStatus("vault", "key-holder", 1, "online"))
        monkeypatch.setattr(site_checks, "site_statuses", lambda *_: known)

    return give


@pytest.mark.parametrize(("state", "count"), [("online", 1), ("waiting", 1), ("offline", 0), ("invited", 0)])
def test_a_connected_site_that_the_run_leaves_out_is_named_however_full_the_screen_is(four_sites, state, count):
    four_sites(state)
    findings = Findings(quiet=True)
    site_checks.check_sites(federated(), findings)
    assert len(findings.warnings) == count and findings.urgent == set(findings.warnings)
    assert all("west" in text and "`sites`" in text and "vault" not in text for text in findings.warnings)


def test_check_and_submit_name_it(four_sites):
    four_sites("online")
    Path("joint.yaml").write_text(yaml.safe_dump({"name": "joint", "sites": list(SITES), "method": "logistic"} | QUICK))
    with Spool().as_service(Service(bus="redis", max_runs=1)):
        for verb in ("check", "submit"):
            done = CliRunner().invoke(cli, [verb, "joint.yaml"])
            assert done.exit_code == 0, done.output
            assert any("warning" in line and "west" in line for line in done.output.splitlines())
