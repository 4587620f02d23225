"""What a person sees: plain lines where there is no terminal, a panel where there is one, tables that fit."""

import io
import re
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from rich.cells import cell_len
from rich.console import Console
from rich.table import Table

from quorate.cli.run import print_result
from quorate.data.encoding.encoding_progress import REPORT_EVERY_S, Step
from quorate.infra.terminal.formatting import percent, size, stdout
from quorate.orchestrator.monitoring import progress_display
from quorate.orchestrator.monitoring.progress_display import ProgressDisplay
from quorate.reports.run_screen import print_report, print_summary
from quorate.reports.timeline import TimelineBuilder
from quorate.schemas.messages import overdue
from quorate.schemas.report import Accuracies, HeldOut
from quorate.schemas.run_records import LedgerEntry
from quorate.schemas.scores.benefit import Benefit, Gain
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import share_of
from tests.support.product import Cause, Event, Report
from tests.support.toys import experiment

SIX = {"in_flight": 8, "quorum": 6}
DESCRIBED = {
    "clients": {"ann": {"train": 6, "val": 2, "test": 2}, "bob": {"train": 3, "val": 1, "test": 1}},
    "held_out": ["sketch"],
    "classes": ["x", "y"],
}


def _console(*, terminal: bool, width: int = 80) -> Console:
    return Console(
        file=io.StringIO(), force_terminal=terminal, width=width, height=24, _environ={}, legacy_windows=False
    )


def _text(console: Console) -> str:
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue()


def _event(event: str, at: float, version: int, client: str | None = None, /, **facts: Any) -> Event:
    return Event(event=event, at=at, wall=0.0, version=version, client=client, facts=facts)


RUN = [
    _event("started", 5.0, 0),
    _event("described", 5.0, 0, **DESCRIBED),
    _event("evaluated", 5.0, 0, "ann", accuracy=0.5, examples=30),
    _event("evaluated", 5.0, 0, "bob", accuracy=0.3, examples=10),
    _event("asked", 6.0, 0, "ann", task="v0-ann-0"),
    _event("accepted", 7.0, 0, "ann", task="v0-ann-0"),
    _event("rejected", 7.0, 0, "bob", reason="not finite", detail="w"),
    _event("retried", 8.0, 0, accepted=1),
    _event("closed", 9.5, 1, counted=6, late=1, without=["bob"]),
]


def _watch(console: Console, events: list[Event], versions: int = 4, *, verbose: bool = True) -> ProgressDisplay:
    with ProgressDisplay(experiment(rounds=SIX), "demo", console, versions, verbose=verbose) as shown:
        for event in events:
            shown.watch(event)
        return shown


def test_the_loss_of_an_earlier_update_announces_no_further_version() -> None:
    console = _console(terminal=False)
    _watch(console, [*RUN, _event("lost", 9.5, 1, "bob", base=0, **Cause.RUN_ON_HOLD.reason().facts)])
    assert re.findall(r"v(\d+) +lost bob", _text(console)) == ["1"]


def test_names_in_the_simulation_that_nobody_bears_get_a_line() -> None:
    console = _console(terminal=False)
    _watch(console, [_event("described", 5.0, 0, **DESCRIBED, unknown={"presence": ["cem", "dan"]})])
    assert "simulate.presence names unknown owners: cem, dan\n" in _text(console)


def test_in_a_verbose_log_each_version_and_each_problem_is_a_plain_line() -> None:
    console = _console(terminal=False)
    _watch(console, RUN)
    lines = _text(console).splitlines()
    assert "\x1b" not in _text(console)
    assert lines == [
        "run demo: fedclip on tests.support.toys:ToyBackbone, seed 0",
        "asking elsewhere what data they have",
        "2 owners with 15 images, 2 classes; held out: sketch",  # 6+2+2 and 3+1+1
        "v0   accuracy 45.0 % on 40 test images (95 % interval 30 to 61), worst owner 30.0 %",  # 15 + 3 are right
        "v1   rejected bob: not finite (w)",
        "v1   1 update at the deadline, asking again",
        "v1     6 counted (1 late)  t=4.5 s  without bob",
    ]


