"""Compares an adapted model with the original one and with the labels alone, by cross-validation over groups.

Images that the original model has learned from are known only if the record of its run is on this machine. For the
model for visitors, that needs `--variant visitors` in place of the folder `visitors/`.
"""

from collections import Counter
from collections.abc import Iterator, Sequence

import torch

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.learning.linear import few_labels
from quorate.learning.linear.few_labels import Labels
from quorate.learning.linear.own_model import image_weights
from quorate.orchestrator.outcome import reviews
from quorate.schemas.adaptation import Adaptation, AdaptationCheck
from quorate.schemas.scores._paired import Difference, difference, quantile
from quorate.schemas.scores.overall import has_lost
from quorate.use.adapting.shares import in_words
from quorate.workers.scoring._pairing import paired

FEWEST_UNITS, FEWEST_PER_CLASS = 10, 2
"""Groups or single images that a comparison needs: in all, and of each class that has any."""

OTHERS = ("the original model", "your labels alone")

TOO_FEW = (
    f"There are too few images to compare the models. That needs {FEWEST_UNITS} independent ones that are new to the "
    f"original model, with {FEWEST_PER_CLASS} of each of two or more classes."
)


def checked(
    labels: Labels,
    is_seen: torch.Tensor,
    shares: torch.Tensor | None = None,
    *,
    keep: bool = False,
    classes: Sequence[str] = (),
) -> tuple[AdaptationCheck | None, float]:
    """The comparison, or None for too few images; and the temperature that the left-out images call for.

    is_seen: the images that the original model has learned from, or that a model chose. They only help to fit.
    shares: of the classes, as in `few_labels.fit`, for the plain accuracy. keep: whether the fits get them too.
    classes: their names.
    """
    is_scored = can_be_scored(labels, is_seen)
    scored = labels.take(is_scored)
    if len(set(scored.units.tolist())) < FEWEST_UNITS or len(set(scored.y.tolist())) < 2:
        return None, 1.0
    adapted, alone = few_labels.left_out_by_trust(labels, [few_labels.TRUST, 0.0])[:, is_scored]
    if keep and shares is not None:
        temperature = few_labels.cautious_temperature(adapted, scored)
        adapted, alone = (few_labels.with_shares(logits, scored, shares) for logits in (adapted, alone))
    else:
        temperature = few_labels.temperature(adapted, scored)
    weights = image_weights(scored.y, balanced=True)
    given, of_labels = (_gain(other, adapted, scored, weights) for other in (scored.logits, alone))
    plain_given, plain_alone = (
        None if shares is None else _gain(other, adapted, scored, weights * shares[scored.y])
        for other in (scored.logits, alone)
    )
    check = AdaptationCheck(
        images=len(scored.y),
        given=given,
        alone=of_labels,
        plain_given=plain_given,
        plain_alone=plain_alone,
        never_named=_never_named(adapted, scored, classes) if keep else (),
        lost=tuple(name for place, name in enumerate(classes) if _is_lost(place, adapted, scored)),
    )
    return check, temperature


def _is_lost(label: int, logits: torch.Tensor, scored: Labels) -> bool:
    has = scored.y == label
    found, before = (int((own[has].argmax(dim=1) == label).sum()) for own in (logits, scored.logits))
    return before > 0 and has_lost(found, before, len(set(scored.units[has].tolist())) / int(has.sum()))


def _never_named(logits: torch.Tensor, scored: Labels, classes: Sequence[str]) -> tuple[str, ...]:
    unnamed = set(scored.y.tolist()) - set(logits.argmax(dim=1).tolist())
    return tuple(name for place, name in enumerate(classes) if place in unnamed)


def can_be_scored(labels: Labels, is_seen: torch.Tensor) -> torch.Tensor:
    """For each image, whether the comparison scores it. Another group must have its class, or no fit can learn it."""
    classes = labels.y.tolist()
    groups = Counter(label for label, _ in set(zip(classes, labels.units.tolist(), strict=True)))
    return ~is_seen & torch.tensor([groups[label] >= FEWEST_PER_CLASS for label in classes])


def _gain(before: torch.Tensor, after: torch.Tensor, scored: Labels, weights: torch.Tensor) -> Difference:
    first, second = (logits.argmax(dim=1) == scored.y for logits in (before, after))
    pair = paired(first, second, scored.units, weights)
    return difference([pair], quantile(0.05, intervals=1))


def _measures(check: AdaptationCheck) -> dict[str, tuple[Difference, Difference]]:
    """For each measure, the comparison with the original model and that with the labels alone."""
    measures = {"balanced accuracy": (check.given, check.alone)}
    if check.plain_given and check.plain_alone:
        measures["plain accuracy"] = (check.plain_given, check.plain_alone)
    return measures


def heading(check: AdaptationCheck) -> tuple[str, ...]:
    """The names of the scores in a row."""
    return tuple(_measures(check))


def rows(check: AdaptationCheck) -> list[tuple[str, ...]]:
    """Each model with its scores."""
    columns = [map(percent, (given.before, alone.before, given.after)) for given, alone in _measures(check).values()]
    return list(zip((*OTHERS, "the adapted model"), *columns, strict=True))


def title(check: AdaptationCheck) -> str:
    """What the rows are."""
    scores = "Accuracy" if check.plain_given else "Balanced accuracy"
    return f"{scores} on {counted(check.images, 'image')}, each left out of the fit that scores it:"


def verdict(step: Adaptation) -> Iterator[str]:
    """What the comparison shows, in sentences."""
    if step.check is None:
        yield TOO_FEW
        return
    measures = _measures(step.check)
    yield from (f"{said[0].upper()}{said[1:]}." for said in reviews.warning(step.check.review, "accuracy"))
    if step.shares:
        yield f"The plain accuracy is for {in_words(step.shares)}."
    for place, other in enumerate(OTHERS):
        findings = {measure: _finding(gains[place], other) for measure, gains in measures.items()}
        if len(set(findings.values())) == 1:
            yield f"{findings['balanced accuracy'].capitalize()}."
        else:
            yield from (f"In {measure}, {finding}." for measure, finding in findings.items())
    if step.check.never_named:
        yield (
            f"On the left-out images, the adapted model never names {listed(step.check.never_named, 5)}. "
            "To find a rare class, adapt again without keeping the shares."
        )
    if lost := [name for name in step.check.lost if name not in step.check.never_named]:
        yield f"The adapted model finds far fewer images of {listed(lost, 5)} than the original one."
    if step.unlabelled:
        yield "The classes without images are not part of this comparison."


def _finding(gain: Difference, other: str) -> str:
    if gain.sign:
        return f"the adapted model is {'better' if gain.sign > 0 else 'worse'} than {other}"
    return f"the difference between the adapted model and {other} may be chance"
