"""Every method goes on without a slow, a dead or a late site, and a live one still gets into the result.

Each run has the method's defaults, and passes the audit. It is shortened, except with `--exhaustive` and in the last
test.
"""

from itertools import pairwise

import pytest

from quorate.orchestrator.engine.core.site_status import GONE_S, RETURN_S
from quorate.schemas.method_profile import profile_of
from tests.support.product import fingerprint, names
from tests.support.stragglers import FAST_S, LATEST_S, METHODS, OTHERS, SLOW_S, SOUTH, Trials, method_named

WITH_ROUNDS = [name for name in names(METHODS) if (t := method_named(name).traits).trains and not t.pools]
LIKE_FEDAVG = ("fedins", "fedlalr", "fedprox", "pfedmac", "promptfl", "tripleplay")
"""They only average their owners' models, so the engine treats them alike. They meet a slow site all the same."""
EVERY_KIND = [name for name in WITH_ROUNDS if name not in LIKE_FEDAVG]
LONGEST_ROUND_S = SLOW_S / 4
"""Enough for a task of the others and a grace period."""


@pytest.fixture(scope="module")
def run(tmp_path_factory, request):
    return Trials(tmp_path_factory.mktemp("stragglers"), is_short=not request.config.getoption("--exhaustive"))


def counted(closings, site):
    return sum(owner == site for closed in closings for owner, _ in closed.facts["updates"])


def model_of(ran, site, prefix):
    return {name: tensor for name, tensor in ran.kept[site].items() if name.startswith(prefix)}


def differs(one, other, site, prefix=""):
    return fingerprint(model_of(one, site, prefix)) != fingerprint(model_of(other, site, prefix))


def assert_is_whole(ran):
    """It has made its versions or converged, and the others have their scores."""
    report, rounds = ran.outcome.report, ran.experiment.rounds
    assert report.status == "finished", report.reason
    assert rounds.tolerance or report.version >= rounds.versions
    assert None not in [report.accuracy.final[site] for site in OTHERS]


def assert_waits_only_at_the_end(ran):
    """The end has come when the others have converged, or if south needs all versions that are left.

    One exception remains: a method that `probes` fits its head once, to the moments of all live owners.
    """
    rounds, closings = ran.experiment.rounds, ran.events("closed")
    moments = [ran.events("asked")[0].at, *(closed.at for closed in closings)]
    seconds = [after - before for before, after in pairwise(moments)]
    if method_named(ran.experiment.method.name).traits.probes:
        seconds[0] = 0.0
    first_wait = next((i for i, took_s in enumerate(seconds) if took_s > LONGEST_ROUND_S), len(seconds))
    before = closings[:first_wait]
    assert counted(before, SOUTH) < len(before), f"no version lacks south: {seconds}"
    may_have_converged = rounds.tolerance and min(counted(before, site) for site in OTHERS) >= rounds.min_updates
    lacking = rounds.min_updates - counted(before, SOUTH)
    assert may_have_converged or len(closings) - first_wait <= max(0, lacking), f"a round waits too soon: {seconds}"


def assert_south_is_in_the_result(run, method, south):
    """Other labels at south change the model that it shares. If there is none, they change the others' own models."""
    ran, relabelled = run(method, south), run(method, south, is_relabelled=True)
    assert_is_whole(ran)
    assert ran.outcome.report.accuracy.final[SOUTH] is not None
    if model_of(ran, SOUTH, "model/"):
        assert differs(ran, relabelled, SOUTH, "model/"), "the shared model has not learned from south"
    elif profile_of(method).baseline != "alone":
        assert all(differs(ran, relabelled, site) for site in OTHERS), "the others have not learned from south"
    if profile_of(method).has_personal_models:
        assert differs(ran, relabelled, SOUTH, f"private/{SOUTH}/"), "south has no personal model"
    if len(ran.outcome.tensors) > 1:
        assert ran.outcome.commit.assignment[SOUTH] in ran.outcome.tensors


def assert_takes_in_a_late_site(run, method, south):
    first = run(method, south).events("closed")[0]
    assert first.at < LATEST_S and not counted([first], SOUTH), "the rounds have not begun without south"
    assert_south_is_in_the_result(run, method, south)


def seconds_allowed(run, method):
    """Three quarters of the time of synchronous rounds. Their number is known, unless they end by a tolerance."""
    rounds = run(method, "slow").experiment.rounds
    if not rounds.tolerance:
        return 0.75 * rounds.versions * SLOW_S
    synchronous = run(method, "awaited")
    converges_at_once = synchronous.outcome.report.version <= rounds.min_updates
    return (1 if converges_at_once else 0.75) * synchronous.seconds


@pytest.mark.parametrize("method", WITH_ROUNDS)
def test_the_others_go_on_beside_a_slow_site_which_still_contributes(method, run):
    ran = run(method, "slow")
    assert_waits_only_at_the_end(ran)
    assert ran.seconds <= seconds_allowed(run, method)
    assert_south_is_in_the_result(run, method, "slow")


@pytest.mark.parametrize("method", EVERY_KIND)
def test_a_dead_site_costs_no_more_than_keeping_its_place(method, run):
    ran = run(method, "dead")
    assert_is_whole(ran)
    rounds_s = ran.outcome.report.version * FAST_S + ran.experiment.rounds.grace_after(FAST_S)
    assert ran.seconds <= rounds_s + GONE_S + RETURN_S
    assert [absent.name for absent in ran.outcome.report.missing] == [SOUTH]


@pytest.mark.parametrize("method", EVERY_KIND)
def test_a_site_that_has_encoded_after_round_1_contributes(method, run):
    assert_takes_in_a_late_site(run, method, "encoding")


def test_a_site_that_is_switched_on_after_round_1_contributes(run, sweep):
    for method in sweep(WITH_ROUNDS):
        assert_takes_in_a_late_site(run, method, "switched on")


def test_the_labels_of_a_dead_site_change_nothing(run, sweep):
    """So a difference in the other tests comes from south, and not from chance."""
    for method in sweep(WITH_ROUNDS):
        ran, relabelled = run(method, "dead"), run(method, "dead", is_relabelled=True)
        assert not any(differs(ran, relabelled, site) for site in OTHERS), method


def test_a_run_of_full_length_waits_only_at_its_end(tmp_path, sweep):
    run = Trials(tmp_path, is_short=False)
    for method in sweep(WITH_ROUNDS):
        assert_waits_only_at_the_end(run(method, "slow"))
