"""A run that needs a removed site ends at once, and any other run goes on without it."""

import pytest

from quorate.orchestrator.run import execute
from quorate.protection import key_holder_client
from quorate.protection.key_holder_server import answer
from quorate.schemas.errors import KeyHolderUnavailable
from quorate.schemas.waiting import KEY_HOLDER
from tests.support.four_sites import FOUR, images, joint
from tests.support.hospitals import PENDING, Trouble
from tests.support.masked_sites import demand_masks
from tests.support.product import KeyHolder, Stop, plan
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.small_runs import events
from tests.support.ticking import Crash, Work, ticking

__all__ = ["images", "ticking"]


MASKED = {"method": "logistic", "secure_aggregation": True}
ROUNDS = {"versions": 4, "floor": 3, "deadline_s": 20, "tolerance": 0}
ALL_FOUR = ROUNDS | {"in_flight": 4, "quorum": 4, "floor": 4}
OTHERS = set(FOUR) - {"south"}
NOTICE_S = 3
"""The loop looks once a second."""


@pytest.fixture(autouse=True)
def _scripted(ticking):
    ticking.is_scripted = True


def experiment(**changes):
    """A pause that no removal ends would make the test fail after ten minutes of its clock, and not after a week."""
    return joint(**{"rounds": ROUNDS, "pause_s": 600} | changes)


def scored_at_end(outcome):
    return {event.client for event in events(outcome.events, "evaluated") if event.version == outcome.report.version}


def assert_ends_with(outcome, version, without, by):
    report = outcome.report
    assert (report.status, report.version, report.reason) == ("finished", version, Stop.REMOVED.words(without))
    assert any(report.reason in warning for warning in report.warnings)
    assert outcome.events[-1].at <= by + NOTICE_S


@pytest.mark.parametrize(
    "changes",
    [MASKED, {"rounds": ALL_FOUR}, {"rounds": ALL_FOUR | {"min_updates": 0}}],
    ids=["same members", "floor", "floor without min_updates"],
)
def test_a_paused_run_ends_with_its_last_version_and_the_scores_of_the_others(ticking, changes):
    ticking.troubles = [Crash("south", "train", 1)]
    ticking.removed = {"south": 100}
    outcome = ticking.run(experiment(**changes))
    assert events(outcome.events, "paused")[0].at < 100 <= events(outcome.events, "stopped")[0].at
    assert_ends_with(outcome, 1, "south", by=100)
    assert scored_at_end(outcome) == OTHERS


def test_a_run_ends_before_it_pauses_and_continues_when_the_site_is_invited_again(ticking):
    ticking.troubles = [Work("south", "train", 1, seconds=15)]
    ticking.removed = {"south": 5}
    rounds = ROUNDS | {"keep_sums": True}
    outcome = ticking.run(experiment(**MASKED, rounds=rounds))
    assert_ends_with(outcome, 1, "south", by=5)
    ticking.removed = {}
    ticking.troubles = []
    longer = plan(experiment(**MASKED, rounds=rounds | {"retries": 4}))
    continued = execute(longer, ticking.runtime(), "r", lambda _: None)  # an audit needs the ids of a real stream
    assert (continued.report.status, continued.report.version) == ("finished", 4)


def test_a_round_that_has_the_update_of_the_site_closes_and_the_next_one_ends_the_run(ticking):
    ticking.troubles = [Work("west", "train", 1, seconds=15)]
    ticking.removed = {"south": 5}
    assert_ends_with(ticking.run(experiment(**MASKED)), 2, "south", by=15)


def test_a_pause_goes_on_while_another_absent_site_would_do(ticking):
    ticking.troubles = [Trouble("south", "train", 1), Trouble("west", "train", 1, seconds=200)]
    ticking.removed = {"south": 100}
    seen = []
    outcome = ticking.run(experiment(), watch=seen.append)
    assert (outcome.report.status, outcome.report.version, outcome.report.reason) == ("finished", 4, "")
    late = [event.facts for event in events(seen, "waiting") if 100 + NOTICE_S < event.at < 200]
    assert late and all(facts["sites"] == ["west"] == list(facts["troubles"]) for facts in late)


def test_a_run_that_needs_two_absent_sites_ends_when_one_is_removed(ticking):
    ticking.troubles = [Trouble(site, "train", 1) for site in ("south", "west")]
    ticking.removed = {"south": 100}
    assert_ends_with(ticking.run(experiment(**MASKED)), 1, "south", by=100)


