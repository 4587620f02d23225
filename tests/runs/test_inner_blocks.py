"""`model.inner_blocks` from the tower to the export, with a small ViT on stripes that differ only in texture."""

import re
import runpy
import sys
import threading
from pathlib import Path

import numpy as np
import onnxruntime
import pytest
import torch
from torch.nn import functional

import quorate
from quorate import ConfigError
from quorate.cli.run import print_result
from quorate.learning.inference import onnx_model
from quorate.learning.inference.adapter_file import Adapter, of_group
from quorate.learning.methods.fedclip import FedClip
from quorate.learning.unit_length import unit_parts
from quorate.models._inner_blocks import InnerBlocks, WithStatistics, inner_blocks
from quorate.models.small import Small
from quorate.orchestrator.storage import lease
from quorate.use.export import bundle
from tests.support.crashes import assert_survives_crashes
from tests.support.export_formats import assert_export_as_recorded
from tests.support.product import Features, Logistic, OpenClip, read, read_adapter
from tests.support.site_federation import command
from tests.support.small_runs import JOINT_ONLY, SYNC, small
from tests.support.stripes import files, folder, model, run, share_right

__all__ = ["folder"]

EQUAL_STEPS = {"tolerance": None, "versions": 6, "in_flight": 2, "quorum": 2, "floor": 2}
"""With a tolerance, a run with inner blocks takes longer steps than one without, and ends at another version."""


@pytest.fixture(scope="module")
def wide():
    return run(rounds=EQUAL_STEPS)


@pytest.fixture(scope="module")
def narrow():
    return run(model=model(inner_blocks=False), rounds=EQUAL_STEPS)


def test_the_statistics_are_those_of_the_patches_after_three_blocks_and_do_not_depend_on_the_batch():
    clip = OpenClip(OpenClip.Params(weights=Path("vit")))
    images, seen = torch.randn(5, 3, 32, 32, generator=torch.Generator().manual_seed(0)), []
    found = WithStatistics(clip).encode_images(images)
    assert torch.equal(found[:, :2], clip.encode_images(images))
    assert torch.equal(found[3:4], WithStatistics(clip).encode_images(images[3:4]))
    for block in clip.image_tower().transformer.resblocks[:3]:
        block.register_forward_hook(
            lambda block, given, tokens: seen.append(functional.layer_norm(tokens[:, 1:], [32]))
        )
    clip.image_tower()(images)
    expected = torch.cat([vector for t in seen for vector in (t.mean(dim=1), t.std(dim=1, correction=0))], dim=1)
    torch.testing.assert_close(found[:, 2:], expected)


def test_the_statistics_tell_textures_apart_and_zero_shot_stays(wide, narrow):
    assert wide.accuracy > 0.9 and narrow.accuracy < 0.7
    assert wide.alone > 0.9 and narrow.alone < 0.7
    assert wide.zero_shot == narrow.zero_shot
    assert share_right(wide, "flat") > 0.9 and share_right(quorate.load(wide.folder, client="flat-0"), "flat") > 0.9


def test_an_owner_that_took_no_part_gets_the_model_of_a_run_without_inner_blocks(wide, narrow):
    visitors = quorate.load(wide.folder, group="visitors")
    sharpened = narrow.predict_proba(files("striped")) ** narrow.details.reliability.temperature  # visitors have none
    expected = sharpened / sharpened.sum(axis=1, keepdims=True)
    np.testing.assert_allclose(visitors.predict_proba(files("striped")), expected, atol=1e-3)
    # Not all files are scored, if some are taken for copies of training images.
    reported = wide.details.accuracy.held_out["striped"].final
    assert reported == narrow.details.accuracy.held_out["striped"].final
    assert reported == pytest.approx(share_right(visitors, "striped"), abs=2 / len(files("striped")))


def test_the_run_names_the_textures_that_visitors_cannot_tell_apart(wide):
    assert wide.details.visitors.lost and "the model for visitors finds far fewer" in str(wide.verdicts)


