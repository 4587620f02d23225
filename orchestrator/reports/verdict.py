"""Says in plain sentences whether joining has helped, and where the model fails."""

from collections.abc import Iterator

from quorate.orchestrator.formatting import counted, listed, percent
from quorate.schemas.benefit import Benefit, Gain
from quorate.schemas.report import Report

MOST_NAMED = 4


def verdicts(report: Report) -> Iterator[str]:
    """What is wrong with the model, and last the comparison with each owner alone."""
    yield from _commonest_class(report)
    benefit = report.benefit
    model = "the joint model" if benefit and benefit.mean.personal is not None else "the model"
    if missed := [c.name for c in report.classes if c.images and not c.recall]:
        yield f"{model} never finds {counted(len(missed), 'class')}: {listed(missed, MOST_NAMED)}"
    if benefit and (missed := list(benefit.never_found)):
        yield f"personal models never find {counted(len(missed), 'class')}: {listed(missed, MOST_NAMED)}"
    if benefit:
        yield from _joining(benefit, len(report.accuracy.final))


def points(gain: Gain) -> str:
    """A gain with its 95 % interval in percentage points, e.g. `+2.1 ± 1.5`."""
    return f"{100 * gain.gain:+z.1f} ± {100 * gain.margin:.1f}"


def _joining(benefit: Benefit, owners: int) -> Iterator[str]:
    mean, compared = benefit.mean, len(benefit.clients)
    losers = [name for name, g in benefit.clients.items() if g.gain < -g.margin]
    if losers and compared > 1 and not benefit.baseline:
        yield f"clearly better off alone: {listed(losers, MOST_NAMED)}"
    verdict = "did not help" if mean.gain <= 0 else "helped" if mean.gain > mean.margin else "brought no clear gain"
    scope = ["balanced accuracy"] if benefit.balanced else []
    scope += [f"{compared:,} of {owners:,} owners"] if compared < owners else []
    note = f" ({', '.join(scope)})" if scope else ""
    head = "no federation" if benefit.baseline else f"joining {verdict}"
    yield (
        f"{head}{note}: zero-shot {percent(mean.zero_shot, unit='')}, alone {percent(mean.alone, unit='')}, "
        f"{benefit.baseline or 'federation'} {percent(mean.federation)} ({points(mean)})"
    )


def _commonest_class(report: Report) -> Iterator[str]:
    """Over all test images, or else for single owners. Nothing can beat it where there is only one class."""
    images, benefit = sum(c.images for c in report.classes), report.benefit
    if images and report.confusion and not (benefit and benefit.balanced):
        commonest = max(report.classes, key=lambda c: c.images)
        right = sum(count for true, predicted, count in report.confusion if true == predicted)
        if right <= commonest.images < images:
            share = percent(commonest.images / images)
            yield f"the joint model is no better than always naming the commonest class, {commonest.name} ({share})"
            return
    gains = benefit.clients if benefit else {}
    if owners := [name for name, g in gains.items() if g.commonest is not None and g.federation <= g.commonest < 1]:
        yield f"no better than always naming the owner's commonest class: {listed(owners, MOST_NAMED)}"
