import json
import shutil
from collections.abc import Sequence
from pathlib import Path

import pytest
import structlog
import torch
from PIL import Image

from quorate import BlobError, ConfigError, DataError, StoreError
from quorate.data.encoding.features import Encoded
from quorate.infra.object_store.blobs import readable
from quorate.infra.state_store.stream import START
from quorate.learning.codecs.fp16 import Fp16
from quorate.learning.codecs.raw import Raw
from quorate.learning.pipeline import RESIDUAL, open_update
from quorate.plugin import Choice
from quorate.schemas.errors import BlobMissing, GrantRefused
from quorate.workers.execution.failures import failure_code, task_failure
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.worker import Worker
from tests.support.policies import site_data
from tests.support.product import BlobRef, Data, Description, Features, Site, fingerprint, pack, unpack
from tests.support.toys import Office, ToyBackbone, experiment, paint
from tests.support.worker_bench import CLASSES, Bench


@pytest.fixture
def bench(tmp_path: Path) -> Bench:
    return Bench(tmp_path)


def test_a_task_of_another_backbone_is_refused_and_encodes_nothing(bench: Bench) -> None:
    model = bench.model()
    (kept,) = bench.root.rglob("features/*.sqlite")
    before = kept.read_bytes()
    bench.office.agree(CLASSES, ToyBackbone(ToyBackbone.Params(seed=1)).fingerprint)
    for kind in ("init", "train", "evaluate"):
        clients = ["flat-0"] if kind != "init" else []
        failed = bench.fail(bench.office.task(kind, f"t-{kind}", clients, model=model))  # type: ignore[arg-type]
        assert failed.code == "client" and "the backbone here is" in failed.message
    assert list(bench.root.rglob("features/*")) == [kept] and kept.read_bytes() == before


def test_description_counts_images_and_names_held_out_domains(bench: Bench) -> None:
    done = bench.do(bench.office.task("describe", "t"))
    said = Description.model_validate_json(bench.office.blobs.get(done.outputs["description"]))
    assert {name: (s.train, s.val, s.test) for name, s in said.clients.items()} == {
        "flat-0": (18, 6, 6),  # 3 classes of 10 images, split 6/2/2 each
        "noisy-0": (18, 6, 6),
    }
    assert {name: (s.train, s.val, s.test) for name, s in said.held_out.items()} == {"striped": (0, 0, 30)}
    assert said.classes == CLASSES
    assert said.domains == {"flat-0": ("flat",), "noisy-0": ("noisy",), "striped": ("striped",)}


def test_a_site_counts_what_it_left_out_and_keeps_the_names(tmp_path: Path) -> None:
    root = paint(tmp_path / "images")
    (root / "flat" / "blue" / "Anna Meyer.png").write_bytes(b"")
    data = Data(params={"root": str(root), "on_unreadable": "skip"})
    site = Site(
        "north", site_data(data=data, private=tmp_path / "private", plugins=("tests.support.toys:ToyBackbone",))
    )
    bench = Bench(tmp_path, site=site)
    with structlog.testing.capture_logs() as said:
        done = bench.do(bench.office.task("describe", "t"))
    text = bench.office.blobs.get(done.outputs["description"]).decode()
    assert Description.model_validate_json(text).skipped == 1
    assert "Anna" not in text + done.model_dump_json()
    assert "Anna Meyer.png" in str(said)  # in this worker's own log


def test_train_uploads_a_labelled_update(bench: Bench) -> None:
    done = bench.do(bench.office.task("train", "t", ["flat-0"], model=bench.model()))
    (result,) = done.results
    assert result.update is not None
    tensors, label = open_update(bench.office.blobs.get(result.update), Raw(Raw.Params()))
    dim = ToyBackbone.dim
    assert sum(t.numel() for t in tensors.values()) == 2 * (dim * dim + dim)
    assert label.client == "flat-0" and label.weight == result.weight == 18
    assert result.metrics == label.metrics and result.private is None
    assert result.payload_bytes == result.update.size
    assert any(bool(t.any()) for t in tensors.values())


