"""The curves of several runs: on one page with the tables of `quorate compare`, and as a figure for a paper."""

import io
import warnings
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import cycle, islice, product
from statistics import fmean
from typing import Any, Literal

import matplotlib
from markupsafe import Markup
from matplotlib.axes import Axes
from matplotlib.figure import Figure
from matplotlib.lines import Line2D

from quorate.infra.terminal.formatting import percent, plain
from quorate.reports import comparison_text, fonts
from quorate.reports.comparison import central_headline
from quorate.reports.comparison_text import IMAGES
from quorate.reports.html.drawing import HALF, PALETTE, STYLE, annotate, label_ends, short, svg, whole_numbers
from quorate.reports.html.templates import template
from quorate.schemas.from_events.comparison import ComparedRun, Comparison
from quorate.schemas.from_events.evaluations import Evaluations, mean
from quorate.schemas.from_events.headline import plain_headline_at
from quorate.schemas.from_events.measure import measured
from quorate.schemas.run_records import Event
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.scores.headline import NAMES, Measure

Curve = dict[int, float]
"""Values by version."""

Curves = dict[str, dict[str, Curve]]
"""By the title of a plot, and by run."""

_MEAN = "mean of the owners"

Style = tuple[str, str]
"""The dashes and the colour of a line."""


def render(comparison: Comparison, journals: Mapping[str, Sequence[Event]]) -> str:
    """The page. journals: the events of each run, by its name."""
    charts = {
        title: Markup(svg(title, partial(_draw_for_page, comparison=comparison, curves=of_runs), HALF, 3.0))
        for title, of_runs in curves_of(comparison, journals).items()
    }
    tables = list(comparison_text.tables(comparison))
    return template("comparison.html").render(
        verdicts=comparison_text.verdicts(comparison),
        scores=tables[: len(comparison.tests)],
        details=tables[len(comparison.tests) :],
        charts=charts,
        settings=map(comparison_text.group_line, comparison.groups),
        notes=comparison.notes,
    )


def figure(comparison: Comparison, curves: Curves, kind: Literal["png", "pdf"]) -> bytes:
    """The file of a figure with a plot for each test. The text of a PDF stays text."""
    titles = [IMAGES[test] if IMAGES[test] in curves else _MEAN for test in comparison.tests] or [_MEAN]
    names = [plain(group.name) for group in comparison.groups]
    style: dict[Any, Any] = {"pdf.fonttype": 42, "font.family": list(fonts.families(frozenset("".join(names)))[0])}
    out = io.BytesIO()
    with matplotlib.rc_context(STYLE | style), warnings.catch_warnings():
        warnings.filterwarnings("ignore", message="Glyph")  # no font of this machine has that letter
        sheet = Figure(figsize=(HALF * len(titles) + 0.8 + 0.08 * max(map(len, names)), 3.2))
        for title, axes in zip(titles, sheet.subplots(1, len(titles), squeeze=False)[0], strict=True):
            _draw(axes, comparison, curves.get(title, {}))
            axes.set_title(title, fontsize="medium")
        lines = [Line2D([], [], ls=dashes, color=colour, lw=1.8) for dashes, colour in islice(_styles(), len(names))]
        sheet.legend(lines, names, loc="outside right upper")
        sheet.savefig(out, format=kind, dpi=300, metadata={"CreationDate": None} if kind == "pdf" else None)
    return out.getvalue()


def curves_of(comparison: Comparison, journals: Mapping[str, Sequence[Event]]) -> Curves:
    """Return the curves of the runs. Those of the tests come first."""
    curves: Curves = {IMAGES[test]: {} for test in comparison.tests}
    for run in comparison.runs:
        for title, version, value in _points(run, Evaluations(journals.get(run.run, ())), comparison.measure):
            curves.setdefault(title, {}).setdefault(run.run, {})[version] = value
    return {title: of_runs for title, of_runs in curves.items() if of_runs}


def _points(run: ComparedRun, evaluations: Evaluations, measure: Measure) -> Iterator[tuple[str, int, float]]:
    shown = evaluations if measure == "accuracy" else measured(evaluations)[1]
    # Only the last recall searches the images of all owners together, so the earlier ones are another measure.
    has_headlines = run.headline.score and not run.headline.is_noisy and measure != "recall"
    for version in sorted(evaluations.accuracies):
        if _lacks_more(shown, version):
            continue
        known = shown.at(version)
        of_owners = {} if run.headline.unstated == "near_copies" else known.clients
        tests = {IMAGES["central_test"]: central_headline(evaluations, version)}
        if has_headlines:
            tests[IMAGES["headline"]] = plain_headline_at(evaluations, version)
        values = {title: found.value for title, found in tests.items() if found and found.measure == measure}
        values[_MEAN] = mean(of_owners.values())
        values["worst owner"] = min(of_owners.values(), default=None)
        values["validation images"] = shown.validation(version) if measure == "accuracy" and of_owners else None
        values["held-out owners"] = mean([score for owner, score in known.held_out.items() if owner != CENTRAL_TEST])
        yield from ((title, version, value) for title, value in values.items() if value is not None)


def _lacks_more(evaluations: Evaluations, version: int) -> bool:
    """Whether a version lacks owners that the last one has. Its mean would look like a jump of the accuracy."""
    last = max(evaluations.accuracies)
    return not evaluations.known_at(last).keys().isdisjoint(evaluations.left_out(version))


def _styles() -> Iterator[Style]:
    return cycle(product(("-", "--", "-."), PALETTE))


def _draw(axes: Axes, comparison: Comparison, curves: Mapping[str, Curve]) -> dict[str, tuple[Curve, str]]:
    """Draw a thin line for each run, and a thick one for each group. Returns the latter with its colour, by name."""
    drawn = {}
    last = max(map(max, curves.values()), default=0)
    finished = {run.run for run in comparison.runs if run.status == "finished"}
    for group, (dashes, colour) in zip(comparison.groups, _styles(), strict=False):
        runs = {run: curves[run] for run in group.runs if run in curves}
        for curve in runs.values():
            axes.plot(list(curve), list(curve.values()), color=colour, lw=0.6, alpha=0.35)
        if means := _means([curve for run, curve in runs.items() if run in finished or finished.isdisjoint(runs)]):
            axes.plot(list(means), list(means.values()), dashes, color=colour, lw=1.8, marker="o", ms=2.5)
            axes.plot([max(means), last], [means[max(means)]] * 2, ":", color=colour, lw=1.2)
            drawn[group.name] = means, colour
    axes.yaxis.set_major_formatter(lambda value, _: f"{round(100 * value, 2):g} %")
    axes.set(xlabel="version", ylabel=NAMES[comparison.measure])
    whole_numbers(axes.xaxis)
    return drawn


def _means(runs: Sequence[Curve]) -> Curve:
    """At the versions that all runs have. One that has ended keeps its last value, so the end is that of the table."""
    versions = sorted({version for curve in runs for version in curve})
    values = {version: [curve.get(min(version, max(curve))) for curve in runs] for version in versions}
    return {version: fmean(value or 0.0 for value in own) for version, own in values.items() if None not in own}


def _draw_for_page(axes: Axes, comparison: Comparison, curves: Mapping[str, Curve]) -> None:
    ends = {}
    notes: dict[int, list[str]] = {}
    last = max(map(max, curves.values()), default=0)
    for name, (means, colour) in _draw(axes, comparison, curves).items():
        ends[name] = float(last), means[max(means)], colour
        for version, value in means.items():
            notes.setdefault(version, [f"version {version}"]).append(f"{short(name)}  {percent(value)}")
    label_ends(axes, ends)
    annotate(axes, notes)
