"""What a worker does in a run that starts anew for a late site: it counts versions again."""

from pathlib import Path

import pytest
import torch

from quorate.schemas.experiment import Setting
from tests.support.policies import site_data
from tests.support.product import Data, Description, Site, canonical, digest
from tests.support.toys import TOY, paint
from tests.support.worker_bench import CLASSES, Bench

PLUGINS = ("tests.support.toys:ToyBackbone",)
LOGISTIC, LORA = {"name": "logistic"}, {"name": "lora"}
MASKED = {"method": LOGISTIC, "secure_aggregation": True, "rounds": {"restart": True}}


def at_site(tmp: Path, name: str = "w1", *, per_class: int = 10, policy: object = None, **changes: object) -> Bench:
    if not (images := tmp / "own").exists():
        paint(images, domains=("flat",), per_class=per_class)
    data = Data(params={"root": str(images / "flat")})
    own = site_data(data=data, private=tmp / "private", plugins=PLUGINS, policy=policy)
    return Bench(tmp, name, Site("north", own), **changes)


def tell(bench: Bench, **fields: object) -> None:
    agreed = Setting(experiment=bench.office.asked, classes=CLASSES, fingerprint=TOY.fingerprint, **fields)
    bench.office.setting = bench.office.put(f"setting-{digest(canonical(agreed))}.json", canonical(agreed))


def described(bench: Bench) -> Description:
    answer = bench.do(bench.office.task("describe", "describe"))
    return Description.model_validate_json(bench.office.blobs.get(answer.outputs["description"]))


def task(bench: Bench, model, base: int = 0, kind: str = "train"):
    name = f"{kind}-{base}-{bench.office.setting.sha256[:8]}"
    return bench.office.task(kind, name, ["north"], model=model, base=base, own=True)


def trained(bench: Bench, model, base: int = 0) -> dict[str, torch.Tensor]:
    return bench.update(bench.do(task(bench, model, base)).results[0].update)


@pytest.mark.parametrize(("method", "age"), [(LOGISTIC, 0), (LORA, 0), (LORA, 2)])
def test_after_a_new_start_an_update_is_that_of_a_run_that_has_just_begun(tmp_path, method, age):
    bench = at_site(tmp_path, method=method, augment=("crop",) if method is LORA else ())
    described(bench)  # this records the split
    model = bench.model()
    first = trained(bench, model, age)  # and it leaves private state behind
    tell(bench, first_version=7)
    again = trained(bench, model, 7 + age)
    assert first.keys() == again.keys() and all(first[name].equal(again[name]) for name in first)
    assert any(tensor.any() for tensor in first.values())


def test_the_evaluations_count_from_the_new_start_too(tmp_path):
    bench = at_site(tmp_path, method=LORA, rounds={"versions": 3})
    model = bench.model()
    tell(bench, first_version=4)
    results = [bench.do(task(bench, model, base, "evaluate")).results[0] for base in (4, 5, 6, 7)]
    assert ["zero_shot" in result.metrics for result in results] == [True, False, False, True]
    assert ["probe" in result.comparisons for result in results] == [False, False, True, True]
    assert [bool(result.baselines) for result in results] == [False, False, False, True]