def test_with_folds_the_model_for_visitors_is_checked_on_images_that_it_has_not_learned():
    brief = {"use_all_labels": True, "rounds": EQUAL_STEPS, "evaluate": JOINT_ONLY}
    wide, narrow = (run(model=model(inner_blocks), **brief).details for inner_blocks in (True, False))
    found = {name: own.visitors / own.images for name, own in wide.visitors.classes.items()}
    assert found == {c.name: c.recall for c in narrow.classes}


def test_visitors_do_not_get_the_thresholds_that_were_chosen_for_the_owners(wide):
    adapter = read_adapter(wide.adapter_file)
    tuned = Adapter(adapter.facts.model_copy(update={"thresholds": (0.1, 0.2, 0.3)}), adapter.tensors)
    assert of_group(tuned, "visitors").facts.thresholds == ()


def test_the_commands_say_which_model_is_for_whom(wide, narrow, capsys):
    for result in (wide, narrow):
        print_result(result.details, result.folder, as_json=False, verbose=True)
        assert ("--variant visitors" in capsys.readouterr().out) == (result is wide)


def test_the_lease_is_kept_while_a_large_merge_runs(monkeypatch):
    renewed, save, merge = threading.Event(), lease.Lease._save, Logistic.merge

    def waiting(*arguments):
        renewed.clear()
        assert renewed.wait(120), "nothing renews the lease"
        return merge(*arguments)

    monkeypatch.setattr(lease, "LARGE_BYTES", 1000)
    monkeypatch.setattr(lease.Lease, "_save", lambda self: (save(self), renewed.set()))
    monkeypatch.setattr(Logistic, "merge", waiting)
    assert (
        run(rounds={"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2}, evaluate=JOINT_ONLY).details.version == 1
    )


def test_another_method_takes_the_embedding_from_the_same_cache(wide):
    plain = {"standardise": False}
    other = run(method="fedavg", evaluate=JOINT_ONLY, model=model(inner_blocks=False) | plain)
    assert other.details.encodes == 0
    with pytest.raises(ConfigError, match=r"model\.inner_blocks is true, but method fedavg"):
        run(method="fedavg", evaluate=JOINT_ONLY, model=model() | plain)


def test_whatever_needs_only_the_embedding_finds_it_in_the_cache_with_the_same_bits(narrow, tmp_path, monkeypatch):
    paths, clip = sorted(Path("images").rglob("*.png")), OpenClip(OpenClip.Params(weights=Path("vit")))
    alone = Features(clip, tmp_path / "alone").images(paths)
    assert alone.encodes and len(list(tmp_path.glob("alone/features/*.sqlite"))) == 1
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path))
    briefly = {"rounds": {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2}, "evaluate": JOINT_ONLY}
    first = run(**briefly)
    monkeypatch.setattr(OpenClip, "_encode_images", lambda *_: pytest.fail("an image is encoded again"))
    features = Features(clip, tmp_path)
    assert not features.missing(paths) and torch.equal(features.images(paths).features, alone.features)
    quorate.load(first.folder, group="visitors").predict(paths)
    later = run(model=model(inner_blocks=False), start_from=str(first.folder), **briefly)
    assert later.details.encodes == 0 and later.zero_shot == narrow.zero_shot


def test_the_model_for_visitors_is_not_promised_a_flag_by_a_new_run(wide):
    image = next(Path("images").rglob("*.png"))
    said = command("predict", str(wide.folder), str(image), "--variant", "visitors", "--verbose")
    assert "(that needs the main model; the one for visitors never has it)" in said.stderr


def test_masks_give_the_same_model():
    changes = {"rounds": EQUAL_STEPS, "evaluate": JOINT_ONLY}
    changes["use_all_labels"] = False  # with masks, two owners have no folds
    plain, masked = run(**changes), run(secure_aggregation=True, **changes)
    np.testing.assert_allclose(masked.predict_proba(files("flat")), plain.predict_proba(files("flat")), atol=1e-3)


def test_a_run_starts_from_a_model_with_or_without_statistics(wide, narrow):
    at_once = {"rounds": {"versions": 0, "in_flight": 2, "quorum": 2, "floor": 2}, "evaluate": JOINT_ONLY}
    unset = {"backbone": model()["backbone"]}
    cases = (wide, model(), wide), (wide, unset, wide), (narrow, model(), narrow), (wide, model(False), narrow)
    for earlier, section, expected in cases:
        started = run(start_from=str(earlier.folder), model=section, **at_once)
        found = started.predict_proba(files("flat"))
        np.testing.assert_allclose(found, expected.predict_proba(files("flat")), atol=1e-3)


