"""The variants of `licfl` and `user_centric` beside a slow, a dead or a late owner. In virtual time.

South calls the colours by other names than the other three sites, so only a variant of its own can serve it.
"""

from collections import Counter
from math import inf

import pytest

from quorate.orchestrator.engine.core.round_rule import share
from quorate.orchestrator.storage.snapshots import StoredRun
from quorate.schemas.messages import VISITORS
from tests.support import embedded
from tests.support.four_sites import FOUR, joint
from tests.support.hospitals import REFUSES, Federation, Trouble, assert_sites_survive_crashes
from tests.support.planted_groups import CLIENTS, SYNC, TURNED, listed, planted
from tests.support.product import ALL, Commits, Ledger, Rounds, Stop, read, read_adapter, run_folder
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.small_runs import SLOW, events
from tests.support.stragglers import BACKBONE
from tests.support.ticking import Crash, Work, ticking
from tests.support.toys import COLOURS, paint

__all__ = ["listed", "ticking"]


TRAINING = {"lr": 0.1, "batch": 9, "epochs": 2}
METHODS = {
    "licfl": {"name": "licfl", "params": TRAINING | {"cohorts": 2}},
    "user_centric": {"name": "user_centric", "params": TRAINING},
}
OTHERS = ("east", "north", "west")
FAST = dict.fromkeys(FOUR, 1.0)
SLOW_SOUTH = FAST | {"south": 6.0}
FAILS = {"code": "client", "message": "the images are unreadable"}
UNSCORED = {"every": 0, "final": False, "alone": False}
both = pytest.mark.parametrize("method", METHODS)


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    root = tmp_path_factory.mktemp("images")
    for site in FOUR:
        own = paint(tmp_path_factory.mktemp(site), domains=(site,), per_class=10) / site
        (root / site).mkdir()
        for colour in COLOURS:
            (own / colour).rename(root / site / (TURNED[colour] if site == "south" else colour))
    return root


def experiment(method, **changes):
    return joint(method=METHODS[method], **changes)


def closings(outcome):
    return [event.facts for event in events(outcome.events, "closed")]


def updates_in_variants(outcome):
    return Counter(owner for closed in closings(outcome) if closed["group"] != ALL for owner, _ in closed["updates"])


def assert_south_has_its_own_model(outcome):
    variants, accuracies = outcome.commit.assignment, outcome.report.accuracy.final
    assert outcome.report.status == "finished"
    assert variants["south"] not in {variants[site] for site in OTHERS}
    assert min(accuracies[site] for site in FOUR) >= 0.9
    assert "south" not in {event.client for event in events(outcome.events, "rejected")}


# --- synchronous variants take turns


@both
def test_a_synchronous_run_gives_the_same_model_whoever_is_slow(images, tmp_path, method):
    made = experiment(method, rounds={"versions": 7, "quorum": 4})
    speeds = (FAST, SLOW_SOUTH | {"east": 100.0, "west": 3.0})
    reports = [Federation(tmp_path / str(n), images, seconds=own).run(made).report for n, own in enumerate(speeds)]
    assert len({report.adapter_sha256 for report in reports}) == 1
    assert reports[0].ledger == reports[1].ledger


@both
def test_so_does_one_whose_variants_have_to_share_the_slots(listed, tmp_path, method):
    rounds = SYNC | {"in_flight": 3, "quorum": 3, "floor": 1, "versions": 12}
    reports = [
        embedded.run(
            planted(listed, method, rounds=rounds, simulate=simulate, evaluate=UNSCORED), tmp_path / str(n)
        ).report
        for n, simulate in enumerate((None, SLOW))
    ]
    assert reports[0].adapter_sha256 == reports[1].adapter_sha256


# --- a slow owner


@pytest.mark.parametrize(
    ("quorum", "floor", "size", "expected"), [(3, 2, 2, (2, 1, 1)), (3, 3, 3, (3, 2, 2)), (4, 2, 2, (2, 2, 1))]
)
def test_a_small_variant_spares_an_owner_if_the_run_does(quorum, floor, size, expected):
    numbers = share(Rounds(in_flight=4, quorum=quorum, floor=floor), size, 4)
    assert (numbers.in_flight, numbers.quorum, numbers.floor) == expected


