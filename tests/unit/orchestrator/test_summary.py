"""The report, from a journal written by hand. Two clients, one held-out domain, two versions; numbers derived here."""

from typing import Any

import pytest
import torch

from quorate import RunFailed
from quorate.learning.inference.adapter_file import flatten_groups
from quorate.orchestrator.outcome import summary
from quorate.schemas.report import HeldOut
from quorate.schemas.run_records import LedgerEntry
from tests.support.product import ALL, Event, Report, run_document
from tests.support.summary_events import DESCRIBED, FINISHED, SHA256, STARTED, WALL, make_event


def _asked(at: float, version: int, client: str, task: str, size: int = 1000) -> Event:
    return make_event("asked", at, version, client, task=task, base=version, bytes=size)


def _fate(event: str, at: float, version: int, client: str, task: str, **facts: int) -> Event:
    return make_event(event, at, version, client, task=task, **{"bytes": 500, **facts})


def _closed(at: float, version: int, **facts: Any) -> Event:
    return make_event("closed", at, version, **{"late": 0, "seconds": 1.0, **facts})


JOURNAL = [
    STARTED,
    make_event("answered", 1.0, 0, task="v0-describe-pool", encodes=0, seconds=0.1, worker="w"),
    DESCRIBED,
    make_event("evaluated", 2.0, 0, "ann", accuracy=0.5, examples=10.0, zero_shot=0.5),
    make_event("evaluated", 2.0, 0, "bob", accuracy=0.4, examples=10.0, zero_shot=0.4),
    make_event("evaluated", 2.0, 0, "sketch", accuracy=0.3, examples=30.0, zero_shot=0.3),
    _asked(3.0, 0, "ann", "v0-ann-0"),
    _asked(3.0, 0, "bob", "v0-bob-1"),
    make_event("answered", 5.0, 0, task="v0-ann-0", encodes=40, seconds=0.1, worker="w"),
    _fate("accepted", 5.0, 0, "ann", "v0-ann-0"),
    _closed(10.0, 1, counted=1, without=["bob"], weights={"ann": 40.0}, lags={0: 1}),
    _asked(11.0, 1, "ann", "v1-ann-2", size=1100),
    _fate("late", 12.0, 1, "bob", "v0-bob-1", bytes=300),
    make_event("answered", 13.0, 1, task="v1-ann-2", encodes=2, seconds=0.1, worker="w"),
    _fate("rejected", 13.0, 1, "ann", "v1-ann-2", bytes=700),
    _closed(20.0, 2, counted=1, without=[], weights={"bob": 15.0}, lags={"1": 1}),  # keys of JSON are text
    make_event("evaluated", 30.0, 2, "ann", accuracy=0.8, examples=10.0),
    make_event("evaluated", 30.0, 2, "bob", accuracy=0.6, examples=10.0),
    make_event("evaluated", 30.0, 1, "bob", accuracy=0.1, examples=10.0),  # of an earlier version, and slow
    make_event("evaluated", 30.0, 2, "sketch", accuracy=0.35, examples=30.0),
    FINISHED,
]


def _report(*more: Event, without: tuple[str, ...] = ()) -> Report:
    """The report of the journal, with more events before its end, and without some kinds."""
    kept = [e for e in JOURNAL if e.event not in without]
    return summary.build_report("r", [*kept[:-1], *more, kept[-1]], SHA256)


def test_a_report_says_how_the_run_ended_and_how_long_it_took() -> None:
    made = _report()
    assert (made.run, made.status, made.reason, made.version) == ("r", "finished", "", 2)
    assert made.virtual_seconds == 60.0 - 0.0
    assert made.seconds == pytest.approx(60.0 / 10)
    assert (made.seed, made.code_version, made.backbone_fingerprint) == (3, "0.1.0", "f00")


def test_accuracy_is_of_the_last_version_and_its_mean_and_worst_are_of_training_clients() -> None:
    accuracy = _report().accuracy
    assert accuracy.zero_shot == {"ann": 0.5, "bob": 0.4}
    assert accuracy.final == {"ann": 0.8, "bob": 0.6}
    assert accuracy.held_out == {"sketch": HeldOut(zero_shot=0.3, final=0.35)}
    assert (accuracy.mean, accuracy.worst) == ((0.8 + 0.6) / 2, 0.6)


