"""FedMD and FedDF with LoRA of two ranks, a head on features, and a head on another backbone, in one run."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.data import packed_images
from quorate.orchestrator.storage.run_folder import find_adapter
from quorate.plugin import Choice
from quorate.use.client_model import adapter_for
from tests.support.late_site import Broker, go
from tests.support.product import Wanted, load, read_journal
from tests.support.toys import COLOURS, TOY, ToyBackbone, paint, setting

PLUGINS = ["tests.support.toys:ToyBackbone", "tests.runs.test_mixed_adapters:Coarse"]
ADAPTERS = {
    "all": {"adapter": "linear"},
    "two": {"adapter": {"name": "lora", "params": {"rank": 2}}, "clients": ["flat-0"]},
    "four": {"adapter": {"name": "lora", "params": {"rank": 4}}, "clients": ["flat-1"]},
    "coarse": {"backbone": {"name": PLUGINS[1], "params": {"seed": 1}}, "clients": ["noisy-0"]},
}
PARAMS: dict[str, dict[str, Any]] = {"fedmd": {"images": 12, "side": 8}, "feddf": {"steps": 2, "teach_batch": 8}}


class Coarse(ToyBackbone):
    """Takes images of another size, and has features of another length."""

    dim = 10

    def preprocess(self, image: Image.Image) -> torch.Tensor:
        return super().preprocess(image)[:, ::2, ::2]

    def _project(self, pixels: torch.Tensor) -> torch.Tensor:
        return 6 * pixels.reshape(12) @ self._weights()[:12]


@pytest.fixture(scope="module", params=PARAMS)
def name(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A finished run of each method, in the current folder."""
    folder, method = tmp_path_factory.mktemp("mine"), request.param
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        images = {"name": "folder", "params": {"root": str(paint(folder / "images"))}}
        partition = {"name": "by_domain", "params": {"clients_per_domain": 2}}
        quorate.run({
            "name": method, "data": {**images, "hold_out": ["striped"], "partition": partition}, "public": images,
            "model": PLUGINS[0], "method": {"name": method, "params": {"adapters": ADAPTERS, **PARAMS[method]}},
            "rounds": {"versions": 4, "in_flight": 4, "quorum": 4, "floor": 1, "clients_per_task": 4},
        }, verbose=False)  # fmt: skip
        yield method


def test_every_client_counts_and_every_version_is_refined(name: str) -> None:
    report = quorate.load(name).details
    assert len(report.ledger) == 4 and all(entry.accepted for entry in report.ledger.values())
    assert [e.facts["reason"] for e in read_journal(Path("runs", name)) if e.event == "refined"] == [""] * 4
    assert all(owner.final is not None for owner in report.accuracy.held_out.values())


@pytest.mark.parametrize(
    ("client", "shape"), [("flat-0", (2, 48)), ("flat-1", (4, 48)), ("noisy-0", (3, 10)), ("noisy-1", (3, 16))]
)
def test_each_client_predicts_with_its_own_adapter_and_backbone(name: str, client: str, shape: tuple[int, int]) -> None:
    adapter = adapter_for(find_adapter(Path("runs", name)), Wanted("", client=client, plugins=()))
    assert shape in [t.shape for t in adapter.tensors.values()]
    assert adapter.facts.backbone.name == PLUGINS[client == "noisy-0"]
    files = [f"images/flat/{colour}/001.png" for colour in sorted(COLOURS)]
    found = quorate.load(name, client=client, plugins=PLUGINS).predict_proba(files)
    assert np.argmax(found, axis=1).tolist() == [0, 1, 2]


def test_another_backbone_must_exist_be_allowed_and_have_the_same_weights_everywhere() -> None:
    mixed = Choice(name="feddf", params={"adapters": ADAPTERS})
    with pytest.raises(ConfigError, match="no models plugin 'tini'"):
        load("quorate.learning.methods", Choice(name="fedmd", params={"adapters": {"all": {"backbone": "tini"}}}))
    with pytest.raises(ConfigError, match="list it under `plugins:`"):
        load("quorate.learning.methods", mixed, allowed=PLUGINS[:1])
    kind = load("quorate.learning.methods", mixed).variant("coarse")
    tensors = kind.build(setting(), "coarse", torch.Generator()).state_dict()
    with pytest.raises(ConfigError, match="adapter coarse here is 111111111111, the run's is 000000000000"):
        kind.restore(replace(setting(), fingerprint="1" * 64), "coarse", tensors)


def test_public_images_arrive_pixel_for_pixel(tmp_path: Path) -> None:
    file = paint(tmp_path, per_class=1) / "noisy/green/000.png"
    with Image.open(file) as image:
        assert torch.equal(packed_images.unpack(packed_images.pack([file], 8), TOY)[0], TOY.preprocess(image))


def test_an_adapter_can_be_named_for_all_clients_of_a_site(tmp_path: Path) -> None:
    adapters = {"all": {}, "gates": {"adapter": "gate", "clients": ["early"]}}
    method = {"name": "feddf", "params": {"adapters": adapters, "distilled": 0}}
    outcome = go(tmp_path, paint(tmp_path / "images"), broker=Broker(opens=0), method=method)
    assert outcome.report.adapters == {"early.flat-0": "gates", "late.noisy-0": "all", "late.striped-0": "all"}
    assert {e.facts["group"] for e in outcome.events if e.event == "closed"} == {"all", "gates"}
