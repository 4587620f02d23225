"""What a run's document says first: its result, the figures in large type, and remarks on them."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome import private_scores, reviews, untested
from quorate.orchestrator.outcome._sentences import MOST_NAMED
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.outcome.confidence_intervals import span
from quorate.reports import retrieval
from quorate.reports.attachments import Attachment
from quorate.reports.document import Fact, sentence
from quorate.reports.next_steps import has_untrained_shared
from quorate.schemas.advice import Flag, advise
from quorate.schemas.from_events.measure import measure_of, owner_scores
from quorate.schemas.method_profile import profile_of
from quorate.schemas.objective import ACCURACY
from quorate.schemas.privacy import PrivacySpent, rounded_up, unit_word
from quorate.schemas.report import Report
from quorate.schemas.scores._scored import Evaluation
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.scores.class_scores import ranking_scores
from quorate.schemas.scores.headline import Headline, bounds
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.more_labels import lacking, more_labels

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


def _has(headline: Headline) -> str:
    """What follows "the model has"."""
    return f"{'an' if headline.name == 'accuracy' else 'a'} {headline.name} of {headline}"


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


def facts(report: Report, later: Attachment | None) -> Iterator[Fact]:
    """The scores that a page repeats in large type."""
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
        yield _epsilon_fact(spent)


def _epsilon_fact(spent: PrivacySpent) -> Fact:
    terms = f"delta {spent.delta:g}, per {unit_word(spent.unit)}"
    if spent.whole_epsilon:
        return Fact("epsilon in all", f"{rounded_up(spent.whole_epsilon):g}", f"with the earlier runs, {terms}")
    return Fact("epsilon spent", f"{spent.rounded:g}", f"of {spent.budget:g} in this run, {terms}")


def _fact(name: str, headline: Headline) -> Fact:
    assert headline.score
    about = "about " if headline.is_noisy else ""
    value = f"about {100 * headline.score.value:.0f} %" if headline.is_noisy else percent(headline.value)
    return Fact(name, value, f"95 % interval {bounds(headline.score)}, on {about}{headline.images:,} images")
