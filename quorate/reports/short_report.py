"""A run on one screen: the result, what to worry about, and the next steps. `plain_text` has the full report."""

from collections.abc import Iterator, Sequence
from pathlib import Path

from quorate.infra.terminal.formatting import ago, counted, duration, listed, percent, plain, wrapped
from quorate.orchestrator.outcome import absences, overall, private_scores, reviews, untested
from quorate.orchestrator.outcome._sentences import (
    MOST_NAMED,
    TOO_FEW,
    Answer,
    Detail,
    has_interval,
    headline,
    is_level,
    points,
)
from quorate.orchestrator.outcome._topics import topics
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.outcome.confidence_intervals import span
from quorate.reports import _sections, retrieval
from quorate.reports._tables import COLUMNS, WITHIN_OWNERS
from quorate.reports.next_steps import has_untrained_shared
from quorate.reports.screen import HEIGHT, Step, screen
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.events import StartedEvent
from quorate.schemas.from_events.evaluations import EarlyStart
from quorate.schemas.from_events.measure import Measure, measure_of, owner_scores
from quorate.schemas.from_events.protection import about_levels
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import exposures as stored_exposures
from quorate.schemas.objective import ACCURACY
from quorate.schemas.report import Accuracies, Report
from quorate.schemas.run_records import Event
from quorate.schemas.scores._scored import Estimate
from quorate.schemas.scores.benefit import Question
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.scores.class_scores import ranking_scores
from quorate.schemas.waiting import WaitingEvent

_UNCLEAR = "unclear"
_LONGEST_LIST = 80
"""Characters of a list of owners with their accuracies. Of a longer one, only the lowest and the highest are named."""
_MOST_GRAVE = 5
"""So many of the gravest worries are shown beside the first other worry, even if they do not fit the screen."""
_NO_AUC = "The AUC needs scores per class, which evaluate.per_class or the sites' policies withhold."


def lines(report: Report, steps: Sequence[Step], width: int, facts: Sequence[str] = (), method: str = "") -> list[str]:
    """The whole short report. facts: more lines on the result. method: the name of the run's."""
    head = [line for text in (*result(report, method), *facts) for line in wrapped(plain(text), width, "  ")]
    if report.retrieval:
        head += ["", *retrieval.short_table(report.retrieval.main, COLUMNS[_scored_with(report, method)])]
    joining = [*_questions(report, method), *(line for text in _legend(report) for line in wrapped(text, width, "  "))]
    doubts = worries(report)
    more = Command("report", report.run, Flag("verbose"))
    kept = min(len(_gravest(report)), _MOST_GRAVE) + 1
    whole = screen([head, joining], doubts, steps, width, more, kept=kept)
    if len(whole) > HEIGHT and (report.retrieval or any(_over_all_images(report))):  # they replace the second step
        return screen([head, joining], doubts, steps[:1], width, more, kept=kept)
    return whole


def result(report: Report, method: str = "") -> Iterator[str]:
    """How good the model is, or why there is none. The first sentence is the answer."""
    accuracy, benefit, after = owner_scores(report), report.benefit, headline(report)[1]
    if report.status != "finished":
        how = "has failed" if report.status == "failed" else f"is {report.status}"
        yield f"Result: run {report.run} {how} after {counted(report.version, 'version')}."
        yield from [f"reason: {report.reason}"] if report.reason else []
    elif report.noisy_scores:
        yield f"Result: the model has {private_scores.headline(report.noisy_scores)}."
    elif after is None:
        yield f"Result: the model is trained, but {_why_no_score(report)}."
    if after is not None:
        model = "joint model" if len(accuracy.final) > 1 and not (benefit and benefit.baseline) else "model"
        start = f"Result: the {model} has" if report.status == "finished" else "Its last model has"
        if (kind := _scored_with(report, method)) != "joint" and len(accuracy.final) > 1:
            models = "personal models" if kind == "personal" else "variants of the model"
            start = f"{'Result: the' if report.status == 'finished' else 'Its last'} {models} have"
        yield f"{start} {_score(report)}{reviews.after_review(report.review)}."
        if report.retrieval and report.retrieval.is_zero_shot and profile_of(method).sums_validation_images:
            yield "These are the scores of zero-shot, which stays unless the validation images show a clear gain."
        if not (report.retrieval and report.retrieval.pooled):
            yield from _owners(accuracy, "AUC at" if report.ranking else "Mean of")
        yield from _over_all_images(report)
    yield from central_test(report, method)
    yield from _held_out(report, _model_of_held_out(report, method))
    yield from _chosen(report) if _scored_with(report, method) != "personal" else ()
    if after is not None and (said := " ".join(meaning(report))):
        yield said
    answers = (s for section in _sections.sections(report) for s in section.sentences if isinstance(s, Answer))
    yield from map(_sentence, answers)
    if has_untrained_shared(report, method) and report.status == "finished":
        yield f"The shared model of {method or 'this method'} stays untrained."


def _scored_with(report: Report, method: str) -> str:
    """A stored report may not say it."""
    return "personal" if profile_of(method).has_personal_models else report.scored_with


