"""What a worker does in a run that starts anew for a late site: it counts versions again, and first uses a half."""

import shutil
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import torch
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from PIL import Image

from quorate.data.image_contents import short_hash
from quorate.data.images import Images
from quorate.data.splitting.owners import Owner
from quorate.data.train_test_split import Parts
from quorate.learning.linear.moments import COUNTS
from quorate.learning.methods.logistic import Logistic
from quorate.learning.methods.lora import FederatedLora
from quorate.learning.privacy.share import REPLACES, STAMP, stamp
from quorate.schemas.base import canonical, digest
from quorate.schemas.experiment import Data, Setting, SiteData
from quorate.schemas.messages import Description
from quorate.schemas.privacy import Protection
from quorate.schemas.splits import FOLDS
from quorate.workers.execution.halves import LEAST_PATIENTS, Halves
from quorate.workers.execution.private_state import PrivateFiles
from quorate.workers.execution.site import Site
from tests.support.toys import TOY, paint
from tests.support.worker_bench import CLASSES, Bench

PLUGINS = ("tests.support.toys:ToyBackbone",)
LOGISTIC, LORA = {"name": "logistic"}, {"name": "lora"}
MASKED = {"method": LOGISTIC, "secure_aggregation": True, "rounds": {"restart": True}}
SECRETS = [bytes([number]) for number in range(200)]


def owner_of(patients: int, *, each: int = 1, has_folds: bool = False) -> Owner:
    """Patient p has the class p % 2 and the fold p % FOLDS. No file is read, because the copies are known."""
    count = patients * each
    patient, contents = np.arange(count) // each, tuple(digest(b"%d" % i) for i in range(count))
    images = Images(
        [Path(content) for content in contents], patient % 2, ("",) * count, ("a", "b"),
        groups=tuple(f"p{p}" for p in patient) if each > 1 else (), contents=contents, copies=contents,
    )  # fmt: skip
    train = np.arange(count)
    folds = tuple(train[patient % FOLDS == fold] for fold in range(FOLDS)) if has_folds else ()
    return Owner("north", images, Parts(train, train[:0], train[:0], folds=folds))


def used(owner: Owner, secret: bytes = b"secret", cache: Path = Path()) -> set[int]:
    return set(Halves.of(owner, secret, cache).used.parts.train.tolist())


