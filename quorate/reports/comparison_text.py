"""The sentences and tables of a comparison, and its text in 80 columns."""

from collections.abc import Iterator, Mapping, Sequence

from rich.console import Console

from quorate.infra.terminal.formatting import percent, print_lines, size, table
from quorate.orchestrator.outcome.absences import footnote
from quorate.reports.document import Rows
from quorate.schemas.from_events.comparison import ComparedRun, Comparison, Estimate, SeedGroup, Test
from quorate.schemas.from_events.evaluations import mean
from quorate.schemas.scores.headline import NAMES, bounds

IMAGES: dict[Test, str] = {"headline": "the owners' test images", "central_test": "the central test set"}

TITLES = {"mean": "mean", "gain": "gain", "worst": "worst", "held_out": "held out"}
"""The figures of the owners, with the headings of their columns. gain: over zero-shot."""

FEWEST = 3
"""Seeds from which on their interval is printed. That of two reaches six times their distance to each side."""

IN_EVERY_LINE = ("method.name", "codec.name", "rounds.quorum", "rounds.in_flight")
"""Settings that the line of a group always names."""


def print_comparison(result: Comparison, console: Console) -> None:
    """Print the result, the tables, the settings of the groups, and the notes."""
    settings = "\n".join(map(group_line, result.groups))
    blocks: list[str | Rows] = ["\n".join(verdicts(result)), *tables(result), settings, "\n".join(result.notes)]
    for number, block in enumerate(filter(None, blocks)):
        if number:
            print_lines(console, "")
        print_lines(console, block if isinstance(block, str) else block.title, wrap=True)
        if isinstance(block, Rows):
            console.print(table(block.head, block.rows, left=1 + len(block.text)))


def verdicts(result: Comparison) -> list[str]:
    """A sentence for each group after the first, about the first test, and one on what the intervals cover."""
    if not result.tests:
        return []
    test = result.tests[0]
    scored = [group for group in result.groups if test in group.estimates]
    said = [_verdict(result, group, test) for group in scored if group is not result.groups[0]]
    shown = (found for group in scored for found in (group.estimates[test], result.difference(group, test)))
    if any(found and found.seeds == 1 for found in shown):
        return [*said, "An interval of one seed covers only the test images. Another seed may score outside it."]
    return [*said, "The intervals cover the seeds and the test images."]


def _verdict(result: Comparison, group: SeedGroup, test: Test) -> str:
    first = result.groups[0].name
    if (found := result.difference(group, test)) is None:
        return f"{group.name} has no score on the same test images as {first} with the same seed."
    figures = f"{100 * found.mean:+.1f} points, 95 % interval {_span(found, '+')}"
    if (found.low or 0) > 0 or (found.high or 0) < 0:
        return f"{group.name} is {'better' if found.mean > 0 else 'worse'} than {first} ({figures})."
    return f"{group.name} does not differ clearly from {first} ({figures})."


def tables(result: Comparison) -> Iterator[Rows]:
    """The scores of each test, the figures of the owners, and the runs."""
    yield from (score_rows(result, test) for test in result.tests)
    if any(figure in group.estimates for group in result.groups for figure in TITLES):
        yield owner_rows(result.shown, result.measure)
    yield run_rows(result)


def score_rows(result: Comparison, test: Test) -> Rows:
    """A row for each group, with its paired difference from the first."""
    measure = NAMES[result.measure]
    head = ["method", "seeds", "images", measure]
    rows = []
    for group in result.groups:
        found = group.estimates.get(test)
        images = f"{group.images[test]:,}" if found else "–"
        rows.append([_marked(result, group), str(found.seeds if found else 0), images, _with_span(found)])
    title = f"{measure} on {IMAGES[test]} in %, with 95 % intervals"
    if len(rows) == 1:
        return Rows(title, head, rows)
    paired = [_with_span(result.difference(group, test), "+") for group in result.groups]
    rows = [[*row, cell] for row, cell in zip(rows, paired, strict=True)]
    return Rows(f"{title}; differences from {result.groups[0].name}, paired by seed", [*head, "difference"], rows)


