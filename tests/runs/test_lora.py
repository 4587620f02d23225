"""Runs of the method `lora`: at sites with tasks of an hour, with masks and absences, and from `init` to a model."""

import re

import pytest
import torch
from PIL import Image

import quorate
from quorate.learning.inference._from_bytes import answers_to_pixels
from quorate.learning.linear.frozen_probe import PROBE
from quorate.learning.methods.lora import WEIGHT, FederatedLora
from quorate.models._clip import Clip
from tests.support.embedded import run
from tests.support.four_sites import FOUR, four, images, joint, sites  # noqa: F401
from tests.support.hospitals import BACKBONE, Trouble
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.product import OpenClip, read
from tests.support.small_runs import events
from tests.support.toys import paint

HOUR_S = 3600.0
SHORT = {"versions": 7, "min_updates": 3}


@pytest.fixture
def clients(monkeypatch):
    seen, train = [], FederatedLora.train
    monkeypatch.setattr(FederatedLora, "train", lambda self, client: seen.append(client) or train(self, client))
    return seen


@pytest.mark.parametrize("masks", [False, True])
def test_a_slow_owner_is_in_the_head_and_the_others_go_on(images, tmp_path, clients, masks):  # noqa: F811
    trace = tmp_path / "trace.json"
    trace.write_text('{"east-0": 900, "north-0": 900, "south-0": 900, "west-0": 3600}')
    document = {
        "data": {"params": {"root": str(images)}, "partition": "by_domain"}, "model": BACKBONE, "method": "lora",
        "rounds": SHORT, "secure_aggregation": masks, "evaluate": {"alone": False, "every": 0},
        "simulate": {"latency": {"name": "trace", "params": {"file": str(trace)}}},
    }  # fmt: skip
    outcome = run(read(document, "r", {}), tmp_path)
    counted = [event.facts["counted"] for event in events(outcome.events, "closed")]
    assert counted[:2] == [4, 3] and outcome.report.ledger["west-0"].late
    assert not events(outcome.events, "lost", "rejected", "retried")
    for name in (WEIGHT, PROBE):
        assert len(torch.stack([client.incoming[name] for client in clients if client.base]).unique(dim=0)) == 1
    assert outcome.report.tuning.mean.after == pytest.approx(outcome.report.accuracy.mean)
    assert outcome.report.tuning.mean.before > 0.8 and len(outcome.report.tuning.owners) == 4


def test_sites_have_hours_for_a_task_and_augment_only_in_training(sites, clients):  # noqa: F811
    outcome = sites.run(joint(method="lora", secure_aggregation=True, rounds={"versions": 3}))
    assert outcome.report.status == "finished" and not events(outcome.events, "lost", "retried", "unevaluated")
    assert min(task.deadline_s for task in sites.sent if task.kind == "train") > 5 * HOUR_S
    assert all(client.train.x.augmentation and not client.val.x.augmentation for client in clients)
    assert set(outcome.report.tuning.owners) == set(FOUR)


@pytest.mark.parametrize("masks", [False, True])
def test_a_site_that_misses_round_1_trains_later_and_is_named(sites, masks):  # noqa: F811
    sites.seconds, sites.troubles = dict.fromkeys(FOUR[:3], 50.0), [Trouble("west", "train", seconds=200)]
    report = sites.run(joint(method="lora", secure_aggregation=masks, rounds=SHORT)).report
    assert report.ledger["west"].accepted >= 3
    assert "the gain of tuning may be overstated: round 1 fitted the frozen probe without west" in report.warnings


def test_from_init_to_a_model_that_predicts_through_the_plain_encoder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    files = sorted(paint(tmp_path / "images", domains=("a", "b"), per_class=8).rglob("*.png"))
    written = quorate.init("images", method="lora", backbone="small", verbose=False)
    result = quorate.run(written, rounds={"versions": 3}, verbose=False)
    assert any("for a frozen probe" in said for said in result.verdicts)
    assert result._classifier.facts.doubt.calibrating == 6

    assert "calibrated on the test images" in (result.export("exported") / "README.md").read_text()

    encoded, encode = [], Clip.encode_images
    monkeypatch.setattr(Clip, "encode_images", lambda clip, batch: encoded.append(len(batch)) or encode(clip, batch))
    found, model = torch.from_numpy(result.predict_proba(files)), result.model
    assert sum(encoded) == len(files)
    pixels = torch.stack([model.preprocess(Image.open(file)) for file in files])
    torch.testing.assert_close(found, model(pixels), atol=1e-4, rtol=0)
    served = answers_to_pixels(result._classifier, pixels[:1])[0]
    torch.testing.assert_close(served.probabilities, found[0], atol=1e-4, rtol=0)


def test_on_a_transformer_the_mlps_train_and_the_probe_reads_inner_blocks(images, tmp_path, clients, monkeypatch):  # noqa: F811
    monkeypatch.chdir(tmp_path)
    save_with_inner_blocks(tmp_path / "clip", embed_dim=8)
    document = {
        "data": {"params": {"root": str(images / "east")}}, "method": "lora",
        "model": {"backbone": {"name": "open_clip", "params": {"weights": str(tmp_path / "clip")}}},
        "rounds": {"versions": 2, "max_norm": 1}, "evaluate": {"alone": False},
    }  # fmt: skip
    with monkeypatch.context() as patch:
        patch.setattr(OpenClip, "is_slow", True)
        patch.setattr(OpenClip, "device", torch.device("cpu"))
        checked = quorate.check(document)
    assert any(warning.startswith("without a GPU, method lora takes") for warning in checked.warnings)
    facts = " ".join(checked.facts)
    assert all(words in facts for words in ("of memory", "traffic is", "training takes about", "flip, turn"))
    assert re.search(r"1,000 per second, needs \d+ cores", facts)
    result = quorate.run(document, verbose=False)
    model, setting = clients[-1].incoming, clients[-1].setting
    assert {"mlp" in name for name in model if name.endswith("-up")} == {True}
    assert model[PROBE].shape[1] == 9 + sum(setting.statistics) // 4 > 9 and result.details.tuning.mean.before == 1
    assert len(result.predict(sorted((images / "west").rglob("*.png")))) == 15