@pytest.mark.parametrize(("method", "updates"), [("licfl", 4), ("user_centric", 2)])
def test_a_slow_owner_that_resembles_nobody_gets_its_own_variant_and_its_share(images, tmp_path, method, updates):
    """Each of four streams needs 10 // 4 versions. The two new cohorts need 5 each, and share the 9 that are left."""
    outcome, waiting = (
        Federation(tmp_path / name, images, seconds=SLOW_SOUTH).run(experiment(method, rounds=rounds))
        for name, rounds in (("default", {}), ("synchronous", {"quorum": 4}))
    )
    assert closings(outcome)[0]["without"] == ["south"]
    assert_south_has_its_own_model(outcome)
    assert updates_in_variants(outcome)["south"] == updates
    assert outcome.report.virtual_seconds <= 0.75 * waiting.report.virtual_seconds


@both
def test_the_others_leave_half_of_the_versions_until_a_very_slow_owner_has_its_variant(images, tmp_path, method):
    outcome = Federation(tmp_path, images, seconds=FAST | {"south": 400.0}).run(experiment(method))
    assert [closed["group"] for closed in closings(outcome)].index(ALL, 1) == 10
    assert_south_has_its_own_model(outcome)


@both
def test_the_others_leave_two_versions_for_each_slow_owner_without_a_variant(ticking, method):
    ticking.seconds = FAST | {"west": 5.0, "south": 12.0}
    outcome = ticking.run(experiment(method, rounds={"versions": 12, "min_updates": 1, "quorum": 2, "grace_s": 0}))
    assert [list(closed["weights"]) for closed in closings(outcome) if closed["group"] == ALL][-1] == ["south"]
    assert outcome.report.accuracy.final["south"] >= 0.9


def test_each_fast_stream_mixes_once_more_after_the_last_update_of_a_slow_owner(images, tmp_path):
    outcome = Federation(tmp_path, images, seconds=FAST | {"south": 40.0}).run(experiment("user_centric"))
    last = [owner for closed in closings(outcome)[-4:] for owner, _ in closed["updates"]]
    assert last[0] == "south" and sorted(last[1:]) == sorted(OTHERS)


def test_a_slow_member_stands_in_only_in_its_own_cohort(images, tmp_path):
    sites = Federation(tmp_path, images, seconds=FAST | {"east": 4.0, "south": 2.0})
    outcome = sites.run(experiment("licfl", rounds={"short_tasks": False, "versions": 30, "min_updates": 6}))
    with_east = [closed for closed in closings(outcome) if "east" in closed.get("stand_ins", ())]
    assert {closed["group"] for closed in with_east} == {outcome.commit.assignment["east"]}
    assert updates_in_variants(outcome)["east"] >= 3


@both
def test_no_crash_changes_a_run_that_finds_its_variants_anew(images, tmp_path, sweep, method):
    made = experiment(method, rounds={"versions": 8, "min_updates": 4})
    assert_sites_survive_crashes(lambda root: Federation(root, images, seconds=SLOW_SOUTH), made, tmp_path, sweep)


@both
def test_at_the_level_noise_a_slow_site_gets_a_variant_within_its_budget(images, tmp_path, method):
    settings = {site: {"policy": {"protection": "noise"}, "classes": sorted(COLOURS)} for site in FOUR}
    sites = Federation(tmp_path, images, seconds=SLOW_SOUTH, settings=settings)
    outcome = sites.run(joint(method=method, privacy={"epsilon": 8}, rounds={"versions": 10}))
    assert any("south" in closed["without"] for closed in closings(outcome))
    assert updates_in_variants(outcome)["south"] and 0 < outcome.report.privacy.epsilon <= 8
    assert all(0 < Ledger(tmp_path / site).spending().exact(1e-5) <= 8 for site in FOUR)


# --- a late owner


@both
def test_the_others_get_an_early_model_and_a_site_that_encodes_for_long_its_own(ticking, method):
    ticking.seconds, ticking.troubles = dict(FAST), [Work("south", "encode", seconds=150)]
    outcome = ticking.run(experiment(method, model=SLOW_BACKBONE))
    (hold,) = events(outcome.events, "stopped")
    assert (hold.facts["cause"], hold.version) == (Stop.ON_HOLD, 10) and hold.at < 50
    assert {e.client for e in events(outcome.events, "evaluated") if e.version == 10} == set(OTHERS)
    assert outcome.report.version == 20
    assert_south_has_its_own_model(outcome)


