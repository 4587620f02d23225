"""A site that the masked sums single out is named in the result, the report and its ledger, and beforehand."""

import json
import shutil
from dataclasses import replace

import pytest
from click.testing import CliRunner
from structlog.testing import capture_logs

from quorate.api.exposure_forecast import Forecast
from quorate.cli.cancel import cancel
from quorate.cli.check import check
from quorate.cli.delete import delete
from quorate.cli.ledger import ledger
from quorate.cli.report import report
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.privacy.key_holder import KeyHolder
from quorate.orchestrator.storage import run_folder, sum_members
from quorate.schemas.errors import ConfigError
from quorate.workers.execution import description
from quorate.workers.governance.ledger import Ledger
from tests.support.embedded import Killed, run
from tests.support.four_sites import FOUR, NARROW, four, joint
from tests.support.hospitals import BACKBONE, Trouble
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.toys import paint

THREE = ("east", "north", "west")
slow = pytest.mark.slow


@pytest.fixture
def sites(tmp_path, monkeypatch):
    """The operator agrees to every exposure, so no run pauses for one."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path / 'blobs'}")
    found = four(tmp_path, paint(tmp_path / "images", domains=FOUR, per_class=5))
    found.plugins += (SLOW_BACKBONE,)
    found.agreed = FOUR
    return found


def masked(**changes):
    return joint(**{"secure_aggregation": True, "rounds": {"versions": 3}} | changes)


def logistic(**changes):
    return masked(method="logistic", rounds={"versions": 1}, **changes)


def private(privacy=None, **changes):
    return masked(**{"privacy": {"epsilon": 8} | (privacy or {}), "rounds": {"versions": 1}} | changes)


def cases(outcome):
    return [(found.kind, *found.sites) for found in outcome.report.exposures]


def told(sites):
    """The sentences in the ledgers, by site."""
    sites.come_back()
    lines = {site: [r.exposure for r in Ledger(sites.root / site).records(print) if r.exposure] for site in FOUR}
    return {site: said for site, said in lines.items() if said}


def output(command, *arguments):
    return " ".join(CliRunner().invoke(command, arguments, catch_exceptions=False).output.split())


@pytest.mark.parametrize("is_dead", [False, True])
def test_a_site_that_misses_a_sum_is_told_once(sites, is_dead):
    sites.troubles = [Trouble("south", "train", base=1)] if is_dead else []
    sites.seconds = {} if is_dead else {"south": 30.0}
    outcome = sites.run(made := masked(rounds={"versions": 6}))
    assert cases(outcome) == [("missed", "south")]
    said = str(outcome.report.exposures[0])
    assert told(sites) == {"south": [said]}
    run_folder.save(outcome, made, sites.root / "runs")
    assert said in output(report, "r") and said in output(report, "r", "--verbose")
    assert "scores are not" in output(report, "r") and "hidden" not in output(report, "r", "--verbose")
    (file := sites.root / "south.yaml").write_text("data: {params: {root: images/south}}\nprivate: south")
    assert said in output(ledger, "--data", str(file)) and said in output(ledger, "r", "--data", str(file))


@pytest.mark.parametrize(("before", "after"), [(THREE, FOUR), (FOUR, THREE)])
def test_a_newcomer_and_a_site_that_has_left_are_told_whatever_the_backbone_and_the_seed(sites, before, after):
    assert not cases(sites.run(logistic(sites=before), name="first"))
    made = logistic(sites=after, seed=7, model=SLOW_BACKBONE)
    foreseen = list(Forecast.read(plan(made)).warnings())
    assert cases(sites.run(made)) == [("constants", "south")]
    assert told(sites) == {"south": foreseen} and "run first" in foreseen[0]


def test_check_and_the_advice_for_adding_a_site_warn_beforehand(sites):
    sites.run(logistic(sites=THREE))
    with pytest.raises(ConfigError, match=r"new run .* south.* reveals"):
        sites.run(logistic())
    document = {"name": "grown", "sites": FOUR, "model": BACKBONE, "method": "logistic", "secure_aggregation": True}
    (sites.root / "grown.yaml").write_text(json.dumps(document))
    assert "singles out south" in output(check, "grown.yaml")


def test_a_site_that_is_added_to_a_running_sum_is_warned_of(sites):
    sites.run(masked(sites=THREE))
    grown = masked(rounds={"versions": 6})
    foreseen = list(Forecast.read(plan(grown)).warnings("r"))
    assert cases(sites.run(grown)) == [("missed", "south")] and told(sites) == {"south": foreseen}


@slow
@pytest.mark.parametrize("has_record", [True, False])
@pytest.mark.parametrize("left", ["all", "folder", "nothing"])
def test_deleted_runs_and_those_of_earlier_releases_count(sites, has_record, left):
    made = logistic(sites=THREE)
    run_folder.save(sites.run(made, name="first"), made, sites.root / "runs")
    if not has_record:
        shutil.rmtree(sites.root / "blobs/members")
    if left == "folder":
        shutil.rmtree(sites.root / "blobs/runs/first")
    elif left == "nothing":
        assert "deleted run first" in output(delete, "first", "--yes")
    assert cases(sites.run(logistic())) == [("constants", "south")]


def test_the_members_are_stored_before_the_key_holder_answers(sites, monkeypatch):
    def crash(*_):
        raise Killed

    monkeypatch.setattr(KeyHolder, "sum_masks", crash)
    with pytest.raises(Killed):
        sites.run(logistic())
    assert [record.first for record in sum_members.read_all(sites.runtime().blobs)] == [(FOUR,)]


def test_an_earlier_run_without_masks_counts(sites):
    sites.run(masked(sites=THREE, secure_aggregation=None), name="first")
    assert cases(sites.run(logistic())) == [("constants", "south"), ("unmasked", *THREE)]


@pytest.mark.parametrize("made", [logistic, pytest.param(private, marks=slow)])
def test_a_relabelled_image_shows_in_the_difference(sites, made):
    sites.run(made(), name="first")
    image = next((sites.images / "south/green").iterdir())
    image.rename(sites.images / "south/blue" / f"moved{image.suffix}")
    assert cases(sites.run(made())) == [("images", "south")]


def test_a_rare_class_and_a_large_site_are_named(sites):
    for site in ("east", "west"):
        shutil.rmtree(sites.images / site / "green")
    shutil.rmtree(sites.images / "south")
    paint(sites.images, domains=("south",), per_class=15)
    assert cases(sites.run(logistic())) == [("weight", "south"), ("classes", "north", "south")]
    (said,) = told(sites)["north"]
    assert "green" in said and "south" not in said and "lone image can be read exactly" in said


def test_the_forecast_says_that_a_lone_image_of_a_rare_class_can_be_read(sites):
    classes = dict.fromkeys(THREE, ("blue",)) | {"south": ("blue", "green")}
    (said,) = replace(Forecast.read(plan(logistic())), classes=classes).warnings()
    assert "green" in said and "south" in said and "lone image can be read exactly" in said


@slow
def test_a_gate_that_keeps_the_earlier_moments_sums_no_constants(sites):
    made = masked(sites=THREE, method=NARROW)
    run_folder.save(sites.run(made, name="first"), made, sites.root / "runs")
    assert cases(sites.run(masked(method=NARROW, start_from="first"), name="next")) == [("first_update", "south")]
    third = sites.run(masked(method=NARROW))
    assert cases(third) == [("constants", "south"), ("first_update", "south")]
    assert [found.is_earlier for found in third.report.exposures] == [False, True]


@slow
def test_simulations_and_runs_whose_sites_add_the_noise_are_left_out(sites):
    run(logistic(sites=None, data={"params": {"root": str(sites.images)}, "partition": "by_domain"}), sites.root)
    sites.run(logistic(sites=THREE, privacy={"epsilon": 8, "unit": "image"}), name="private")
    sites.run(private({"noise_by": "clients"}), name="shares")
    assert sum_members.read_all(sites.runtime().blobs) == []


@slow
@pytest.mark.parametrize(("before", "after"), [(private, private), (private, logistic), (logistic, private)])
def test_a_run_whose_coordinator_adds_the_noise_counts_like_any_other(sites, before, after):
    assert not cases(sites.run(before(sites=THREE), name="first"))
    (foreseen,) = Forecast.read(plan(made := after())).warnings()
    outcome = sites.run(made)
    assert cases(outcome) == [("first_update", "south")] and told(sites) == {"south": [foreseen]}
    assert "clipped update" in foreseen and "constants" not in foreseen
    run_folder.save(outcome, made, sites.root / "runs")
    assert foreseen in output(report, "r")


@slow
def test_a_private_run_that_samples_its_owners_names_those_that_it_leaves_out(sites):
    outcome = sites.run(private({"participations": 3}, rounds={"versions": 4, "in_flight": 3, "quorum": 3, "floor": 3}))
    sums = [{owner for owner, _ in event.facts["updates"]} for event in outcome.events if event.event == "closed"]
    assert cases(outcome)[0] == ("missed", *sorted(set.union(*sums) - set.intersection(*sums)))
    assert all("clipped updates" in said[0] for said in told(sites).values())


@slow
def test_an_earlier_private_run_without_masks_has_shown_clipped_updates(sites):
    sites.run(private(sites=THREE, secure_aggregation=None), name="first")
    outcome = sites.run(logistic())
    assert cases(outcome) == [("first_update", "south"), ("unmasked", *THREE)]
    assert "constants" not in str(outcome.report.exposures[1])


@slow
@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_private_run_without_a_record_counts_by_its_journal(sites, is_deleted):
    sites.run(private(), name="first")
    shutil.rmtree(sites.root / "blobs/members")
    if is_deleted:
        assert "deleted run first" in output(delete, "first", "--yes")
    (record,) = sum_members.read_all(sites.runtime().blobs)
    assert record.is_private and {member.weight for member in record.owners.values()} == {1}
    assert cases(sites.run(private(sites=THREE))) == [("first_update", "south")]


def test_a_damaged_record_is_replaced_by_the_journal(sites):
    sites.run(logistic(sites=THREE), name="first")
    next((sites.root / "blobs/members").iterdir()).write_text('{"run": "fir')
    assert cases(sites.run(logistic())) == [("constants", "south")]


def test_a_ready_site_learns_how_to_train_its_own_model(sites):
    with capture_logs() as logged:
        sites.run(logistic(model=SLOW_BACKBONE))
    hints = [line["hint"] for line in logged if "quorate init" in line.get("hint", "")]
    assert len(hints) == len(FOUR) and any(str(sites.images / "south") in hint for hint in hints)


def test_a_site_that_has_left_is_told_after_the_first_sum(sites):
    sites.run(masked(), name="first")
    sites.stop_at(masked(sites=THREE), 2)
    assert told(sites).keys() == {"south"}


@slow
@pytest.mark.parametrize(("command", "options"), [(cancel, ()), (delete, ("--yes",))])
def test_a_command_that_withdraws_the_tasks_of_a_killed_run_leaves_a_notice(sites, monkeypatch, command, options):
    sites.troubles = [Trouble("south", "train", base=1)]
    sites.stop_at(masked(rounds={"versions": 6}), 3)
    sites.queues.clear()
    monkeypatch.setattr(f"quorate.cli.{command.name}.connect", lambda *_, **__: sites.runtime())
    output(command, "r", *options)
    (said,) = told(sites)["south"]
    assert "south missed" in said


def test_the_forecast_says_what_beginning_without_an_offline_site_would_do(sites):
    sites.run(logistic(), name="first")
    (said,) = replace(Forecast.read(plan(masked(method=NARROW))), offline=["south"]).warnings()
    assert "without south" in said and "singles out south" in said


def split_by_table(sites, site, is_tested):
    files = sorted((sites.images / site).glob("*/*.png"))
    rows = [f"{f.parent.name}/{f.name},{f.parent.name},{'test' if is_tested(f) else 'train'}" for f in files]
    (table := sites.images / site / "labels.csv").write_text("\n".join(["path,label,split", *rows]))
    sites.settings[site] = {"data": {"name": "csv", "params": {"file": str(table)}}}


def test_an_image_that_one_site_moves_out_of_its_training_shows(sites):
    split_by_table(sites, "south", lambda file: file.stem == "000")
    sites.run(logistic(), name="first")
    split_by_table(sites, "south", lambda file: file.stem == "000" or file.match("green/001.png"))
    assert cases(sites.run(logistic())) == [("images", "south")]


def test_a_class_counts_only_where_it_is_trained_on(sites):
    for site in THREE:
        split_by_table(sites, site, lambda file: file.parent.name == "green")
    assert cases(sites.run(logistic())) == [("classes", "south")]


def demand_same_members(sites, site):
    sites.settings = sites.settings | {site: {"policy": {"same_members": True}}}


@slow
@pytest.mark.parametrize("demands", [False, True])
@pytest.mark.parametrize("weights", [("images", "uniform"), ("uniform", "images")])
def test_another_weighting_singles_out_the_site_of_another_size(sites, weights, demands):
    shutil.rmtree(sites.images / "south")
    paint(sites.images, domains=("south",), per_class=10)
    methods = [NARROW | {"params": NARROW["params"] | {"weight": weight}} for weight in weights]
    first, second = (masked(method=method, rounds={"versions": 1}) for method in methods)
    assert not cases(sites.run(first, name="first"))
    assert not list(Forecast.read(plan(first)).warnings())
    assert not cases(sites.run(first, name="again"))
    (foreseen,) = Forecast.read(plan(second)).warnings()
    if demands:
        demand_same_members(sites, "south")
        assert foreseen in sites.run(second).report.reason
    else:
        assert cases(sites.run(second)) == [("weighting", "south")]
        assert told(sites) == {"south": [foreseen]}


@slow
@pytest.mark.parametrize("demands", [False, True])
def test_a_class_that_silent_sites_only_test_may_be_rare(sites, demands):
    for site in THREE:
        paint(sites.root / "given", domains=("train", "test"), per_class=5)
        if site != "north":
            shutil.rmtree(sites.root / "given/train/green")
        shutil.rmtree(sites.images / site)
        (sites.root / "given").rename(sites.images / site)
    sites.settings = {site: {"policy": {"per_class": False}} for site in ("east", "west")}
    if demands:
        demand_same_members(sites, "north")
    outcome = sites.run(logistic(sites=THREE))
    assert outcome.report.status == "finished", "a run that may well be sound is not refused"
    assert ("unconfirmed_classes", "east", "north", "west") in cases(outcome)
    (said,) = told(sites)["north"]
    assert "green" in said and "cannot check" in said
    forecast = replace(Forecast.read(plan(logistic(sites=THREE))), classes={"north": ("green",)})
    assert any("cannot check" in said and "north" in said for said in forecast.warnings("r"))
    assert not list(replace(forecast, classes={}).warnings()), "for the next run, it is no news"


@slow
def test_folds_after_a_private_run_with_an_older_site_change_no_images(sites, monkeypatch):
    digests = description._digests
    with monkeypatch.context() as older:
        older.setattr(description, "_digests", lambda *of: None if of[1].name == "west" else digests(*of))
        sites.run(private(sites=THREE), name="first")
    demand_same_members(sites, "north")
    outcome = sites.run(logistic(sites=THREE, use_all_labels=True))
    assert outcome.report.status == "finished" and outcome.report.cross_validated
    assert not cases(outcome)
