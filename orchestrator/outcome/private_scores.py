"""Says how good a private model is, and whether it has lost a class."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome._sentences import MOST_NAMED, Detail
from quorate.orchestrator.outcome.weak_classes import is_weak
from quorate.schemas.advice import Command, advise
from quorate.schemas.report import Report
from quorate.schemas.scores.headline import bounds
from quorate.schemas.scores.noisy import NoisyScores, NoisyShare

MEANING = (
    "The sites sent noisy counts of right and wrong answers on their test images, within the run's epsilon. The 95 % "
    "intervals cover that noise and the choice of the images. With privacy per group, each group counts once. A site's "
    "exact scores and its own model are not private, and stay there."
)
UNKNOWN = "unknown"
ASK_SITES = advise("before you use it, ask each site what `{}` shows there", Command("runs"))
BALANCE = "a rare class needs method.params.class_weight: balanced, or more images"
MORE_IMAGES = "the classes were balanced, so only more images can help"


def interval(share: NoisyShare) -> str:
    """Return e.g. `45 to 70 %`, rounded outwards."""
    return f"{bounds(share)} %" if share.is_telling else UNKNOWN


def figure(share: NoisyShare) -> str:
    """Return e.g. `about 58 % (45 to 70 %)`."""
    return f"about {100 * share.value:.0f} % ({interval(share)})" if share.is_telling else UNKNOWN


def sentences(report: Report) -> Iterator[str]:
    """Yield the doubts about a private model."""
    if scores := report.noisy_scores:
        if scores.gain is not None and not report.decline:
            yield _against_zero_shot(scores, scores.gain)
        elif scores.gain is None and not scores.has_learned:
            yield f"the model does not clearly beat guessing: {ASK_SITES}"
        yield from _classes(scores)
        if silent := sorted(report.accuracy.final.keys() - set(scores.sites)):
            yield f"these scores lack the test images of {listed(silent, MOST_NAMED)}"
    elif report.privacy and report.accuracy.mean is not None and report.objective == "single_label":
        yield from _exact_classes(report, has_cure=report.privacy.unit != "client")
    elif report.status == "finished" and _lacks_scores(report):
        yield f"no score says whether the noise has spoilt the model: {ASK_SITES}"


def _lacks_scores(report: Report) -> bool:
    return bool(report.privacy and report.privacy.unit != "client" and report.accuracy.mean is None)


def _against_zero_shot(scores: NoisyScores, difference: float) -> str:
    gain = f"({100 * difference:+z.0f} ± {100 * scores.margin:.0f} points)"
    if scores.margin >= 1 or not scores.accuracy.is_telling:
        return f"the model does not clearly beat zero-shot (the noise hides the difference): {ASK_SITES}"
    if difference > scores.margin:
        return Detail(f"the model beats zero-shot {gain}")
    return f"the model does not clearly beat zero-shot {gain}: {ASK_SITES}"


def _classes(scores: NoisyScores) -> Iterator[str]:
    if lost := scores.lost:
        named = listed([f"{name} ({interval(scores.recall[name])} found)" for name in lost], MOST_NAMED)
        cure = MORE_IMAGES if scores.is_balanced else BALANCE
        yield f"the model has largely or wholly lost {counted(len(lost), 'class')}: {named}; {cure}"
    if unclear := [name for name in scores.unproven if name not in lost]:
        yield f"the model may have lost {listed(unclear, MOST_NAMED)}: there are too few test images to tell"
    if scores.is_balanced and (unseen := [name for name, own in scores.recall.items() if not own.is_telling]):
        yield (
            f"the balanced accuracy is partly chance, because the noise hides the test images of "
            f"{listed(unseen, MOST_NAMED)} (if no site has any, remove the name from the classes)"
        )
    if scores.without_classes:
        yield f"no class was checked at {listed(scores.without_classes, MOST_NAMED)}, whose policy forbids that"


def _exact_classes(report: Report, *, has_cure: bool) -> Iterator[str]:
    if not report.classes:
        yield "the noise can wipe out a rare class, and this run has checked none (set evaluate.per_class: true)"
    weak = [f"{c.name} ({percent(c.recall)} found)" for c in report.classes if is_weak(c)]
    cure = MORE_IMAGES if report.headline.is_balanced else BALANCE
    if weak:
        yield f"the noise may have wiped out {listed(weak, MOST_NAMED)}" + (f"; {cure}" if has_cure else "")
    if untested := [c.name for c in report.classes if not c.images]:
        yield f"the noise can wipe out a rare class, and no test image checks {listed(untested, MOST_NAMED)}"
