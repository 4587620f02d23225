"""What runs on captions report, in a simulation and at a site."""

import csv
import json
import re
from pathlib import Path

import pytest
import torch
from PIL import Image
from torch.nn.functional import normalize

import quorate
from quorate import ConfigError
from quorate.infra.terminal.formatting import percent, stdout
from quorate.learning.retrieval import recalls
from quorate.orchestrator.outcome import summary, untested
from quorate.reports import _result, site_results
from quorate.schemas import disclosure
from quorate.schemas.from_events import retrieval
from quorate.schemas.scores.untested import Untested
from quorate.workers.scoring import recalls as scoring
from tests.support.embedded import ignore
from tests.support.objectives import RecordedSite, command
from tests.support.product import Features, FileBlobs, KeptResults, Runtime, load, plan, read, read_journal
from tests.support.product import run as runs
from tests.support.scenes import draw_scenes, scenes_experiment

LONG = 7


@pytest.fixture(scope="module")
def experiment(tmp_path_factory):
    """Three owners with 12 test images each. The first images have a second, long caption."""
    folder = tmp_path_factory.mktemp("scenes")
    table = draw_scenes(folder, 144)
    lines = table.read_text(encoding="utf-8").splitlines()
    lines += [line.replace(",a ", f",{'a star and ' * 40}a ") for line in lines[1 : 1 + LONG]]
    table.write_text("\n".join(lines), encoding="utf-8")
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("QUORATE_CACHE", str(folder / "cache"))
        # Scenes share their drawings, and the tests count on every image that is no exact copy.
        patch.setattr("quorate.data.splitting.run_split.with_near_copies", lambda images, *_: images)
        yield scenes_experiment(table, "captions", versions=2, lr=0.01)


@pytest.fixture(scope="module")
def result(experiment):
    return quorate.run(experiment)


def test_a_simulation_searches_the_test_images_of_all_owners(result, experiment):
    rows = csv.DictReader(Path("images.csv").read_text(encoding="utf-8").splitlines())
    paths, texts = zip(*((Path(row["path"]), row["caption"]) for row in rows if row["split"] == "test"), strict=True)
    backbone, files = load("quorate.models", read(experiment, None, {}).model.backbone), sorted(set(paths))
    images, of = Features(backbone, Path("cache")).images(files).features, torch.tensor([*map(files.index, paths)])
    rates = recalls(normalize(images), normalize(backbone.encode_texts(texts)), of)
    expected, found = torch.cat([rates[:, :3].mean(dim=0), rates[of, 3:].mean(dim=0)]), result.details.retrieval
    assert [*found.pooled.zero_shot.values()] == pytest.approx([*expected.tolist(), float(expected.mean())])
    assert (found.pooled.images, found.within_owners.images, len(texts)) == (36, 12, 37)
    assert 0 < found.pooled.alone["mean"] < found.within_owners.alone["mean"]
    assert result.details.benefit.own_images.mean.before == pytest.approx(found.within_owners.alone["mean"])
    assert result.details.benefit.other_owners.models == 2


def test_owners_without_a_test_get_no_advice_for_classes(result):
    report = result.details.model_copy(update={"untested": Untested(owners={"north": "few"})})
    (said,) = untested.sentences(report)
    assert "fewer owners" in said and "logistic" not in said


def test_the_page_does_not_call_a_model_best_on_images_that_it_was_fitted_to(experiment):
    result = quorate.run(experiment | {"method": {"name": "cca"}, "evaluate": {"every": 1}})
    assert "best by validation" not in result.report().read_text(encoding="utf-8")


def test_a_large_test_is_pooled_as_a_sample(experiment, monkeypatch):
    for module in (scoring, retrieval):
        monkeypatch.setattr(module, "MOST_POOLED", 20)
    report = quorate.run(experiment).details
    tested = sum(own.images for own in report.retrieval.owners.values())
    assert tested > 20 and f"20 of {tested}" in " ".join(_result.result(report))


def test_a_held_out_owner_searches_its_own_images(experiment):
    params = experiment["data"]["params"] | {"columns": {"caption": "caption", "domain": "client"}}
    data = {"name": "csv", "params": params, "hold_out": ["owner-2"]}
    report = quorate.run(experiment | {"data": data, "method": "cca", "rounds": {"versions": 2}}).details
    pictures = [Image.open(f"{n}.png").tobytes() for n in range(144)]
    trained = {picture for n, picture in enumerate(pictures) if n % 3 < 2 and n % 4 < 3}
    unseen = sum(picture not in trained for picture in pictures[2::3])
    assert (report.retrieval.pooled.images, report.retrieval.held_out["owner-2"].images) == (24, unseen)
    assert f"among {unseen} images" in " ".join(_result.result(report))
    events = read_journal(Path("runs", report.run))
    for joint, warnings in ((0.25, 1), (0.74, 0)):
        for event in (own for own in events if own.client == "owner-2" and "recalls" in own.facts):
            event.facts["recalls"] |= {"joint": [joint] * 7, "zero_shot": [0.75] * 7}
        said = [own for own in summary.build_report(report.run, events, None).warnings if "worse" in own]
        assert len(said) == warnings
        assert all(f"recall {percent(joint)}" in own and "new run" in own and "adapt" not in own for own in said)


