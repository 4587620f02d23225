"""Builds the one document of a run, which the terminal, the page, notebooks and the model card show.

The sentences of findings are in lower case and have no full stop. Each is a worry of the terminal's screen, unless it
is an `Answer` or a `Detail`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import get_args

from quorate.infra.terminal.formatting import counted, duration, listed
from quorate.orchestrator.outcome import (
    _sentences,
    _trust,
    absences,
    pace,
    private_scores,
    reviews,
    summary,
    tuning,
    untested,
)
from quorate.orchestrator.outcome._sentences import Answer, Detail
from quorate.orchestrator.storage.whole_privacy import with_earlier
from quorate.reports import (
    _circumstances,
    _classes,
    _doubt,
    _joining,
    _labels,
    _limits,
    _owners,
    _protection,
    _result,
    evaluation_document,
    retrieval,
    visitors,
)  # fmt: skip
from quorate.reports.attachments import FOLDER, NOTHING, Attached, Attachment, ScoredModel
from quorate.reports.document import TERMINAL, Document, Role, Room, Rows, Section, sentence
from quorate.reports.exported import Exported
from quorate.schemas.events import PausedEvent, StartedEvent, first, of_type
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.measure import measure_of
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.migrations import exposures as stored_exposures
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from quorate.schemas.scores._trust import Trust

_MOST_WARNINGS = 50
_OPEN_CLASSES = 15
_SO_FAR = ("trouble", "early", "owners", "labels", "classes")
"""The sections of a run that goes on. The others give verdicts, which need its end."""
_CROSS_VALIDATION = (
    "The images are divided into five folds. Each fold is tested with a joint, an own and a personal model that have "
    "learned from the other four, and whose settings were chosen without it. The delivered model has learned from all "
    "five, so it tends to be a little more accurate than these figures. Held-out owners test the delivered model."
)
_SCORED_WITH = {
    "variants": "each owner was scored with its own variant, so no single model has this score",
    "personal": "each owner was scored with its personal model, not with the shared one",
}


def of_run(
    report: Report, events: Sequence[Event], room: Room = TERMINAL, attached: Attached = NOTHING,
    export: Exported | None = None,
) -> Document:  # fmt: skip
    """Return the document. The best evidence leads: the largest attached result on unseen images, if there is one.

    export: the model that the document is about; by default it is the run's joint model.
    """
    report = _as_shown(report, events, attached)
    evaluations = Evaluations(events)
    model = (export and export.scored) or ScoredModel(sha256=report.adapter_sha256, whose="")
    later = attached.leading(model)
    findings = _findings(report, room)
    sections = [
        *_attached(attached.results, model, later, room),
        _trouble(report),
        _classes.section(report, min(room.rows, _OPEN_CLASSES), is_whole=room.is_wide),
        *findings,
        _owners.section(report, evaluations, room.rows),
        *(_background(report, first(events, StartedEvent), evaluations, export) if room.has_background else ()),
    ]
    shown = map(_without_blank_zero_shot, filter(None, sections))
    return Document(
        title=report.run,
        result=list(_result.result(report, evaluations.method, later)),
        caveat=_result.caveat(report, later),
        facts=list(_result.facts(report, later)),
        points=[*_classes.point(report, later), *_circumstances.points(report, events, evaluations)],
        sections=sorted(shown, key=lambda section: get_args(Role).index(section.role)),
        remarks=list(_result.remarks(report, evaluations.method)),
        answers=[sentence(said) for section in findings for said in section.sentences if isinstance(said, Answer)],
        worries=worries(report),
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
    return report.model_copy(update={"warnings": tuple(warnings), "privacy": with_earlier(report.privacy, events)})


def so_far(run: RunTimeline, events: Sequence[Event], room: Room, version: int) -> Document:
    """Return the document of a run without a report. version: the last one evaluated."""
    report = Report(
        run=run.run, status=run.status if run.status in ("finished", "failed", "cancelled") else "unfinished",
        reason=run.reason, seconds=0, bytes_up=0, bytes_down=0, wasted_share=0, mean_staleness=0, ledger={},
        closed_without={}, encodes=0, adapter_sha256=None, seed=0, code_version="", backbone_fingerprint="",
        objective=Evaluations(events).objective, privacy=next(reversed(summary.privacy(events).values()), None),
        **summary.scores_at(Evaluations(events), version),
    )  # fmt: skip
    whole = of_run(summary.at_version(report, events, version), events, replace(room, has_background=False))
    result = list(whole.result)
    if report.status != "finished":
        how = {"failed": "has failed", "cancelled": "was cancelled"}.get(report.status, "has not finished: it is")
        result[0] = f"Result: run {run.run} {how} at version {run.version} of {run.versions}."
    if version != run.version and report.headline.score and not has_only_untrained_scores(report):
        result.append(f"The scores are those of version {version}, the last one evaluated.")
    return replace(whole, result=result, sections=[section for section in whole.sections if section.key in _SO_FAR])


def verdicts(report: Report) -> Iterator[str]:
    """What is wrong with the model, then the answers to the three questions, and last the change since `start_from`."""
    return (said for section in _findings(report, TERMINAL) for said in section.sentences)


def gravest(report: Report) -> list[str]:
    """Refusals, and what the sums of a stored run have revealed.

    A private run without sites sees all images, so any of its warnings may say that its epsilon does not hold.
    """
    warnings = report.warnings if report.privacy and not report.levels else stored_exposures.grave(report.warnings)
    return [*absences.refusals(report.refusals), *warnings]


def worries(report: Report) -> list[str]:
    """What may be wrong: the gravest things, then the scores, then the run, which often explains the rest."""
    said = {
        section.key: [s for s in section.sentences if not isinstance(s, Answer | Detail)]
        for section in _findings(report, TERMINAL)
    }
    keys = ("early", "review", "missing", "trust", "untested", "private")
    grave = gravest(report)
    urgent = [*grave, *(text for key in keys for text in said.pop(key, []))]
    urgent += (warning for warning in report.warnings if warning not in grave)
    if skipped := sum(report.skipped.values()):
        urgent.append(f"left out {counted(skipped, 'file')} that cannot be read as images")
    return [*urgent, *(text for texts in said.values() for text in texts)]


def _findings(report: Report, room: Room) -> list[Section]:
    """The sections that need nothing but the report, in the order in which they are shown."""
    too_long = [Answer(retrieval.too_long(report.long_captions))] if report.long_captions else []
    failures = [*_sentences.failures(report), *_labels.failures(report)]
    made = (
        Section("early", "An early model", [str(report.early)] if report.early else [], role="worry"),
        _review(report),
        Section("missing", "Who was missing", list(absences.sentences(report.missing, report.warnings)), role="worry"),
        Section("untested", "What cannot be tested", list(untested.sentences(report)), role="worry"),
        _distrust(report),
        _folds(report),
        Section("failures", "Where the model fails", failures, role="worry"),
        Section("long", "Long captions", too_long, note="Shorten such captions, or split each.", role="worry"),
        _by_urgency(_private(report, room)),
        _labels.section(report.ranking, room.rows, report.unlearned),
        report.retrieval and retrieval.section(report.retrieval, _joining.COLUMNS[report.scored_with], room.rows),
        _joining.section(report, room),
        _joining.against_earlier(report, room),
        Section("tuning", "Did tuning the tower pay?", list(tuning.sentences(report)), note=tuning.MEANING),
        report.visitors and _by_urgency(visitors.section(report.visitors, room.rows)),
        report.reliability and _doubt.section(report.reliability, room.rows),
        _pace(report, room),
    )
    return [
        section if section.sentences or section.table else replace(section, role="background")
        for section in made
        if section
    ]


def _by_urgency(section: Section) -> Section:
    return section if all(isinstance(said, Detail) for said in section.sentences) else replace(section, role="worry")


def _without_blank_zero_shot(section: Section) -> Section:
    """A backbone without a text tower has no such scores."""
    table = section.table and section.table.without_blank("zero-shot")
    return replace(section, table=table, details=[rows.without_blank("zero-shot") for rows in section.details])


def _background(
    report: Report, started: StartedEvent, evaluations: Evaluations, export: Exported | None
) -> Iterator[Section]:
    if report.version or export:
        yield _limits.section(evaluations, export, is_of_site=bool(started.site))
        yield _protection.section(report, started, evaluations, export)
    yield Section("method", "Method", list(_method(report, evaluations, export)), role="background")


def _method(report: Report, evaluations: Evaluations, export: Exported | None) -> Iterator[str]:
    if export:
        params = ", ".join(f"{name}={value}" for name, value in export.facts.method.params.items())
        yield f"The method is {export.facts.method.name}{f', with {params}' if params else ''}."
        yield from export.sources
    elif evaluations.method:
        yield f"The method is {evaluations.method}."
    run = f"Run {report.run}: {report.status}, version {report.version}"
    yield f"{run}, seed {report.seed}, with Quorate {report.code_version}."
    if sha256 := export.facts.sha256 if export else report.adapter_sha256:
        yield f"adapter sha256 {sha256}"


def _trouble(report: Report) -> Section:
    lines = [f"warning: {warning}" for warning in report.warnings[:_MOST_WARNINGS]]
    if len(report.warnings) > _MOST_WARNINGS:
        lines.append(f"report.json has all {len(report.warnings)} warnings")
    return Section("trouble", "The run", lines, role="worry")


def _review(report: Report) -> Section:
    sentences = list(reviews.sentences(report.review, measure_of(report)))
    if reviews.warning(report.review):
        return Section("review", "A review has shaped the test", sentences, note=reviews.MEANING, role="worry")
    return Section("review-unknown", "Has a review shaped the test?", sentences, role="background")


def _pace(report: Report, room: Room) -> Section:
    head = ("site", "usual time per task", "rounds held up", "time lost")
    rows = [
        (p.name, pace.task_time(p.task_s), f"{len(p.held_up):,} of {p.rounds:,}", duration(p.held_up_s + p.start_s))
        for p in report.pace[: room.rows]
    ]
    details = [Rows("time per task, and rounds held up", head, rows, by="site")] if rows else []
    held = map(Answer, pace.hold_sentences(report.hold, has_finished=report.status == "finished"))
    why = report.why_waited if report.pace or report.status != "finished" else ""
    sentences = list(filter(None, (*held, *pace.sentences(report.pace), why)))
    return Section("pace", "Who held the run up", sentences, details=details, role="background")


def _folds(report: Report) -> Section:
    key = "folds"
    title = "Which model do the scores describe?"
    whose = [] if report.scored_with == "joint" else [Answer(_SCORED_WITH[report.scored_with])]
    if not (report.cross_validated and report.version):
        return Section(key, title, whose if report.accuracy.mean is not None else [], role="background")
    sentences = ["the scores are cross-validated: the delivered model has also learned from the tested images"]
    scored = (name for name, accuracy in report.accuracy.final.items() if accuracy is not None)
    if others := [name for name in scored if name not in report.cross_validated]:
        sentences.append(f"the delivered model itself was tested at {listed(others, _sentences.MOST_NAMED)}")
    return Section(key, title, [*whose, *map(Detail, sentences)], note=_CROSS_VALIDATION, role="background")


def _distrust(report: Report) -> Section:
    trust = report.trust or Trust()
    note = _trust.NEAR_COPIES if trust.near_copies and trust.near_copies.is_inflated else ""
    sentences = list(_trust.sentences(trust, measure_of(report)))
    sentences += retrieval.too_few(report.retrieval) if report.retrieval else ()
    return Section("trust", "Reasons to distrust the scores", sentences, note=note, role="worry")


def _private(report: Report, room: Room) -> Section:
    key = "private"
    title = "How good is the private model?"
    sentences = list(private_scores.sentences(report))
    if (scores := report.noisy_scores) is None:
        return Section(key, title, sentences)
    weakest = sorted(scores.recall.items(), key=lambda item: item[1].high)[: room.rows]
    shares = [(scores.name, scores.accuracy), ("zero-shot", scores.zero_shot)]
    shares += [(f"recall of {name}", share) for name, share in weakest]
    rows = [(name, private_scores.figure(share)) for name, share in shares if share]
    table = Rows("from noisy counts", ("score", "with its 95 % interval"), rows)
    return Section(key, title, sentences, table, note=private_scores.MEANING)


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