def test_a_site_never_trains_on_everybodys_images_at_once(tmp_path: Path) -> None:
    data = Data(params={"root": str(paint(tmp_path / "images"))}, partition=Choice(name="by_domain"))
    site = Site(
        "north", site_data(data=data, private=tmp_path / "private", plugins=("tests.support.toys:ToyBackbone",))
    )
    bench = Bench(tmp_path, site=site, method={"name": "centralised"})
    failed = bench.fail(bench.office.task("train", "t", ["north.flat-0"], model=bench.model()))
    assert failed.code == "client" and "the images of all owners at once" in failed.message


def test_evaluation_at_version_0_reports_zero_shot_too(bench: Bench) -> None:
    model = bench.model()
    first = bench.do(bench.office.task("evaluate", "a", ["flat-0", "striped"], model=model)).results
    later = bench.do(bench.office.task("evaluate", "b", ["flat-0", "striped"], model=model, base=1)).results
    assert [r.metrics["examples"] for r in first] == [6, 30]
    assert [r.metrics["accuracy"] for r in first] == [r.metrics["accuracy"] for r in later]
    assert all("zero_shot" in r.metrics for r in first) and not any("zero_shot" in r.metrics for r in later)


def test_predictions_are_counted_unless_the_experiment_says_no(bench: Bench, tmp_path: Path) -> None:
    silent = Bench(tmp_path, "w2", evaluate={"per_class": False})
    (found,) = bench.do(bench.office.task("evaluate", "a", ["flat-0"], model=bench.model())).results
    (none,) = silent.do(silent.office.task("evaluate", "a", ["flat-0"], model=silent.model())).results
    assert found.predictions is not None and found.zero_shot_predictions is not None
    right = sum(count for true, predicted, count in found.predictions.cells if true == predicted)
    assert right / 6 == pytest.approx(found.metrics["accuracy"])
    assert (none.metrics, none.predictions, none.zero_shot_predictions) == (found.metrics, None, None)


def test_an_evaluation_has_the_accuracy_on_rare_classes(tmp_path: Path) -> None:
    # flat-0 has 10 amber, 10 blue and 4 green images, and trains on 6, 6 and 2 of them: 2 is less than half of 6.
    for i in range(4, 10):
        (paint(tmp_path / "images") if i == 4 else tmp_path / "images").joinpath(f"flat/green/{i:03}.png").unlink()
    bench = Bench(tmp_path)
    (found,) = bench.do(bench.office.task("evaluate", "a", ["flat-0"], model=bench.model())).results
    assert found.metrics["tail_examples"] == 1
    assert found.metrics["tail"] in (0, 1) and found.metrics["tail_zero_shot"] in (0, 1)


def test_who_has_kept_something_is_judged_by_it_and_the_others_by_one_model(tmp_path: Path) -> None:
    bench = Bench(tmp_path, method={"name": "local_only"})
    model = bench.model()
    (trained,) = bench.do(bench.office.task("train", "t", ["flat-0"], model=model)).results
    assert trained.private is not None
    own = unpack(bench.office.blobs.get(trained.private))
    ruined = bench.office.put("ruined", pack({name: torch.zeros_like(t) for name, t in own.items()}))
    held = {"flat-0": ruined}
    task = bench.office.task("evaluate", "e", ["noisy-0", "flat-0", "striped"], model=model, base=1, private=held)
    found = [result.metrics["accuracy"] for result in bench.do(task).results]
    assert found[0] > 0.9 and found[2] > 0.9
    assert found[1] == pytest.approx(1 / 3), "of three classes the first, whatever it is shown"


def test_a_model_is_read_once_for_all_who_start_from_it(bench: Bench) -> None:
    model = bench.model()
    first = bench.do(bench.office.task("train", "a", ["flat-0"], model=model))
    bench.office.blobs.delete(model.key)
    again = bench.do(bench.office.task("train", "b", ["flat-0"], model=model))
    assert bench.update(first.results[0].update).keys() == bench.update(again.results[0].update).keys()
    other = model.model_copy(update={"sha256": "0" * 64})
    assert bench.fail(bench.office.task("train", "c", ["flat-0"], model=other)).code == "infra"


def test_what_a_client_does_to_its_model_stays_with_it(tmp_path: Path) -> None:
    office = Office(tmp_path, experiment())
    ref = readable(office.blobs, office.put("m", pack({"w": torch.ones(3)})), 60)
    resources = Resources(tmp_path / "cache")
    resources.model(ref)["w"].zero_()
    assert resources.model(ref)["w"].tolist() == [1.0, 1.0, 1.0]


