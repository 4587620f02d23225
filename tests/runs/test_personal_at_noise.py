"""After a private run, a site predicts with a personal model, and keeps all that it has measured."""

import json
import re
from pathlib import Path

import pytest
import torch
import yaml
from click.testing import CliRunner, Result
from PIL import Image

import quorate
from quorate.infra.terminal.formatting import percent
from quorate.learning.linear.own_model import Head, OwnModel
from quorate.learning.linear.personal_model import PersonalModel, adapt_noisy
from quorate.reports.site_news import SiteNews
from quorate.reports.site_results import run_scores
from quorate.schemas.disclosure import Kind
from quorate.use.result_lookup import find_result
from quorate.workers.scoring.alone import Alone
from tests.support import card_data
from tests.support.hospitals import BACKBONE, SITES, Federation, Trouble, federated
from tests.support.objectives import command
from tests.support.product import KeptResults, Outcome, Wanted, model_card, read_adapter, run_folder, unpack
from tests.support.product import quorate as cli
from tests.support.toys import COLOURS, paint

ROUNDS = {"versions": 5}
PLUGIN = ("--plugin", BACKBONE)


def _experiment(**changes: object):
    return federated(ROUNDS, privacy={"epsilon": 8}, **{"evaluate": {"every": 0}} | changes)


def _sites(root: Path, monkeypatch: pytest.MonkeyPatch, per_class: int = 50) -> Federation:
    """Three default sites with three classes each. Commands run beside north's site.yaml."""
    images = paint(root / "images", domains=SITES, per_class=per_class)
    keys = {"policy": {"protection": "noise"}, "classes": sorted(COLOURS)}
    (root / "desk").mkdir()
    own = {"data": {"params": {"root": str(images / "north")}}, "private": str(root / "north"), "plugins": [BACKBONE]}
    (root / "desk" / "site.yaml").write_text(yaml.safe_dump(own | keys))
    monkeypatch.chdir(root / "desk")
    return Federation(root, images, settings=dict.fromkeys(SITES, keys))


def _predicted(model: str, images: Path, *more: str) -> list[dict]:
    return json.loads(command("predict", model, str(images), "--json", *PLUGIN, *more))["images"]


def _row(sites: Federation) -> dict:
    (row,) = run_scores(KeptResults(sites.root / "north"), "r")
    return row


def _card(folder: Path, *more: str) -> str:
    command("export", "r", "--to", str(folder), *PLUGIN, *more)
    return (folder / "README.md").read_text()


@pytest.fixture(scope="module")
def _finished(tmp_path_factory: pytest.TempPathFactory) -> tuple[Federation, Outcome, list]:
    with pytest.MonkeyPatch.context() as patch:
        sites = _sites(tmp_path_factory.mktemp("private"), patch)
        (sites.root / "north").mkdir()
        news = SiteNews(sites.root / "north")
        news.look()
        return sites, sites.run(_experiment(model="tiny")), news.look()


@pytest.fixture
def sites(_finished: tuple, monkeypatch: pytest.MonkeyPatch) -> Federation:
    monkeypatch.chdir(_finished[0].root / "desk")
    return _finished[0]


def test_predict_uses_the_personal_model_and_names_it(sites: Federation) -> None:
    images = sites.images / "north" / "blue"
    default, joint = _predicted("r", images), _predicted("r", images, "--variant", "all")
    assert default == _predicted("r", images, "--owner", "north") != joint
    for more, name in (((), "the personal model of north"), (("--variant", "all"), "the joint model")):
        assert name in CliRunner().invoke(cli, ["predict", "r", str(images), *PLUGIN, *more]).stderr
    first = quorate.load("r", plugins=[BACKBONE]).predict_proba([min(images.iterdir())])
    assert first.max() == pytest.approx(default[0]["top"][0]["probability"], abs=1e-4)


def _served(model: str, *more: str) -> Result:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("uvicorn.Server.run", lambda *_: None)
        return CliRunner().invoke(cli, ["serve", model, "--port", "0", *PLUGIN, *more])


