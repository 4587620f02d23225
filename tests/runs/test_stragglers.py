"""A run ends when its model has settled, goes on beside a slow site, and gives up an offline one.

The workers are scripted, except where a test reads their scores or their files.
"""

import json
from math import inf

import pytest

from quorate import ConfigError
from quorate.infra import plugins
from quorate.orchestrator.engine.core.site_status import GONE_S, RETURN_S
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.experiment import START_S
from quorate.schemas.migrations import experiments
from quorate.workers.governance._run_files import has_seen_end
from tests.support.embedded import Killed, run
from tests.support.hospitals import (
    BACKBONE,
    JOINT_ONLY,
    PENDING,
    SITES,
    Federation,
    Trouble,
    assert_sites_survive_crashes,
    painted,
    scripted,
)
from tests.support.objectives import FOR_CLASSES
from tests.support.product import Experiment, FileState, Stop, canonical, plan, read
from tests.support.small_runs import PARAMS, events

DEADLINE_S = 60
WAITING = {"versions": 20, "min_updates": 3}
SETTLING = WAITING | {"tolerance": 0.015}
BY_DEADLINE = {"versions": 6, "tolerance": None, "min_updates": 0}
ENCODING = {"code": "client", "pending": True, "cause": "still encoding", "message": "900 images left"}


def joint(rounds=SETTLING, **changes):
    document = {"sites": SITES, "model": BACKBONE, "method": "logistic", "rounds": rounds, "use_all_labels": False}
    return read(document | changes | {"evaluate": JOINT_ONLY | changes.get("evaluate", {})}, "r", {})


def rounds_for(method):
    """Only `logistic` can end by a tolerance."""
    return SETTLING if method == "logistic" else WAITING


def counted(outcome, owner):
    entry = outcome.report.ledger[owner]
    return entry.accepted + entry.late


def scored(outcome):
    return {e.client for e in events(outcome.events, "evaluated") if e.version == outcome.report.version}


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return painted(tmp_path_factory.mktemp("images"))


@pytest.fixture(scope="module")
def healthy(images, tmp_path_factory):
    return scripted(tmp_path_factory.mktemp("healthy"), images).run(joint())


# --- the end


def test_a_run_ends_with_the_first_small_change_and_has_the_result_of_so_many_versions(images, tmp_path):
    usual = {"use_all_labels": "auto", "evaluate": {"alone": True, "personal": True}}
    settled = Federation(tmp_path / "settled", images).run(joint(**usual))
    *before, last = (e.facts["change"] for e in events(settled.events, "closed"))
    assert (settled.report.status, settled.report.reason) == ("finished", Stop.SETTLED.words())
    assert last < SETTLING["tolerance"] <= min(before) and 3 < settled.report.version < 10
    assert has_seen_end(tmp_path / "settled/east", "r")
    every_version = {"versions": settled.report.version, "tolerance": None}
    planned = Federation(tmp_path, images).run(joint(WAITING | every_version, **usual)).report
    assert planned.benefit and planned.reliability
    for part in ("adapter_sha256", "accuracy", "benefit", "reliability"):
        assert getattr(settled.report, part) == getattr(planned, part)


def test_a_settled_run_goes_on_with_a_lower_tolerance_or_another_site(images, tmp_path, healthy):
    sites, finer = scripted(tmp_path, images), SETTLING | {"tolerance": 0.005, "keep_sums": True}
    sites.run(joint(SETTLING | {"keep_sums": True}))
    longer = sites.run(joint(finer)).report
    assert longer.version > healthy.report.version
    assert longer.adapter_sha256 == scripted(tmp_path / "at once", images).run(joint(finer)).report.adapter_sha256
    assert counted(sites.run(joint(finer, sites=(*SITES, "west"))), "west") >= 3


@pytest.mark.parametrize(
    ("rounds", "method", "inner_blocks", "server_lr"),
    [
        (SETTLING, "logistic", True, 3),
        (SETTLING | {"tolerance": 0}, "logistic", True, 3),
        (SETTLING | {"server_lr": 1}, "logistic", True, 1),
        (SETTLING, "logistic", False, 1),
        (WAITING, {"name": "fedclip", "params": {"preset": "narrow"}}, True, 1),
        (BY_DEADLINE, "logistic", True, 1),
    ],
)
def test_only_logistic_with_inner_blocks_and_a_tolerance_takes_longer_steps(rounds, method, inner_blocks, server_lr):
    model = {"backbone": BACKBONE, "inner_blocks": inner_blocks}
    assert joint(rounds, method=method, model=model).rounds.server_lr == server_lr


