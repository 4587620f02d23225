"""What a run's document says first: its result, remarks on that, and the worries."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from quorate.infra.terminal.formatting import ago, counted, duration, listed, percent
from quorate.orchestrator.outcome import absences, private_scores, reviews, untested
from quorate.orchestrator.outcome._sentences import MOST_NAMED, Answer, Detail
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.outcome.confidence_intervals import span
from quorate.reports import _sections, retrieval
from quorate.reports.attachments import Attachment
from quorate.reports.document import sentence
from quorate.reports.next_steps import has_untrained_shared
from quorate.schemas.advice import Flag, advise
from quorate.schemas.from_events.evaluations import EarlyStart
from quorate.schemas.from_events.measure import measure_of, owner_scores
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import exposures as stored_exposures
from quorate.schemas.objective import ACCURACY
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from quorate.schemas.scores._scored import Evaluation
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.scores.class_scores import ranking_scores
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.more_labels import lacking, more_labels
from quorate.schemas.waiting import WaitingEvent

_LONGEST_NAME = 24
"""Characters of the name of the weakest owner. A longer one is left to the table of owners."""
_NO_AUC = "The AUC needs scores per class, which evaluate.per_class or the sites' policies withhold."


def result(report: Report, method: str = "", later: Attachment | None = None) -> Iterator[str]:
    """How good the model is, or why that is unknown. The first paragraph is the answer.

    later: a result on unseen images, which then comes before the run's own.
    """
    own = _own_score(report, method)
    if report.status != "finished":
        how = "has failed" if report.status == "failed" else f"is {report.status}"
        yield f"Result: run {report.run} {how} after {counted(report.version, 'version')}."
        yield from [f"Reason: {report.reason}"] if report.reason else []
        yield from [f"At that point, {own}."] if report.headline.score else []
    else:
        yield f"Result: {_later_score(later) if later else own}."
        yield from [_origin(later), f"In the run's own test, {own}."] if later else []
    if report.retrieval and report.headline.score:
        yield f"Each query of the run's test searches {retrieval.among(report.retrieval)}."
    if report.headline.unstated != "near_copies":
        yield from _mean_over_owners(report)
    yield from central_test(report, method)
    yield from _held_out(report, _model_of_held_out(report, method))


def caveat(report: Report, later: Attachment | None = None) -> str:
    """That the leading test is too small, and what it lacks; empty if it is large enough."""
    more = more_labels(later.evaluation.headline) if later else lacking(report)
    return sentence(more.finding) if more and report.status == "finished" else ""


def remarks(report: Report, method: str = "") -> Iterator[str]:
    """What follows the first screen."""
    if report.retrieval and report.retrieval.is_zero_shot and profile_of(method).sums_validation_images:
        yield "These are the scores of zero-shot, which stays unless the validation images show a clear gain."
    yield from _chosen(report) if _scored_with(report, method) != "personal" else ()
    if report.headline.score and (said := " ".join(meaning(report))):
        yield said
    if has_untrained_shared(report, method) and report.status == "finished":
        yield f"The shared model of {method or 'this method'} stays untrained."


def answers(report: Report) -> list[str]:
    """The sentences of the sections that belong to the result."""
    return [sentence(s) for section in _sections.sections(report) for s in section.sentences if isinstance(s, Answer)]


def _has(headline: Headline) -> str:
    """What follows "the model has"."""
    return f"{'an' if headline.measure == 'accuracy' else 'a'} {headline.name} of {headline}"


def _own_score(report: Report, method: str) -> str:
    headline = report.headline
    benefit = report.benefit
    if headline.score is None:
        return f"the model is trained, but {_why_no_score(report)}"
    subject = "the model has"
    if len(report.accuracy.final) > 1 and not (benefit and benefit.baseline):
        subjects = {"personal": "the personal models have", "variants": "the variants of the model have"}
        subject = subjects.get(_scored_with(report, method), "the joint model has")
    before = "" if headline.zero_shot is None else f", against {percent(headline.zero_shot)} without training"
    if report.noisy_scores and report.noisy_scores.zero_shot:
        figure = private_scores.figure(report.noisy_scores.zero_shot)
        before = "" if figure == private_scores.UNKNOWN else f", against {figure} without training"
    return f"{subject} {_has(headline)}{before}{not_counting(report.left_out)}{reviews.after_review(report.review)}"


def _later_score(later: Attachment) -> str:
    review = later.evaluation.review if isinstance(later.evaluation, Evaluation) else None
    return f"the model has {_has(later.evaluation.headline)}{reviews.after_review(review)}"


def _origin(later: Attachment) -> str:
    said = f"These images are from {later.images!r}, and were scored after the run."
    if later.is_checked:
        return f"{said} The model has not learned from them."
    return f"{said} Whoever scored them states that the model has not learned from them; Quorate could not check that."


def _mean_over_owners(report: Report) -> Iterator[str]:
    scores = owner_scores(report)
    known = {name: value for name, value in scores.final.items() if value is not None}
    if len(known) == 1 and report.headline.score is None:
        yield f"The only scored owner has {percent(scores.mean)}."
    elif len(known) > 1:
        lowest = min(known, key=known.__getitem__)
        name = f" ({lowest})" if len(lowest) <= _LONGEST_NAME else ""
        ends = f"from {percent(known[lowest])}{name} to {percent(max(known.values()))}"
        within = ", each among its own images" if report.ranking or report.retrieval else ""
        yield f"Mean of {len(known):,} owners{within}: {percent(scores.mean)}, {ends}."


def _scored_with(report: Report, method: str) -> str:
    """A stored report may not say it."""
    return "personal" if profile_of(method).has_personal_models else report.scored_with


def _model_of_held_out(report: Report, method: str) -> str:
    """Its name in brackets, if the owners that trained were scored with other models."""
    if _scored_with(report, method) == "personal":
        return " (shared model)"
    is_average = report.scored_with == "variants" and profile_of(method).averages_for_visitors
    return " (model for new owners)" if is_average else ""


def _why_no_score(report: Report) -> str:
    if report.headline.unstated in ("noise", "near_copies"):
        return f"its {report.headline.name} is {report.headline}"
    if report.accuracy.mean is not None:
        return "no owner has told on how many images it was tested"
    if untested.has_no_test(report):
        return "its owners have no test images"
    if report.privacy and report.privacy.unit != "client" and not report.left_out:
        return "privacy keeps its scores at the sites"
    return "no owner has reported its accuracy"


def meaning(report: Report) -> Iterator[str]:
    """What the score of several labels or captions means, and their other scores."""
    if (found := report.retrieval) and found.pooled:
        mean = percent(found.within_owners.final["mean"].value)
        yield f"Fewer images raise the recall: {mean} {retrieval.within(found)}."
    elif found:
        yield f"{retrieval.FEWER}, so expect less in a larger archive."
    if report.ranking and report.scores.average_precision is not None:
        yield f"The mAP is {percent(report.scores.average_precision)}. Guessing gives an AUC of 50 %."
    if found or report.ranking or report.objective not in ACCURACY:
        return
    yield ACCURACY[report.objective]
    if others := ranking_scores(report.scores):
        yield ", ".join(f"{name} {percent(value)}" for name, value in others.items())
    elif report.objective == "multi_label" and report.accuracy.mean is not None and not report.classes:
        yield _NO_AUC


def so_far(run: RunTimeline, *, is_ready: bool = False, events: Sequence[Event] = ()) -> list[str]:
    """How far a run without a report is. events: its journal, which shows an early model."""
    state = {"unfinished": "was interrupted", "failed": "has failed"}.get(run.status, f"is {run.status}")
    result = f"{run.run}@{run.version} is ready to use, without a verdict yet" if is_ready else "none yet"
    start = EarlyStart(events)
    version = start.first_version - 1 if start.first_version and not is_ready else run.version
    if version in start.held and (early := start.model_at(version)):
        result = f"{run.run}@{version} is ready to use; {early}"
    said = [f"Result: {result}. Run {run.run} {state} at version {run.version} of {run.versions}."]
    said += [f"reason: {run.reason}"] if run.reason else []
    for of in run.scores[-1:]:
        latest = f"The latest {of.headline.name} is {of.headline} in {scored_version(of.version)}"
        weakest = (
            f", and {percent(of.worst)} at the weakest owner" if of.headline.score and of.worst is not None else ""
        )
        said.append(f"{latest}{not_counting(of.left_out)}{weakest}.")
    if run.waiting and run.waiting.who:
        said.append(f"It is {waiting_for(run.waiting)}.")
        said += [f"{run.waiting.way_out}."] if run.waiting.way_out else []
    if run.waiting and run.waiting.meanwhile:
        said.append(sentence(run.waiting.meanwhile))
    said += [f"Watch out: {text}." for text in stored_exposures.grave(stored_exposures.in_journal(events))]
    return said + ([f"Its last event was {ago(run.last)}."] if run.last else [])


def scored_version(version: int) -> str:
    """The version to which scores belong, in words."""
    return f"version {version}" if version else "version 0, before the training"


def waiting_for(waiting: WaitingEvent) -> str:
    """For whom a run waits, e.g. `paused: waiting for north (no answer)`."""
    who = ", ".join(waiting.who) + (f" and {waiting.more} more" if waiting.more else "")
    return f"{'paused: ' if waiting.paused else ''}waiting for {who}{waiting.limit}{waiting.because}"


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
        for section in _sections.sections(report)
    }
    keys = ("early", "review", "missing", "trust", "untested", "private")
    grave = gravest(report)
    first = [*grave, *(text for key in keys for text in said.pop(key, []))]
    first += (warning for warning in report.warnings if warning not in grave)
    if skipped := sum(report.skipped.values()):
        first.append(f"left out {counted(skipped, 'file')} that cannot be read as images")
    return [*first, *(text for texts in said.values() for text in texts)]


def ending(report: Report, folder: Path | None) -> str:
    """How long the run took with its pauses, how it was tested, and where its result is if it is on this machine."""
    tested = ", cross-validated" if report.cross_validated and report.version else ""
    where = f"; {folder}/ holds the {'result' if report.status == 'finished' else 'report'}" if folder else ""
    return f"Ended after {duration(report.seconds)}{tested}{where}."


def _zero_shot(accuracy: float | None) -> str:
    return "" if accuracy is None else f" ({percent(accuracy)} without training)"


def central_test(report: Report, method: str = "") -> Iterator[str]:
    """The sentence on the central test set, if the run has a score on one."""
    if found := report.central_test:
        measure = {"accuracy": "an accuracy", "AUC": "a mean AUC", "recall": "a mean recall"}[found.measure]
        bounds = span(Estimate(value=found.value, low=found.low, high=found.high))
        before = "" if found.zero_shot is None else f"; {percent(found.zero_shot)} without training"
        images = f"the central test set of {counted(found.images, 'image')}{_model_of_held_out(report, method)}"
        yield f"On {images}, it has {measure} of {percent(found.value)} ({bounds}{before})."


def _held_out(report: Report, model: str) -> Iterator[str]:
    accuracy, searched = owner_scores(report), report.retrieval.held_out if report.retrieval else {}
    among = {name: f" among {counted(own.images, 'image')}" for name, own in searched.items()}
    known = sorted((held.final, name) for name, held in accuracy.held_out.items() if held.final is not None)
    each = [
        f"{name} {percent(final)}{among.get(name, '')}{_zero_shot(accuracy.held_out[name].zero_shot)}"
        for final, name in known
        if not (name == CENTRAL_TEST and report.central_test)
    ]
    if each:
        yield f"Held out of the training{model}: {listed(each, MOST_NAMED // 2)}."


def _chosen(report: Report) -> Iterator[str]:
    """The version that validation chose, if owners are held out. Papers report that one for them, and not the last.

    It does not suit personal models, which are kept only for the last version. Version 0 is the untrained model,
    whose scores the result already has.
    """
    best = report.best
    if best and best.held_out and best.version not in (0, report.version) and measure_of(report) == "accuracy":
        each = listed([f"{name} {percent(accuracy)}" for name, accuracy in best.held_out.items()], MOST_NAMED // 2)
        chosen = advise("Version {} did best on the validation images, and {} uses it", best.version, Flag("best"))
        yield f"These scores are of the last version. {chosen}: {percent(best.mean)}, and held out {each}."
