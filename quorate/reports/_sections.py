"""What a report says about the model, section by section. `run_document` adds those that need the journal.

The short text has each sentence as a worry, unless it is an `Answer` or a `Detail`. Sentences are in lower case and
have no full stop.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace

from quorate.infra.terminal.formatting import duration, listed
from quorate.orchestrator.outcome import (
    _sentences,
    _trust,
    absences,
    pace,
    private_scores,
    reviews,
    tuning,
    untested,
)
from quorate.orchestrator.outcome._sentences import Answer, Detail
from quorate.reports import _doubt, _labels, _tables, retrieval, visitors
from quorate.reports.document import Rows, Section
from quorate.schemas.from_events.measure import measure_of
from quorate.schemas.report import Report
from quorate.schemas.scores._doubt import Reliability
from quorate.schemas.scores._trust import Trust
from quorate.schemas.scores.ranking import Ranking
from quorate.schemas.scores.retrieval import RetrievalScores
from quorate.schemas.scores.visitors import Visitors


@dataclass(frozen=True)
class Room:
    """How much fits.

    rows: the most owners or classes in a table. is_wide: whether there is room beyond 80 columns. has_gains: whether
    the tables of each owner's gain from joining are shown.
    """

    rows: int = 20
    is_wide: bool = False
    has_gains: bool = True


TERMINAL = Room()

_WORRIES = ("early", "review", "missing", "untested", "trust", "failures", "long")

CROSS_VALIDATION = (
    "The images are divided into five folds. Each fold is tested with a joint, an own and a personal model that have "
    "learned from the other four, and whose settings were chosen without it. The delivered model has learned from all "
    "five, so it tends to be a little more accurate than these figures. Held-out owners test the delivered model."
)


SCORED_WITH = {
    "variants": "each owner was scored with its own variant, so no single model has this score",
    "personal": "each owner was scored with its personal model, not with the shared one",
}


def sections(report: Report, room: Room = TERMINAL) -> list[Section]:
    """The sections that have something to say, in the order in which they are shown."""
    too_long = [Answer(retrieval.too_long(report.long_captions))] if report.long_captions else []
    made = (
        Section("early", "An early model", [str(report.early)] if report.early else []),
        _review(report),
        Section("missing", "Who was missing", list(absences.sentences(report.missing, report.warnings))),
        Section("untested", "What cannot be tested", list(untested.sentences(report))),
        _distrust(report),
        _folds(report),
        _failures(report),
        Section("long", "Long captions", too_long, note="Shorten such captions, or split each into several."),
        _private(report, room),
        labels(report.ranking, room, report.unlearned),
        _retrieval(report.retrieval, _tables.COLUMNS[report.scored_with], room) if report.retrieval else None,
        _joining(report, room),
        _earlier(report, room),
        Section("tuning", "Did tuning the tower pay?", list(tuning.sentences(report)), note=tuning.MEANING),
        _visitors(report.visitors, room) if report.visitors else None,
        _reliability(report.reliability, room) if report.reliability else None,
        _pace(report, room),
    )
    return [_with_role(section) for section in made if section]


def _with_role(section: Section) -> Section:
    is_doubt = section.key in ("private", "visitors") and not all(isinstance(s, Detail) for s in section.sentences)
    if is_doubt or section.key in _WORRIES:
        return replace(section, role="worry")
    is_background = section.key in ("folds", "review-unknown", "pace") or not (section.sentences or section.table)
    return replace(section, role="background") if is_background else section


def labels(ranking: Ranking | None, room: Room, unlearned: Collection[str] = ()) -> Section:
    """The section on each of several labels.

    unlearned: labels whose scores say nothing about the model, and that no sentence names as its weakest.
    """
    key, title = "labels", "Labels"
    if not (found := ranking.labels if ranking else ()):
        return Section(key, title)
    sentences = list(_labels.summary(found, unlearned))
    return Section(key, title, sentences, _labels.table(found, room.rows, unlearned), note=_labels.note(found))


def _review(report: Report) -> Section:
    sentences = list(reviews.sentences(report.review, measure_of(report)))
    if reviews.warning(report.review):
        return Section("review", "A review has shaped the test", sentences, note=reviews.MEANING)
    return Section("review-unknown", "Has a review shaped the test?", sentences)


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
    return Section("pace", "Who held the run up", sentences, details=details)


def _folds(report: Report) -> Section:
    key, title = "folds", "Which model do the scores describe?"
    whose = [] if report.scored_with == "joint" else [Answer(SCORED_WITH[report.scored_with])]
    if not (report.cross_validated and report.version):
        return Section(key, title, whose if report.accuracy.mean is not None else [])
    sentences = ["the scores are cross-validated: the delivered model has also learned from the tested images"]
    scored = (name for name, accuracy in report.accuracy.final.items() if accuracy is not None)
    if others := [name for name in scored if name not in report.cross_validated]:
        sentences.append(f"the delivered model itself was tested at {listed(others, _sentences.MOST_NAMED)}")
    return Section(key, title, [*whose, *map(Detail, sentences)], note=CROSS_VALIDATION)


def _distrust(report: Report) -> Section:
    trust = report.trust or Trust()
    note = _trust.NEAR_COPIES if trust.near_copies and trust.near_copies.is_inflated else ""
    sentences = list(_trust.sentences(trust, measure_of(report)))
    sentences += retrieval.too_few(report.retrieval) if report.retrieval else ()
    return Section("trust", "Reasons to distrust the scores", sentences, note=note)


def _failures(report: Report) -> Section:
    return Section("failures", "Where the model fails", [*_sentences.failures(report), *_labels.failures(report)])


def _private(report: Report, room: Room) -> Section:
    key, title, sentences = "private", "How good is the private model?", list(private_scores.sentences(report))
    if (scores := report.noisy_scores) is None:
        return Section(key, title, sentences)
    weakest = sorted(scores.recall.items(), key=lambda item: item[1].high)[: room.rows]
    shares = [("accuracy", scores.accuracy), ("zero-shot", scores.zero_shot)]
    shares += [(f"recall of {name}", share) for name, share in weakest]
    rows = [(name, private_scores.figure(share)) for name, share in shares]
    table = Rows("from noisy counts", ("score", "with its 95 % interval"), rows)
    return Section(key, title, sentences, table, note=private_scores.MEANING)


def _retrieval(found: RetrievalScores, model: str, room: Room) -> Section:
    table = retrieval.table(found.main, retrieval.among(found), model)
    details = list(retrieval.details(found, model, room.rows))
    return Section("retrieval", "Retrieval", (), table, details, retrieval.MEANING)


def _visitors(found: Visitors, room: Room) -> Section:
    sentences, details = list(visitors.sentences(found)), list(visitors.details(found, room.rows))
    note = visitors.MEANING if details else ""
    return Section("visitors", "The model for visitors", sentences, details=details, note=note)


def _reliability(found: Reliability, room: Room) -> Section:
    sentences, details = list(_doubt.sentences(found)), list(_doubt.details(found, room.rows))
    return Section("reliability", "How sure is the model?", sentences, details=details, note=_doubt.MEANING)


def _joining(report: Report, room: Room) -> Section:
    key, title, sentences = "joining", "Did joining help?", list(_sentences.joining(report))
    if report.headline.unstated == "near_copies":
        return Section(key, title)
    if report.benefit is None:
        return Section(key, title, sentences)
    owners = list(_tables.details(report, report.benefit, room.rows, with_commonest=room.is_wide))
    owners = owners if room.has_gains else []
    return Section(key, title, sentences, _tables.questions(report), owners, _tables.meaning(report))


def _earlier(report: Report, room: Room) -> Section:
    sentences, details = list(_sentences.against_earlier(report)), list(_tables.change(report, room.rows))
    note = "This run started from the earlier model. Both were scored on the same test images."
    if report.change and report.change.added:
        note += " The rows of owners leave out the new classes, which the earlier model never names."
    return Section("earlier", "The earlier model", sentences, details=details, note=note if details else "")


def verdicts(report: Report) -> Iterator[str]:
    """What is wrong with the model, then the answers to the three questions, and last the change since `start_from`."""
    for section in sections(report):
        yield from section.sentences
