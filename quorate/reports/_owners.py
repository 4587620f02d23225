"""The section of a report that has each owner's images and score."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import counted, percent
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.outcome.owner_intervals import owner_interval
from quorate.reports.document import Row, Rows, Section, first_rows, percents
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.measure import measure_of, owner_scores
from quorate.schemas.report import Report

_INTERVALS = "In brackets are 95 % intervals, which count a patient or another group once."
_ZERO_SHOT = " Zero-shot is the pretrained model without training."
_HEAD = ("owner", "train", "validation", "test")
_LARGEST_COUNT = 2**53
"""A site can report any number."""


def section(report: Report, evaluations: Evaluations, most: int) -> Section:
    """Return it, with the weakest owners if there are more than `most`."""
    scores = owner_scores(report)
    measure = measure_of(report)
    has_scores = scores.mean is not None and report.headline.unstated != "near_copies"

    def row(name: str, before: float | None, after: float | None, mark: str = "") -> Row:
        cells = [name + mark, *_counts(evaluations, name)]
        if not has_scores:
            return cells
        bounds = owner_interval(evaluations, report.version, name, measure) if _tested(evaluations, name) else None
        interval = " ({:.0f}-{:.0f})".format(*(100 * bound for bound in bounds)) if bounds and after is not None else ""
        return [*cells, percent(before, ""), percent(after, "") + interval]

    names = sorted(evaluations.clients | scores.final, key=lambda name: scores.final.get(name) or 0.0)
    rows = first_rows([row(name, scores.zero_shot.get(name), scores.final.get(name)) for name in names], most)
    rows += [row(name, own.zero_shot, own.final, " (held out)") for name, own in list(scores.held_out.items())[:most]]
    if not (rows and has_scores):
        return Section("owners", "Owners", table=Rows("images", _HEAD, rows) if rows else None)
    title = f"images, and the {measure} of version {report.version} in %"
    table = Rows(title, (*_HEAD, "zero-shot", measure), [*rows, *_summaries(report, evaluations)]).without_blank(
        "zero-shot"
    )
    note = _INTERVALS + (_ZERO_SHOT if "zero-shot" in table.head else "")
    return Section("owners", "Owners", list(_sentences(report)), table, note=note)


def _tested(evaluations: Evaluations, owner: str) -> int:
    images = evaluations.examples.get(owner, 0)
    return int(images) if 1 <= images <= _LARGEST_COUNT else 0


def _counts(evaluations: Evaluations, owner: str) -> Iterator[str]:
    split = evaluations.clients.get(owner, {})
    counts = (split.get("train"), split.get("val"), _tested(evaluations, owner) or split.get("test"))
    return ("–" if count is None else f"{count:,}" for count in counts)


def _summaries(report: Report, evaluations: Evaluations) -> list[Row]:
    scores = owner_scores(report)
    pairs = {"mean": scores.change(), "worst": scores.change(min)} if len(scores.final) > 1 else {}
    rows: list[Row] = [(name, "", "", "", *percents(*pair)) for name, pair in pairs.items()]
    if scores.tail is not None:
        reported = evaluations.facts.get(report.version, {}).values()
        images = sum(max(0, own.get("tail_examples", 0)) for own in reported if "tail" in own)
        count = f"{images:,.0f}" if 0 < images <= _LARGEST_COUNT else "–"
        rows.append(("rare classes", "", "", count, *percents(scores.zero_shot_tail, scores.tail)))
    return rows


def _sentences(report: Report) -> Iterator[str]:
    scores = owner_scores(report)
    if report.left_out:
        yield f"mean and worst are of the scored owners{not_counting(report.left_out)}"
    if unpaired := scores.unpaired():
        yield f"left out of mean and worst: {counted(unpaired, 'owner')} with only one {measure_of(report)}"
    if scores.held_out:
        yield "nobody trains on the images of a held-out owner"