def _model_of_held_out(report: Report, method: str) -> str:
    """Its name in brackets, if the owners that trained were scored with other models."""
    if _scored_with(report, method) == "personal":
        return " (shared model)"
    is_average = report.scored_with == "variants" and profile_of(method).averages_for_visitors
    return " (model for visitors)" if is_average else ""


def opening(report: Report, method: str = "") -> list[str]:
    """What a full report begins with: the answer, and the counts of a review that has shaped it."""
    warned = reviews.warning(report.review, measure_of(report))
    return [
        next(result(report, method)),
        *_over_all_images(report),
        *central_test(report, method),
        *map(_sentence, warned),
    ]


def _sentence(text: str) -> str:
    return f"{text[0].upper()}{text[1:]}."


def _over_all_images(report: Report) -> Iterator[str]:
    if said := overall.sentences(report.overall, report.accuracy.mean):
        yield " ".join(map(_sentence, said))


def _why_no_score(report: Report) -> str:
    if untested.has_no_test(report):
        return "its owners have no test images"
    if report.privacy and report.privacy.unit != "client" and not report.left_out:
        return "privacy keeps its scores at the sites"
    return "no owner has reported its accuracy"


def meaning(report: Report) -> Iterator[str]:
    """What the accuracy of several labels or captions means, and their other scores; nothing beside an AUC."""
    if (found := report.retrieval) and found.pooled:
        mean = percent(found.within_owners.final["mean"].value)
        yield f"Fewer images raise the recall: {mean} {retrieval.within(found)}."
    elif found:
        yield f"{retrieval.FEWER}, so expect less in a larger archive."
    if found or report.ranking or report.objective not in ACCURACY:
        return
    yield ACCURACY[report.objective]
    if others := ranking_scores(report.scores):
        yield ", ".join(f"{name} {percent(value)}" for name, value in others.items())
    elif report.objective == "multi_label" and report.accuracy.mean is not None and not report.classes:
        yield _NO_AUC


def so_far(
    run: RunTimeline, mean: float | None, worst: float | None, measure: Measure = "accuracy", *,
    is_ready: bool = False, events: Sequence[Event] = (),
) -> list[str]:  # fmt: skip
    """How far a run without a report is.

    mean, worst: the scores of its owners at the latest evaluation. events: its journal, which shows an early model.
    """
    state = {"unfinished": "was interrupted", "failed": "has failed"}.get(run.status, f"is {run.status}")
    result = f"{run.run}@{run.version} is ready to use, without a verdict yet" if is_ready else "none yet"
    start = EarlyStart(events)
    version = start.first_version - 1 if start.first_version and not is_ready else run.version
    if version in start.held and (early := start.model_at(version)):
        result = f"{run.run}@{version} is ready to use; {early}"
    said = [f"Result: {result}. Run {run.run} {state} at version {run.version} of {run.versions}."]
    said += [f"reason: {run.reason}"] if run.reason else []
    if mean is not None:
        whose = "".join(f" in {scored_version(of.version)}{not_counting(of.left_out)}" for of in run.scores[-1:])
        said.append(f"The latest {measure} is {percent(mean)}{whose}, and {percent(worst)} at the weakest owner.")
    if run.waiting and run.waiting.who:
        said.append(f"It is {waiting_for(run.waiting)}.")
        said += [f"{run.waiting.way_out}."] if run.waiting.way_out else []
    if run.waiting and run.waiting.meanwhile:
        said.append(_sentence(run.waiting.meanwhile))
    said += [f"Watch out: {sentence}." for sentence in stored_exposures.grave(stored_exposures.in_journal(events))]
    return said + ([f"Its last event was {ago(run.last)}."] if run.last else [])


def scored_version(version: int) -> str:
    """The version to which scores belong, in words."""
    return f"version {version}" if version else "version 0, before the training"


def waiting_for(waiting: WaitingEvent) -> str:
    """For whom a run waits, e.g. `paused: waiting for north (no answer)`."""
    who = ", ".join(waiting.who) + (f" and {waiting.more} more" if waiting.more else "")
    return f"{'paused: ' if waiting.paused else ''}waiting for {who}{waiting.limit}{waiting.because}"


def _gravest(report: Report) -> list[str]:
    """Refusals, and what the sums of a stored run have revealed."""
    return [*absences.refusals(report.refusals), *stored_exposures.grave(report.warnings)]


def worries(report: Report) -> list[str]:
    """What may be wrong: the gravest things, then the scores, then the run, which often explains the rest."""
    said = {
        section.key: [s for s in section.sentences if not isinstance(s, Answer | Detail)]
        for section in _sections.sections(report)
    }
    keys = ("early", "review", "missing", "trust", "untested", "private")
    gravest = _gravest(report)
    first = [*gravest, *(sentence for key in keys for sentence in said.pop(key, []))]
    first += (warning for warning in report.warnings if warning not in gravest)
    if skipped := sum(report.skipped.values()):
        first.append(f"left out {counted(skipped, 'file')} that cannot be read as images")
    return [*first, *(sentence for sentences in said.values() for sentence in sentences)]


