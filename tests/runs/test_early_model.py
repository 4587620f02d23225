"""What users get while a run waits for a slow site, and what its summary says of the wait."""

import shutil
from pathlib import Path

import pytest
import yaml

from quorate import ConfigError
from quorate.orchestrator.experiment.starting_model import lasting_file
from quorate.orchestrator.outcome import pace as paces
from quorate.orchestrator.outcome.summary import build_report
from quorate.orchestrator.storage.model_lookup import find_model
from quorate.orchestrator.storage.snapshots import last_event
from quorate.reports.html.data import page_data
from quorate.reports.run_catalog import saved_timeline
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.withdrawals import state_line
from quorate.use.result_lookup import find_result
from quorate.workers.governance import run_states
from quorate.workers.governance._run_files import has_seen_end
from quorate.workers.governance.kept_results import KEPT_VERSIONS
from tests.support.product import Evaluations, KeptResults, Wanted, model_card, read_journal, run_document, run_folder
from tests.support.site_federation import command
from tests.support.slow_encoder import ENCODING_S, SLOW_BACKBONE, as_written, images, with_slow_south

__all__ = ["images"]


EARLY = EarlyModel(lacks=("south",), uses_half=False, run_goes_on=True)


@pytest.fixture(scope="module")
def moments(images, tmp_path_factory):
    """Copies of a run of FedCLIP: on `hold`, one version `after` the restart, and at its `end`."""
    root = tmp_path_factory.mktemp("moments")
    experiment, restarts = as_written("fedclip", masks=False, evaluate={"every": 1, "alone": False}), []

    def watch(event):
        if event.event == "delivered" and event.facts.get("expected"):
            shutil.copytree(root / "end", root / "hold")
        if event.facts.get("starts_anew"):
            restarts.append(event.version)
        if event.event == "committed" and event.version - 1 in restarts:
            shutil.copytree(root / "end", root / "after")

    outcome = with_slow_south(root / "end", images).run(experiment, watch=watch)
    run_folder.save(outcome, experiment, root / "end" / "runs")
    return root, outcome


@pytest.fixture
def go_to(moments, tmp_path, monkeypatch):
    """Go to the folder of the coordinator or of a site at a moment. Returns the copy of that moment."""

    def go(moment: str, site: str = "") -> Path:
        folder = shutil.copytree(moments[0] / moment, tmp_path / moment)
        monkeypatch.setenv("QUORATE_BLOBS", f"file:{folder / ('nothing' if site else 'blobs')}")
        monkeypatch.setenv("QUORATE_STATE", f"file:{folder / 'state'}")
        monkeypatch.chdir(folder / site)
        if site:
            Path("site.yaml").write_text(yaml.safe_dump({"data": {"params": {"root": "images"}}, "private": "."}))
        return folder

    return go


def said(*words: str) -> str:
    done = command(*words)
    assert done.exit_code == 0, done.output
    return " ".join(done.output.split())


@pytest.mark.parametrize("site", ["", "east"])
@pytest.mark.parametrize("moment", ["hold", "after"])
def test_the_name_of_the_run_stands_for_the_early_model_which_says_what_it_lacks(moments, go_to, images, moment, site):
    go_to(moment, site)
    version, image = moments[1].report.hold.version, next((images / "east").rglob("*.png"))
    found = find_result(Wanted("r"))
    facts, report = (
        run_folder.checked_adapter(found.file).facts,
        run_folder.read_report(found.file.parent / "report.json"),
    )
    assert (facts.version, facts.early, report.early) == (version, EARLY, EARLY)
    assert facts.doubt.calibrating
    assert report.accuracy.final["east"] is not None
    predicted = said("predict", "r", str(image), "--plugin", SLOW_BACKBONE)
    assert predicted.count(str(EARLY)) == said("report", "r").count(str(EARLY)) == 1
    assert predicted.count("note: ") == 2 and f"using version {version} " in predicted
    in_full = said("predict", "r", str(image), "--plugin", SLOW_BACKBONE, "--verbose")
    assert ("calibrated on this site's images alone" in in_full) == bool(site)
    card = model_card.write(model_card.CardData(facts, report, read_journal(found.file.parent), None, 1))
    assert card.count("lacks south") == 1
    assert f"images of 3 {'sites' if site else 'owners'}" in card
    assert not has_seen_end(Path(), "r")


def test_a_site_calibrates_its_copy_on_its_own_images(go_to):
    copies = []
    for moment, site in (("hold", ""), ("after", "east")):
        go_to(moment, site)
        copies.append(run_folder.checked_adapter(find_result(Wanted("r")).file).facts)
    assert copies[0].sha256 == copies[1].sha256
    assert copies[0].doubt.calibrating > copies[1].doubt.calibrating


def test_evaluate_advises_to_wait_for_the_final_model(go_to, images):
    go_to("hold")
    text = said("evaluate", "r", str(images / "south"), "--plugin", SLOW_BACKBONE)
    assert "wait for the final one" in text
    assert "only the sites know their images" in text
    assert "check the labels" not in text


def test_the_shares_of_the_weight_are_those_of_the_final_training(moments, go_to):
    folder, report = go_to("end"), moments[1].report
    assert report.ledger["east"].weight > report.weights_anew["east"]
    assert report.ledger["south"].weight == report.weights_anew["south"]
    share = report.weights_anew["south"] / sum(report.weights_anew.values())
    page = page_data(saved_timeline(folder / "runs" / "r"), moments[1].events)
    assert {client.name: client.weight for client in page.clients}["south"] == pytest.approx(share)
    assert f" {100 * share:.1f} west" in said("report", "r", "--verbose")