def test_each_image_is_encoded_once_per_cache(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    model = bench.model()
    first = bench.do(bench.office.task("train", "a", ["flat-0", "noisy-0"], model=model))
    again = bench.do(bench.office.task("train", "b", ["flat-0", "noisy-0"], model=model, base=1))
    assert (first.encodes, again.encodes) == (60, 0)
    other = Worker(name="other", stream=bench.stream, state=bench.worker.state, cache=tmp_path / "w1" / "cache")
    bench.worker = other
    assert bench.do(bench.office.task("train", "c", ["flat-0"], model=model, base=2)).encodes == 0


def test_the_images_of_all_clients_of_a_task_are_encoded_together(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench, images, calls = Bench(tmp_path), Features.images, list[int]()

    def counted(self: Features, paths: Sequence[Path], **options: bool) -> Encoded:
        calls.append(len(paths))
        return images(self, paths, **options)

    monkeypatch.setattr(Features, "images", counted)
    done = bench.do(bench.office.task("train", "a", ["flat-0", "noisy-0"], model=bench.model()))
    assert calls == [60] and done.encodes == 60


@pytest.mark.parametrize("adapter", ["lora", "tower"])
def test_inside_the_image_tower_an_image_counts_as_often_as_it_passes(tmp_path: Path, adapter: str) -> None:
    # Of a client's 30 images 18 train, 6 validate, 6 test. Two epochs and one look: 2 x 18 + 6. Judged at version 0, it
    # is the 6 + 6 that pass, beside all 30 for the features of zero-shot; later the 6 + 6 alone.
    params = {"adapter": adapter, "epochs": 2, "batch": 5}
    bench = Bench(tmp_path, method={"name": "fedavg", "params": params})
    model = bench.model()
    assert bench.do(bench.office.task("train", "a", ["flat-0", "noisy-0"], model=model)).encodes == 2 * (2 * 18 + 6)
    assert bench.do(bench.office.task("evaluate", "b", ["flat-0"], model=model)).encodes == 6 + 6 + 30
    assert bench.do(bench.office.task("evaluate", "c", ["flat-0"], model=model, base=1)).encodes == 6 + 6


def test_an_update_does_not_depend_on_worker_order_and_hardly_on_company(tmp_path: Path) -> None:
    alone, together = Bench(tmp_path, "alone"), Bench(tmp_path, "together")
    model = alone.model()
    assert together.model().sha256 == model.sha256
    both = together.do(together.office.task("train", "x", ["noisy-0", "flat-0"], model=model, attempt=3)).results
    one = alone.do(alone.office.task("train", "y", ["flat-0"], model=model)).results
    assert both[1].client == "flat-0"
    mine, others = alone.update(one[0].update), together.update(both[1].update)
    assert all(torch.allclose(others[k], t, atol=1e-6, rtol=0) for k, t in mine.items())
    again = Bench(tmp_path, "again")
    again.model()
    reversed_ = again.do(again.office.task("train", "z", ["flat-0", "noisy-0"], model=model)).results
    assert fingerprint(again.update(reversed_[0].update)) == fingerprint(others)


def test_another_base_version_draws_other_batches(bench: Bench) -> None:
    model = bench.model()
    results = [
        bench.do(bench.office.task("train", f"t{b}", ["flat-0"], model=model, base=b)).results[0] for b in (1, 2)
    ]
    assert fingerprint(bench.update(results[0].update)) != fingerprint(bench.update(results[1].update))


def test_a_redelivered_task_reports_what_lies_under_its_key(bench: Bench) -> None:
    task = bench.office.task("train", "t", ["flat-0"], model=bench.model())
    first = bench.do(task).results[0]
    assert first.update is not None and first.encodes == 30
    key = first.update.key
    mine = bench.office.blobs.get(first.update)
    # A GPU may round differently the second time: another payload of the same label lies there.
    tensors, _ = open_update(mine, Raw(Raw.Params()))
    other = pack({k: t + 1 for k, t in tensors.items()}, {**_labels(mine), "weight": "7.0"})
    bench.office.blobs.delete(key)
    found = bench.office.blobs.put(key, other)
    again = bench.do(task).results[0]
    assert again.update == found
    assert (again.weight, again.encodes) == (7.0, 30)


def test_a_redelivered_task_of_several_reads_back_what_its_clients_had_uploaded(bench: Bench) -> None:
    task = bench.office.task("train", "t", ["flat-0", "noisy-0"], model=bench.model())
    first = bench.do(task).results
    assert first[0].update is not None and first[1].update is not None
    tensors, _ = open_update(bench.office.blobs.get(first[0].update), Raw(Raw.Params()))
    label, written = _labels(bench.office.blobs.get(first[0].update)), fingerprint(bench.update(first[1].update))
    for result in first:
        assert result.update is not None
        bench.office.blobs.delete(result.update.key)
    other = bench.office.blobs.put(first[0].update.key, pack({k: t + 1 for k, t in tensors.items()}, label))
    again = bench.do(task).results  # it had died between the two uploads
    assert again[0].update == other
    assert fingerprint(bench.update(again[1].update)) == written


def test_a_store_that_fails_is_the_whole_task_s_failure(bench: Bench) -> None:
    model = bench.model()
    gone = bench.office.put("private", pack({"w": torch.zeros(1)}))
    task = bench.office.task("train", "t", ["flat-0", "noisy-0"], model=model, private={"noisy-0": gone})
    (bench.root / "w1" / "blobs" / "private").unlink()
    (bench.root / "w1" / "blobs" / "private").mkdir()
    with pytest.raises(BlobError):  # in process; elsewhere it is a failure of code infra
        bench.say(task)


def test_a_client_that_fails_in_company_says_why_and_a_site_names_no_path(tmp_path: Path) -> None:
    for name, site in (("pool", None), ("site", _divided(tmp_path))):
        bench = Bench(tmp_path, name, site)
        model = bench.model()
        bench.do(bench.office.task("describe", "d"))
        clients = ["flat-0", "noisy-0"] if site is None else ["north.flat-0", "north.noisy-0"]
        broken = sorted((tmp_path / "images" / "flat").rglob("*.png"))[0]
        whole = broken.read_bytes()
        broken.write_bytes(whole[:40])
        failed, well = bench.do(bench.office.task("train", "t", clients, model=model, own=site is not None)).results
        broken.write_bytes(whole)
        assert (failed.client, failed.update, failed.weight) == (clients[0], None, 0.0)
        assert (str(broken) in failed.failed) == (site is None)
        assert site is None or failed.failed == "DataError at site north: see the worker's log there"
        assert well.update is not None and not well.failed


def _divided(tmp_path: Path) -> Site:
    data = Data(params={"root": str(tmp_path / "images")}, partition=Choice(name="by_domain"))
    return Site(
        "north", site_data(data=data, private=tmp_path / "private", plugins=("tests.support.toys:ToyBackbone",))
    )


def _labels(data: bytes) -> dict[str, str]:
    from quorate.compute.tensors import metadata

    return metadata(data)


def test_a_lossy_codec_keeps_back_exactly_what_it_lost(tmp_path: Path) -> None:
    bench = Bench(tmp_path, codec={"name": "fp16"})
    exact = Bench(tmp_path, "exact")
    model = bench.model()
    exact.model()
    true = exact.update(exact.do(exact.office.task("train", "t", ["flat-0"], model=model)).results[0].update)
    first = bench.do(bench.office.task("train", "t", ["flat-0"], model=model)).results[0]
    assert first.private is not None and first.update is not None
    arrived, label = open_update(bench.office.blobs.get(first.update), Fp16(Fp16.Params()))
    assert label.private == first.private
    kept = unpack(bench.office.blobs.get(first.private))
    assert set(kept) == {RESIDUAL + name for name in true}
    assert all(torch.equal(arrived[k] + kept[RESIDUAL + k], true[k]) for k in true)
    # The next update carries the rest: base 0 again draws the same training, so what is sent is true + residual.
    task = bench.office.task("train", "u", ["flat-0"], model=model, private={"flat-0": first.private})
    second = bench.do(task).results[0]
    assert second.update is not None
    carried, _ = open_update(bench.office.blobs.get(second.update), Fp16(Fp16.Params()))
    assert all(torch.equal(carried[k], (true[k] + kept[RESIDUAL + k]).half().float()) for k in true)


def test_transforms_bound_what_is_sent(tmp_path: Path) -> None:
    bench = Bench(tmp_path, transforms=[{"name": "clip", "params": {"norm": 0.01}}])
    update = bench.update(bench.do(bench.office.task("train", "t", ["flat-0"], model=bench.model())).results[0].update)
    assert sum(float(t.double().square().sum()) for t in update.values()) ** 0.5 == pytest.approx(0.01, rel=1e-5)


def test_another_backbone_is_refused(bench: Bench) -> None:
    bench.office.agree(CLASSES, "f" * 64)
    failed = bench.fail(bench.office.task("init", "t"))
    assert failed.code == "client" and "ffffffffffff" in failed.message


def test_an_unknown_client_and_a_missing_model_are_told_apart(bench: Bench) -> None:
    model = bench.model()
    assert bench.fail(bench.office.task("train", "a", ["nobody"], model=model)).code == "client"
    gone = model.model_copy(update={"key": "gone"})
    assert bench.fail(bench.office.task("train", "b", ["flat-0"], model=gone)).code == "infra"
    lying = model.model_copy(update={"sha256": "0" * 64})
    assert bench.fail(bench.office.task("train", "c", ["flat-0"], model=lying)).code == "infra"


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (GrantRefused("x"), "grant"),
        (BlobMissing("x"), "infra"),
        (StoreError("x"), "infra"),
        (DataError("x"), "client"),
        (ZeroDivisionError(), "client"),
    ],
)
def test_codes_say_whether_sending_again_can_help(error: Exception, code: str) -> None:
    assert failure_code(error) == code