@pytest.mark.parametrize("model", ["r", "r@5", "copy"])
def test_serve_demands_a_choice_of_model(sites: Federation, tmp_path: Path, monkeypatch, model: str) -> None:
    if model == "copy":  # as in a container, which has no site.yaml
        model = find_result(Wanted("r", client="north"), tmp_path).run
        monkeypatch.chdir(tmp_path)
    refused = _served(model)
    assert refused.exception.exit_code == 2 and "serving" not in refused.stdout
    assert "--owner north" in refused.exception.hint and "--variant all" in refused.exception.hint
    for option, value, name in (("--owner", "north", "personal model of north"), ("--variant", "all", "joint model")):
        served = _served(model, option, value)
        assert "serving r" in served.stdout and f"this is the {name}" in served.stderr


def test_serve_needs_no_choice_where_there_is_one_model(sites: Federation, tmp_path: Path) -> None:
    command("export", "r", "--to", str(tmp_path / "joint"), *PLUGIN)
    assert "serving r, version 5" in _served(str(tmp_path / "joint")).stdout
    assert "serving r, version 0" in _served("r@0").stdout


def test_serve_of_the_joint_model_says_that_the_personal_one_has_the_flag(sites: Federation) -> None:
    joint, own = _served("r", "--variant", "all"), _served("r", "--owner", "north")
    assert "flags: unfamiliar" in own.stdout and "flags: none" in joint.stdout
    note = " ".join(joint.stderr.split()).partition("no flag for unfamiliar images")[2]
    assert "personal model" in note and "without privacy" not in note


def test_the_site_flags_images_unlike_its_own(sites: Federation, tmp_path: Path) -> None:
    Image.new("RGB", (8, 8), "white").save(tmp_path / "blank.png")
    assert _predicted("r", tmp_path / "blank.png")[0]["unfamiliar"]
    assert sum(image["unfamiliar"] for image in _predicted("r", sites.images / "north")) <= 45


def test_the_owner_is_told_both_scores(sites: Federation, _finished: tuple) -> None:
    row, told = _row(sites), _finished[2][-1].text
    assert re.findall(r"[\d.]+ %(?! interval)", told) == [
        percent(row[score]) for score in ("joint", "zero_shot", "personal")
    ]
    assert re.search(rf"{percent(row['joint'], '')} +{percent(row['personal'], '')}", command("runs"))


def test_only_the_export_of_a_named_owner_holds_anything_exact(sites: Federation, _finished, tmp_path: Path) -> None:
    central = read_adapter(run_folder.save(_finished[1], _experiment(model="tiny"), tmp_path) / run_folder.ADAPTER)
    command("export", "r", "--to", str(tmp_path / "plain"), *PLUGIN)
    quorate.load("r", plugins=[BACKBONE]).export(tmp_path / "python")
    command("export", "r", "--owner", "north", "--to", str(tmp_path / "own"), *PLUGIN)
    (kept,) = KeptResults(sites.root / "north").read("r", 5).values()
    counts = re.compile(rf"\| {kept.clients['north'].train} \|")
    for folder in (tmp_path / "plain", tmp_path / "python"):
        assert read_adapter(folder / run_folder.ADAPTER).facts == central.facts
        assert not (folder / "flags.pt2").exists()
        assert not any(re.search(r"\d %", (folder / name).read_text()) for name in ("README.md", "config.json"))
        assert not counts.search((folder / "README.md").read_text())
    assert counts.search((tmp_path / "own" / "README.md").read_text())
    assert _predicted(str(tmp_path / "own"), sites.images / "east") == _predicted("r", sites.images / "east")


@pytest.mark.parametrize("more", [(), ("--owner", "north")], ids=["joint", "personal"])
def test_a_card_says_what_left_this_site_and_names_its_level(sites: Federation, tmp_path: Path, more: tuple) -> None:
    card = _card(tmp_path / "export", *more)
    assert "protection: noise at north." in card and "could get from this site:" in card
    assert Kind.CONFIRMED in card and Kind.NAMES not in card and Kind.DIGESTS not in card