def test_of_several_groups_the_one_that_closed_is_named() -> None:
    console = _console(terminal=False)
    closed = _event("closed", 9.5, 1, counted=3, late=0, without=[], group="cohort-1")
    _watch(console, [*RUN[:4], closed])
    assert _text(console).splitlines()[-1] == "v1     3 counted (0 late) of cohort-1  t=4.5 s"


def test_a_plain_line_is_not_broken_however_many_it_closes_without() -> None:
    console = _console(terminal=False)
    everyone = [f"client-{i}" for i in range(60)]
    _watch(console, [_event("closed", 1.0, 1, counted=1, late=0, without=everyone)])
    (line,) = _text(console).splitlines()
    assert line.endswith("client-59")


@pytest.mark.parametrize("detail", ["[red]x[/red]", "[/]", "[/nothing", "]0;title", "[link=x]"])
@pytest.mark.parametrize("terminal", [False, True])
def test_what_comes_from_a_worker_is_shown_as_it_is_and_stops_nothing(terminal: bool, detail: str) -> None:
    console = _console(terminal=terminal)
    _watch(console, [_event("rejected", 1.0, 0, "bob", reason="names", detail=detail)])
    assert f"names ({detail})" in _text(console)
    console = _console(terminal=terminal)
    print_report(_report(status="failed", reason=f"the owner said: {detail}"), Path("elsewhere"), console)
    assert f"the owner said: {detail}" in _text(console)


def test_what_comes_from_a_worker_does_not_drive_the_terminal_and_stays_short() -> None:
    console = _console(terminal=False)
    _watch(console, [_event("rejected", 1.0, 0, "bob", reason="names", detail="a\x1b[2Jb\nc\r" + "x" * 60_000)])
    (line,) = _text(console).splitlines()
    assert "a [2Jb c " in line and "\x1b" not in line and len(line) < 300


def test_on_a_terminal_a_panel_shows_versions_quorum_and_accuracy() -> None:
    console = _console(terminal=True)
    with ProgressDisplay(experiment(rounds=SIX), "demo", console, 4) as shown:
        for event in RUN[:7]:
            shown.watch(event)
        with console.capture() as panel:
            console.print(shown.render())
    text = panel.get()
    assert "run demo" in text and "0/4" in text and "1/2" in text  # quorum 6, but only 2 clients
    assert "updates: 0 late, 1 rejected, 0 lost" in text
    assert "accuracy of version 0: 45.0 % on 40 test images" in text
    assert all(cell_len(line) <= 80 for line in text.splitlines())


def test_on_a_terminal_the_quorum_bar_starts_again_with_each_version() -> None:
    console = _console(terminal=True)
    shown = _watch(console, RUN)
    assert shown.version == 1
    with console.capture() as panel:
        console.print(shown.render())
    assert "1/4" in panel.get() and "0/2" in panel.get()
    assert "\x1b[?25h" in _text(console)  # the cursor is visible again


def test_a_panel_can_be_drawn_before_anything_is_known() -> None:
    console = _console(terminal=True)
    with ProgressDisplay(experiment(), "demo", console, 0) as shown, console.capture() as panel:
        console.print(shown.render())
    assert "not yet known" in panel.get()


def _lines(*events: Event, terminal: bool = False, width: int = 80) -> list[str]:
    console = _console(terminal=terminal, width=width)
    _watch(console, list(events))
    return _text(console).splitlines()


def _lost(who: str, reason: str = "", version: int = 3, *, cause: Cause | None = None) -> Event:
    """An update that is lost by its deadline, or else with a worker's error."""
    facts = (cause or (Cause.FAILED if reason else Cause.OVERDUE)).reason(reason).facts
    return _event("lost", 1.0, version, who, task=f"v3-{who}", **facts)


def _short(*events: Event, terminal: bool = False, versions: int = 4) -> list[str]:
    console = _console(terminal=terminal)
    _watch(console, list(events), versions, verbose=False)
    return _text(console).splitlines()


def _long_run() -> list[Event]:
    """Forty versions, each of which loses an update."""
    events = [_event("asked", 0.0, 0, "ann", task="t")]
    for version in range(1, 41):
        events += [_lost("ann", version=version - 1), _event("closed", version, version, counted=1)]
    return [*events, _event("finished", 40.0, 40, status="finished")]


