"""A run masks wide numbers whole, and splits them only for an older release. It then warns, and a site can refuse."""

from math import inf

import pytest
import torch
from structlog.testing import capture_logs

from quorate.orchestrator.engine.effects import sum_width
from quorate.orchestrator.experiment.capacity import too_large_to_unmask
from quorate.orchestrator.experiment.estimate import Shapes
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.privacy import packing_rule
from quorate.orchestrator.privacy.key_holder import KeyHolder
from quorate.orchestrator.storage import kept_versions
from quorate.reports import ledger_text
from quorate.reports.timeline import TimelineBuilder
from quorate.schemas.events import StartedEvent
from quorate.schemas.messages import Description, Split
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import SPLIT_NUMBERS
from quorate.workers.execution import worker
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.ledger import Ledger
from tests.support.four_sites import FOUR, HALFWAY, NARROW, four, images, joint, sites
from tests.support.hospitals import Trouble
from tests.support.small_runs import events

__all__ = ["images", "sites"]

STRICT = {"policy": {"split_numbers": False}}
slow = pytest.mark.slow


def masked(method="logistic", versions=2, **changes):
    return joint(
        secure_aggregation=True, method=method, rounds={"versions": versions, "quorum": 3, "floor": 3}, **changes
    )


def make_older(monkeypatch, who):
    describe = worker.describe

    def older(*args, **more):
        found = describe(*args, **more)
        return found.model_copy(update={"release": 37}) if found.site == who else found

    monkeypatch.setattr(worker, "describe", older)
    monkeypatch.setattr(KeyHolder, "adds_64_bits", lambda _: who != "key holder")


def widths(sites):
    return {task.base: task.protection.bits for task in sites.sent if task.kind == "train"}


def split_versions(outcome):
    return [e.version for e in events(outcome.events, "closed") if e.facts.get("split_numbers")]


def warnings(outcome):
    return [e for e in events(outcome.events, "warned") if SPLIT_NUMBERS in e.facts["reason"]]


def ledger(sites, site):
    return list(Ledger(sites.root / site).records(pytest.fail))


def says_so(sites, outcome):
    """Whether the result, north's copy of it, and north's ledger speak of split numbers."""
    copy = kept_versions.journal(kept_versions.evaluations_up_to(KeptResults(sites.root / "north"), "r", 99))
    texts = [TimelineBuilder(journal).start.protection for journal in (outcome.events, copy)]
    texts.append(" ".join(ledger_text.remarks(*ledger_text.summarise(ledger(sites, "north")))))
    return {outcome.report.split_numbers, *(SPLIT_NUMBERS in text for text in texts)}


@slow
@pytest.mark.parametrize(("method", "older"), [("logistic", "south"), (NARROW, "key holder")])
def test_an_older_party_gets_the_same_model_and_all_are_warned(images, tmp_path, monkeypatch, method, older):
    wide = [1, 2] if method == "logistic" else [1]
    whole, split = four(tmp_path / "whole", images, settings={"north": STRICT}), four(tmp_path / "split", images)
    expected = whole.run(masked(method))
    assert [base + 1 for base, bits in widths(whole).items() if bits == 64] == wide
    assert not warnings(expected) and says_so(whole, expected) == {False}

    make_older(monkeypatch, older)
    with capture_logs() as logs:
        split.stop_at(masked(method), 1)
        monkeypatch.undo()  # an upgrade does not change the form of a run
        outcome = split.run(masked(method))
    torch.testing.assert_close(outcome.tensors, expected.tensors, atol=1e-3, rtol=1e-4)
    assert not any({"bits", "packing"} & task.protection.model_dump().keys() for task in split.sent if task.protection)
    assert split_versions(outcome) == wide and says_so(split, outcome) == {True}
    (warned,) = warnings(outcome)
    assert older in warned.facts["reason"] and "north" not in warned.facts["reason"]
    assert outcome.events.index(warned) < outcome.events.index(events(outcome.events, "asked")[0])
    assert sum("policy.split_numbers" in line.get("hint", "") for line in logs) == len(FOUR)