def test_without_validation_images_the_test_images_calibrate_and_set_the_flag(tmp_path: Path, monkeypatch) -> None:
    steps, calibrate = [], Alone._calibrated_by_test

    def watched(alone, turn, before):
        steps.append((before, calibrate(alone, turn, before)))
        return steps[-1][1]

    monkeypatch.setattr(Alone, "_calibrated_by_test", watched)
    sites = _sites(tmp_path, monkeypatch)
    sites.run(_experiment(model="tiny", evaluate={"every": 0, "test_share": 0.125}))
    (kept,) = KeptResults(tmp_path / "north").read("r", 5).values()
    assert kept.clients["north"].val == 0
    Image.new("RGB", (8, 8), "white").save(tmp_path / "blank.png")
    assert _predicted("r", tmp_path / "blank.png")[0]["unfamiliar"]
    assert sum(image["unfamiliar"] for image in _predicted("r", sites.images / "north")) <= 45
    card = _card(tmp_path / "own", "--owner", "north")
    assert "are calibrated on its owner's images" in card and "calibration above" not in card
    assert steps
    for before, after in steps:  # the test images choose nothing that changes an answer
        assert after.keys() - before.keys() == {"temperature"} and all(after[name] is before[name] for name in before)
        assert float(after["factor"]) == 0.5


def test_a_small_site_is_told_what_its_model_lacks_and_why(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(Alone, "_calibrated_by_test", lambda alone, turn, personal: personal)  # as without test images
    sites = _sites(tmp_path, monkeypatch, per_class=12)
    sites.run(_experiment(model="tiny", evaluate={"every": 0, "test_share": 0.125}))
    said = CliRunner().invoke(cli, ["predict", "r", str(sites.images / "north" / "blue"), "--verbose", *PLUGIN]).stderr
    assert "that needs 50 training images" in " ".join(said.split()) and "without privacy" not in said
    assert "probabilities are not calibrated" in _card(tmp_path / "own", "--owner", "north")


def test_the_personal_model_never_reaches_the_store(sites: Federation) -> None:
    stored = {name for file in (sites.root / "blobs").rglob("*.safetensors") for name in unpack(file.read_bytes())}
    assert stored == {"weight", "bias"}


def test_a_site_that_was_offline_at_the_end_makes_its_personal_model_later(tmp_path: Path, monkeypatch) -> None:
    sites = _sites(tmp_path, monkeypatch)
    sites.troubles = [Trouble("north", "evaluate", 5)]
    sites.run(_experiment())
    sites.come_back()
    assert KeptResults(tmp_path / "north").predicting_owner("r", 5) == "north"
    assert _row(sites)["personal"] > 0.8


def test_a_site_adapts_fedclip_too_whatever_the_experiment_asks_for(tmp_path: Path, monkeypatch) -> None:
    sites = _sites(tmp_path, monkeypatch)
    sites.run(_experiment(method="fedclip", evaluate={"every": 0, "alone": False, "personal": False}))
    images = sites.images / "north" / "blue"
    assert _predicted("r", images) == _predicted("r", images, "--owner", "north")
    assert _row(sites)["personal"] > 0.8


def test_a_card_names_the_exact_statistics_of_fedclip_only_without_noise() -> None:
    experiments = [{}, {"privacy": {"epsilon": 8, "delta": 1e-5, "unit": "image"}}]
    cards = [model_card.write(card_data.told(card_data.event("started", experiment=made))) for made in experiments]
    assert ["deviation" in card for card in cards] == [True, False]


def test_a_noisy_joint_model_cannot_overrule_a_sure_own_one_but_adds_the_classes_that_the_owner_lacks() -> None:
    y = torch.arange(60) % 2
    own = Head(torch.tensor([[8.0, 0, 0], [0, 8.0, 0], [-8.0, -8.0, -8.0]]), torch.zeros(3))
    seen = 6 * torch.eye(3)[y]  # it has learned from the validation images, and gets all of them right
    model = PersonalModel(torch.nn.Identity(), adapt_noisy(seen, OwnModel(own, own(torch.eye(3)[y])), y, y))
    joint = torch.tensor([[0, 6.0, 0], [0, 0, 6.0]])
    assert model.blend(joint, torch.tensor([[1.0, 0, 0], [0, 0, 1.0]])).argmax(dim=1).tolist() == [0, 2]