def test_a_log_has_a_line_for_each_tenth_of_the_run_which_counts_the_lost_updates() -> None:
    assert _short(*_long_run(), versions=40) == [
        f"version {n} of 40  updates: 0 late, 0 rejected, {n} lost  t={n}.0 s" for n in range(4, 41, 4)
    ]


def test_on_a_terminal_only_the_last_count_stays() -> None:
    lines = [line for line in _short(*_long_run(), terminal=True, versions=40) if " of 40" in line]
    assert len(lines) == 1 and "version 40 of 40  updates: 0 late, 0 rejected, 40 lost" in lines[0]


def test_a_slow_run_gets_a_line_for_each_version(monkeypatch: pytest.MonkeyPatch) -> None:
    console = _console(terminal=False)
    shown = ProgressDisplay(experiment(), "demo", console, 1000)
    for version in (1, 2):
        monkeypatch.setattr(progress_display.time, "monotonic", lambda now=shown.silent_since + 61: now)
        shown.watch(_event("closed", 0.0, version))
    assert _text(console).splitlines() == ["version 1 of 1000", "version 2 of 1000"]


def test_a_run_that_makes_versions_gets_no_reminder(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 100.0
    monkeypatch.setattr(progress_display.time, "monotonic", lambda: now)
    console = _console(terminal=False)
    shown = ProgressDisplay(experiment(), "demo", console, 1000)
    for version in range(1, 18):
        now += 4
        shown.remind_if_due()
        shown.watch(_event("closed", 0.0, version))
    assert _text(console).splitlines() == ["version 16 of 1000"]  # the first after 60 s


def test_a_reason_that_is_no_routine_is_told_once_and_only_the_first_few_are() -> None:
    same = [_lost(f"c{i}", "out of memory") for i in range(300)]
    others = [_lost(f"d{i}", f"cannot read {i}.png") for i in range(300)]
    assert _short(_lost("a", overdue(60), cause=Cause.OVERDUE), _lost("b", cause=Cause.TOO_STALE), *same, *others) == [
        "version 4: lost c0: out of memory",
        "version 4: lost d0: cannot read 0.png",
        "version 4: lost d1: cannot read 1.png",
    ]


def test_every_warning_is_told_once() -> None:
    warned = [_event("warned", 1.0, 0, reason=f"number {n}") for n in (0, 1, 2, 3, 4, 0)]
    unfitted = _event("evaluated", 2.0, 1, "ann", accuracy=0.5, alone_overdue=1)
    *first, last = _short(RUN[1], *warned, unfitted, _event("finished", 3.0, 1, status="finished"))[1:]
    assert first == [f"warning: number {n}" for n in range(5)]
    assert last.startswith("warning: 1 owner had no time to fit a model alone")


def test_what_happens_to_sites_is_told_without_verbose() -> None:
    refused = _event("refused", 1.0, 2, site="east", reason="its policy forbids it")
    assert _short(
        RUN[1],
        _event("postponed", 1.0, 1, site="south", task="t", reason="not approved"),
        _event("paused", 1.0, 1, sites=["south"], reason="waiting for south (not approved)"),
        _event("resumed", 1.0, 1, seconds=8 * 3600),
        refused,
        _lost("east", "its policy forbids it"),
        refused,
        _event("invited", 1.0, 2, sites=["west"]),
        _event("joined", 1.0, 2, site="west", clients={"west": {}}, held_out=[]),
    )[1:] == [
        "version 1: south is not ready: not approved",
        "version 2: paused: waiting for south (not approved)",
        "`quorate finish demo` ends the run with version 1 and its scores",
        "version 1: going on after a pause of 8 h",
        "version 2: east does not take part: its policy forbids it",
        "version 2: asking west to join",
        "version 2: west joined",
    ]


def test_a_paused_run_names_its_limit() -> None:
    shown = ProgressDisplay(experiment(), "demo", _console(terminal=True), 4)
    shown.watch(_event("waiting", 5.0, 0, who=["south (no answer)"], left_s=600_000, paused=True))
    assert _drawn(shown).splitlines()[-1] == "paused: waiting for south (no answer), at most 167 h more"


@pytest.mark.parametrize(
    ("masked", "private", "said"),
    [
        (True, False, "updates are masked, but scores are not, and sums can show if an image was used"),
        (True, True, "updates are masked, and the model is private (epsilon 8, delta 1e-05)"),
        (False, True, "the model is private (epsilon 8, delta 1e-05), but updates are not masked"),
    ],
)
def test_the_second_line_says_how_updates_are_protected(masked: bool, private: bool, said: str) -> None:
    asked = experiment(secure_aggregation=masked, privacy={"epsilon": 8, "unit": "client"} if private else None)
    assert _short(_event("started", 0.0, 0, experiment=asked.model_dump(mode="json")))[1] == said


def test_an_outage_is_two_lines_however_often_the_loop_tries() -> None:
    away, back = _event("away", 1.0, 3, reason="S3 does not answer"), _event("loaded", 1.0, 3, open={}, accepted=[])
    assert _lines(back, away, away, away, back) == [
        "v3   resuming from this version",
        "v3   waiting for a store: S3 does not answer",
        "v3   the stores are back: resuming from this version",
    ]


def test_an_outage_is_told_also_to_who_wants_to_read_the_result_alone() -> None:
    console = _console(terminal=True)
    console.quiet = True
    lost = [_lost(f"c{i}") for i in range(9)]
    away, back = _event("away", 1.0, 3, reason="S3 does not answer"), _event("loaded", 1.0, 3, open={}, accepted=[])
    _watch(console, [*RUN, *lost, back, away, away, back, *lost])
    assert _text(console).splitlines() == [
        "v3   waiting for a store: S3 does not answer",
        "v3   the stores are back: resuming from this version",
    ]


@pytest.mark.parametrize(("versions", "status", "number"), [(1, "finished", 1), (2, "failed", 2)])
def test_what_went_wrong_is_told_of_the_version_in_which_the_report_tells_it(
    versions: int, status: str, number: int
) -> None:
    overdue = Cause.OVERDUE.reason().facts
    lost = [_event("lost", 1.0, n, who, task=f"v{n}-{who}", **overdue) for n, who in enumerate(("ann", "bob"))]
    asked = _event("unevaluated", 3.0, 1, "bob", task="v1-evaluate-bob", **overdue)
    closed = {"counted": 1, "late": 0, "without": [], "seconds": 1.0, "updates": []}
    events = [lost[0], _event("closed", 2.0, 1, **closed), asked, lost[1], _event("finished", 3.0, 1, status=status)]
    console = _console(terminal=False)
    _watch(console, events, versions=versions)
    said = [line.split()[:3] for line in _text(console).splitlines() if line.endswith(": deadline")]
    assert said == [["v1", "lost", "ann:"], ["v1", "unevaluated", "bob:"], [f"v{number}", "lost", "bob:"]]
    timeline = TimelineBuilder(events)
    rounds = [*timeline.rounds(), *filter(None, [timeline.failed_round()])]
    assert {g.client: r.version for r in rounds for g in r.lost} == {"ann": 1, "bob": number}


def test_a_new_run_goes_on_from_nowhere() -> None:
    assert _lines(_event("loaded", 1.0, 0, open={}, accepted=[])) == []


def test_whoever_takes_a_run_up_knows_how_long_it_has_been_running_and_who_trains() -> None:
    closed = _event("closed", 65.0, 8, counted=6, late=0, without=[])
    scores = [_event("evaluated", 66.0, 8, who, accuracy=a, examples=4) for who, a in (("ann", 0.5), ("bob", 0.25))]
    lines = _lines(*RUN[:2], _event("loaded", 5.0, 7, open={}, accepted=[]), closed, *scores)
    assert lines[3:] == [
        "v7   resuming from this version",
        "v8     6 counted (0 late)  t=60.0 s",
        "v8   accuracy 37.5 % on 8 test images (95 % interval 13 to 70), worst owner 25.0 %",
    ]


def test_on_a_terminal_a_version_stays_one_line_however_many_it_closes_without() -> None:
    everyone = [f"client-{i}" for i in range(300)]
    for width in (80, 200):
        lines = _lines(_event("closed", 1.0, 1, counted=1, late=0, without=everyone), terminal=True, width=width)
        assert any(line.endswith("without 300 owners") for line in lines)


# --- the report


def _report(**changes: Any) -> Report:
    accuracies = Accuracies(
        zero_shot={"photo-0": 0.5, "cartoon-and-comics-12": None},
        final={"photo-0": 0.8125, "cartoon-and-comics-12": 0.6},
        held_out={"sketch": HeldOut(zero_shot=0.25, final=0.375)},
        mean=0.70625,
        worst=0.6,
    )
    facts: dict[str, Any] = {
        "run": "demo",
        "status": "finished",
        "version": 20,
        "seconds": 31.24,
        "virtual_seconds": 412.0,
        "headline": Headline(score=share_of(0.7, 200), images=200, units=200, zero_shot=0.1),
        "accuracy": accuracies,
        "bytes_up": 2_104_000,
        "bytes_down": 999,
        "wasted_share": 0.125,
        "mean_staleness": 0.4567,
        "ledger": {
            "photo-0": LedgerEntry(asked=100, accepted=98, late=1, rejected=0, lost=1, weight=300.0),
            "cartoon-and-comics-12": LedgerEntry(asked=20, accepted=20, weight=100.0),
        },
        "closed_without": {},
        "encodes": 1920,
        "adapter_sha256": "ab" * 32,
        "seed": 0,
        "code_version": "0.1.0",
        "backbone_fingerprint": "cd" * 32,
    }
    return Report(**{**facts, **changes})


def _shown(report: Report, width: int = 80) -> str:
    console = _console(terminal=False, width=width)
    print_report(report, Path("elsewhere"), console)
    return _text(console)


def _rows(text: str, name: str) -> list[list[str]]:
    """The cells after this name, in each table."""
    return [line.removeprefix(name).split() for line in text.splitlines() if line.startswith(f"{name} ")]


NO_IMAGES = ["–"] * 3
PHOTO = [[*NO_IMAGES, "50.0", "81.2"], ["100", "98", "1", "0", "1", "75.0"]]  # it has 300 of 400 of the weight


def test_the_table_holds_accuracies_ledger_and_share_of_the_weight() -> None:
    text = _shown(_report(), 120)
    assert _rows(text, "photo-0") == PHOTO
    assert _rows(text, "cartoon-and-comics-12") == [[*NO_IMAGES, "–", "60.0"], ["20", "20", "0", "0", "0", "25.0"]]
    assert _rows(text, "mean") == _rows(text, "worst") == [["50.0", "81.2"]]  # of the one client that has both scores
    assert "left out of mean and worst: 1 owner with" in text
    assert _rows(text, "sketch (held out)") == [[*NO_IMAGES, "25.0", "37.5"]]


def test_a_verdict_that_is_too_long_breaks_before_its_figures(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "50")
    gain = Gain(zero_shot=0.5, alone=0.75, joint=0.5, gain=-0.25, margin=0.125)
    print_result(
        _report(benefit=Benefit(mean=gain, clients={"a": gain, "b": gain})),
        Path("runs/demo"),
        as_json=False,
        verbose=True,
    )
    assert "\njoining hurt on the owners' own images\n  (-25.0 ± 12.5)\n" in capsys.readouterr().out


def test_of_many_owners_the_summary_names_the_weakest() -> None:
    final = {f"c{n:02}": n / 100 for n in range(50)}
    accuracy = Accuracies(zero_shot=dict.fromkeys(final, 0.1), final=final, mean=0.245, worst=0.0)
    console = _console(terminal=False)
    print_summary(_report(accuracy=accuracy), Path("runs/demo"), console)
    assert "Mean of 50 owners: 24.5 %, from 0.0 % (c00) to 49.0 %." in _text(console).splitlines()


def test_the_numbers_under_the_table_have_units() -> None:
    text = " ".join(_shown(_report(), 200).split())
    assert "finished: version 20 in 31.2 s (412.0 s of virtual time)" in text
    assert "up 2.1 MB, down 999 B, wasted 12.5 %" in text
    assert "mean staleness 0.46 versions" in text and "1,920 images encoded" in text
    assert f"adapter sha256 {'ab' * 32}" in text


def test_the_table_fits_80_columns_with_every_client_on_one_line() -> None:
    lines = _shown(_report(), 80).splitlines()
    assert all(cell_len(line) <= 80 for line in lines)
    assert _rows("\n".join(lines), "photo-0") == PHOTO
    assert [len(row) for row in _rows("\n".join(lines), "cartoon-and-comics-12")] == [5, 6]
    assert all("…" not in line for line in lines)


def test_a_very_long_name_gets_a_line_of_its_own_and_nothing_is_cut() -> None:
    long = "x" * 64
    accuracies = Accuracies(zero_shot={long: 0.5}, final={long: 0.75}, mean=0.75, worst=0.75)
    ledger = {long: LedgerEntry(asked=20, accepted=20, weight=1.0)}
    lines = _shown(_report(accuracy=accuracies, ledger=ledger), 80).splitlines()
    rows = [row for name, row in pairwise(lines) if name == long]
    assert [row.split() for row in rows] == [[*NO_IMAGES, "50.0", "75.0"], ["20", "20", "0", "0", "0", "100.0"]]
    assert max(map(cell_len, lines)) <= 80


def test_a_failed_run_says_why() -> None:
    text = _shown(_report(status="failed", reason="too few updates", virtual_seconds=None))
    assert "failed: version 20" in text and "Reason: too few updates" in text and "virtual" not in text


def test_a_run_without_any_number_can_be_shown() -> None:
    empty = _report(status="failed", version=0, accuracy=Accuracies(), ledger={}, headline=Headline())
    assert "failed: version 0" in _shown(empty)
    assert "─" not in _shown(empty), "no table, because there is nobody to list"


@pytest.mark.parametrize(
    ("count", "text"),
    [
        (0, "0 B"),
        (999, "999 B"),
        (1000, "1.0 kB"),
        (2_104_000, "2.1 MB"),
        (5 * 10**9, "5.0 GB"),
        (7 * 10**15, "7000.0 TB"),
    ],
)
def test_sizes_have_decimal_units(count: int, text: str) -> None:
    assert size(count) == text


def test_an_unknown_accuracy_is_a_dash() -> None:
    assert (percent(None), percent(0.0), percent(0.6125), percent(1.0)) == ("–", "0.0 %", "61.3 %", "100.0 %")


def test_encoding_is_a_line_every_ten_seconds_where_there_is_no_terminal() -> None:
    console = _console(terminal=False)
    with ProgressDisplay(experiment(), "demo", console, 4) as shown:
        for left in (3000, 2000, 1000, 0):
            shown.encoded(Step(encoded=1000, seconds=0.6 * REPORT_EVERY_S, left=left))
    # Due after 2 and after 4 steps. After 2, the rest takes 1.2 times REPORT_EVERY_S again.
    halfway = f"encoding images: 2,000 of 4,000, up to {1.2 * REPORT_EVERY_S:.0f} s left"
    assert _text(console).splitlines() == [halfway, "encoding images: 4,000 of 4,000"]


def test_encoding_is_in_the_panel_until_the_next_event() -> None:
    console = _console(terminal=True)
    with ProgressDisplay(experiment(), "demo", console, 4) as shown:
        shown.encoded(Step(encoded=256, seconds=2.0, left=512))
        assert "encoding images: 256 of 768, up to 4 s left" in _drawn(shown)
        shown.watch(RUN[0])
        assert "encoding" not in _drawn(shown)


def _drawn(shown: ProgressDisplay) -> str:
    console = _console(terminal=False)
    console.print(shown.render())
    return _text(console)


def test_no_line_that_is_printed_ends_in_blanks(capsys: pytest.CaptureFixture[str]) -> None:
    table = Table("a", "b")
    table.add_row("one", "")
    console = stdout()
    console.width = 20
    for shown in (table, "words that are wrapped after twenty", "  kept"):
        console.print(shown)
    lines = capsys.readouterr().out.split("\n")
    assert [line for line in lines if line != line.rstrip()] == []
    assert lines[-4:] == ["words that are", "wrapped after twenty", "  kept", ""]


def test_a_warning_of_version_0_is_a_line_and_the_first_line_names_the_clip() -> None:
    asked = experiment(model={"backbone": {"name": "open_clip", "params": {"model": "ViT-B-32", "pretrained": "x"}}})
    console = _console(terminal=False)
    with ProgressDisplay(asked, "demo", console, 4) as shown:
        shown.watch(_event("started", 5.0, 0))
        shown.watch(_event("warned", 5.0, 0, reason="CLIP cannot know what '1' means"))
    lines = _text(console).splitlines()
    assert lines[0].startswith("run demo: fedclip on open_clip ViT-B-32, seed 0")
    assert lines[-1] == "warning: CLIP cannot know what '1' means"


def _waiting(left_s: float, *who: str, more: int = 0) -> Event:
    return _event("waiting", 5.0, 0, who=list(who), more=more, left_s=left_s)


def test_for_whom_a_run_waits_is_in_the_panel_with_a_clock_that_moves(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 100.0
    monkeypatch.setattr(progress_display.time, "monotonic", lambda: now)
    shown = ProgressDisplay(experiment(), "demo", _console(terminal=True), 4)
    shown.watch(_event("started", 5.0, 0, virtual=False))
    shown.watch(_waiting(480.0, "site archive"))
    assert "waiting for site archive, at most 480 s more" in _panel(shown)
    now += 2
    assert "waiting for site archive, at most 478 s more" in _panel(shown) and "t=2.0 s" in _panel(shown)
    now += 2
    assert "waiting" not in _panel(shown), "nobody has said for four seconds that the run waits"


def test_the_panel_says_why_a_round_waits() -> None:
    shown = ProgressDisplay(experiment(), "demo", _console(terminal=True), 4)
    shown.watch(_event("waiting", 5.0, 0, who=["south"], left_s=480.0, reasons=["owners take turns"]))
    assert re.search(r"south.*\b\d+ s.*owners take turns", _panel(shown)), "a narrow terminal cuts the end"


def test_a_narrow_terminal_names_for_whom_a_run_waits() -> None:
    console = _console(terminal=True)
    console.width = 80
    shown = ProgressDisplay(experiment(), "demo", console, 4)
    shown.watch(_waiting(480.0, "site archive (no worker has taken the task yet)"))
    assert "waiting for site archive (no worker has taken the task yet)" in " ".join(_panel(shown).split())
    shown.watch(_waiting(480.0, *(f"client-with-a-name-{n}" for n in range(8)), more=4))
    assert "client-with-a-name-0, client-with-a-name-1," in _panel(shown) and "and 8 more" in _panel(shown)


def _panel(shown: ProgressDisplay) -> str:
    with shown.console.capture() as panel:
        shown.console.print(shown.render())
    return panel.get()


def test_where_there_is_no_terminal_a_silent_run_says_now_and_then_for_whom_it_waits(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now = 100.0
    monkeypatch.setattr(progress_display.time, "monotonic", lambda: now)
    console = _console(terminal=False)
    shown = ProgressDisplay(experiment(), "demo", console, 4)
    shown.watch(_event("started", 5.0, 0))
    for _ in range(50):
        now += 1
        shown.watch(_waiting(600.0 - (now - 100), "bob", more=3))
        shown.remind_if_due()
    told = [line for line in _text(console).splitlines() if "waiting" in line]
    # After 5, 15 and 45 s of silence.
    assert told == [f"waiting for bob and 3 more, at most {600 - s} s more" for s in (5, 15, 45)]


def test_a_run_that_no_clock_slows_down_does_not_speak_of_time() -> None:
    closed = _event("closed", 5.0, 1, counted=6, late=0, without=[])
    assert _lines(_event("started", 5.0, 0), closed)[-1] == "v1     6 counted (0 late)"


def test_the_sites_that_are_asked_are_named_at_once() -> None:
    asked = experiment(sites=["clinic", "archive"], start_s=480)
    console = _console(terminal=False)
    with ProgressDisplay(asked, "two", console, 4) as shown:
        shown.watch(_event("started", 5.0, 0, virtual=False))
        shown.watch(_event("described", 9.0, 0, **{**DESCRIBED, "missing": ["archive"]}))
    lines = _text(console).splitlines()
    assert lines[1] == "asking clinic, archive what data they have"
    assert "starting without archive: no answer yet, can join later" in lines


def test_a_site_that_awaits_approval_is_not_called_silent() -> None:
    waits = _event("postponed", 6.0, 0, site="north", task="v0-describe-north", reason="not approved yet")
    lines = _lines(waits, _event("described", 9.0, 0, **{**DESCRIBED, "missing": ["archive", "north"]}))
    assert "starting without archive: no answer yet, can join later" in lines
    assert "starting without north, which can join later: not approved yet" in lines