@pytest.mark.parametrize(
    "text", ["", "{", "[]", "{}", '{"wire": 3}', "x" * 1_000_000, '{"run": "toy", "kind": "train"']
)
def test_what_is_no_task_is_dropped_without_an_answer(bench: Bench, text: str) -> None:
    bench.worker.handle(text)
    assert bench.stream.read("toy", START, 0) == []


def _site(tmp_path: Path, *plugins: str) -> Site:
    root = paint(tmp_path / "secret-ward", domains=("clinic",))
    data = Data(params={"root": str(root)})
    return Site("north", site_data(data=data, private=tmp_path / "north-private", plugins=plugins))


def test_a_site_answers_for_its_own_data_under_its_own_name(tmp_path: Path) -> None:
    bench = Bench(tmp_path, site=_site(tmp_path, "tests.support.toys:ToyBackbone"))
    done = bench.do(bench.office.task("describe", "t"))
    said = Description.model_validate_json(bench.office.blobs.get(done.outputs["description"]))
    assert said.site == "north" and set(said.clients) == {"north"}


def test_private_state_of_a_site_stays_there(tmp_path: Path) -> None:
    bench = Bench(tmp_path, site=_site(tmp_path, "tests.support.toys:ToyBackbone"), codec=Choice(name="fp16"))
    model = bench.model()
    first = bench.do(bench.office.task("train", "t", ["north"], model=model, own=True)).results[0]
    assert first.private is not None and first.private.key == f"private:{first.private.sha256}"
    assert not any(RESIDUAL.encode() in p.read_bytes() for p in (tmp_path / "w1" / "blobs").rglob("*") if p.is_file())
    task = bench.office.task("train", "u", ["north"], model=model, base=1, own=True, private={"north": first.private})
    assert bench.do(task).results[0].private != first.private
    lost = first.private.model_copy(update={"sha256": "0" * 64})
    task = bench.office.task("train", "v", ["north"], model=model, base=2, own=True, private={"north": lost})
    anew = bench.do(task).results[0]
    assert anew.metrics["private_lost"] == 1 and anew.private not in (None, lost)


