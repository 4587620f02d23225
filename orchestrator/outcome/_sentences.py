"""Says in plain sentences where joining has helped or hurt, where the model fails, and what a run has changed."""

from collections.abc import Iterator, Mapping, Sequence
from math import inf

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome import weak_classes
from quorate.orchestrator.outcome._topics import Topic, earlier, topics
from quorate.schemas.advice import Flag, for_caller
from quorate.schemas.from_events.measure import measure_of
from quorate.schemas.report import Report
from quorate.schemas.scores._paired import Difference
from quorate.schemas.scores.benefit import Change, Gain, Question
from quorate.schemas.scores.class_changes import ClassChanges
from quorate.schemas.scores.overall import FEWEST_OF_CLASS, FEWEST_OF_OWNER

MOST_NAMED = 4

_LEVEL = 0.02
"""Two models are level if the whole interval of their difference is this near to zero."""
_FAR = 0.2
"""A loss that is worth a look at the labels, or at a class."""
_WIDEST = 0.5
"""From this margin on, an interval is as wide as the whole scale of accuracies."""

TOO_FEW = "too few images to tell"


class Answer(str):
    """A sentence that the short report has with the result. Any sentence that is not marked is a worry there."""


class Detail(str):
    """A sentence that the short report leaves out, or says in another way."""


def has_interval(gain: Gain | Difference) -> bool:
    """Whether its interval says anything: it excludes zero, or is narrower than the scale."""
    return gain.margin is not None and gain.margin < max(_WIDEST, abs(gain.gain))


def is_level(mean: Difference) -> bool:
    """Whether the two models are known to be about equally accurate."""
    return mean.margin is not None and abs(mean.gain) + mean.margin <= _LEVEL


def points(gain: Gain | Difference) -> str:
    """A gain with its interval in percentage points, e.g. `+2.1 ± 1.5`, or `+2.1, unclear` if that says nothing."""
    change = f"{100 * gain.gain:+z.1f}"
    if gain.margin is None:
        return change
    return f"{change} ± {100 * gain.margin:.1f}" if has_interval(gain) else f"{change}, unclear"


def failures(report: Report) -> Iterator[str]:
    """Where the model is of no use."""
    yield from _decline(report)
    if report.ranking is None:
        yield from _commonest_class(report)
        yield from weak_classes.of_joint_model(report)
    yield from weak_classes.of_personal_models(report)
    yield from _hidden_by_personal_models(report)


def _decline(report: Report) -> Iterator[str]:
    if report.decline is None:
        return
    if report.trust and report.trust.contradictions:
        cure = "correct the labels first"
    elif report.privacy:
        cure = "the noise of privacy may be too strong, so add images or raise privacy.epsilon"
    elif report.objective == "captions":
        cure = "check the captions; if the method is not cca, lower its lr or use cca"
    else:
        cure = "check the labels; if the method is not logistic, lower its lr or use logistic"
    yield f"training made the model worse ({report.decline}): {cure}"
    yield Answer(f"the model is clearly worse than its start, so commands take it only as {report.model_name}")


def _from_to(report: Report, before: float, after: float) -> str:
    return f"{measure_of(report)} {percent(before, unit='')} to {percent(after)}".removeprefix("accuracy ")


def _hidden_by_personal_models(report: Report) -> Iterator[str]:
    """A personal model falls back on the owner's own, so it scores well even where the joint model is of no use."""
    joint = next((topic.joint.owners for topic in topics(report) if topic.personal), {})
    if far := [name for name in _with_sign(joint, -1) if joint[name].gain <= -_FAR]:
        yield f"the joint model is far worse than the owners' own at {listed(far, MOST_NAMED)}"
        if report.scored_with == "joint":
            yield Detail(for_caller("predict and export use the joint model unless you pass " + Flag("owner")))