def test_a_site_that_the_run_has_waited_for_is_not_missing_without_a_new_start_either(images, tmp_path):
    report = with_slow_south(tmp_path, images).run(as_written("logistic", masks=False)).report
    assert report.hold.came == ("south",)
    assert not (report.missing or report.weights_anew)


@pytest.mark.parametrize("encoding_s", [0.0, 20.0])
def test_the_wait_at_the_start_includes_that_for_the_description(moments, encoding_s):
    def moved(event):
        """South describes its images in 30 s, the others encode in `encoding_s`, and wait for 10 s more."""
        task = event.facts.get("task", "")
        if event.event == "started" or (task.startswith("v0-describe") and "south" not in task):
            return event.model_copy(update={"at": 0.0})
        if task.startswith("v0-encode"):
            facts = event.facts | {"encodes": int(encoding_s)}
            return event.model_copy(update={"at": 30 + encoding_s, "facts": facts})
        return event.model_copy(update={"at": 40 + encoding_s if event.event in ("deferred", "asked") else 30.0})

    events = moments[1].events
    events = list(map(moved, events[: [event.event for event in events].index("asked") + 1]))
    assert [(pace.name, pace.start_s) for pace in paces.find(events, Evaluations(events))] == [("south", 40.0)]


def test_a_new_run_does_not_take_the_early_model_for_the_result(go_to):
    go_to("hold")
    with pytest.raises(ConfigError, match="has not ended"):
        lasting_file(Wanted("r"))


def test_without_a_delivered_early_model_the_name_stands_for_the_newest_version(moments, go_to):
    for file in go_to("after").rglob("*-early.jsonl"):
        file.unlink()
    assert find_model(Wanted("r")).version == moments[1].report.hold.version + 2


@pytest.mark.parametrize("site", ["", "east"])
def test_at_the_end_the_name_stands_for_the_final_model_and_the_early_one_stays(moments, go_to, site):
    folder, report = go_to("end", site), moments[1].report
    final, early = (run_folder.checked_adapter(find_result(Wanted("r", v)).file) for v in (None, report.hold.version))
    assert (final.facts.sha256, final.facts.early) == (report.adapter_sha256, None)
    assert early.facts.early == EARLY.model_copy(update={"run_goes_on": False})
    assert has_seen_end(folder / "east", "r")


def test_a_site_keeps_the_early_model_however_long_the_training_takes_after_it(moments, go_to):
    results, early = KeptResults(go_to("after") / "east"), moments[1].report.hold.version
    ((file, kept),) = KeptResults(moments[0] / "end" / "east").read("r", moments[1].report.version - 1).items()
    for version in range(early + 2, early + 3 + KEPT_VERSIONS):
        results.write(kept.model_copy(update={"version": version}), file.read_bytes())
    assert results.versions("r")[:2] == [0, early]
    assert results.current("r") == early


@pytest.mark.parametrize("ending", ["finished", "cancelled"])
def test_a_site_that_hears_of_the_end_expects_no_final_model(go_to, ending):
    go_to("hold", "east")
    Path(run_states.FILE).write_text(state_line("r", ending))
    expected = None if ending == "finished" else EARLY.model_copy(update={"run_goes_on": False})
    assert find_model(Wanted("r")).early == expected
    assert has_seen_end(Path(), "r") == (ending == "finished")


def test_the_summary_says_what_the_wait_has_cost(moments, go_to):
    folder, report, events = go_to("end"), moments[1].report, moments[1].events
    deferred_s = next(event.at for event in events if event.event == "deferred") - events[0].at
    assert (report.hold.sites, report.hold.came) == (("south",), ("south",))
    assert (report.hold.model_s, report.hold.later_s) == pytest.approx((deferred_s, ENCODING_S - deferred_s))
    assert {pace.name: pace.start_s for pace in report.pace if pace.start_s} == {"south": pytest.approx(deferred_s)}
    assert not (report.early or report.missing or any(pace.held_up for pace in report.pace))
    summary = said("report", "r")
    assert f"without south after {deferred_s:.0f} s" in summary
    assert f"waited {deferred_s:.0f} s for south" in summary
    page = page_data(saved_timeline(folder / "runs" / "r"), events)
    assert [client.name for client in page.clients] == ["east", "north", "south", "west"]
    assert report.best.version > page.first_version == report.hold.version + 1


def test_a_run_that_has_ended_with_its_early_model_names_who_took_no_part(moments):
    events = moments[1].events
    events = events[: next(place for place, event in enumerate(events) if event.event == "joined")]
    report = build_report("r", [*events, last_event(events[-1], events[-1].version, "finished", {})], None)
    assert run_document.worries(report)[0].startswith("south")
    assert [(absence.name, absence.unready) for absence in report.missing] == [("south", True)]
    assert report.hold.came == ()


def test_after_a_restart_the_frozen_probe_has_learned_from_the_slow_site_too(images, tmp_path):
    report = with_slow_south(tmp_path, images).run(as_written("lora", masks=False, rounds={"versions": 2})).report
    assert report.hold.came == ("south",)
    assert report.tuning
    assert not any("probe" in warning for warning in report.warnings)


def test_the_summary_says_how_long_a_start_that_needs_all_sites_has_waited_for_one_that_encodes(images, tmp_path):
    sites = with_slow_south(tmp_path, images)
    report = sites.run(as_written("logistic", masks=True, rounds={"restart": False, "versions": 1})).report
    assert {pace.name: pace.start_s for pace in report.pace if pace.start_s} == {"south": pytest.approx(ENCODING_S)}
    assert report.hold is None
    assert any(f"{ENCODING_S / 60:.0f} min for south" in line for line in run_document.of_run(report, []).answers)