@pytest.mark.parametrize("damage", ["gone", "changed"])
def test_a_client_whose_private_state_is_lost_begins_anew_and_says_so(bench: Bench, damage: str) -> None:
    office = Bench(bench.root, "lossy", codec=Choice(name="fp16"))
    model = office.model()
    kept = office.do(office.office.task("train", "a", ["flat-0"], model=model)).results[0].private
    assert kept is not None
    first = office.do(office.office.task("train", "b", ["flat-0"], model=model, base=1)).results[0]
    office.office.blobs.delete(kept.key)
    if damage == "changed":
        office.office.blobs.put(kept.key, bytes(kept.size))
    held = {"flat-0": kept}
    again = office.do(office.office.task("train", "c", ["flat-0"], model=model, base=1, private=held)).results[0]
    assert again.metrics == first.metrics | {"private_lost": 1.0}
    assert again.update is not None and again.private is not None
    (judged,) = office.do(office.office.task("evaluate", "d", ["flat-0"], model=model, private=held)).results
    assert judged.metrics["private_lost"] == 1 and "accuracy" in judged.metrics


def test_a_worker_whose_cache_takes_nothing_trains_to_the_same_update(tmp_path: Path) -> None:
    kept, without = Bench(tmp_path, "kept"), Bench(tmp_path, "without")
    (tmp_path / "without" / "cache").mkdir(parents=True, exist_ok=True)
    (tmp_path / "without" / "cache" / "features").write_text("a file where a folder should be")
    found = []
    for bench in (kept, without):
        (result,) = bench.do(bench.office.task("train", "t", ["flat-0"], model=bench.model())).results
        assert result.update is not None and result.encodes == 30
        found.append(fingerprint(bench.update(result.update)))
    assert found[0] == found[1]