def test_the_table_of_owners_says_whether_training_has_helped() -> None:
    def scores(report: Report) -> dict[str, list[str]]:
        (owners,) = (s for s in run_document.of_run(report, JOURNAL).sections if s.key == "owners")
        return {row[0]: [cell.split()[0] for cell in row[4:]] for row in owners.table.rows}

    found = scores(_report())
    assert (found["mean"], found["worst"]) == (["45.0", "70.0"], ["40.0", "60.0"])
    assert found["sketch (held out)"] == ["30.0", "35.0"]
    assert not any(scores(_report(without=("evaluated",))).values())


def test_who_did_not_answer_the_evaluation_is_listed_with_null_and_does_not_count_in_the_mean() -> None:
    kept = [e for e in JOURNAL if not (e.event == "evaluated" and e.client == "bob" and e.version == 2)]
    accuracy = summary.build_report("r", kept, SHA256).accuracy
    assert accuracy.final == {"ann": 0.8, "bob": None}
    assert (accuracy.mean, accuracy.worst) == (0.8, 0.8)


def test_the_accuracy_on_rare_classes_is_over_the_images_of_all_clients() -> None:
    # Of 4 + 1 images, 3 are classified correctly at the end and 2 by the frozen backbone.
    more = (
        make_event("evaluated", 2.0, 0, "ann", accuracy=0.5, tail=0.25, tail_zero_shot=0.25, tail_examples=4.0),
        make_event("evaluated", 2.0, 0, "bob", accuracy=0.4, tail=1.0, tail_zero_shot=1.0, tail_examples=1.0),
        make_event("evaluated", 30.0, 2, "ann", accuracy=0.8, tail=0.75, tail_examples=4.0),
        make_event("evaluated", 30.0, 2, "bob", accuracy=0.6, tail=0.0, tail_examples=1.0),
    )
    accuracy = _report(*more).accuracy
    assert (accuracy.tail, accuracy.zero_shot_tail) == (3 / 5, 2 / 5)
    assert (_report().accuracy.tail, _report().accuracy.zero_shot_tail) == (None, None)


def test_without_any_evaluation_there_are_no_accuracies() -> None:
    accuracy = _report(without=("evaluated",)).accuracy
    assert accuracy.zero_shot == accuracy.final == {"ann": None, "bob": None}
    assert (accuracy.mean, accuracy.worst) == (None, None)


def test_bytes_are_of_updates_up_and_of_models_down() -> None:
    made = _report()
    assert made.bytes_up == 500 + 300 + 700  # accepted, late and rejected: all of them arrived
    assert made.bytes_down == 1000 + 1000 + 1100


def test_waste_is_what_was_asked_and_never_counted() -> None:
    assert _report().wasted_share == (3 - 2) / 3
    assert _report(without=("asked", "accepted", "late", "rejected", "closed")).wasted_share == 0


def test_mean_staleness_is_over_counted_updates() -> None:
    assert _report().mean_staleness == (0 * 1 + 1 * 1) / 2
    asked = [_asked(39.0, 2, who, f"v2-{who}-3") for who in ("ann", "bob", "cem")]
    more = _closed(40.0, 3, counted=3, without=[], weights={}, lags={0: 2, 3: 1})
    assert _report(*asked, more).mean_staleness == (0 * 3 + 1 * 1 + 3 * 1) / 5
    assert _report(without=("closed",)).mean_staleness == 0


def test_the_ledger_gives_every_asked_update_its_last_fate() -> None:
    assert _report().ledger == {
        "ann": LedgerEntry(asked=2, accepted=1, rejected=1, weight=40.0),
        "bob": LedgerEntry(asked=1, late=1, weight=15.0),
    }


def test_an_update_that_was_given_up_and_came_after_all_is_late_and_not_lost() -> None:
    lost = _fate("lost", 40.0, 2, "ann", "v2-ann-3")
    came = _fate("late", 41.0, 2, "ann", "v2-ann-3")
    asked = _asked(39.0, 2, "ann", "v2-ann-3")
    assert _report(asked, lost).ledger["ann"].lost == 1
    share = _report(asked, lost, came).ledger["ann"]
    assert (share.asked, share.lost, share.late) == (3, 0, 1)