def joining(report: Report) -> Iterator[str]:
    """The clear answers with the owners that differ from them, one sentence for all unclear ones, and the unasked."""
    benefit, owners = report.benefit, len(report.accuracy.final)
    if benefit is None:
        if report.not_compared:
            three = "three " if len(topics(report)) == 3 else ""
            yield Detail(f"none of the {three}questions was asked: {report.not_compared}")
        return
    if benefit.own_images is None or len(benefit.counting_images) == len(benefit.clients):
        yield "these intervals count images, not patients"
    elif benefit.counting_images:
        old = listed(benefit.counting_images, MOST_NAMED)
        yield f"the intervals count images, not patients, at {old}"
    subject = f"{benefit.baseline} (no federation)" if benefit.baseline else "joining"
    for topic in topics(report):
        yield from _answer(topic.joint, subject, topic.words, owners)
        if topic.key != "other_owners":
            yield from _exceptions(topic.joint, subject, topic.words)
        if not (benefit.baseline or report.retrieval):
            yield from _advice(topic, benefit.own_images, is_private=report.privacy is not None)
        if topic.personal:
            yield from _answer(topic.personal, "personal models", topic.words, owners, whose="personal models: ")
            yield from _exceptions(topic.personal, "personal models", topic.words)
    yield from _open_questions(topics(report), owners)


def _answer(question: Question, subject: str, words: str, owners: int, whose: str = "") -> Iterator[str]:
    mean = question.mean
    if mean is None or _is_unclear(mean):
        return
    if mean.margin is None:
        said = "no interval for the joint model"
    elif mean.sign:
        said = f"{subject} {'helped' if mean.sign > 0 else 'hurt'}"
    else:
        said = f"{whose}next to no difference"
    yield Detail(f"{said} {words} ({scope_of(question, mean, owners)})")


def _is_unclear(mean: Difference) -> bool:
    return mean.margin is not None and not mean.sign and not is_level(mean)


def _open_questions(asked: Sequence[Topic], owners: int) -> Iterator[str]:
    questions = [(topic.words, topic.joint) for topic in asked]
    questions += [(f"for personal models {topic.words}", topic.personal) for topic in asked if topic.personal]
    unclear = [f"{words} ({scope_of(q, q.mean, owners)})" for words, q in questions if q.mean and _is_unclear(q.mean)]
    if unclear:
        yield Detail(f"{TOO_FEW} {', or '.join(unclear)}")
    yield from (Detail(f"not asked {words}: {q.not_asked}") for words, q in questions if q.mean is None)


def scope_of(question: Question, mean: Difference, owners: int) -> str:
    """The gain, and what it covers if that is a sample."""
    parts, asked = [points(mean)], len(question.owners)
    parts += [f"{asked:,} of {owners:,} owners"] if asked < owners else []
    parts += [f"{question.models:,} of their models"] if 0 < question.models < asked - 1 else []
    return ", ".join(parts)


def _exceptions(question: Question, subject: str, words: str) -> Iterator[str]:
    """The owners that clearly lose, and those that clearly gain unless the mean does."""
    if question.mean is None or len(question.owners) < 2:
        return
    if losers := _with_sign(question.owners, -1):
        yield f"{subject} hurt {words} at {listed(losers, MOST_NAMED)}"
    if question.mean.sign < 1 and (winners := _with_sign(question.owners, 1)):
        yield Detail(f"{subject} helped {words} at {listed(winners, MOST_NAMED)}")


def _advice(topic: Topic, own_images: Question | None, *, is_private: bool) -> Iterator[str]:
    """What to try if the joint model is worse than the owners' own."""
    mean = topic.joint.mean
    if mean is None:
        return
    if topic.key == "own_images" and any(d.sign < 0 and d.gain <= -_FAR for d in (mean, *topic.joint.owners.values())):
        noise = "the noise of privacy may be too strong, " if is_private else ""
        yield f"some owners do far better alone: {noise}their mixes of classes may differ, or their labels disagree"
    if topic.key == "equal_classes" and mean.sign < 0 and own_images and own_images.mean and own_images.mean.sign >= 0:
        yield "if rare classes matter, try method logistic with class_weight: balanced"


