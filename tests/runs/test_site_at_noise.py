"""A site at the level `noise` keeps its counts, digests and progress, whatever a run asks. The coordinator copes."""

import json
import re
import shutil
from pathlib import Path

import numpy as np
import pytest
import torch
from PIL import Image
from safetensors.numpy import load_file
from structlog.testing import capture_logs

import quorate
from quorate import ConfigError
from quorate.data.encoding import features
from quorate.infra import activity
from quorate.infra.state_store.state import claim_name
from quorate.orchestrator.engine.effects import encoding
from quorate.schemas.disclosure import AT_NOISE, DISCLOSURES, Kind, listed
from quorate.schemas.errors import StillEncoding
from quorate.schemas.experiment import SiteData
from quorate.workers.execution import cache_filler, heartbeat
from quorate.workers.execution import site as sites
from quorate.workers.execution.failures import public_message
from quorate.workers.execution.site import claimed
from quorate.workers.governance import _announcement
from quorate.workers.scoring.evaluator import Evaluator
from tests.support.default_sites import NOISE, private
from tests.support.hospitals import BACKBONE, SITES, Federation
from tests.support.messages import DESCRIBE_TASK
from tests.support.private_site import Hospital, folder
from tests.support.product import Data, Description, Experiment, FileState, Ledger, Site, Split, model_card, run_folder
from tests.support.site_federation import command
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.toys import COLOURS, TOY, paint
from tests.support.up_process import eventually
from tests.support.worker_bench import CLASSES


def default_sites(root, images, **keys):
    settings = {site: {"policy": NOISE, "classes": tuple(COLOURS)} | keys for site in SITES}
    return Federation(root, images, settings=settings)


def test_the_list_for_noise_has_no_count_score_or_digest():
    allowed = listed(row.fields for row in AT_NOISE)
    assert {name for kind, name in allowed if kind == "Description"} <= {
        "site", "clients", "held_out", "classes", "fingerprint", "trial_seeds", "same_members", "level",
    }  # fmt: skip
    assert allowed - listed(row.fields for row in DISCLOSURES) == {("Split", "uncounted"), ("Activity", "active_s")}
    assert {name for _, name in allowed}.isdisjoint({"train", "encodes", "steps", "percent", "files", "accuracy"})


def test_unknown_counts_are_missing_in_json_and_not_zero():
    described = Description(clients={"a": Split(uncounted=True)}, classes=(), fingerprint="f")
    assert json.loads(described.model_dump_json())["clients"] == {"a": {"uncounted": True}}
    assert Description.model_validate_json(described.model_dump_json()) == described