def test_the_report_counts_all_bytes_of_large_masked_sums(images, tmp_path):
    params = dict.fromkeys(("penalties", "whitened_penalties", "priors"), tuple(n / 10 for n in range(1, 9)))
    large = {"method": {"name": "logistic", "params": params}}
    plain, masked = (
        Federation(tmp_path / str(masks), images).run(joint({"versions": 1}, secure_aggregation=masks, **large)).report
        for masks in (False, True)
    )
    assert masked.bytes_up == pytest.approx(2 * plain.bytes_up, rel=0.02)
    assert masked.bytes_key_holder == pytest.approx(masked.bytes_up / len(masked.ledger), rel=0.02)


# --- slow sites


def test_sites_that_answer_within_the_grace_period_give_the_same_bytes(images, tmp_path, healthy):
    """The quorum takes 0.5 s, so the grace period ends after 0.1 s more than twice that."""
    outcome = scripted(tmp_path, images, seconds={"east": 0.9, "south": 0.5}).run(joint())
    assert outcome.report.adapter_sha256 == healthy.report.adapter_sha256


@pytest.mark.parametrize("seconds", [20, 300])
def test_the_others_go_on_and_a_slow_site_still_counts_and_is_scored(images, tmp_path, seconds):
    sites = Federation(tmp_path, images, seconds={"south": seconds}, is_scripted=seconds > DEADLINE_S)
    outcome = sites.run(joint(evaluate={"every": 2}, use_all_labels="auto"))
    assert outcome.report.reason == Stop.SETTLED.words() and scored(outcome) == set(SITES)
    assert 3 <= counted(outcome, "south") < counted(outcome, "east")
    assert not events(outcome.events, "lost", "retried", "offline", "paused")
    evaluated = [task.base for site, task in sites.done if (site, task.kind) == ("south", "evaluate")]
    assert set(evaluated) - {0} == {outcome.report.version}


@pytest.mark.parametrize(("method", "versions"), [("logistic", 4), ("fedclip", 4), ("fedclip", 12)])
def test_the_others_do_not_use_up_the_versions_of_a_slow_site(images, tmp_path, method, versions):
    outcome = scripted(tmp_path, images, seconds={"south": 25}).run(
        joint(rounds_for(method) | {"versions": versions}, method=method)
    )
    assert counted(outcome, "south") >= 3 and not events(outcome.events, "lost", "rejected")


@pytest.mark.parametrize("kind", ["describe", "train"])
def test_a_site_is_waited_for_while_it_encodes(images, tmp_path, kind):
    encoding = Trouble("south", kind, 0, 1500, ENCODING)
    outcome = scripted(tmp_path, images, [encoding], seconds={"south": 0}).run(joint())
    assert counted(outcome, "south") >= 3 and scored(outcome) == set(SITES)


@pytest.mark.parametrize(
    ("kind", "failure"), [("describe", PENDING), ("train", PENDING), ("train", {"code": "client", "message": "no"})]
)
@pytest.mark.parametrize(("method", "reason"), [("logistic", Stop.SETTLED.words()), ("fedclip", "")])
def test_a_site_that_keeps_failing_or_never_approves_does_not_hold_the_run(
    images, tmp_path, *, kind, failure, method, reason
):
    report = (
        scripted(tmp_path, images, [Trouble("south", kind, 0, inf, failure)])
        .run(joint(rounds_for(method), method=method))
        .report
    )
    assert report.reason == reason and report.virtual_seconds <= DEADLINE_S + (START_S if kind == "describe" else 0)


@pytest.mark.parametrize("failure", [{"code": "client", "message": "no"}, PENDING])
def test_a_slower_site_counts_again_after_several_failures(images, tmp_path, failure):
    speeds = {"east": 8, "north": 8, "south": 12}
    sites = scripted(tmp_path, images, [Trouble("south", "train", 1, 25, failure)], seconds=speeds)
    synchronous = joint(WAITING | {"versions": 8, "quorum": 3}, method="fedclip")
    assert counted(sites.run(synchronous), "south") == 6


