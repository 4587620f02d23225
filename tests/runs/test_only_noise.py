"""Sites that each add all the noise: the rounds go on beside a slow or a dead one, and nobody spends a budget alone."""

import pytest

from quorate.orchestrator.storage import kept_versions
from quorate.protection.choice import protection_of
from quorate.reports import run_screen
from quorate.reports.html import data, page
from quorate.reports.run_catalog import saved_timeline
from quorate.schemas.from_events.totals import Totals
from tests.support.embedded import ignore, run
from tests.support.four_sites import FOUR, images, joint
from tests.support.hospitals import BACKBONE, Trouble
from tests.support.product import KeptResults, Ledger, model_card, plan, run_folder
from tests.support.product import run as runs
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.ticking import Crash, Work, ticking
from tests.support.worker_bench import CLASSES

__all__ = ["images", "ticking"]

VERSIONS = 10
SLOW_S = 6.0


def private(sites=FOUR, rounds=None, method="logistic", **changes):
    rounds = {"versions": VERSIONS} | (rounds or {})
    return joint(sites=sites, method=method, privacy={"epsilon": 8}, rounds=rounds, **changes)


@pytest.fixture
def sites(ticking):
    ticking.settings = {site: {"policy": {"protection": "noise"}, "classes": CLASSES} for site in FOUR}
    return ticking


def members(outcome):
    return [{owner for owner, _ in event.facts["updates"]} for event in outcome.events if event.event == "closed"]


def training_s(outcome):
    asked = min(event.at for event in outcome.events if event.event == "asked")
    return max(event.at for event in outcome.events if event.event == "closed") - asked


def accounts_of(outcome, experiment, root):
    """The short report, the page, and the card."""
    folder = run_folder.save(outcome, experiment, root / "runs")
    facts = run_folder.read_run_adapter(folder).facts
    yield " ".join(run_screen.summary_lines(outcome.report, folder, 1000))
    yield page.render(data.page_data(saved_timeline(folder), outcome.events))
    yield model_card.write(model_card.CardData(facts, outcome.report, outcome.events, None, 1))


def spent(sites, site):
    return Ledger(sites.root / site).spending().exact(1e-5)


@pytest.mark.parametrize(("count", "quorum", "floor", "at_start"), [(2, 2, 1, 2), (3, 2, 2, 2), (8, 6, 2, 4)])
def test_the_counts_spare_a_site_and_the_start_needs_half(count, quorum, floor, at_start):
    made = private([f"site{n}" for n in range(count)])
    assert (made.rounds.quorum, made.rounds.floor) == (quorum, floor)
    assert protection_of(made).limits.fewest_at_start == at_start


def test_shared_noise_keeps_the_floor_for_which_the_shares_are_sized():
    rounds = private(secure_aggregation=True).rounds
    assert (rounds.quorum, rounds.floor, rounds.max_staleness) == (4, 4, 0)


def test_a_slow_site_counts_in_most_versions_without_holding_up_the_rest(sites):
    sites.seconds = dict.fromkeys(FOUR, 1.0) | {"south": SLOW_S}
    outcome = sites.run(private())
    has_counted = ["south" in owners for owners in members(outcome)]
    assert has_counted == [False] * 4 + [True] * 6
    assert outcome.report.ledger["south"].late == 1 and not outcome.report.wasted_share and not outcome.report.warnings
    assert training_s(outcome) <= 0.75 * VERSIONS * SLOW_S
    closed_at = [event.at for event in outcome.events if event.event == "closed"]
    assert closed_at[3] - closed_at[2] == pytest.approx(1 + private().rounds.grace_s)  # it is known to be slow
    assert spent(sites, "south") < spent(sites, "north") == pytest.approx(8, abs=1e-3)


def test_a_slow_site_is_in_every_opening_round_of_noisy_steps_and_loses_no_update(sites):
    sites.seconds = dict.fromkeys(FOUR, 1.0) | {"south": SLOW_S}
    made = private(method="fedavg", model={"backbone": BACKBONE, "standardise": True}, rounds={"versions": 20})
    opening, outcome = plan(made).method.rounds, sites.run(made)
    has_counted = ["south" in owners for owners in members(outcome)]
    assert opening > 1 and all(has_counted[:opening]) and 20 > sum(has_counted) > 10
    assert outcome.report.ledger["south"].asked == sum(has_counted) and outcome.report.noisy_scores


def test_nobody_spends_while_a_site_still_encodes(sites):
    sites.is_scripted = True
    sites.troubles = [Work("south", "encode", seconds=200)]
    outcome = sites.run(private(model={"backbone": SLOW_BACKBONE}))
    assert members(outcome) == [set(FOUR)] * VERSIONS


@pytest.mark.parametrize(("named", "dead"), [(FOUR, FOUR[2:]), (FOUR[:3], FOUR[2:3]), (FOUR[:2], FOUR[1:2])], ids=len)
def test_dead_sites_neither_pause_nor_end_the_run(sites, named, dead):
    sites.is_scripted = True
    sites.troubles = [Crash(site, "train", 3) for site in dead]
    outcome = sites.run(private(named))
    assert (outcome.report.status, outcome.report.version) == ("finished", VERSIONS)
    assert members(outcome)[3:] == [set(named) - set(dead)] * (VERSIONS - 3)
    assert not [event for event in outcome.events if event.event == "paused"]
    assert training_s(outcome) < 2 * private().rounds.deadline_s


def test_one_of_a_pair_does_not_begin_alone(sites):
    sites.is_scripted = True
    sites.troubles = [Trouble("north", "describe", seconds=700)]
    outcome = sites.run(private(FOUR[:2]))
    assert members(outcome) == [set(FOUR[:2])] * VERSIONS


def test_a_run_without_privacy_ends_at_once_with_the_cure_and_gets_nothing(sites):
    report = runs.execute(plan(joint(method="logistic")), sites.runtime(), "r", ignore).report
    assert (report.status, report.version) == ("failed", 0) and sites.clock.now() < 10
    assert "privacy: {epsilon: 8}" in report.reason and "\n" not in report.reason
    assert {record.what for site in FOUR for record in Ledger(sites.root / site).records(ignore)} == {"refusal"}


def test_the_report_and_the_card_record_the_level_of_each_site_also_of_a_late_one(sites):
    sites.settings["west"]["policy"] = {"protection": "none"}
    sites.troubles = [Trouble("west", "describe", seconds=35)]
    sites.seconds = dict.fromkeys(FOUR[:3], 2.0)
    outcome = sites.run(private())
    assert "joined" in [event.event for event in outcome.events]
    assert outcome.report.levels == dict.fromkeys(FOUR[:3], "noise") | {"west": "none"}
    for said in accounts_of(outcome, private(), sites.root):
        assert "noise at east, north and south; none at west" in said and "Real sites" not in said
        assert "who took part, or when" in said
    kept = kept_versions.evaluations_up_to(KeptResults(sites.root / "north"), "r", VERSIONS)
    assert Totals(kept_versions.journal(kept)).levels == {"north": "noise"}


def test_a_simulation_adds_no_noise_and_says_that_real_sites_will(images, tmp_path):
    made = joint(sites=None, data={"params": {"root": str(images / "south")}}, method="logistic")
    outcome = run(made, tmp_path)
    assert made.privacy is None and not outcome.report.levels
    assert all("no noise. Real sites will" in said for said in accounts_of(outcome, made, tmp_path))