def test_an_experiment_object_that_turns_them_off_stays_so_after_start_from(wide):
    given = small(Path("images").absolute(), model=model(inner_blocks=False), start_from=str(wide.folder))
    assert not read(given, None, {}).model.inner_blocks


def test_a_run_that_is_killed_resumes_to_the_same_result(tmp_path, sweep):
    experiment = small(Path("images").absolute(), model=model(), method={"name": "logistic"}, rounds=SYNC)
    assert_survives_crashes(experiment, tmp_path, sweep, 4)


def test_a_tower_without_such_blocks_uses_its_embedding_and_says_so():
    assert inner_blocks(Small(Small.Params())) == InnerBlocks()
    result = run(model={"backbone": "tiny", "inner_blocks": True}, evaluate=JOINT_ONLY)
    assert any("model.inner_blocks has no effect" in warning for warning in result.details.warnings)
    assert not read_adapter(result.adapter_file).facts.inner_blocks


def test_the_export_its_model_for_visitors_and_onnx_predict_the_same(wide, monkeypatch):
    exported, file = wide.export("exported", onnx=True), files("flat")[0]
    assert_export_as_recorded(exported, "unfamiliar and inner blocks")
    monkeypatch.setattr(sys, "argv", ["load.py", str(file)])
    monkeypatch.setattr(sys, "path", list(sys.path))
    for program, result in ((exported, wide), (exported / "visitors", quorate.load(wide.folder, group="visitors"))):
        found = runpy.run_path(str(program / "load.py"))["probabilities"]
        np.testing.assert_allclose([found], result.predict_proba(file), atol=2e-3)
    pixels = wide.model.preprocess(file.read_bytes())[None]
    session = onnxruntime.InferenceSession(exported / "model.onnx")
    (found,) = session.run(["probabilities"], {"images": pixels.numpy()})
    np.testing.assert_allclose(found, wide.predict_proba(file), atol=5e-3)
    (found,) = onnxruntime.InferenceSession(exported / "visitors/model.onnx").run(None, {"images": pixels.numpy()})
    np.testing.assert_allclose(found, quorate.load(exported / "visitors").predict_proba(file), atol=5e-3)
    promised = re.findall(r"^\| `(\S+)` \|", (exported / "README.md").read_text(), re.MULTILINE)
    assert all((exported / name).exists() for name in promised)
    own = {name for name in promised if not (exported / "visitors" / name).exists()}
    assert own == {"flags.pt2", "backbone/", "visitors/"}
    np.testing.assert_allclose(wide.model(pixels), wide.predict_proba(file), atol=1e-3)
    assert "is for the owners that trained it" in (exported / "README.md").read_text()
    alone = quorate.load(wide.folder, group="visitors").export("for-visitors")
    assert "is for new owners without labels" in (alone / "README.md").read_text()


def test_a_machine_with_bf16_exports_too(wide, monkeypatch):
    monkeypatch.setattr(OpenClip, "image_variant", "bf16")
    assert (wide.export("with-bf16") / "load.py").exists()


@pytest.mark.parametrize(
    ("image", "error", "variant"),
    [
        ("clip.encode_image(image)", "load.py fails", ""),
        ("encode(clip.eval(), -image, (1, 2, 3))", "load.py differs", ""),
        ("encode(clip.eval(), -image, (1, 2, 3))", "load.py differs", "bf16"),
    ],
)
def test_an_export_that_does_not_predict_the_same_is_not_written(wide, monkeypatch, image, error, variant):
    monkeypatch.setattr(OpenClip, "image_variant", variant)
    monkeypatch.setitem(bundle.INPUT, True, ("raw features", image))
    before = sys.argv[:], sys.path[:]
    with pytest.raises(ConfigError, match=error):
        wide.export("broken")
    assert not Path("broken").exists() and (sys.argv, sys.path) == before


# --- FedCLIP's preset `narrow`

NARROW_GATE = {"name": "fedclip", "params": {"preset": "narrow"}}