@pytest.mark.parametrize(
    ("kind", "seconds", "failure"), [("describe", 300, PENDING), ("train", 41, {"code": "client", "message": "no"})]
)
def test_a_late_approval_or_one_failure_does_not_exclude_a_slow_site(images, tmp_path, kind, seconds, failure):
    speeds = {"east": 8, "north": 8, "south": 20}
    outcome = scripted(tmp_path, images, [Trouble("south", kind, 0, seconds, failure)], seconds=speeds).run(joint())
    assert counted(outcome, "south") >= 3


def test_a_quorum_of_all_sites_waits_for_a_slow_one_and_loses_nothing(images, tmp_path):
    made = joint(WAITING | {"versions": 5, "quorum": 3}, method="fedclip")
    slow = scripted(tmp_path / "slow", images, seconds={"south": 90}).run(made).report
    assert slow.adapter_sha256 == scripted(tmp_path / "healthy", images).run(made).report.adapter_sha256


def test_a_site_that_joins_the_only_round_counts_in_it(images, tmp_path):
    sites = scripted(tmp_path, images, [Trouble("south", "describe", 0, 45)], seconds={"south": 5})
    assert counted(sites.run(joint(WAITING | {"versions": 1}, method="ridge")), "south") == 1


def test_other_variants_leave_a_slow_site_its_versions(images, tmp_path):
    sites = scripted(tmp_path, images, seconds={"east": 1, "north": 1, "south": 25})
    outcome = sites.run(joint({"versions": 12, "min_updates": 9}, method="user_centric"))  # three for each stream
    assert sum("south" in e.facts["weights"] for e in events(outcome.events, "closed")) >= 3


def test_a_worker_that_takes_no_task_is_waited_for_only_once(images, tmp_path):
    report = scripted(tmp_path, images, [Trouble("south", "train", 1, inf)], seconds={"south": 0}).run(joint()).report
    assert (
        report.reason == Stop.SETTLED.words() and report.virtual_seconds <= joint().rounds.task_ttl_s + 2 * DEADLINE_S
    )


@pytest.mark.parametrize(("seconds", "counts"), [(590, True), (610, False)])
def test_a_slow_owner_has_ten_deadlines(images, tmp_path, seconds, counts):
    (tmp_path / "trace.json").write_text(json.dumps({"south-0": seconds}))
    data = {"params": {"root": images}, "partition": "by_domain"}
    simulate = {"latency": {"name": "trace", "params": {"file": tmp_path / "trace.json"}}}
    rounds = SETTLING | {"in_flight": 4, "quorum": 3, "floor": 2}
    outcome = run(joint(rounds, sites=None, data=data, simulate=simulate), tmp_path)
    assert outcome.report.reason == Stop.SETTLED.words()
    assert counted(outcome, "south-0") >= 3 if counts else outcome.report.virtual_seconds < seconds


def test_no_crash_loses_an_update_of_a_slow_site(images, tmp_path, sweep):
    assert_sites_survive_crashes(lambda root: scripted(root, images, seconds={"south": 25}), joint(), tmp_path, sweep)


# --- offline sites


@pytest.mark.parametrize("waits", [True, False], ids=["waiting", "by deadline"])
@pytest.mark.parametrize("method", ["logistic", "fedclip"])
@pytest.mark.parametrize("kind", ["describe", "init", "train", "evaluate"])
def test_an_offline_site_costs_about_one_deadline(images, tmp_path, healthy, *, waits, method, kind):
    rounds = rounds_for(method) | {"versions": 6} if waits else BY_DEADLINE
    last = healthy.report.version if method == "logistic" and waits else 6
    dead = Trouble("east", kind, {"train": 1, "evaluate": last}.get(kind, 0), inf)
    outcome = scripted(tmp_path, images, [dead]).run(joint(rounds, method=method))
    assert outcome.report.status == "finished" and scored(outcome) == {"north", "south"}
    kept_s = RETURN_S if kind == "init" else 2  # the start gives it a deadline, then the rounds expect it
    assert outcome.report.virtual_seconds <= DEADLINE_S + kept_s and not events(outcome.events, "paused")