def owner_rows(result: Comparison, measure: str) -> Rows:
    """A row for each group, and for each difference between groups."""
    has_held_out = any(run.held_out not in (None, run.central_test and run.central_test.value) for run in result.runs)
    has_zero_shot = any(run.zero_shot is not None for run in result.runs)
    is_shown = {"held_out": has_held_out, "gain": has_zero_shot}
    figures = [figure for figure in TITLES if is_shown.get(figure, True)]
    names = result.names
    rows = [(_marked(result, g), _zero_shot(result, g), *_cells(g.estimates, figures)) for g in result.groups]
    paired = (found for found in result.differences if not found.estimates.keys().isdisjoint(figures))
    rows += [(f"{names[d.group]} - {names[d.minus]}", "–", *_cells(d.estimates, figures, "+")) for d in paired]
    title = f"{measure} by owner in %" + ("; gain: of the mean over zero-shot" if has_zero_shot else "")
    if any(found.seeds >= FEWEST for group in result.groups for found in group.estimates.values()):
        title += "; ± half of the 95 % interval over seeds"
    return Rows(title, ("method", "zero-shot", *(TITLES[figure] for figure in figures)), rows).without_blank(
        "zero-shot"
    )


def run_rows(result: Comparison) -> Rows:
    """A row for each run."""
    head = ("run", "method", "seed", "version", "images", NAMES[result.measure], "up", "down", "s")
    clocks = {line.virtual for line in result.runs}
    rows = []
    for r in result.runs:
        version = str(r.version) if r.status == "finished" else f"{r.version} {r.status}"
        seconds = f"{r.seconds:.1f}" + (" v" if len(clocks) > 1 and r.virtual else "")
        costs = (size(r.bytes_up), size(r.bytes_down), seconds)
        rows.append((r.run, result.names[r.group], str(r.seed), version, *_own_score(result, r), *costs))
    virtual = "; s: seconds of virtual time" + (" where marked v" if len(clocks) > 1 else "")
    return Rows(f"runs, on {IMAGES['headline']}{virtual if True in clocks else ''}", head, rows, text=(1,))


def group_line(group: SeedGroup) -> str:
    """The settings of a group."""
    other = [f"{path}={value}" for path, value in group.differs.items() if path not in IN_EVERY_LINE and value != {}]
    return f"{group.name}: {', '.join([group.method, group.codec, group.mode, *other])}"


def _own_score(result: Comparison, run: ComparedRun) -> tuple[str, str]:
    if (score := run.headline.score) is None:
        return "–", "–"
    star = "*" if footnote(run.run) in result.notes else ""
    return f"{run.headline.images:,}", f"{star}{percent(score.value, unit='')} ({bounds(score)})"


def _marked(result: Comparison, group: SeedGroup) -> str:
    """Its name, with a star if a run that counts lacks owners."""
    counted = (run.run for run in result.runs if run.group == group.group and run.status == "finished")
    return group.name + (" *" if any(footnote(run) in result.notes for run in counted) else "")


def _span(found: Estimate, sign: str) -> str:
    return f"{100 * (found.low or 0):{sign}.1f} to {100 * (found.high or 0):{sign}.1f}"


def _with_span(found: Estimate | None, sign: str = "") -> str:
    return "–" if found is None else f"{100 * found.mean:{sign}.1f} ({_span(found, sign)})"


def _zero_shot(result: Comparison, group: SeedGroup) -> str:
    known = {run.seed: run.zero_shot for run in result.runs if run.group == group.group and run.zero_shot is not None}
    return percent(mean(known.values()), unit="")


def _cells(estimates: Mapping[str, Estimate], figures: Sequence[str], sign: str = "") -> list[str]:
    return [_with_margin(estimates.get(figure), "+" if figure == "gain" else sign) for figure in figures]


def _with_margin(estimate: Estimate | None, sign: str) -> str:
    if estimate is None:
        return "–"
    middle = f"{100 * estimate.mean:{sign}.1f}"
    if estimate.high is None or estimate.seeds < FEWEST:
        return middle
    if estimate.high - estimate.mean >= max(0.5, abs(estimate.mean)):  # as wide as the scale
        return f"{middle}, unclear"
    return f"{middle} ± {100 * (estimate.high - estimate.mean):.1f}"
