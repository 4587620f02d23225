"""Sites in int8, bf16 and fp32 train one model, and that model predicts in each precision."""

import pytest
import torch

import quorate
from quorate.models import _int8
from tests.support.hospitals import Bus, Federation, federated
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.product import device
from tests.support.toys import paint

pytestmark = pytest.mark.skipif(bool(_int8.obstacle({})), reason="int8 needs a processor with AVX2")

MACHINES = {"east": "int8", "north": "bf16", "south": "fp32"}


@pytest.fixture
def use_machine(monkeypatch):
    def use(precision):
        monkeypatch.setattr(device, "has_fast_bf16", lambda _: precision == "bf16")
        monkeypatch.setattr(_int8, "obstacle", lambda _: "" if precision == "int8" else "no kernels")

    return use


@pytest.fixture
def backbone(tmp_path):
    save_with_inner_blocks(tmp_path / "vit")
    return {"name": "open_clip", "params": {"weights": str(tmp_path / "vit"), "precision": "int8"}}


def test_three_sites_with_three_precisions_train_one_model(tmp_path, monkeypatch, use_machine, backbone):
    images, work = paint(tmp_path / "images", domains=MACHINES, per_class=5), Bus._work

    def on_its_machine(bus, site, *task):
        use_machine(MACHINES[site])
        work(bus, site, *task)

    monkeypatch.setattr(Bus, "_work", on_its_machine)
    report = Federation(tmp_path, images).run(federated(model={"backbone": backbone, "inner_blocks": True})).report
    assert (report.status, report.version) == ("finished", 3)
    assert report.trained_on == {"cpu": 3, "cpu with bf16 features": 3, "cpu with int8 features": 3}


def test_a_model_of_one_precision_predicts_in_the_others(tmp_path, monkeypatch, use_machine, backbone):
    monkeypatch.chdir(tmp_path)
    files = sorted(paint(tmp_path / "images", domains=["east"], per_class=5).rglob("*.png"))
    use_machine("int8")
    experiment = {"name": "one", "data": {"params": {"root": "images"}}, "method": "logistic"}
    rounds = {"versions": 3, "in_flight": 1, "quorum": 1, "floor": 1}
    folder = quorate.run(experiment, model={"backbone": backbone}, rounds=rounds, verbose=False).folder
    answers = {}
    for precision in MACHINES.values():
        use_machine(precision)
        answers[precision] = torch.as_tensor(quorate.load(folder).predict_proba(files))
    for precision in ("int8", "bf16"):
        assert 0 < (answers[precision] - answers["fp32"]).abs().max() < 0.1
        assert answers[precision].argmax(dim=1).tolist() == answers["fp32"].argmax(dim=1).tolist()