def gate_run(versions=4, inner_blocks=True, **changes):
    rounds = {"versions": versions, "in_flight": 2, "quorum": 2, "floor": 2}
    settings = {"method": NARROW_GATE, "use_all_labels": True, "rounds": rounds, "evaluate": JOINT_ONLY}
    return run(model=model(inner_blocks, "vit-for-gates"), **settings | changes)


@pytest.fixture(scope="module")
def gate():
    return gate_run()


def test_a_narrow_gate_learns_the_textures_from_all_labels_and_is_exported(gate):
    assert gate.accuracy > 0.9 > gate.zero_shot and share_right(gate, "flat") > 0.9
    assert gate.details.ledger["flat-0"].weight == 4 * len(files("flat"))
    visitors = quorate.load(gate.folder, variant="visitors")
    folder = gate.export("gate")  # it checks that load.py answers as the model does
    assert onnx_model.write(gate._classifier, Path("gate.onnx")) <= onnx_model.TOLERANCE
    assert share_right(quorate.load(folder), "flat") == share_right(gate, "flat")
    assert quorate.load(folder / "visitors").predict(files("flat")) == visitors.predict(files("flat"))


def test_masks_cover_the_moments_of_a_narrow_gate(monkeypatch):
    gate = gate_run(use_all_labels=False)  # with masks, two owners have no folds
    clients, train = [], FedClip.train
    monkeypatch.setattr(FedClip, "train", lambda self, client: clients.append(client) or train(self, client))
    plain, masked = (read_adapter(run.adapter_file).tensors for run in (gate, gate_run(secure_aggregation=True)))
    features, setting = torch.cat([client.train.x for client in clients if not client.base]), clients[0].setting
    pooled = unit_parts(features, [setting.dim, *setting.statistics]).std(dim=0, correction=0)
    torch.testing.assert_close(masked["inner_blocks.mean"], plain["inner_blocks.mean"], atol=2e-5, rtol=0)
    torch.testing.assert_close(masked["inner_blocks.deviation"], pooled, atol=2e-5, rtol=0)


def test_a_run_that_starts_from_a_narrow_gate_tests_its_folds_again(gate):
    again = gate_run(versions=1, start_from=str(gate.folder))
    assert again.history[0]["accuracy"] == pytest.approx(gate.accuracy) and again.accuracy > 0.9
    assert again.details.change.mean.before == pytest.approx(gate.accuracy)
    assert not any("left_out" in name for name in read_adapter(again.adapter_file).tensors)


def test_without_inner_blocks_such_a_run_does_not_test_the_images_that_the_gate_has_learned(gate):
    again = gate_run(versions=1, inner_blocks=False, start_from=str(gate.folder))
    assert again.accuracy is None


def test_a_model_of_preset_default_goes_on_with_that_preset(capsys):
    plain = {"versions": 1, "inner_blocks": False, "use_all_labels": False}
    earlier = gate_run(method={"name": "fedclip", "params": {"preset": "default"}}, **plain)
    again = gate_run(method="fedclip", start_from=str(earlier.folder), **plain)
    assert again.history[0]["accuracy"] == pytest.approx(earlier.accuracy)
    assert "takes FedCLIP's less accurate preset default" in capsys.readouterr().err


def test_a_run_says_when_it_cannot_go_on_with_a_narrow_gate(gate):
    with pytest.raises(ConfigError, match="has preset narrow, which needs exact means"):
        gate_run(start_from=str(gate.folder), codec="int8")
    earlier = gate_run(versions=1, inner_blocks=False)
    again = gate_run(versions=1, start_from=str(earlier.folder))
    assert any("the owners' gate begins anew" in warning for warning in again.details.warnings)


def test_init_writes_the_narrow_gate_and_a_program_may_still_replace_the_methods_name():
    written = quorate.init("images", method="fedclip", backbone="google/siglip-base-patch16-224", verbose=False)
    experiment = read(written, None, {})
    assert experiment.method.params["preset"] == "narrow" and experiment.model.inner_blocks
    assert experiment.use_all_labels and experiment.rounds.keep_latest
    written["method"]["name"] = "fedavg"
    assert "preset" not in read(written, None, {}).method.params