def test_a_late_site_that_needs_one_update_also_gets_the_version_that_finds_its_stream(ticking):
    ticking.seconds, ticking.troubles = dict(FAST), [Work("south", "encode", seconds=100)]
    outcome = ticking.run(experiment("user_centric", model=SLOW_BACKBONE, rounds={"versions": 12, "min_updates": 1}))
    assert updates_in_variants(outcome)["south"] == 1
    assert_south_has_its_own_model(outcome)


def test_the_early_model_has_a_stream_for_a_slow_site(ticking):
    ticking.seconds, ticking.troubles = FAST | {"east": 20.0}, [Work("south", "encode", seconds=200)]
    outcome = ticking.run(experiment("user_centric", model=SLOW_BACKBONE, rounds={"quorum": 2}))
    hold = events(outcome.events, "stopped")[-1]
    early = closings(outcome)[: hold.version]
    assert any(closed["group"] != ALL and "east" in closed["weights"] for closed in early)
    assert_south_has_its_own_model(outcome)


# --- an owner that stays away


@both
def test_a_variant_whose_only_site_dies_holds_no_other(ticking, method):
    ticking.seconds, ticking.troubles = dict(FAST), [Crash("south", "train", 1, inf)]
    outcome = ticking.run(experiment(method))
    assert outcome.report.version == 20 and ticking.clock.now() < experiment(method).rounds.deadline_s
    assert min(outcome.report.accuracy.final[site] for site in OTHERS) >= 0.9
    assert [absent.name for absent in outcome.report.missing] == ["south"]


@both
@pytest.mark.parametrize("failure", [REFUSES, FAILS], ids=["refuses", "fails"])
def test_a_variant_whose_only_site_cannot_train_does_not_fail_the_run(images, tmp_path, method, failure):
    sites = Federation(tmp_path, images, [Trouble("south", "train", 1, inf, failure)], seconds=FAST)
    outcome = sites.run(experiment(method))
    assert outcome.report.version == 20 and not updates_in_variants(outcome)["south"]
    assert [absent.name for absent in outcome.report.missing] == ["south"]


def test_a_run_fails_if_no_variant_can_go_on(images, tmp_path):
    sites = Federation(tmp_path, images, [Trouble(site, "train", 1, inf, FAILS) for site in FOUR])
    report = sites.run(experiment("user_centric")).report
    assert report.status == "failed" and FAILS["message"] in report.reason


def test_the_stream_of_a_simulated_owner_that_has_left_holds_no_other(listed, tmp_path):
    simulate = {"latency": {"name": "trace"}, "presence": {"name": "sessions", "params": {"goes": {CLIENTS[0]: 1.5}}}}
    rounds = {"versions": 30, "in_flight": 8, "quorum": 6, "floor": 4, "min_updates": 16, "deadline_s": 10}
    outcome = embedded.run(
        planted(listed, "user_centric", rounds=rounds, simulate=simulate, evaluate=UNSCORED), tmp_path
    )
    counted = updates_in_variants(outcome)
    assert outcome.report.version == 30 and not counted[CLIENTS[0]]
    assert min(counted[client] for client in CLIENTS[1:]) >= 2


def test_by_default_every_stream_is_trained_however_many_owners_there_are(tmp_path):
    """There are more streams than the 20 versions that other methods get."""
    root = paint(tmp_path / "images", domains=("flat",), per_class=40) / "flat"
    data = {"name": "folder", "params": {"root": str(root)}, "partition": {"name": "iid", "params": {"clients": 24}}}
    document = {"data": data, "model": BACKBONE, "method": "user_centric", "evaluate": UNSCORED}
    counted = updates_in_variants(embedded.run(read(document, "r", {}), tmp_path))
    assert len(counted) == 24 and min(counted.values()) >= 2


@both
def test_an_owner_that_never_got_a_variant_is_scored_with_and_gets_the_model_for_visitors(images, tmp_path, method):
    sites = Federation(tmp_path, images, seconds=FAST | {"west": 20.0})
    outcome = sites.run(made := experiment(method, rounds={"versions": 4, "min_updates": 0}))
    assert "west" not in outcome.commit.assignment
    assert [task.group for site, task in sites.done if (site, task.kind) == ("west", "evaluate")] == [ALL, VISITORS]
    folder = run_folder.save(outcome, made, tmp_path / "runs")
    assert read_adapter(folder / "adapter.safetensors").facts.groups["west"] == VISITORS
    assert StoredRun(Commits("r", sites.runtime().blobs)).newest().groups["west"] == VISITORS
