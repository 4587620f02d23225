"""Valid tasks in an odd order, or with odd settings, teach a coordinator nothing that it has not paid for."""

import json
from itertools import count
from pathlib import Path
from unittest.mock import patch

import pytest
from celery.exceptions import SoftTimeLimitExceeded
from PIL import Image

from quorate.infra.state_store.stream import START
from quorate.protection.accounting import least_noise
from quorate.schemas.experiment import Setting, SiteData
from quorate.schemas.privacy import Instructions
from quorate.schemas.splits import EarlierRun
from tests.support.product import BlobRef, Data, Ledger, Policy, Site, canonical, pack, unpack
from tests.support.toys import TOY, experiment, paint
from tests.support.worker_bench import CLASSES, Bench

BACKBONE = "tests.support.toys:ToyBackbone"
PLAIN = {"backbone": {"name": BACKBONE}, "standardise": False}


class Probe:
    """A default site, and a coordinator that writes its tasks by hand. Each run has one round."""

    def __init__(self, root: Path, per_class: int = 10, has_rare_image: bool = False) -> None:
        images = paint(root / "own", domains=("flat",), per_class=per_class)
        if has_rare_image:
            (images / "flat" / "rare").mkdir()
            Image.new("RGB", (8, 8), (1, 2, 53)).save(images / "flat" / "rare" / "one.png")
        data = Data(params={"root": str(images)})
        self.site = SiteData(data=data, private=root / "private", plugins=(BACKBONE,), classes=(*CLASSES, "rare"))
        self.bench, self.run, self.numbers = Bench(root, "w", Site("north", self.site)), "toy", count()

    def begin(self, epsilon: float, classes: tuple = CLASSES, earlier: EarlierRun | None = None, **keys) -> dict:
        """Describe, and then agree on the classes. Returns the answer to the first."""
        asked = {"method": {"name": "clipped_logistic"}, "rounds": {"versions": 1}, "evaluate": {"noisy_scores": True}}
        made = experiment(privacy={"epsilon": epsilon, "participations": 1}, **asked | keys)
        self.noise = least_noise(epsilon, 1e-5) * 1.0001
        self._set(Setting(experiment=made, classes=classes, earlier=earlier))
        answer = self.ask("describe")
        self._set(Setting(experiment=made, classes=classes, earlier=earlier, fingerprint=TOY.fingerprint))
        return answer

    def model(self) -> BlobRef:
        office = self.bench.office
        state = unpack(office.blobs.get(BlobRef(**self.ask("init")["outputs"]["state"])))
        return office.put(f"model-{next(self.numbers)}", pack({k.removeprefix("all/"): t for k, t in state.items()}))

    def ask(self, kind: str, model: BlobRef | None = None, base: int = 0, **of_slot) -> dict:
        owners = ["north"] if model else []
        task = self.bench.office.task(kind, f"t{next(self.numbers)}", owners, model=model, base=base, own=True)
        changes = {"run": self.run, "clients": tuple(slot.model_copy(update=of_slot) for slot in task.clients)}
        changes["protection"] = Instructions(noise_multiplier=self.noise) if kind == "train" else None
        self.bench.worker.handle(task.model_copy(update=changes).model_dump_json())
        return json.loads(self.bench.stream.read(self.run, START, 0)[-1].body)

    def scores(self, model: BlobRef) -> dict | None:
        self.ask("train", model)
        return self.ask("evaluate", model, base=1)["results"][0].get("noisy_counts")

    def spent(self) -> float:
        return Ledger(self.site.private).spending().exact(1e-5)

    def _set(self, setting: Setting) -> None:
        self.bench.office.setting = self.bench.office.put(f"setting-{next(self.numbers)}", canonical(setting))


@pytest.mark.parametrize("has_rare_image", [False, True])
@pytest.mark.parametrize("later", [{"classes": (*CLASSES, "rare")}, {"evaluate": {"test_share": 0.5}}])
def test_a_run_that_chooses_other_images_is_refused_whatever_the_site_has(later, has_rare_image, tmp_path) -> None:
    probe = Probe(tmp_path, has_rare_image=has_rare_image)
    probe.begin(1)
    first = probe.model()
    assert probe.scores(first)
    probe.begin(1, **later)
    model = probe.model() if "classes" in later else first
    assert "other classes or settings" in probe.ask("train", model)["message"]
    assert probe.spent() <= 1


def test_a_right_guess_of_the_number_of_images_changes_no_score(tmp_path: Path) -> None:
    probe = Probe(tmp_path, per_class=100)
    probe.begin(8, earlier=EarlierRun(run="unknown", seed=0, images_in_folds=300))
    assert sum(probe.scores(probe.model())["outcomes"]) > 25  # about 60


@pytest.mark.parametrize("keys", [{}, {"method": {"name": "fedavg"}, "model": PLAIN}], ids=["one sum", "noisy steps"])
def test_a_failure_after_the_noise_costs_as_much_as_an_update(keys: dict, tmp_path: Path) -> None:
    probe = Probe(tmp_path)
    probe.begin(8, **keys)
    assert probe.ask("train", probe.model(), outputs={})["code"] == "client"
    assert probe.spent() == pytest.approx(8, abs=0.01)


@pytest.mark.parametrize("keys", [{}, {"method": {"name": "fedavg"}, "model": PLAIN}], ids=["one sum", "noisy steps"])
def test_failures_before_and_after_an_update_cost_nothing_more(keys: dict, tmp_path: Path) -> None:
    probe = Probe(tmp_path)
    probe.begin(8, **keys)
    model = probe.model()
    answers = [probe.ask("train", model, **slot) for slot in ({"outputs": {}}, {}, {"outputs": {}})]
    assert ["results" in answer for answer in answers] == [False, True, False]
    assert probe.spent() == pytest.approx(8, abs=0.01)


def test_steps_that_take_too_long_cost_nothing_and_may_be_taken_again(tmp_path: Path) -> None:
    probe = Probe(tmp_path)
    probe.begin(8, method={"name": "fedavg"}, model=PLAIN)
    model = probe.model()
    with patch("quorate.learning.local.local_update", side_effect=SoftTimeLimitExceeded):
        assert probe.ask("train", model)["cause"] == "deadline"
    assert probe.spent() == 0
    assert probe.ask("train", model)["results"]


def test_steps_that_fail_are_not_taken_again_for_free(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = []
    monkeypatch.setattr("quorate.learning.local.local_update", lambda *given: calls.append(given) or 1 / 0)
    probe = Probe(tmp_path)
    probe.begin(8, method={"name": "fedavg"}, model=PLAIN)
    model = probe.model()
    assert [bool(probe.ask("train", model).get("refused")) for _ in range(2)] == [False, True]
    assert len(calls) == 1
    assert probe.spent() == pytest.approx(8, abs=0.01)


@pytest.mark.parametrize(("method", "has_scores"), [("perada", False), ("pfedmac", True)])
def test_no_score_leaves_of_a_personal_model_without_noise(method: str, has_scores: bool, tmp_path: Path) -> None:
    params = {"distilled": 0} if method == "perada" else {"outer_steps": 1}
    probe = Probe(tmp_path)
    probe.begin(8, method={"name": method, "params": params}, model=PLAIN)
    assert bool(probe.scores(probe.model())) == has_scores


def test_an_earlier_policy_may_spell_out_its_defaults() -> None:
    assert Policy(masks=True, unit="image", accounting="sum") == Policy(masks=True)
