"""Prints a comparison in 80 columns."""

from collections.abc import Mapping, Sequence

from rich.console import Console

from quorate.infra.terminal.formatting import percent, print_lines, size, table
from quorate.orchestrator.outcome.absences import footnote
from quorate.schemas.from_events.comparison import Comparison, Estimate, SeedGroup
from quorate.schemas.from_events.evaluations import mean

Rows = tuple[Sequence[str], Sequence[Sequence[str]]]
"""The headings of a table, and its rows."""

TITLES = {"mean": "mean", "gain": "gain", "worst": "worst", "held_out": "held out"}
"""Measures, with the headings of their columns. gain: over zero-shot."""

FEWEST = 3
"""Seeds from which on an interval is printed. That of two reaches six times their distance to each side."""

IN_EVERY_LINE = ("method.name", "codec.name", "rounds.quorum", "rounds.in_flight")
"""Settings that the line of a group always names."""


def print_comparison(result: Comparison, console: Console) -> None:
    """Print the runs, the settings of the groups, and how the groups compare."""
    measure, result = "accuracy" if result.shown is result else f"the owners' {result.measure}", result.shown
    print_lines(console, f"{measure} of the last version in %; gain: of the mean over zero-shot")
    console.print(table(*run_rows(result)))
    if any(line.virtual for line in result.runs):
        marked = "" if all(line.virtual for line in result.runs) else " where marked v"
        print_lines(console, f"s: seconds of virtual time{marked}")
    print_lines(console, "")
    for group in result.groups:
        print_lines(console, group_line(group), wrap=console.is_terminal)
        if known := {r.seed: r.zero_shot for r in result.runs if r.group == group.group and r.zero_shot is not None}:
            print_lines(console, f"   zero-shot {percent(mean(known.values()))}")
    if any(e.seeds > 1 for group in result.groups for e in group.estimates.values()):
        print_lines(console, "\nover seeds: mean ± half of the 95 % interval, in %")
        console.print(table(*estimate_rows(result)))
        if any(e.seeds < FEWEST for group in result.groups for e in group.estimates.values()):
            print_lines(console, f"an interval needs at least {FEWEST} seeds")
    if result.differences:
        print_lines(console, "differences are paired by seed; an interval without 0 is significant at 95 %")
        print_lines(console, "(not corrected for the number of comparisons)")
    if result.notes:
        print_lines(console, "\n".join(["", *result.notes]), wrap=True)


def group_line(group: SeedGroup) -> str:
    """The settings of a group."""
    other = "".join(f", {path}={value}" for path, value in group.differs.items() if path not in IN_EVERY_LINE)
    return f"{group.group}: {group.method}, {group.codec}, {group.mode}{other}"


def run_rows(result: Comparison) -> Rows:
    """A row for each run."""
    head = ("run", "setting", "seed", "version", *TITLES.values(), "up", "down", "s")
    mixed = len({line.virtual for line in result.runs}) > 1
    rows = []
    for r in result.runs:
        version = str(r.version) if r.status == "finished" else f"{r.version} {r.status}"
        gain = None if r.gain is None else f"{100 * r.gain:+.1f}"
        accuracy = [gain or "–" if m == "gain" else percent(getattr(r, m), unit="") for m in TITLES]
        accuracy[0] = ("*" if footnote(r.run) in result.notes else "") + accuracy[0]
        seconds = f"{r.seconds:.1f}" + (" v" if mixed and r.virtual else "")
        rows.append((r.run, r.group, str(r.seed), version, *accuracy, size(r.bytes_up), size(r.bytes_down), seconds))
    return head, rows


def estimate_rows(result: Comparison) -> Rows:
    """A row for each group, and for each difference between groups."""
    marks = {r.group: " *" for r in result.runs if footnote(r.run) in result.notes and r.status == "finished"}
    rows = [_cells(group.group + marks.get(group.group, ""), group.estimates) for group in result.groups]
    rows += [_cells(f"{d.group} - {d.minus}", d.estimates, sign="+") for d in result.differences]
    return ("setting", "seeds", *TITLES.values()), rows


def _cells(name: str, estimates: Mapping[str, Estimate], sign: str = "") -> Sequence[str]:
    counts = [e.seeds for e in estimates.values()]
    shown = (_estimate(estimates.get(measure), "+" if measure == "gain" else sign) for measure in TITLES)
    return [name, str(max(counts, default=0)), *(f"  {text}" for text in shown)]


def _estimate(estimate: Estimate | None, sign: str) -> str:
    if estimate is None:
        return "–"
    middle = f"{100 * estimate.mean:{sign}.1f}"
    if estimate.high is None or estimate.seeds < FEWEST:
        return middle
    if estimate.high - estimate.mean >= max(0.5, abs(estimate.mean)):  # as wide as the scale
        return f"{middle}, unclear"
    return f"{middle} ± {100 * (estimate.high - estimate.mean):.1f}"
