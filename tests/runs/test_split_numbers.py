"""A run masks wide numbers whole. A stored run that has split them says so, and makes no more such sums."""

from dataclasses import replace

import pytest
import torch

from quorate.orchestrator.engine.effects import first_version, protected_rounds
from quorate.orchestrator.experiment.capacity import too_large_to_unmask
from quorate.orchestrator.experiment.estimate import Shapes
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage import kept_versions
from quorate.plugin import Setting
from quorate.protection.choice import promise_of
from quorate.reports import ledger_text
from quorate.reports.timeline import TimelineBuilder
from quorate.schemas.events import StartedEvent
from quorate.schemas.migrations import sums
from quorate.schemas.privacy import SPLIT_NUMBERS, WIDTH
from tests.support.embedded import Killed
from tests.support.four_sites import HALFWAY, NARROW, images, joint, sites
from tests.support.product import KeptResults, KeyHolder, Ledger, Policy, Stop, plan

__all__ = ["images", "sites"]


def masked(method="logistic"):
    return joint(secure_aggregation=True, method=method, rounds={"versions": 2, "quorum": 3, "floor": 3})


def says_so(sites, outcome):
    """Whether the result, north's copy of it, and north's ledger speak of split numbers."""
    copy = kept_versions.journal(kept_versions.evaluations_up_to(KeptResults(sites.root / "north"), "r", 99))
    texts = [promise_of(TimelineBuilder(journal).start) for journal in (outcome.events, copy)]
    ledger = list(Ledger(sites.root / "north").records(pytest.fail))
    texts.append(" ".join(ledger_text.remarks(*ledger_text.summarise(ledger))))
    return {outcome.report.split_numbers, *(SPLIT_NUMBERS in text for text in texts)}


@pytest.mark.parametrize(("method", "widths"), [("logistic", [64, 64]), (NARROW, [64, 32]), (HALFWAY, [32, 32])])
def test_only_sums_of_wide_numbers_have_64_bits_and_none_is_split(sites, monkeypatch, method, widths):
    asked = []
    sum_masks = KeyHolder.sum_masks
    monkeypatch.setattr(KeyHolder, "sum_masks", lambda holder, it: asked.append(it.terms.bits) or sum_masks(holder, it))
    sites.settings = {"north": {"policy": {"split_numbers": False}}}
    sites.stop_at(masked(method), 1)
    outcome = sites.run(masked(method))
    assert (outcome.report.status, asked) == ("finished", widths)
    assert says_so(sites, outcome) == {False}


def store_split_sums(patch):
    """Versions then look like those of a run that an older party has made split its numbers."""

    def with_32_bits(_, model):
        return replace(model, server=model.server | {WIDTH: torch.tensor(32.0)})

    for module in (first_version, protected_rounds):
        patch.setattr(module, "with_width", with_32_bits)
    patch.setattr(sums, "deleted_behaviour", lambda *_, **__: "")


def store_repeated_constants(patch):
    patch.setattr(Plan, "constants_once", False)
    patch.setattr(Setting, "constants_once", False)


@pytest.mark.parametrize(
    ("method", "store", "behaviour"),
    [
        ("logistic", store_split_sums, sums.SPLIT_SUMS),
        (NARROW, store_repeated_constants, sums.REPEATED_CONSTANTS),
    ],
)
def test_a_run_that_needs_a_deleted_sum_ends_with_its_last_version(sites, monkeypatch, method, store, behaviour):
    with monkeypatch.context() as patch:
        store(patch)
        sites.stop_at(masked(method), 1)
    monkeypatch.setattr(KeyHolder, "sum_masks", lambda *_: pytest.fail("another sum was unmasked"))
    report = sites.run(masked(method)).report
    assert (report.status, report.version, report.reason) == ("finished", 1, Stop.CANNOT_RESUME.words(behaviour))


def test_a_sum_that_was_closed_but_not_committed_is_not_made_again(sites, monkeypatch):
    def die(*_):
        raise Killed

    with monkeypatch.context() as patch:
        store_split_sums(patch)
        sites.stop_at(masked(), 1)
        patch.setattr(KeyHolder, "sum_masks", die)
        with pytest.raises(Killed):
            sites.run(masked())
    monkeypatch.setattr(KeyHolder, "sum_masks", lambda *_: pytest.fail("another sum was unmasked"))
    report = sites.run(masked()).report
    assert (report.status, report.version, report.reason) == ("finished", 1, Stop.CANNOT_RESUME.words(sums.SPLIT_SUMS))


def test_a_run_whose_split_sums_are_behind_it_goes_on(sites, monkeypatch):
    with monkeypatch.context() as patch:
        store_split_sums(patch)
        sites.stop_at(masked(NARROW), 1)
    report = sites.run(masked(NARROW)).report
    assert (report.status, report.version) == ("finished", 2)


@pytest.mark.parametrize("value", [True, False])
def test_a_policy_may_have_the_key_without_effect(value):
    assert Policy.model_validate({"split_numbers": value, "masks": True}) == Policy(masks=True)


def test_an_invited_key_holder_takes_2_to_the_24_whole_numbers():
    fitting, larger = (Shapes(0, 4 * numbers, 0, 0) for numbers in (2**24, 2**24 + 1))
    assert not too_large_to_unmask(plan(masked()), fitting, "site:keys")
    assert too_large_to_unmask(plan(masked()), larger, "site:keys")


@pytest.mark.parametrize(
    ("release", "changes", "is_split"),
    [
        ("0.37.0", {}, True),
        ("0.37.0", {"method": NARROW}, True),
        ("0.37.0", {"method": {"name": "lora"}}, True),
        ("0.37.0", {"method": {"name": "fedavg"}, "model": {"standardise": True}}, True),
        ("0.37.0", {"method": {"name": "fedavg"}}, False),
        ("0.37.0", {"secure_aggregation": None}, False),
        ("0.38.0", {}, False),
    ],
)
def test_the_protection_of_a_stored_run_follows_from_its_release(release, changes, is_split):
    started = StartedEvent(experiment=masked().model_dump(mode="json") | changes, code_version=release)
    assert (SPLIT_NUMBERS in promise_of(started)) == is_split