def against_earlier(report: Report) -> Iterator[str]:
    """With `start_from`: the result against the model that the run started from."""
    change = earlier(report)
    if change is None:
        return
    if change.mean is None:
        yield Answer(f"not compared with the earlier model: {change.not_asked}")
        yield from _other_classes(report)
        return
    undecided = "next to no difference" if is_level(change.mean) else "no clear difference"
    said = {1: "better", -1: "worse", 0: undecided}[change.mean.sign]
    scores = _from_to(report, change.mean.before, change.mean.after)
    scope = scope_of(change, change.mean, len(report.accuracy.final))
    limit = ", on the classes that both know" if report.change and report.change.added else ""
    yield Answer(f"against the earlier model{limit}: {said}, {scores} ({scope})")
    yield from _other_classes(report)
    if len(change.owners) > 1 and (losers := _with_sign(change.owners, -1)):
        yield f"worse than the earlier model at {listed(losers, MOST_NAMED)}"
    if report.ranking is None and report.objective != "captions":
        yield from _changed_classes(change, weak_classes.too_rare(report))


def _other_classes(report: Report) -> Iterator[str]:
    """What was carried over, and how well the model finds its new classes."""
    change = report.change or ClassChanges()
    yield from map(Answer, change.sentences())
    recalls = {c.name: f" (recall {percent(c.recall)})" for c in report.classes if c.images and c.recall is not None}
    if added := [name + recalls.get(name, "") for name in change.added]:
        yield Answer(f"new in this model: {listed(added, MOST_NAMED)}")


def _changed_classes(change: Change, too_rare: set[str]) -> Iterator[str]:
    def with_recalls(names: list[str]) -> str:
        recalls = ((name, change.classes[name]) for name in names)
        return listed([f"{name} ({100 * d.before:.0f} to {100 * d.after:.0f} %)" for name, d in recalls])

    if not change.classes:
        yield Detail("no class was compared with the earlier model: that needs scores per class")
    if worse := _with_sign(change.classes, -1):
        yield f"{counted(len(worse), 'class')} got worse: {with_recalls(worse)}"
    unclear = (name for name in _with_sign(change.classes, 0) if name not in too_rare)
    if lower := [name for name in unclear if change.classes[name].gain <= -_FAR]:
        yield f"much lower, but that may be chance: {with_recalls(lower)}"
    if change.untested:
        classes = counted(len(change.untested), "class")
        yield f"{classes} had no test image, and could not be compared: {listed(change.untested)}"


def _with_sign(differences: Mapping[str, Difference], sign: int) -> list[str]:
    """The names with this sign, the largest differences first."""
    return sorted((name for name, d in differences.items() if d.sign == sign), key=lambda n: -abs(differences[n].gain))


def _commonest_class(report: Report) -> Iterator[str]:
    """Over all test images, or else for single owners."""
    images, benefit = sum(c.images for c in report.classes), report.benefit
    if images and report.confusion and not (benefit and benefit.balanced):
        commonest = max(report.classes, key=lambda c: c.images)
        right = sum(count for true, predicted, count in report.confusion if true == predicted)
        units = report.headline.units or images
        if right <= commonest.images and _can_be_beaten(commonest.images / images, units):
            share = percent(commonest.images / images)
            models = "the joint model is" if report.scored_with == "joint" else "the owners' models are"
            yield f"{models} no better than always naming the commonest class, {commonest.name} ({share})"
            return
    gains = benefit.clients if benefit else {}
    beaten = {name: g.commonest for name, g in gains.items() if g.commonest and g.federation <= g.commonest}
    units_of = report.overall.units_of if report.overall else lambda _: inf
    if owners := [name for name, share in beaten.items() if _can_be_beaten(share, units_of(name))]:
        yield f"no better than always naming the owner's commonest class: {listed(owners, MOST_NAMED)}"


def _can_be_beaten(commonest: float, units: float) -> bool:
    """Whether a test has enough independent images, also of the other classes, to show that a model is better."""
    return commonest < 1 and units >= FEWEST_OF_OWNER and round((1 - commonest) * units, 3) >= FEWEST_OF_CLASS