def test_what_is_still_open_at_the_end_is_asked_and_nothing_else() -> None:
    share = _report(_asked(39.0, 2, "bob", "v2-bob-3")).ledger["bob"]
    assert (share.asked, share.accepted + share.late + share.rejected + share.lost) == (2, 1)


def test_a_client_that_was_not_asked_does_not_enter_the_ledger() -> None:
    # A worker answered ann's task in the name of bob, and of somebody whom nobody knows.
    foreign = [_fate("rejected", 13.0, 1, who, "v1-ann-2", bytes=0) for who in ("bob", "mallory")]
    assert _report(*foreign).ledger == _report().ledger


def test_the_warnings_name_pauses_and_the_sites_that_stayed_out() -> None:
    paused = make_event("paused", 40.0, 2, sites=["south"], reason="waiting for south")
    refused = [make_event("refused", 40.0, 2, site=site, reason="no") for site in ("east", "west")]
    withheld = make_event("evaluated", 50.0, 2, "ann", accuracy=0.8, per_class_withheld=1)
    assert _report(paused, paused, *refused, make_event("invited", 41.0, 2, sites=["west"]), withheld).warnings == (
        "the run paused: waiting for south",
        "east did not take part: no",
        "the scores per class leave out 1 owner, whose site's policy withholds them",
    )


def test_each_version_lists_whom_it_closed_without() -> None:
    assert _report().closed_without == {1: ("bob",)}


def test_encodes_are_all_images_that_passed_through_the_backbone() -> None:
    assert _report().encodes == 0 + 40 + 2


def test_the_adapters_hash_is_of_its_tensors_by_plain_names_for_one_group() -> None:
    one, other = {"w": torch.ones(1)}, {"w": torch.zeros(1)}
    assert flatten_groups({ALL: one}) == one
    assert flatten_groups({"g1": one, "g2": other}) == {"g1/w": one["w"], "g2/w": other["w"]}


def test_on_the_walls_clock_there_are_no_virtual_seconds() -> None:
    started = STARTED.model_copy(update={"facts": {**STARTED.facts, "virtual": False}})
    assert summary.build_report("r", [started, *JOURNAL[1:]], SHA256).virtual_seconds is None


def test_a_clock_that_was_set_back_gives_no_negative_duration() -> None:
    early = FINISHED.model_copy(update={"wall": WALL - 100})
    assert summary.build_report("r", [*JOURNAL[:-1], early], SHA256).seconds == 0


def test_a_run_that_failed_before_anyone_answered_has_a_report_too() -> None:
    failed = make_event("finished", 600.0, 0, status="failed", reason="no answer from the pool")
    made = summary.build_report("r", [STARTED, failed], None)
    assert (made.status, made.reason, made.version) == ("failed", "no answer from the pool", 0)
    assert (made.ledger, made.accuracy.final, made.bytes_up, made.backbone_fingerprint) == ({}, {}, 0, "")
    assert made.adapter_sha256 is None, "there is no version 0"


@pytest.mark.parametrize("events", [[], [STARTED], JOURNAL[:-1], [FINISHED]])
def test_a_run_that_has_not_ended_has_no_report(events: list[Event]) -> None:
    with pytest.raises(RunFailed, match="quorate run --resume r"):
        summary.build_report("r", events, SHA256)


def test_the_same_journal_gives_the_same_report_also_after_storage() -> None:
    stored = [Event.model_validate_json(e.model_dump_json()) for e in JOURNAL]
    assert summary.build_report("r", stored, SHA256) == _report()
    assert Report.model_validate_json(_report().model_dump_json()) == _report()


def test_every_number_of_the_report_says_its_unit() -> None:
    plain = {"run", "status", "version", "seed", "code_version", "backbone_fingerprint", "accuracy"}
    unexplained = {n for n, f in Report.model_fields.items() if not f.description}
    assert unexplained <= plain