def test_each_fold_has_whole_patients_in_both_halves():
    owner = owner_of(2 * FOLDS, each=3, has_folds=True)
    for secret in SECRETS[:20]:
        halves = Halves.of(owner, secret, Path())
        ours, others = halves.used.parts, halves.spared.parts
        assert halves.is_enough and sorted([*ours.train, *others.train]) == owner.parts.train.tolist()
        assert all(len(fold) == 3 and len(set(fold // 3)) == 1 for fold in (*ours.folds, *others.folds))


def test_every_patient_has_the_same_chance_and_classes_are_not_halved_exactly():
    owner = owner_of(20)
    drawn = np.array([np.isin(owner.parts.train, list(used(owner, secret))) for secret in SECRETS])
    deviation = 0.5 / len(SECRETS) ** 0.5
    assert np.abs(drawn.mean(axis=0) - 0.5).max() < 4 * deviation
    assert set(drawn.sum(axis=1)) == set(range(7, 14)), "each half has a third"
    assert len(set(drawn[:, ::2].sum(axis=1))) > 4


def test_other_folds_and_another_split_leave_each_patient_in_its_half():
    owner = owner_of(1000, each=2)
    fewer = replace(owner, parts=replace(owner.parts, train=owner.parts.train[100:]))
    assert used(owner_of(1000, each=2, has_folds=True)) == used(owner) != used(owner, b"another")
    assert used(fewer) == used(owner) - set(range(100))
    assert used(owner.without([0])) == {image - 1 for image in used(owner) - {0}}


def test_copies_stay_together_even_if_they_are_saved_in_another_format(tmp_path):
    files = []
    for number in range(6):
        coarse = np.random.default_rng(number).integers(0, 255, (4, 4, 3), dtype=np.uint8)
        files += [tmp_path / f"{number}.{ending}" for ending in ("png", "bmp")]
        for file in files[-2:]:
            Image.fromarray(coarse).resize((64, 64)).save(file)
    owner = owner_of(len(files))
    contents = tuple(short_hash(file.read_bytes()) for file in files)
    owner = replace(owner, images=replace(owner.images, paths=files, contents=contents, copies=()))
    for secret in SECRETS[:10]:
        half = used(owner, secret, tmp_path / "cache")
        assert half == {image ^ 1 for image in half} and 0 < len(half) < len(files)


@pytest.mark.parametrize(
    ("patients", "has_folds", "is_enough"),
    [(1, False, False), (12, False, False), (13, False, True), (9, True, False), (10, True, True), (4, True, False)],
)
def test_whether_there_are_enough_patients_does_not_depend_on_the_secret(patients, has_folds, is_enough):
    for secret in SECRETS[:20]:
        halves = Halves.of(owner_of(patients, each=4, has_folds=has_folds), secret, Path())
        assert halves.is_enough == is_enough
        fewest = min(len(half.parts.train) for half in (halves.used, halves.spared)) // 4
        assert fewest >= LEAST_PATIENTS or not is_enough


def at_site(tmp: Path, name: str = "w1", *, per_class: int = 10, policy: object = None, **changes: object) -> Bench:
    if not (images := tmp / "own").exists():
        paint(images, domains=("flat",), per_class=per_class)
    data = Data(params={"root": str(images / "flat")})
    own = SiteData.model_validate(
        {"data": data, "private": tmp / "private", "plugins": PLUGINS, "policy": policy or {}}
    )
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


@pytest.fixture
def clients(monkeypatch):
    seen = []
    for method in (Logistic, FederatedLora):
        monkeypatch.setattr(method, "train", lambda self, c, train=method.train: seen.append(c) or train(self, c))
    return seen


@pytest.mark.parametrize(
    ("changes", "can_halve"),
    [
        ({}, True),
        ({"use_all_labels": True}, True),
        ({"secure_aggregation": None}, False),
        ({"rounds": {}}, False),
        ({"per_class": 5}, False),
        ({"policy": {"min_count": 6}}, True),
    ],
)
def test_a_site_says_whether_it_can_halve(tmp_path, changes, can_halve):
    assert described(at_site(tmp_path, **MASKED | changes)).can_halve == can_halve


def test_a_half_below_the_policys_minimum_is_neither_offered_nor_trained_on(tmp_path):
    changes = MASKED | {"evaluate": {"test_share": 0.5}, "method": LORA}
    bench = at_site(tmp_path, policy={"min_count": 9}, **changes)
    found = described(bench)
    assert 13 <= found.clients["north"].train < 2 * 9 and not found.can_halve
    tell(bench, uses_half=True)
    failure = bench.fail(task(bench, bench.model()))
    assert failure.refused and "below 9" in failure.message


def test_a_site_that_cannot_keep_its_secret_cannot_halve(tmp_path):
    (tmp_path / "private" / ".secret").mkdir(parents=True)
    assert not described(at_site(tmp_path, **MASKED)).can_halve


def test_a_private_run_gets_no_half(tmp_path):
    bench = at_site(tmp_path, method={"name": "clipped_logistic"}, privacy={"epsilon": 3, "unit": "image"})
    tell(bench, uses_half=True)
    assert bench.fail(task(bench, bench.model())).refused


@pytest.mark.parametrize("uses_all_labels", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_logistic_sums_the_same_half_in_every_process_and_another_with_another_secret(
    tmp_path, clients, uses_all_labels
):
    sums = []
    for name in ("w1", "w2", "w3"):
        if name == "w3":
            shutil.rmtree(tmp_path / "private")
        bench = at_site(tmp_path, name, per_class=20, method=LOGISTIC, use_all_labels=uses_all_labels)
        split = described(bench).clients["north"]
        tell(bench, uses_half=True)
        sums.append(trained(bench, bench.model()))
        client = clients[-1]
        assert split.train / 3 <= sums[-1][COUNTS].sum() == len(client.train) <= 2 * split.train / 3
        assert len(client.val) == split.val
        assert not uses_all_labels or set(client.folds.tolist()) == set(range(FOLDS))
    assert sums[0]["gram"].equal(sums[1]["gram"]) and not sums[0]["gram"].equal(sums[2]["gram"])


def test_lora_has_the_same_half_as_pixels_as_features_and_as_its_weight(tmp_path, clients):
    bench = at_site(tmp_path, method=LORA)
    split = described(bench).clients["north"]
    tell(bench, uses_half=True)
    result = bench.do(task(bench, bench.model())).results[0]
    assert result.weight == len(clients[0].train) < split.train
    assert clients[0].frozen.y.equal(clients[0].train.y)


@pytest.mark.parametrize(("method", "age"), [(LOGISTIC, 0), (LORA, 0), pytest.param(LORA, 2, marks=pytest.mark.slow)])
def test_after_a_new_start_an_update_is_that_of_a_run_that_has_just_begun(tmp_path, method, age):
    bench = at_site(tmp_path, method=method, augment=("crop",) if method is LORA else ())
    model = bench.model()
    first = trained(bench, model, age)  # and it leaves private state behind
    tell(bench, first_version=7)
    again = trained(bench, model, 7 + age)
    assert first.keys() == again.keys() and all(first[name].equal(again[name]) for name in first)
    assert any(tensor.any() for tensor in first.values())


def test_a_share_weighs_as_its_half_and_after_a_new_start_is_whole_and_has_the_true_stamp(tmp_path, clients):
    bench = at_site(tmp_path, method=LORA, secure_aggregation={"running_sum": True})
    split, model = described(bench).clients["north"], bench.model()
    key = X25519PrivateKey.generate().public_key().public_bytes_raw().hex()
    protected = {"protection": Protection(public_key=key, weight_unit=split.train)}
    tell(bench, uses_half=True)
    half = bench.do(task(bench, model).model_copy(update=protected)).results[0]
    tell(bench, first_version=7)
    whole = bench.do(task(bench, model, 7).model_copy(update=protected)).results[0]
    assert half.weight == len(clients[0].train) < whole.weight == split.train and REPLACES not in whole.metrics
    kept = PrivateFiles(tmp_path / "private").find("toy", "north", whole.private.sha256)
    assert [int(t) for name, t in kept.items() if name.endswith(STAMP)] == [stamp(7)]


def test_the_evaluations_count_from_the_new_start_too(tmp_path):
    bench = at_site(tmp_path, method=LORA, rounds={"versions": 3})
    model = bench.model()
    tell(bench, first_version=4)
    results = [bench.do(task(bench, model, base, "evaluate")).results[0] for base in (4, 5, 6, 7)]
    assert ["zero_shot" in result.metrics for result in results] == [True, False, False, True]
    assert ["probe" in result.comparisons for result in results] == [False, False, True, True]
    assert [bool(result.baselines) for result in results] == [False, False, False, True]