def traits_of(name):
    return plugins.plugin_class(FAMILIES["method"], name).traits


def at_sites(name):
    """Whether the method can train here, where there is no pool and the backbone has no text tower."""
    traits = traits_of(name)
    return name != "promptfl" and traits.trains and not (traits.pools or traits.needs_public)


@pytest.mark.parametrize("name", list(filter(at_sites, FOR_CLASSES)))
def test_it_does_with_every_method(images, tmp_path, name):
    made = joint(rounds_for(name) | {"versions": 6}, method={"name": name, "params": PARAMS.get(name, {})})
    sites = Federation(tmp_path, images, [Trouble("south", "train", 1, inf)], is_scripted=traits_of(name).cached)
    outcome = sites.run(made)
    assert outcome.report.status == "finished" and scored(outcome) == {"east", "north"}
    assert outcome.report.virtual_seconds <= DEADLINE_S + 2


def test_the_owners_of_a_dead_site_do_not_block_the_slots(images, tmp_path):
    three_owners = {"name": "iid", "params": {"clients": 3}}
    outcome = Federation(tmp_path, images, [Trouble("south", "train", 1, inf)], partition=three_owners).run(joint())
    assert events(outcome.events, "offline") and len(scored(outcome)) == 6
    assert outcome.report.virtual_seconds <= 2 * DEADLINE_S


def test_a_site_that_returns_after_the_end_gets_the_settled_model(images, tmp_path):
    away = Trouble("south", "train", 1)
    sites = Federation(tmp_path, images, [away])
    report = sites.run(joint()).report
    assert (report.reason, report.virtual_seconds) == (Stop.SETTLED.words(), RETURN_S)
    morning = sites.runtime()
    morning.bus.clock.wait(away.until)
    morning.stream.read("r", "0", away.until)
    assert has_seen_end(tmp_path / "south", "r")


def test_a_site_that_is_busy_with_another_run_is_not_offline(images, tmp_path):
    busy = Trouble("south", "evaluate", 6, 5 * DEADLINE_S)
    assert scored(scripted(tmp_path, images, [busy], seconds={"south": 0}).run(joint(BY_DEADLINE))) == set(SITES)


def test_after_an_outage_of_all_sites_only_the_dead_one_is_given_up(images, tmp_path):
    away = {"east": 1000, "north": 1000, "south": 1030, "west": inf}
    sites = scripted(tmp_path, images, [Trouble(site, "evaluate", 6, seconds) for site, seconds in away.items()])
    outcome = sites.run(joint(BY_DEADLINE, sites=tuple(away)))
    assert scored(outcome) == set(SITES) and outcome.report.virtual_seconds == away["south"] + DEADLINE_S


def test_a_chosen_start_s_also_holds_for_offline_sites(images, tmp_path):
    needs_all = joint(BY_DEADLINE | {"quorum": 3}, start_s=900)
    outcome = scripted(tmp_path, images, [Trouble("south", "describe", 0, 700)]).run(needs_all)
    assert outcome.commit.began == 700


def test_three_masked_sites_pause_for_one_and_can_be_told_to_finish(images, tmp_path):
    def finish(event):
        if event.event == "paused":
            assert event.facts["sites"] == ["south"]
            FileState(tmp_path / "state").flag("r", "finish")

    made = joint(SETTLING | {"versions": 3}, secure_aggregation=True, evaluate={"every": 1, "alone": True})
    outcome = Federation(tmp_path, images, [Trouble("south", "train", 2, inf)]).run(made, watch=finish)
    report = outcome.report
    assert (report.status, report.reason, report.version) == ("finished", Stop.ON_REQUEST.words(), 2)
    assert {e.facts["counted"] for e in events(outcome.events, "closed")} == {3}
    assert report.virtual_seconds == GONE_S and set(report.benefit.clients) == {"east", "north"}