@pytest.mark.parametrize("changes", [{}, MASKED], ids=["plain", "masked"])
@pytest.mark.parametrize(("kind", "base"), [("describe", 0), ("encode", 0), ("train", 0), ("evaluate", 4)])
def test_a_run_that_can_do_without_the_site_goes_on_at_once(ticking, changes, kind, base):
    ticking.troubles = [Trouble("south", kind, base)]
    ticking.removed = {"south": 2}
    outcome = ticking.run(experiment(model=SLOW_BACKBONE, **changes))
    assert (outcome.report.status, outcome.report.version, outcome.report.reason) == ("finished", 4, "")
    assert scored_at_end(outcome) == OTHERS
    assert outcome.events[-1].at < ROUNDS["deadline_s"]


def test_a_run_does_not_pause_for_the_last_scores_of_the_site(ticking):
    ticking.troubles = [Trouble("south", "evaluate", 4)]
    ticking.removed = {"south": 100}
    outcome = ticking.run(experiment(rounds=ALL_FOUR | {"max_staleness": 0}))
    assert (outcome.report.status, outcome.report.version) == ("finished", 4)
    assert events(outcome.events, "paused") and outcome.events[-1].at <= 100 + NOTICE_S


@pytest.mark.parametrize(
    ("troubles", "at"),
    [
        (lambda: [], 0),  # it has waited for its turn
        (lambda: [Trouble("south", "describe")], 100),
        (lambda: [Trouble("south", "describe", failure=PENDING)], 100),
        (lambda: [Trouble("south", "describe"), Trouble("west", "describe")], 100),
        (lambda: [Work("south", "encode")], 100),
        (lambda: [Trouble("south", "train")], 100),
    ],
    ids=["before", "offline", "approval", "two absent", "encoding", "round 1"],
)
def test_a_run_without_a_model_fails_and_names_the_site(ticking, troubles, at):
    ticking.troubles = troubles()
    ticking.removed = {"south": at}
    outcome = ticking.run(experiment(model=SLOW_BACKBONE, rounds=ALL_FOUR))
    assert (outcome.report.status, outcome.report.version) == ("failed", 0)
    assert Stop.REMOVED.words("south") in outcome.report.reason
    assert at <= outcome.events[-1].at <= at + NOTICE_S


def test_a_start_that_pauses_for_a_demand_of_another_site_does_not_go_on_without_the_removed_one(ticking):
    demand_masks(ticking, "north")
    ticking.troubles = [Trouble("south", "describe")]
    ticking.removed = {"south": 100}
    outcome = ticking.run(experiment(**MASKED))
    assert outcome.report.status == "failed" and Stop.REMOVED.words("south") in outcome.report.reason
    assert outcome.events[-1].at <= 100 + NOTICE_S


def test_the_removal_of_a_site_of_other_runs_changes_nothing(ticking):
    ticking.removed = {"fifth": 0, "keys": 0}
    outcome = ticking.run(experiment(**MASKED))
    assert (outcome.report.version, scored_at_end(outcome)) == (4, set(FOUR))


@pytest.fixture
def invited_key_holder(ticking, monkeypatch):
    """The key holder `keys`, which answers until it is removed, or until it gets a request of those in `fails_at`."""
    holder = KeyHolder(ticking.root / "key-holder")

    class Invited(key_holder_client.RemoteKeyHolder):
        fails_at = ()

        def _request(self, path, body, size):
            if path in self.fails_at:
                ticking.removed["keys"] = 0
            if "keys" in ticking.removed_sites():
                raise KeyHolderUnavailable("the key holder keys was removed")
            return answer(holder, path, body or b"")

    monkeypatch.setattr(key_holder_client, "InvitedKeyHolder", Invited)
    ticking.key_holder = "site:keys"
    return Invited


def submitted(ticking, watch=lambda _: None):
    return execute(plan(experiment(**MASKED)), ticking.runtime(), "r", watch, is_submitted=True)


@pytest.mark.parametrize("is_noticed_in_a_call", [False, True])
def test_a_run_whose_key_holder_is_removed_ends_with_its_last_version_and_all_scores(
    ticking, invited_key_holder, is_noticed_in_a_call
):
    def watch(event):
        if (event.event, event.version) == ("committed", 2):
            invited_key_holder.fails_at = ("check",)

    if not is_noticed_in_a_call:
        ticking.troubles = [Work("south", "train", 2, seconds=15)]
        ticking.removed = {"keys": 5}
    outcome = submitted(ticking, watch) if is_noticed_in_a_call else submitted(ticking)
    assert_ends_with(outcome, 2, KEY_HOLDER, by=15)
    assert scored_at_end(outcome) == set(FOUR)


@pytest.mark.parametrize("request_", ["public-key", "sum"])
def test_a_run_that_has_no_model_when_its_key_holder_is_removed_fails(ticking, invited_key_holder, request_):
    invited_key_holder.fails_at = (request_,)
    report = submitted(ticking).report
    assert report.status == "failed" and Stop.REMOVED.words(KEY_HOLDER) in report.reason
