"""The verdict of whole runs: in a simulation, with groups, between sites, and against an earlier model."""

import shutil
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.reports.run_document import verdicts
from quorate.schemas.errors import Refused
from quorate.workers.governance.withheld_scores import allowed_part
from quorate.workers.scoring import _own_models, _questions
from tests.support.product import ClientResult, Policy, Site, pack
from tests.support.site_federation import TOY, Federation, command, ledger_of, site_in
from tests.support.toys import COLOURS, paint
from tests.support.worker_bench import Bench

SHARES = {"policy": {"share_own_model": True}}


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def run(root, layout="{owner}/{class}/*", **changes):
    asked = {
        "name": Path(root).name, "model": {"backbone": {"name": TOY}}, "method": "logistic",
        "data": {"name": "folder", "params": {"root": str(root), "layout": [layout]}},
        "rounds": {"versions": 4, "in_flight": 3, "quorum": 3, "floor": 2},
    }  # fmt: skip
    return quorate.run(asked | changes, verbose=False)


def draw(folder, colour, count, seed):
    folder.mkdir(parents=True, exist_ok=True)
    for i, noise in enumerate(np.random.default_rng(seed).normal(0, 30, (count, 8, 8, 3))):
        Image.fromarray((noise + colour).clip(0, 255).astype(np.uint8)).save(folder / f"{seed}-{i}.png")


def test_owners_with_the_same_rare_class_do_not_gain_from_a_baseline_that_is_weighted_for_it():
    for number, owner in enumerate("abc"):
        draw(Path("images", owner, "common"), (128, 128, 128), 180, number)
        draw(Path("images", owner, "rare"), (130, 128, 127), 20, 10 + number)
    _, balanced, others = run("images").questions
    assert balanced["alone"] < 0.75, "the classes overlap, so a balanced model is wrong on many common images"
    assert others["alone"] == pytest.approx(others["joint"], abs=0.03)


def test_owners_that_know_different_classes_gain_only_on_the_images_of_the_others(monkeypatch):
    colours = [(r, g, b) for r in (40, 210) for g in (40, 210) for b in (40, 210)]
    for number, colour in enumerate(colours[:6]):
        draw(Path("images", f"owner{number // 2}", f"kind{number}"), colour, 25, number)
    result = run("images")
    own, _, others = result.questions
    assert own["alone"] == own["joint"] == others["joint"] == 1 and others["alone"] < 0.2
    how_scored, *answers = result.verdicts
    assert "cross-validated" in how_scored
    assert [line.split(" (")[0] for line in answers] == [
        "joining helped on the other owners' images",
        "too few images to tell on the owners' own images",
    ]
    assert "or with each class counting the same" in answers[1]
    assert "3. on the other owners" in result._repr_html_()
    monkeypatch.setattr(_questions, "_MOST_VISITING", 1)
    assert "2 of 3 owners" in run("images", name="sample").verdicts[1]  # the one whose model travels scores none


def test_the_second_question_is_the_same_whatever_the_score():
    paint(Path("images"))
    for file in list(Path("images").glob("*/blue/00[0-5].png")):
        file.rename(file.parent.with_name("green") / f"blue{file.name}")
    plain, balanced = (run("images", evaluate={"score": score}) for score in ("accuracy", "balanced_accuracy"))
    assert plain.questions == balanced.questions and plain.questions[0]["joint"] != plain.questions[1]["joint"]
    assert (plain.alone, balanced.alone) == pytest.approx([row["alone"] for row in plain.questions[:2]])


def test_more_scanners_of_the_same_patients_narrow_no_mean():
    margins = []
    for scanners in (2, 4):
        root = Path(f"scanners{scanners}")
        for number in range(24):
            part, kind = ("train", "val", "test")[number % 3], ("dark", "light")[number % 2]
            for scanner in range(scanners):
                draw(
                    root / f"s{scanner}" / part / kind / f"p{number}", 60 + 130 * (number % 2), 1, 24 * scanner + number
                )
        rounds = {"versions": 2, "in_flight": scanners, "quorum": scanners, "floor": 2}
        margins.append(run(root, "{owner}/{split}/{class}/{group}/*", rounds=rounds).questions[0]["margin"])
    assert margins[1] == pytest.approx(margins[0], rel=0.1)


