"""Several runs on one page: their curves, and the tables of `quorate compare`."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import cycle, product
from statistics import fmean

from markupsafe import Markup
from matplotlib.axes import Axes

from quorate.infra.terminal.formatting import percent
from quorate.reports import comparison_text
from quorate.reports.html.drawing import HALF, PALETTE, annotate, label_ends, short, svg, whole_numbers
from quorate.reports.html.templates import template
from quorate.schemas.from_events.comparison import Comparison
from quorate.schemas.from_events.evaluations import Evaluations, mean
from quorate.schemas.from_events.measure import Measure, measured
from quorate.schemas.run_records import Event

Curve = dict[int, float]
"""Values by version."""


def render(comparison: Comparison, journals: Mapping[str, Sequence[Event]]) -> str:
    """The page. journals: the events of each run, by its name."""
    curves: dict[str, dict[str, Curve]] = {}
    name, comparison = comparison.measure, comparison.shown
    for run, events in journals.items():
        for measure, version, value in _points(Evaluations(events), name):
            curves.setdefault(measure, {}).setdefault(run, {})[version] = value
    charts = {
        measure: Markup(svg(measure, partial(_draw, comparison=comparison, curves=of_runs, measure=name), HALF, 3.0))
        for measure, of_runs in curves.items()
    }
    return template("comparison.html").render(
        comparison=comparison,
        measure=name,
        charts=charts,
        settings=[comparison_text.group_line(group) for group in comparison.groups],
        runs=comparison_text.run_rows(comparison),
        estimates=comparison_text.estimate_rows(comparison),
    )


def _points(evaluations: Evaluations, name: Measure) -> Iterator[tuple[str, int, float]]:
    evaluations = evaluations if name == "accuracy" else measured(evaluations)[1]
    for version in sorted(evaluations.accuracies):
        known = evaluations.at(version)
        if _lacks_more(evaluations, version):
            continue
        values = {
            "mean of the owners": mean(known.clients.values()),
            "worst owner": min(known.clients.values(), default=None),
            "validation": evaluations.validation(version) if name == "accuracy" else None,
            "held-out owners": mean(known.held_out.values()),
        }
        yield from ((measure, version, value) for measure, value in values.items() if value is not None)


def _lacks_more(evaluations: Evaluations, version: int) -> bool:
    """Whether a version lacks owners that the last one has. Its mean would look like a jump of the accuracy."""
    last = max(evaluations.accuracies)
    return not evaluations.known_at(last).keys().isdisjoint(evaluations.left_out(version))


def _draw(axes: Axes, comparison: Comparison, curves: Mapping[str, Curve], measure: Measure) -> None:
    """A thin line for each run, and a thick one for the mean of each group at the versions that all its runs have."""
    ends, notes = {}, dict[int, list[str]]()
    for group, (style, colour) in zip(comparison.groups, cycle(product(("-", "--", ":"), PALETTE))):
        runs, name = [curves[run] for run in group.runs if run in curves], f"{group.group}: {group.method}"
        for curve in runs:
            axes.plot(list(curve), list(curve.values()), color=colour, lw=0.6, alpha=0.35)
        means = {v: fmean(c[v] for c in runs) for first in runs[:1] for v in first if all(v in c for c in runs)}
        axes.plot(list(means), list(means.values()), style, color=colour, lw=1.8, marker="o", ms=2.5)
        for version, value in means.items():
            ends[name] = float(version), value, colour
            notes.setdefault(version, [f"version {version}"]).append(f"{short(name)}  {percent(value)}")
    label_ends(axes, ends)
    axes.yaxis.set_major_formatter(lambda value, _: f"{round(100 * value, 2):g} %")
    axes.set(xlabel="version", ylabel=measure)
    whole_numbers(axes.xaxis)
    annotate(axes, notes)