def test_no_output_of_the_coordinator_shows_a_count_of_images(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    federation, asked = default_sites(tmp_path, paint(tmp_path / "images", domains=SITES)), private()
    federation.settings["east"]["classes"] = None
    outcome = federation.run(asked)
    run_folder.save(outcome, asked)
    facts = run_folder.read_run_adapter(tmp_path / "runs/r" / run_folder.ADAPTER).facts
    assert facts.classes == tuple(sorted(COLOURS)) and outcome.report.untested is None
    assert command("report", "r", "--html", "page.html").exit_code == 0
    said = [command(*words).output for words in (["report", "r"], ["report", "r", "-v"], ["runs"])]
    said += [Path("page.html").read_text(), *outcome.report.warnings]
    card = model_card.write(model_card.CardData(facts, outcome.report, outcome.events, None, 1))
    assert re.findall(r"\b0 images|no test image|only east", " ".join([*said, card])) == []
    assert Kind.CONFIRMED in card and Kind.NAMES not in card
    assert re.search(r"\| east \| – \| – \| – \|", card)
    assert [row["images"] for row in quorate.load("r").clients] == [None] * 3


def test_default_sites_train_on_from_an_earlier_private_run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    federation, asked = default_sites(tmp_path, paint(tmp_path / "images", domains=SITES)), private(method="fedavg")
    run_folder.save(federation.run(asked), asked)
    report = federation.run(private(method="fedavg", start_from="r"), name="later").report
    assert report.status == "finished" and sorted(report.noisy_scores.sites) == sorted(SITES)


def test_a_run_says_what_to_do_if_no_site_names_a_class(tmp_path):
    federation = default_sites(tmp_path, paint(tmp_path / "images", domains=SITES, per_class=2), classes=None)
    report = federation.run(private()).report
    assert report.status == "failed" and "model.classes" in report.reason and "site.yaml" in report.reason
    with capture_logs() as logs:
        named = private(model={"backbone": BACKBONE, "classes": ["amber", "blue"]})
        assert federation.run(named, name="named").report.status == "finished"
    assert {(line["count"], *line["classes"]) for line in logs if "left out" in line["event"]} == {(2, "green")}


@pytest.mark.parametrize(
    "changes",
    [
        {"simulate": {"dropout": 0.0}},
        {"sites": None, "data": {"name": "shapes"}},
        {"legacy": ["defaults", "steps"]},
        {"evaluate": {"per_class": True, "noisy_scores": False}},
    ],
    ids=str,
)
def test_no_key_of_a_simulation_turns_the_noise_off(tmp_path, changes):
    data = folder(paint(tmp_path / "own", per_class=2))
    sent = []
    for name in ("one", "other"):
        site = Hospital(tmp_path / name, data, policy=NOISE)
        site.office.asked = Experiment.model_validate(site.office.asked.model_dump() | changes)
        site.office.agree(CLASSES, TOY.fingerprint)
        assert site.bench.fail(site.task(noise=0)).refused
        sent.append(torch.cat([t.flatten() for t in site.train().values()]))
    assert float((sent[0] - sent[1]).std()) == pytest.approx(2**0.5 * site.noise, rel=0.3)


def test_a_min_count_refuses_nothing_because_no_count_leaves(tmp_path):
    site = Hospital(tmp_path, folder(paint(tmp_path / "own", per_class=2)), policy=NOISE | {"min_count": 50})
    assert site.bench.do(site.office.task("describe", "d")).outputs and site.train()


def test_a_run_cannot_ask_for_other_classes_to_learn_whether_a_site_has_one(tmp_path):
    data = folder(paint(tmp_path / "own", per_class=2))
    site = Hospital(tmp_path, data, policy=NOISE)
    site.train()
    site.office.agree((*CLASSES[:2], "tumour"), TOY.fingerprint)
    assert "other classes" in site.bench.fail(site.task(1)).message


def test_a_fault_in_the_own_scores_of_a_site_does_not_reach_the_run(tmp_path, monkeypatch):
    def failing(*_):
        raise ValueError("a class has one image")

    site = Hospital(tmp_path, folder(paint(tmp_path / "own", per_class=2)), policy=NOISE)
    monkeypatch.setattr(Evaluator, "_compare", failing)
    with capture_logs() as logs:
        (result,) = site.bench.do(site.office.task("evaluate", "e", ["north"], model=site.model)).results
    assert result.model_fields_set == {"client"} and "one image" in str(logs)


@pytest.mark.parametrize("level", ["noise", "masks", "none"])
def test_only_a_site_without_protection_tells_how_many_images_are_left_to_encode(level):
    site = Site("north", SiteData(data=Data(), policy={"protection": level}))
    assert ("14" in public_message(StillEncoding("still encoding images: 14 left"), site)) == (level == "none")


@pytest.mark.parametrize("hides", [True, False])
def test_heartbeats_name_the_work_but_not_its_progress(tmp_path, monkeypatch, hides):
    state, notes = FileState(tmp_path), []
    monkeypatch.setattr(heartbeat, "INTERVAL_S", 0.001)
    monkeypatch.setattr(state, "beat", lambda run, attempt, valid_s, note: notes.append(note))
    with heartbeat.beating(state, DESCRIBE_TASK, heartbeat.StallDetector(), hides_progress=hides):
        activity.report("encoding images", 3, 10, left_s=70)
        eventually(lambda: any(notes), "a heartbeat")
    told = {key for key, value in json.loads(max(notes)).items() if value is not None}
    assert told == ({"work", "active_s"} if hides else {"work", "percent", "left_s"})


@pytest.mark.parametrize(("classes", "announced"), [(None, []), (("cat", "dog"), ["cat", "dog"])])
@pytest.mark.parametrize("policy", [NOISE, {"epsilon": 3}], ids=str)
def test_a_site_announces_only_the_classes_of_its_file(tmp_path, monkeypatch, policy, classes, announced):
    sent = []
    monkeypatch.setattr(_announcement, "announce", lambda url, name, names: sent.append(json.loads(names)))
    site = SiteData(data=Data(), private=tmp_path, policy=policy, classes=classes)
    _announcement.announce_classes("", "north", site, ["cat", "tumour"])
    assert sent == [announced]


def test_the_claim_does_not_depend_on_the_files(tmp_path):
    images, state, held = paint(tmp_path / "own"), FileState(tmp_path / "state"), []
    for _ in range(2):
        with claimed(state, "north", folder(images), b"secret", tmp_path / "private"):
            held.append(state.owner(claim_name("north"))[0])
        shutil.rmtree(next(images.iterdir()))
    assert held[0] == held[1]


def test_workers_still_notice_other_data_and_another_private_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(sites, "CLAIM_S", -1.0)
    first, second = (FileState(tmp_path / "state") for _ in range(2))
    own, copy = (folder(paint(tmp_path / name, domains=("ward",))) for name in ("own", "copy"))
    other = folder(paint(tmp_path / "other", domains=("first", "ward")) / "ward")
    with claimed(first, "north", own, b"secret", tmp_path / "private"):
        with claimed(second, "north", copy, b"secret", tmp_path / "private"):
            pass
        for data, name, said in ((other, "private", "other data"), (copy, "elsewhere", "another private folder")):
            with pytest.raises(ConfigError, match=said), claimed(second, "north", data, b"secret", tmp_path / name):
                pass


def test_a_site_encodes_everything_before_the_rounds_without_saying_how_much(tmp_path, monkeypatch):
    monkeypatch.setattr(cache_filler, "SHARE", 0)
    monkeypatch.setattr(features, "MAX_CHUNK", 1)
    monkeypatch.setattr(encoding, "TASKS", 2)
    federation = default_sites(tmp_path, paint(tmp_path / "images", domains=SITES, per_class=3))
    federation.plugins = (SLOW_BACKBONE,)
    report = federation.run(private(model=SLOW_BACKBONE)).report
    sent = [line.content for line in Ledger(tmp_path / "north").records(print) if line.kind == "encode"]
    assert [answer.get("encodes_on", False) for answer in sent] == [True] * 9 + [False] * (len(sent) - 9)
    assert len(sent) > 9 and (report.status, report.encodes) == ("finished", 0)


def random_pictures(folder, count, draw):
    folder.mkdir(parents=True)
    for number in range(count):
        blocks = Image.fromarray(draw.integers(0, 256, (6, 6, 3), dtype=np.uint8))
        blocks.resize((64, 64), Image.Resampling.NEAREST).save(folder / f"{number}.png")
    return sorted(folder.iterdir())


def leverage(triangle, features):
    """How far each row lies outside the images whose second moments these are."""
    rows = np.c_[features.astype(float), np.ones(len(features))]
    gram = np.zeros((rows.shape[1],) * 2)
    gram[np.triu_indices(len(gram))] = triangle
    values, vectors = np.linalg.eigh(gram, UPLO="U")
    return ((rows @ vectors) ** 2 / (values.clip(min=0) + 1e-8 + abs(min(values[0], 0)))).sum(axis=1)


def test_the_store_of_default_sites_does_not_show_who_was_trained_on_as_masked_sums_do(tmp_path, monkeypatch):
    """The labels are random. The attacker has each image with its label, the model, and every version in the store."""
    monkeypatch.chdir(tmp_path)
    draw, names = np.random.default_rng(0), ("boat", "fish")
    files = [file for site in SITES for name in names for file in random_pictures(Path("own", site, name), 10, draw)]
    files += [file for name in names for file in random_pictures(Path("strangers", name), 30, draw)]

    def run(level, name, **changes):
        federation = default_sites(tmp_path / name, tmp_path / "own", policy={"protection": level}, classes=names)
        asked, stored = private(model="small", evaluate={"alone": False, "personal": False}, **changes), []

        def watch(event):
            if event.event == "committed":
                stored.extend(map(load_file, (tmp_path / name).glob("blobs/runs/*/models/**/*.safetensors")))

        return federation.run(asked, name=name, watch=watch), asked, stored

    def best_auc(outcome, asked, stored):
        run_folder.save(outcome, asked)
        model = quorate.load(outcome.report.run)
        scores = [model.predict_proba(files)[range(120), [names.index(file.parent.name) for file in files]]]
        grams = [tensors["gram"] for tensors in stored if "gram" in tensors]
        scores += [-leverage(gram, model.embed_images(files)) for gram in grams[-1:]]
        assert stored
        return max((own[:60, None] > own[60:]).mean() for own in scores)

    exact = {"privacy": None, "secure_aggregation": True, "rounds": {"versions": 2}}
    assert best_auc(*run("none", "exact", **exact)) > 0.75
    assert run("noise", "refused", **exact)[0].report.status == "failed"
    assert {line.what for site in SITES for line in Ledger(tmp_path / "refused" / site).records(print)} == {"refusal"}
    assert best_auc(*run("noise", "noisy", rounds={})) < 0.75