def test_personal_models_are_not_compared_with_a_version_0_that_lacks_them():
    paint(Path("images"))
    asked = {"method": "perada", "public": {"name": "folder", "params": {"root": str(next(Path("images").iterdir()))}}}
    asked["rounds"] = {"versions": 1, "in_flight": 3, "quorum": 3, "floor": 2}
    run("images", name="old", **asked)
    said = run("images", name="new", start_from="old", **asked).verdicts[-1]
    assert said == "not compared with the earlier model: run old scored personal models, and version 0 lacks them"


def test_more_frames_of_the_same_patients_narrow_no_interval():
    margins, groups = [], []
    for frames in (1, 5):
        patients, root = np.random.default_rng(0), Path(f"frames{frames}")
        for number in range(72):
            part = ("train", "val", "test")[number % 3]
            folder = root / "ab"[number // 36] / part / ("cat", "dog")[number % 2] / f"patient{number}"
            folder.mkdir(parents=True)
            pixels = patients.integers(10, 245, (8, 8, 3), dtype=np.uint8)
            for frame in range(frames if part == "test" else 1):
                Image.fromarray(pixels + frame % 2).save(folder / f"{frame}.png")
        result = run(root, "{owner}/{split}/{class}/{group}/*")
        margins.append([row["margin"] for row in (*result.questions, *result.clients)])
        groups.append([scores.grouped_pairs for scores in result.details.classes])
    assert margins[1] == pytest.approx(margins[0], rel=0.1)
    assert groups == [[0, 0], [12 * 10, 12 * 10]]  # a class has 12 patients, and 5 frames are 10 pairs


def test_a_run_that_starts_from_another_compares_both_on_its_own_test_images():
    for seed, (owner, name) in enumerate((owner, name) for owner in "ab" for name in COLOURS):
        draw(Path("old", owner, name), COLOURS[name], 10, seed)
        if name != "green":  # the new images have the other two labels the wrong way round
            draw(Path("new", owner, {"amber": "blue", "blue": "amber"}[name]), COLOURS[name], 50, seed + 10)
    assert run("old").details.change is None
    result = run("new", start_from="old")
    change = result.details.change
    assert (change.mean.before, change.mean.after) == pytest.approx((result.history[0]["accuracy"], result.accuracy))
    assert change.mean.sign == 1 and set(change.classes) == {"amber", "blue"}
    assert result.verdicts[-1] == "1 class had no test image, and could not be compared: green"


# --- sites


def both_sharing(root: Path, **north) -> Federation:
    federation = Federation(root, **north)
    worker = federation.workers["south"]
    south: Site = site_in(root / "south", "south", **SHARES)
    federation.workers["south"] = type(worker)(
        name="w", stream=worker._gate._stream, state=federation.state, cache=root / "cache", site=south
    )
    return federation


def own_models(folder: Path) -> list:
    return [line for line in ledger_of(folder) if line.what == "own_model"]


def test_sites_that_allow_it_score_each_other_s_models_as_a_simulation_would(tmp_path):
    for site in ("north", "south"):  # with colours that no text names, and a split that does not depend on the seed
        for seed, (name, colour) in enumerate(zip("xyz", COLOURS.values(), strict=True)):
            for part in ("train", "val", "test"):
                shifted = np.roll(colour, site == "south") if name != "z" else colour
                draw(tmp_path / site / "images" / part / name, shifted, 6, seed + len(part) * 10 + ord(site[0]) * 100)
        shutil.copytree(tmp_path / site / "images", tmp_path / "pool" / site)
    federation, changes = both_sharing(tmp_path, **SHARES), {"method": {"name": "logistic"}, "evaluate": {"every": 1}}
    asked = federation.run(**changes, rounds={"keep_sums": True}).report.benefit.other_owners
    simulated = run("pool", "{owner}/{split}/{class}/*").details.benefit.other_owners
    assert {name: d.before for name, d in asked.owners.items()} == {n: d.before for n, d in simulated.owners.items()}
    assert asked.mean.before < 0.7 and asked.models == 1
    longer = federation.run(**changes, rounds={"versions": 3, "keep_sums": True}).report
    assert longer.benefit.other_owners.mean.before == asked.mean.before
    (line,) = own_models(tmp_path / "north")
    assert line.bytes == (tmp_path / "blobs" / line.to).stat().st_size
    assert "1 own model left for other sites" in command("ledger", "--data", "north/site.yaml").stdout
    assert "other owners' models" in " ".join(command("ledger", "r", "--data", "north/site.yaml").stdout.split())


@pytest.mark.parametrize(
    ("north", "changes", "reason"),
    [({}, {}, "share_own_model: true"), (SHARES, {"secure_aggregation": True}, "with masks or privacy")],
)
def test_no_own_model_leaves_without_the_policy_or_with_masks(tmp_path, north, changes, reason):
    federation = both_sharing(tmp_path, **north)
    report = federation.run(**changes).report
    assert reason in list(verdicts(report))[-1] and not own_models(tmp_path / "north")
    assert not any(b"own_model" in sent or b"other_owners" in sent for sent in federation.received["north"])
    assert bool(own_models(tmp_path / "south")) == (not changes)


def test_the_gate_lets_no_own_model_out_against_the_policy(tmp_path):
    bench = Bench(tmp_path, site=site_in(tmp_path))
    bench.do(bench.office.task("evaluate", "e", ["north"], model=bench.model(), own=True))
    with pytest.raises(Refused, match="does not send its own model"):
        bench.worker._gate.upload("key", b"head")
    for protected in ({"masks": True}, {"epsilon": 3}):
        with pytest.raises(ConfigError, match="neither mask nor noise"):
            site_in(tmp_path, policy={"share_own_model": True, **protected})


@pytest.mark.parametrize(
    "data",
    [
        b"half",
        pack({"weight": torch.zeros(2, 3, 15), "bias": torch.zeros(2, 3)}),
        pack({"weight": torch.zeros(2, 3, 16), "bias": torch.full((2, 3), torch.nan)}),
        pack({"weight": torch.zeros(2, 3, 16_000), "bias": torch.zeros(2, 3)}),
    ],
    ids=["truncated", "other width", "nan", "huge"],
)
def test_a_damaged_model_of_another_site_is_left_out(tmp_path, data):
    bench = Bench(tmp_path)
    ref = bench.office.task("evaluate", "e", model=bench.office.put("head", data)).inputs["model"]
    assert _own_models.receive(ref, 3, 16, bench.worker._blobs) is None


def evaluated(images: int, grouped_pairs: int) -> ClientResult:
    pair = {"before": 0.5, "after": 0.5, "variance": 0.1, "cubes": 0.1, "images": images}
    return ClientResult(
        client="north", metrics={"examples": images, "grouped_pairs": grouped_pairs}, class_changes={0: pair},
        comparisons={"own_images": pair, "equal_classes": pair},
        predictions={"cells": [(0, 0, images)], "grouped_pairs": {0: grouped_pairs}},
    )  # fmt: skip


def test_a_policy_withholds_the_comparisons_by_class_and_those_that_show_too_few_patients():
    for policy in (Policy(protection="none", per_class=False), Policy(protection="none", min_count=5)):
        sent = allowed_part(evaluated(20, 10), policy)  # 10 patients
        assert list(sent.comparisons) == ["own_images"] and not sent.class_changes
    sent = allowed_part(evaluated(20, 40), Policy(protection="none", min_count=5))  # 4 patients
    assert not sent.comparisons and not sent.predictions and sent.metrics["grouped_pairs"] == 20 * 19 / 2
