"""docs/images/timelines.svg: the training tasks of four sites, in synchronous and in asynchronous rounds."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from html import escape
from math import ceil

from benchmarks.machine import ROOT
from benchmarks.stragglers.cases import SITES, Case
from benchmarks.stragglers.page import rows
from benchmarks.stragglers.results import FILE, Measured, Trial, read

PATH = ROOT / "docs" / "images" / "timelines.svg"
SHOWN = Case("fedclip", "slow")

WIDTH, LEFT, RIGHT, TOP, LANE, BAR, MOST_TICKS = 800, 100, 770, 30, 20, 14, 10
PANEL = (SITES + 1) * LANE + 44
AXIS = TOP + 2 * PANEL - 20
HEIGHT = AXIS + 58
STYLE = """
.card { fill: #ffffff; stroke: #d0d7de } text { fill: #1f2328 } .soft { fill: #57606a } .lane { fill: #f0f3f6 }
.whole { fill: #218bff } .short { fill: #e16f24 } .axis { stroke: #8c959f }
.model { stroke: #1a7f37; stroke-width: 2 } .ready { fill: #1a7f37 } .bold, .ready { font-weight: 600 }
@media (prefers-color-scheme: dark) {
  .card { fill: #0d1117; stroke: #30363d } text { fill: #e6edf3 } .soft { fill: #9ea7b3 } .lane { fill: #1c2128 }
  .whole { fill: #388bfd } .short { fill: #f0883e } .model { stroke: #3fb950 } .ready { fill: #3fb950 }
}
"""


@dataclass(frozen=True)
class Axis:
    """The time axis, which ends at this second."""

    end: float

    def x(self, seconds: float) -> float:
        return round(LEFT + (RIGHT - LEFT) * min(seconds / self.end, 1), 1)

    def ticks(self) -> range:
        steps = (digit * 10**power for power in range(9) for digit in (1, 2, 5))
        return range(0, int(self.end) + 1, next(step for step in steps if step >= self.end / MOST_TICKS))


def write() -> None:
    """Draw the stored results, if they have both timelines."""
    if picture := svg(read(FILE)):
        PATH.write_text(picture, encoding="utf-8")


def svg(results: Mapping[str, Measured]) -> str:
    """The picture; empty unless both runs of SHOWN are valid and have a timeline."""
    row = next((row for row in rows(results) if row.case == SHOWN and row.ratio), None)
    if not (row and row.baseline and all(trial.timeline.tasks for trial in row.arms)):
        return ""
    axis = Axis(ceil(1.02 * max(trial.final_seconds for trial in row.arms)))
    sites, slow = sorted({site for trial in row.arms for site in trial.timeline.tasks}), row.measured.troubled
    names = {site: "slow site" if site == slow else f"site {number}" for number, site in enumerate(sites, 1)}
    description = (
        f"The training tasks of {len(sites)} sites, of which one is slow. The model is ready after "
        f"{row.baseline.final_seconds:.0f} s with synchronous rounds, and after {row.trial.final_seconds:.0f} s with "
        "asynchronous ones."
    )
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" height="{HEIGHT}" '
        'role="img" font-family="-apple-system, \'Segoe UI\', Arial, \'DejaVu Sans\', sans-serif" font-size="13">',
        f"<title>Two timelines</title><desc>{description}</desc><style>{STYLE}</style>",
        f'<rect class="card" x="1" y="1" width="{WIDTH - 2}" height="{HEIGHT - 2}" rx="10"/>',
        *_panel("Synchronous", row.baseline, names, axis, TOP),
        *_panel("Asynchronous", row.trial, names, axis, TOP + PANEL),
        *_footer(axis),
        "</svg>\n",
    ]
    return "\n".join(parts)


def _panel(title: str, trial: Trial, names: Mapping[str, str], axis: Axis, top: int) -> Iterator[str]:
    yield _text(title, 20, top, "bold")
    ready, y = axis.x(trial.final_seconds), top + 10
    for site, name in names.items():
        yield _text(name, LEFT - 10, y + 11, "soft", "end")
        yield _bar("lane", LEFT, ready, y)
        for task in trial.timeline.tasks.get(site, ()):
            yield _bar("short" if task.share < 1 else "whole", axis.x(task.start), axis.x(task.end) - 1, y)
        y += LANE
    yield _text("versions", LEFT - 10, y + 11, "soft", "end")
    yield from (f'<circle class="soft" cx="{axis.x(at)}" cy="{y + 7}" r="2.5"/>' for at in trial.timeline.versions)
    yield f'<path class="model" d="M{ready} {top - 12}V{y + BAR}"/>'
    label = f"model after {trial.final_seconds:.0f} s"
    has_room = ready < RIGHT - 120
    yield _text(label, ready + (7 if has_room else -7), top, "ready", "start" if has_room else "end")


def _footer(axis: Axis) -> Iterator[str]:
    yield f'<path class="axis" d="M{LEFT} {AXIS}H{RIGHT}{"".join(f"M{axis.x(at)} {AXIS}v4" for at in axis.ticks())}"/>'
    yield from (_text(str(at), axis.x(at), AXIS + 18, "soft", "middle") for at in axis.ticks())
    yield _text("seconds from submitting the run", RIGHT, AXIS + 42, "soft", "end")
    for x, kind in ((LEFT, "whole"), (LEFT + 130, "short")):
        yield _bar(kind, x, x + 22, AXIS + 31)
        yield _text(f"{kind} task", x + 29, AXIS + 42, "soft")


def _bar(kind: str, left: float, right: float, y: int) -> str:
    return f'<rect class="{kind}" x="{left}" y="{y}" width="{max(right - left, 1):.1f}" height="{BAR}" rx="2"/>'


def _text(text: str, x: float, y: int, kind: str, anchor: str = "start") -> str:
    return f'<text class="{kind}" x="{x:.1f}" y="{y}" text-anchor="{anchor}">{escape(text)}</text>'