def test_they_do_not_pause_for_one_that_only_owes_its_last_scores(images, tmp_path):
    made = joint(SETTLING | {"versions": 3}, secure_aggregation=True, evaluate={"every": 1, "alone": True})
    outcome = Federation(tmp_path, images, [Trouble("south", "evaluate", 3, inf)]).run(made)
    report = outcome.report
    assert (report.status, report.version, report.virtual_seconds) == ("finished", 3, RETURN_S)
    assert not events(outcome.events, "paused") and set(report.benefit.clients) == {"east", "north"}


@pytest.mark.parametrize("masks", [False, True])
def test_a_paused_run_takes_a_lower_floor_unless_its_masks_rest_on_it(images, tmp_path, masks):
    def stop(event):
        if event.event == "paused":
            raise Killed

    sites, rounds = (
        scripted(tmp_path, images, [Trouble("south", "train", 1, inf)]),
        BY_DEADLINE | {"quorum": 3, "floor": 3},
    )
    with pytest.raises(Killed):
        sites.run(joint(rounds, secure_aggregation=masks), watch=stop)
    lower = joint(rounds | {"floor": 2}, secure_aggregation=masks)
    if masks:
        with pytest.raises(ConfigError, match="another experiment"):
            sites.run(lower)
    else:
        assert sites.run(lower).report.version == 6


# --- the counts


@pytest.mark.parametrize(
    ("rounds", "sites", "changes", "counts"),
    [
        (SETTLING, 1, {}, (1, 1, 1)),
        (SETTLING, 2, {}, (2, 1, 1)),
        (SETTLING, 3, {}, (3, 2, 2)),
        (SETTLING, 10, {}, (10, 8, 5)),
        (WAITING, 3, {"method": "fedclip"}, (3, 2, 2)),
        (WAITING, 3, {"method": "fedclip", "aggregator": "median"}, (3, 3, 3)),
        (SETTLING, 3, {"secure_aggregation": True}, (3, 3, 3)),
        (WAITING, 3, {"privacy": {"epsilon": 3, "unit": "image"}}, (3, 2, 2)),
        (SETTLING | {"floor": 3}, 3, {}, (3, 3, 3)),
        (SETTLING | {"floor": 1}, 3, {}, (3, 2, 1)),
        (WAITING, 5, {"method": "fedclip", "secure_aggregation": True}, (5, 4, 3)),
        (WAITING, 5, {"method": "fedclip", "secure_aggregation": {"running_sum": False}}, (5, 4, 4)),
        (WAITING, 10, {"method": "fedclip", "secure_aggregation": True}, (10, 8, 5)),
        (WAITING, 10, {"method": "fedclip", "secure_aggregation": {"running_sum": False}}, (10, 8, 4)),
        (BY_DEADLINE, 3, {}, (3, 2, 2)),
        (BY_DEADLINE, 3, {"method": "fedclip"}, (3, 2, 2)),
        (BY_DEADLINE, 4, {"method": "fedclip"}, (4, 3, 2)),
        (BY_DEADLINE, 3, {"method": "fedclip", "secure_aggregation": True}, (3, 3, 3)),
    ],
)
def test_the_counts_follow_the_sites(rounds, sites, changes, counts):
    found = plan(joint(rounds, sites=[f"s{n}" for n in range(sites)], **changes)).experiment.rounds
    assert (found.in_flight, found.quorum, found.floor) == counts


@pytest.mark.parametrize(
    ("changes", "quorum"),
    [({}, 2), ({"privacy": {"epsilon": 3, "unit": "client"}}, 3), ({"secure_aggregation": True}, 3)],
)
def test_a_protected_simulation_keeps_the_quorum_of_all_three_owners(changes, quorum):
    data = {"name": "shapes", "params": {"per_class": 3}, "partition": {"name": "iid", "params": {"clients": 3}}}
    assert joint(WAITING, sites=None, data=data, method="fedclip", **changes).rounds.quorum == quorum


def test_a_migrated_run_keeps_the_floor_that_it_began_with():
    values = {"defaults": "0.4", "name": "r", "sites": SITES, "model": BACKBONE, "method": {"name": "fedclip"}}
    stored = Experiment.model_validate(experiments.stored(values | {"rounds": {"versions": 6, "floor": 4}}))
    assert canonical(joint({"versions": 6}, method="fedclip").continuing(stored).rounds) == canonical(stored.rounds)