def test_a_single_owner_is_not_asked_about_joining(experiment):
    params = experiment["data"]["params"] | {"columns": {"caption": "caption", "domain": "client"}}
    data = {"name": "csv", "params": params, "hold_out": ["owner-1", "owner-2"]}
    result = quorate.run(experiment | {"data": data, "method": "cca", "rounds": {"versions": 2}})
    page = result.report().read_text(encoding="utf-8")
    assert "joining" not in page + command("report", result.name)


def test_the_best_version_has_no_figures_of_another_measure(experiment):
    page = quorate.run(experiment | {"evaluate": {"every": 1}}).report().read_text(encoding="utf-8")
    assert "%" not in re.search("best by validation.*", page)[0]


def test_refusals_advise_only_what_takes_captions(result, experiment):
    with pytest.raises(ConfigError, match="new run"):
        quorate.adapt(result.name, "images.csv", to="adapted")
    with pytest.raises(ConfigError, match="unit: client") as refused:
        plan(read(experiment, None, {"privacy": {"epsilon": 3, "unit": "image"}}))
    assert "logistic" not in str(refused.value)


def test_personal_models_are_not_pooled(experiment):
    report = quorate.run(experiment | {"method": "local_only"}).details
    assert report.retrieval.pooled is None and report.benefit.own_images.mean and not report.benefit.other_owners.mean


def test_reports_have_the_recalls_and_say_nothing_of_classes(result):
    page = re.sub(r"(?s)<(style|pre).*?</\1>|<.*?>", " ", result.report().read_text(encoding="utf-8"))
    short, pooled = command("report", result.name), result.details.retrieval.pooled
    figures = [*pooled.zero_shot.values(), *pooled.alone.values(), *(own.value for own in pooled.final.values())]
    everything = (*figures, pooled.final["mean"].low)
    means = (pooled.zero_shot["mean"], pooled.final["mean"].value)
    for text, shown in ((short, means), (command("report", result.name, "--verbose"), everything), (page, everything)):
        words = " ".join(text.split())
        assert all(percent(value, "") in words for value in shown)
        assert f"all {pooled.images} test images" in words and f"{LONG} long captions" in words and "class" not in words
    assert f"quorate search {result.name} " in short


def test_lists_of_runs_and_the_earlier_model_go_by_the_recall(result, experiment):
    later, mean = quorate.run(experiment | {"start_from": result.name}), result.details.retrieval.within_owners.final
    assert later.details.retrieval.earlier.mean.before == pytest.approx(mean["mean"].value)
    assert "class" not in command("report", later.name, "--verbose")
    compared = json.loads(command("compare", result.name, later.name, "--json"))
    assert compared["by_recall"]["runs"][0]["mean"] == pytest.approx(mean["mean"].value)
    assert compared["runs"][0]["mean"] == result.accuracy
    assert f"recall {percent(result.recall)}" in command("runs")


def test_an_owner_of_an_earlier_release_leaves_the_accuracy_as_the_result(result):
    events = read_journal(Path("runs", result.name))
    for event in events:
        for fact in ("recalls", "baselines", "comparisons") if event.client == "owner-1" else ():
            event.facts.pop(fact, None)
    report = summary.build_report(result.name, events, None)
    assert (report.retrieval, report.benefit) == (None, None) and "owner-1" in report.not_compared
    answer, mean, *_ = _result.result(report)
    assert "an accuracy of" in answer and percent(result.accuracy) in mean


def test_a_site_sends_and_sees_the_recalls_of_its_owners(result, experiment, tmp_path, capsys):
    at_site = experiment | {"sites": ["clinic"]}
    bus = RecordedSite(tmp_path, at_site.pop("data"), private=tmp_path / "private")
    runtime = Runtime(blobs=FileBlobs(tmp_path / "blobs"), state=bus.state, stream=bus.stream, bus=bus)
    report = runs.execute(plan(read(at_site, None, {})), runtime, "r", ignore).report
    assert report.retrieval.pooled is None and report.long_captions == LONG
    assert report.retrieval.within_owners.alone == pytest.approx(result.details.retrieval.within_owners.alone)
    unsaid = disclosure.listed(row.fields for row in disclosure.DISCLOSURES if row.with_captions == "")
    names = "|".join(name for kind, name in unsaid if kind in ("ClientResult", "Predictions", *disclosure.KEYED))
    assert not re.findall(rf'"({names})": ?(?!null|0\.0[,}}]|\[]|{{}})\S'.encode(), b"".join(bus.sent))
    rows = list(site_results.own_scores(KeptResults(tmp_path / "private")))
    assert {row["owner"]: row["retrieval"] for row in rows} == report.retrieval.model_dump()["owners"]
    site_results.print_scores(rows, stdout())
    shown = capsys.readouterr().out
    assert shown.count("text-to-image recall@10") == shown.count("long captions") == 3