@slow
def test_a_run_without_wide_numbers_needs_no_new_release(sites, monkeypatch):
    make_older(monkeypatch, "south")
    sites.settings = {"north": STRICT}
    outcome = sites.run(masked(HALFWAY))
    assert set(widths(sites).values()) == {32} and says_so(sites, outcome) == {False}
    assert not warnings(outcome) and not events(outcome.events, "refused")


@slow
@pytest.mark.parametrize("method", ["logistic", NARROW])
def test_a_site_that_refuses_split_numbers_sends_no_update(sites, monkeypatch, method):
    make_older(monkeypatch, "south")
    sites.settings = {"north": STRICT}
    (refused,) = events(sites.run(masked(method)).events, "refused")
    assert refused.facts["site"] == "north" and "0.39" in refused.facts["reason"]
    assert "update" not in {record.what for record in ledger(sites, "north")}


def test_the_lines_of_a_policy_show_that_it_refuses_them():
    (line,) = Policy(split_numbers=False).lines()
    assert "splits" in line


@slow
def test_a_site_that_never_answers_does_not_split_the_numbers(sites):
    sites.troubles = [Trouble("south", "describe", 0, inf)]
    assert not split_versions(sites.run(masked(start_s=30, pause_s=30))) and widths(sites) == {0: 64, 1: 64}


@slow
@pytest.mark.parametrize("version", [0, 1])
def test_a_late_older_site_is_refused_only_while_the_sums_have_64_bits(sites, monkeypatch, version):
    make_older(monkeypatch, "south")
    away = Trouble("south", "describe", 0, inf)
    sites.troubles, sites.seconds = [away], dict.fromkeys(("east", "north", "west"), 10)

    def watch(event):
        if (event.event, event.version) == ("asked", version):
            away.until = 0

    outcome = sites.run(masked(NARROW, versions=3), watch=watch)
    reasons = [e.facts["reason"] for e in events(outcome.events, "refused")]
    assert ["0.39" in reason for reason in reasons] == ([] if version else [True])
    assert ("update" in {record.what for record in ledger(sites, "south")}) == bool(version)
    assert not split_versions(outcome)
    assert {task.protection.bits for task in sites.sent if task.kind == "describe"} == {32}


@slow
def test_numbers_are_packed_if_digits_are_too_large_for_the_key_holder(sites, monkeypatch):
    make_older(monkeypatch, "key holder")
    monkeypatch.setattr(sum_width, "too_large_to_unmask", lambda *_: True)
    assert split_versions(sites.run(masked())) == [1, 2]
    assert all(task.protection.packing for task in sites.sent if task.kind == "train")


@pytest.mark.parametrize(("split_bits", "most"), [(0, 2**24), (48, 2**26 // 6), (96, 2**26 // 12)])
def test_whole_numbers_fit_an_invited_key_holder_wherever_split_ones_do(split_bits, most):
    fitting, larger = (Shapes(0, 4 * numbers, 0, 0, split_bits=split_bits) for numbers in (most, most + 1))
    assert not too_large_to_unmask(plan(masked()), fitting, "site:keys")
    assert too_large_to_unmask(plan(masked()), larger, "site:keys")


def test_numbers_are_not_packed_for_an_unknown_site_or_one_before_0_37():
    split = Split(train=9)
    found = [Description(site=name, clients={name: split}, classes=(), fingerprint="f", release=37) for name in FOUR]
    assert packing_rule.for_first_round(masked(), found)
    assert not packing_rule.for_first_round(masked(), found[1:])
    assert not packing_rule.for_first_round(masked(), [found[0].model_copy(update={"release": 36}), *found[1:]])


@slow
def test_a_run_that_has_no_width_warns_once(sites, monkeypatch):
    monkeypatch.setattr(sum_width, "choose", lambda plan, first, *_: (first, ""))
    outcome = sites.run(masked())
    assert [e.version for e in warnings(outcome)] == [0] and split_versions(outcome) == [1, 2]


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
    assert (SPLIT_NUMBERS in started.protection) == is_split
