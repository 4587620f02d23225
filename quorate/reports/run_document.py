"""Builds the document of a run, which the terminal, the page, notebooks and the model card show."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import get_args

from quorate.infra.terminal.formatting import percent
from quorate.orchestrator.outcome import summary
from quorate.orchestrator.outcome.absences import not_counting
from quorate.reports import _circumstances, _classes, _owners, _sections, evaluation_document, short_report
from quorate.reports._sections import TERMINAL, Room
from quorate.reports.attachments import FOLDER, NOTHING, Attached, Attachment, ScoredModel
from quorate.reports.document import Document, Fact, Role, Rows, Section
from quorate.schemas.events import PausedEvent, of_type
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.measure import owner_scores
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.privacy import unit_word
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from quorate.schemas.scores.headline import Headline, bounds

_MOST_WARNINGS = 50
_OPEN_CLASSES = 15
_SO_FAR = ("trouble", "early", "owners", "labels", "classes")
"""The sections of a run that goes on. The others give verdicts, which need its end."""


def of_run(
    report: Report, events: Sequence[Event], room: Room = TERMINAL, attached: Attached = NOTHING,
    model: ScoredModel | None = None,
) -> Document:  # fmt: skip
    """Return the document. The best evidence leads: the largest attached result on unseen images, if there is one.

    model: the one that the document is about; by default the run's joint model.
    """
    report = _as_shown(report, events, attached)
    evaluations = Evaluations(events)
    model = model or ScoredModel(sha256=report.adapter_sha256, whose="")
    later = attached.leading(model)
    sections = [
        *_attached(attached.results, model, later, room),
        _trouble(report),
        _classes.section(report, min(room.rows, _OPEN_CLASSES), is_whole=room.is_wide),
        *_sections.sections(report, room),
        _owners.section(report, evaluations, room.rows),
    ]
    return Document(
        title=report.run,
        result=list(short_report.result(report, evaluations.method, later)),
        caveat=short_report.caveat(report, later),
        facts=list(_facts(report, later)),
        points=[*_classes.point(report, later), *_circumstances.points(report, events, evaluations)],
        sections=sorted(filter(None, sections), key=lambda section: get_args(Role).index(section.role)),
        remarks=list(short_report.remarks(report, evaluations.method)),
        answers=short_report.answers(report),
        worries=short_report.worries(report),
    )


def has_only_untrained_scores(report: Report) -> bool:
    """Whether the run broke off before any trained version was scored."""
    return report.status in ("failed", "cancelled") and not report.version


def _as_shown(report: Report, events: Sequence[Event], attached: Attached) -> Report:
    """The report without the scores of a model that was never trained, and without pauses that are over."""
    if has_only_untrained_scores(report):
        unscored = Evaluations(event for event in events if event.event != "evaluated")
        report = report.model_copy(update=summary.scores_at(unscored, 0))
    over = {summary.pause_warning(facts) for _, facts in of_type(events, PausedEvent) if report.status == "finished"}
    warnings = [f"cannot read {FOLDER}/{name}; delete it, and attach that result again" for name in attached.damaged]
    warnings += [warning for warning in report.warnings if warning not in over]
    return report.model_copy(update={"warnings": tuple(warnings)})


def so_far(run: RunTimeline, events: Sequence[Event], room: Room, version: int) -> Document:
    """Return the document of a run without a report. version: the last one evaluated."""
    report = Report(
        run=run.run, status=run.status if run.status in ("finished", "failed", "cancelled") else "unfinished",
        reason=run.reason, seconds=0, bytes_up=0, bytes_down=0, wasted_share=0, mean_staleness=0, ledger={},
        closed_without={}, encodes=0, adapter_sha256=None, seed=0, code_version="", backbone_fingerprint="",
        objective=Evaluations(events).objective, privacy=next(reversed(summary.privacy(events).values()), None),
        **summary.scores_at(Evaluations(events), version),
    )  # fmt: skip
    whole = of_run(summary.at_version(report, events, version), events, room)
    result = list(whole.result)
    if report.status != "finished":
        how = {"failed": "has failed", "cancelled": "was cancelled"}.get(report.status, "has not finished: it is")
        result[0] = f"Result: run {run.run} {how} at version {run.version} of {run.versions}."
    if version != run.version and report.headline.score and not has_only_untrained_scores(report):
        result.append(f"The scores are those of version {version}, the last one evaluated.")
    return replace(whole, result=result, sections=[section for section in whole.sections if section.key in _SO_FAR])


def _trouble(report: Report) -> Section:
    lines = [f"warning: {warning}" for warning in report.warnings[:_MOST_WARNINGS]]
    if len(report.warnings) > _MOST_WARNINGS:
        lines.append(f"report.json has all {len(report.warnings)} warnings")
    return Section("trouble", "The run", lines, role="worry")


def _facts(report: Report, later: Attachment | None) -> Iterator[Fact]:
    own = report.headline
    scores = owner_scores(report)
    lacking = not_counting(report.left_out)
    if later:
        yield _fact(f"{later.evaluation.headline.name} on {later.images!r}", later.evaluation.headline)
    if own.score:
        yield _fact(own.name + (" in the run's own test" if later else "") + lacking, own)
    if own.score and own.zero_shot is not None and not (own.is_noisy or later):
        yield Fact("without training", percent(own.zero_shot), "on the same images")
    if own.score and scores.mean is not None and len(scores.final) > 1:
        yield Fact(f"mean over the owners{lacking}", percent(scores.mean), f"the weakest has {percent(scores.worst)}")
    if spent := report.privacy:
        below = f"of {spent.budget:g}, delta {spent.delta:g}, per {unit_word(spent.unit)}"
        yield Fact("epsilon spent", f"{spent.rounded:g}", below)


def _fact(name: str, headline: Headline) -> Fact:
    assert headline.score
    about = "about " if headline.is_noisy else ""
    value = f"about {100 * headline.score.value:.0f} %" if headline.is_noisy else percent(headline.value)
    return Fact(name, value, f"95 % interval {bounds(headline.score)}, on {about}{headline.images:,} images")


def _attached(
    attached: Sequence[Attachment], model: ScoredModel, later: Attachment | None, room: Room
) -> Iterator[Section]:
    """All of them in a table, so that nobody sees only the best, and the classes of the one that leads."""

    def standing(one: Attachment) -> str:
        if one.model != model:
            return "is of another model"
        if one.evaluation.headline.score is None:
            return "the model has seen them"
        if not one.is_unseen:
            return "the model may have seen them"
        return "unseen" if one.is_checked else "unseen, as the user states"

    def row(one: Attachment) -> tuple[str, ...]:
        found = one.evaluation.headline
        score = evaluation_document.interval(found.score)
        return one.images, one.evaluation.model, f"{found.images:,}", score, standing(one)

    if attached:
        head = ("images", "model", "scored", attached[0].evaluation.headline.name, "remark")
        table = Rows("in %, with 95 % intervals", head, [row(one) for one in attached], by="result", text=(1, 4))
        details = evaluation_document.of_unseen(later.evaluation, room.rows) if later else []
        yield Section("later", "Tests after the run", table=table, details=details, role="lead")