def test_a_site_loads_no_plugin_that_it_does_not_list(tmp_path: Path) -> None:
    bench = Bench(tmp_path, site=_site(tmp_path))
    failed = bench.fail(bench.office.task("init", "t"))
    assert failed.code == "client" and "may not be loaded here" in failed.message


def test_a_failure_at_a_site_names_no_path(tmp_path: Path) -> None:
    site = _site(tmp_path, "tests.support.toys:ToyBackbone")
    bench = Bench(tmp_path, site=site)
    model = bench.model()
    next((tmp_path / "secret-ward").rglob("*.png")).write_bytes(b"not an image")
    failed = bench.fail(bench.office.task("train", "t", ["north"], model=model, own=True))
    assert failed.code == "client"
    assert not any(word in failed.message for word in ("secret-ward", "clinic", "png", str(tmp_path)))


def test_a_failure_in_the_pool_names_the_file(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    model = bench.model()
    broken = sorted((tmp_path / "images" / "flat").rglob("*.png"))[0]
    broken.write_bytes(broken.read_bytes()[:40])
    failed = bench.fail(bench.office.task("train", "t", ["flat-0"], model=model))
    assert f"cannot read {broken}" in failed.message
    assert "file://" not in json.dumps(failed.model_dump())


def test_zero_shot_runs_through_an_empty_model(tmp_path: Path) -> None:
    bench = Bench(tmp_path, method={"name": "zero_shot"})
    result = bench.do(bench.office.task("evaluate", "t", ["flat-0"], model=bench.model())).results[0]
    assert result.metrics["accuracy"] == result.metrics["zero_shot"]


@pytest.mark.parametrize(
    ("error", "site", "pool"),
    [
        (DataError("cannot read /ward/x.png: cut"), "DataError at site north: ...", "cannot read /ward/x.png: cut"),
        (KeyError("/ward/x.png"), "KeyError at site north: ...", "KeyError: '/ward/x.png'"),
        (StoreError("cache /ward/y: full"), "StoreError at site north: ...", "cache /ward/y: full"),
        (
            StoreError("/St. Mary Hospital/a b/c: full"),
            "StoreError at site north: ...",
            "/St. Mary Hospital/a b/c: full",
        ),
        (ConfigError(r"St. Mary\a b: full"), "ConfigError at site north: ...", r"St. Mary\a b: full"),
        (BlobMissing("file:///St. Mary: no"), "BlobMissing at site north: ...", "<url> Mary: no"),
        (
            StoreError("cannot write private state: No space left"),
            *["cannot write private state: No space left"] * 2,
        ),
        (BlobMissing("GET http://s3:1/a?sig=b no"), "GET <url> no", "GET <url> no"),
        (ValueError("file:///blobs/x is odd"), "ValueError at site north: ...", "ValueError: <url> is odd"),
    ],
)
def test_a_failure_tells_no_url_and_of_a_site_no_path(bench: Bench, error: Exception, site: str, pool: str) -> None:
    task, data = bench.office.task("train", "t"), site_data(data=Data(params={}))
    assert task_failure(task, error).message == pool
    assert task_failure(task, error, Site("north", data)).message == site.replace("...", "see the worker's log there")


def test_a_site_does_not_name_the_file_behind_an_error_either(bench: Bench, tmp_path: Path) -> None:
    task, site = bench.office.task("train", "t"), Site("north", site_data(data=Data(params={})))
    told = []
    for words in ("weights St. Mary.pt: {e.strerror}", "cannot read private state: {e.strerror}"):
        try:
            (tmp_path / "St. Mary.pt").read_bytes()
        except OSError as e:
            error = StoreError(words.format(e=e))
            error.__context__ = e
            told.append(task_failure(task, error, site).message)
    assert told == [
        "StoreError at site north: see the worker's log there",
        "cannot read private state: No such file or directory",
    ]


def test_a_failure_without_end_is_cut(bench: Bench) -> None:
    assert len(task_failure(bench.office.task("train", "t"), DataError("x" * 10_000)).message) == 2000


def _described(bench: Bench, task: str) -> Description:
    done = bench.do(bench.office.task("describe", task))
    return Description.model_validate_json(bench.office.blobs.get(done.outputs["description"]))


def _trained_on(bench: Bench, task: str, model: BlobRef, client: str = "flat-0") -> float:
    (result,) = bench.do(bench.office.task("train", task, [client], model=model)).results
    return result.weight


@pytest.mark.parametrize("at_a_site", [False, True])
def test_a_new_run_sees_the_images_that_are_there_now(tmp_path: Path, at_a_site: bool) -> None:
    root = paint(tmp_path / "images")
    data = Data(params={"root": str(root)}, partition=Choice(name="by_domain"), hold_out=("striped",))
    site = Site(
        "north", site_data(data=data, private=tmp_path / "private", plugins=("tests.support.toys:ToyBackbone",))
    )
    bench = Bench(tmp_path, site=site if at_a_site else None)
    name = "north.flat-0" if at_a_site else "flat-0"
    assert _described(bench, "t1").clients[name].train == 18  # 3 classes of 10 images, 6 of each to train on
    shutil.rmtree(root / "flat" / "green")
    for i in range(5):
        Image.new("RGB", (8, 8), (i, 0, 255)).save(root / "flat" / "blue" / f"new{i}.png")
    assert _described(bench, "t2").clients[name].train == 15  # 10 and 15 images
    assert _trained_on(bench, "t3", bench.model(), name) == 15


def test_a_site_may_write_a_class_in_another_case_than_the_run(bench: Bench) -> None:
    def accuracy(task: str) -> float:
        (result,) = bench.do(bench.office.task("evaluate", task, ["flat-0"], model=bench.model())).results
        return result.metrics["accuracy"]

    same = accuracy("t1")
    bench.office.agree(tuple(name.upper() for name in CLASSES), ToyBackbone(ToyBackbone.Params()).fingerprint)
    assert _trained_on(bench, "t2", bench.model()) == 18
    assert same == pytest.approx(accuracy("t3"), abs=1)


def test_within_a_run_an_image_that_is_added_changes_nothing(bench: Bench) -> None:
    _described(bench, "t1")
    model = bench.model()
    before = _trained_on(bench, "t2", model)
    for i in range(10):
        shutil.copy(bench.root / "images/flat/blue/000.png", bench.root / f"images/flat/blue/new{i}.png")
    assert _trained_on(bench, "t3", model) == before == 18
    other = Worker(name="w2", stream=bench.stream, state=bench.worker.state, cache=bench.root / "w1" / "cache")
    bench.worker = other  # another process, or the same one begun again
    assert _trained_on(bench, "t4", model) == 18


def test_an_image_that_is_deleted_within_a_run_is_no_longer_trained_on(bench: Bench) -> None:
    _described(bench, "t1")
    model = bench.model()
    assert _trained_on(bench, "t2", model) == 18
    shutil.rmtree(bench.root / "images/flat/green")
    assert _trained_on(bench, "t3", model) == 12
    (result,) = bench.do(bench.office.task("evaluate", "t4", ["flat-0"], model=model)).results
    assert result.metrics["examples"] == 4
    shutil.rmtree(bench.root / "images/flat")
    assert (
        "flat-0 has no image left to train on"
        in bench.fail(bench.office.task("train", "t5", ["flat-0"], model=model)).message
    )