def protection(report: Report, started: StartedEvent) -> list[str]:
    """A line on masks and on the spent privacy budget, if there are any, and one on the levels of the sites."""
    levels = about_levels(started.experiment, report.levels, most=3) if report.version else ""
    return [*_guarantee(report, started), *filter(None, [levels])]


def _guarantee(report: Report, started: StartedEvent) -> list[str]:
    known = started.with_split_numbers(report.split_numbers)
    promised = known.protection_in_words(with_budget=report.privacy is None)
    if report.privacy is None:
        return [f"Protection: {promised}."] if promised else []
    return ["; ".join(filter(None, (f"Privacy: {report.privacy}", promised))) + "."]


def ending(report: Report, folder: Path | None) -> str:
    """How long the run took with its pauses, how it was tested, and where its result is if it is on this machine."""
    tested = ", cross-validated" if report.cross_validated and report.version else ""
    where = f"; {folder}/ holds the {'result' if report.status == 'finished' else 'report'}" if folder else ""
    return f"Ended after {duration(report.seconds)}{tested}{where}."


def _score(report: Report) -> str:
    before, after = headline(report)
    if report.retrieval:
        return f"{retrieval.headline(report.retrieval)}{_zero_shot(before)}{not_counting(report.left_out)}"
    if report.ranking is None:
        lacking = not_counting([*report.left_out, *report.accuracy.only_final()])
        return f"an accuracy of {percent(after)}{_zero_shot(before)}{lacking}"
    auc, precision = report.ranking.auc, report.scores.average_precision
    said = f"a mean AUC of {percent(after)} ({span(auc)}"
    said += ")" if before is None else f"; {percent(before)} without training)"
    return said + ("" if precision is None else f" and an mAP of {percent(precision)}") + not_counting(report.left_out)


def _zero_shot(accuracy: float | None) -> str:
    return "" if accuracy is None else f" ({percent(accuracy)} without training)"


def _owners(accuracy: Accuracies, start: str) -> Iterator[str]:
    unpaired = set(accuracy.only_final())
    known = {name: value for name, value in accuracy.final.items() if value is not None and name not in unpaired}
    each = ", ".join(f"{name} {percent(value)}" for name, value in known.items())
    if len(known) > 1 and len(each) <= _LONGEST_LIST:
        yield f"{start} {len(known)} owners: {each}."
    elif len(known) > 1:
        lowest = min(known, key=known.__getitem__)
        ends = f"from {percent(known[lowest])} ({lowest}) to {percent(max(known.values()))}"
        yield f"{start} {len(known):,} owners, {ends}."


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

    It does not suit personal models, which are kept only for the last version.
    """
    best = report.best
    if best and best.held_out and best.version != report.version and measure_of(report) == "accuracy":
        each = listed([f"{name} {percent(accuracy)}" for name, accuracy in best.held_out.items()], MOST_NAMED // 2)
        chosen = advise("Version {} did best on the validation images, and {} uses it", best.version, Flag("best"))
        yield f"These scores are of the last version. {chosen}: {percent(best.mean)}, and held out {each}."


def _asked(report: Report) -> Iterator[tuple[str, Question]]:
    for topic in topics(report) if report.benefit else ():
        yield topic.words, topic.joint
        if topic.personal:
            yield "  the same with personal models", topic.personal


def _questions(report: Report, method: str) -> Iterator[str]:
    """The questions as a table, with an answer in one word."""
    if report.benefit is None:
        return
    subject = report.benefit.baseline or "joining"
    model = f"{COLUMNS[_scored_with(report, method)]:>7}"
    title = f"Did {subject} help?" + (
        " (mean AUC)" if report.ranking else " (within owners)" if report.retrieval else ""
    )
    yield f"{title:<35} {'answer':<10} {'alone':>7} {model}  gain in points"
    for words, question in _asked(report):
        row = f"  {words:<33} {_answer(question):<10}"
        if mean := question.mean:
            gain = points(mean) if has_interval(mean) else f"{100 * mean.gain:+z.1f}"
            row += f" {percent(mean.before):>7} {percent(mean.after):>{len(model)}}  {gain:>14}"
        yield row.rstrip()


def _answer(question: Question) -> str:
    mean = question.mean
    if mean is None:
        return "not asked"
    if mean.margin is None:
        return "unknown"
    return {1: "yes", -1: "it hurt", 0: "no" if is_level(mean) else _UNCLEAR}[mean.sign]


def _legend(report: Report) -> Iterator[str]:
    if report.benefit is None:
        yield from [f"Whether joining helped is unknown: {report.not_compared}."] if report.not_compared else []
        return
    asked = [question for _, question in _asked(report)]
    said = "Alone: an owner's own model."
    said += f" Unclear: {TOO_FEW}." if _UNCLEAR in map(_answer, asked) else ""
    fewest, owners = min((len(q.owners) for q in asked if q.mean), default=0), len(report.accuracy.final)
    yield said + (f" Some rows cover only {fewest:,} of {owners:,} owners." if 0 < fewest < owners else "")
    yield from [WITHIN_OWNERS] if report.ranking else []
