"""Compares an adapted model with the original one and with the labels alone, by cross-validation over groups."""

from collections import Counter
from collections.abc import Iterator

import torch

from quorate.orchestrator.formatting import counted, percent
from quorate.schemas._paired import Difference, difference, quantile
from quorate.schemas.adaptation import Adaptation, AdaptationCheck
from quorate.workers.execution._pairing import paired
from quorate.workers.linear import few_labels
from quorate.workers.linear.few_labels import Labels
from quorate.workers.linear.own_model import image_weights

FEWEST_UNITS, FEWEST_PER_CLASS = 10, 2
"""Groups or single images that a comparison needs: in all, and of each class that has any."""

TOO_FEW = (
    f"There are too few images to compare the models. That needs {FEWEST_UNITS} independent ones that are new to the "
    f"original model, with {FEWEST_PER_CLASS} of each of two or more classes."
)


def checked(labels: Labels, is_seen: torch.Tensor) -> tuple[AdaptationCheck | None, float]:
    """The comparison, or None for too few images; and the temperature that the left-out images call for.

    is_seen: the images that the original model has learned from. They help to fit, but are not scored.
    """
    is_scored = ~is_seen & _has_enough_of_class(labels)
    scored = labels.take(is_scored)
    if len(set(scored.units.tolist())) < FEWEST_UNITS or len(set(scored.y.tolist())) < 2:
        return None, 1.0
    adapted, alone = few_labels.left_out_by_trust(labels, [few_labels.TRUST, 0.0])[:, is_scored]
    check = AdaptationCheck(
        images=len(scored.y), given=_gain(scored.logits, adapted, scored), alone=_gain(alone, adapted, scored)
    )
    return check, few_labels.temperature(adapted, scored)


def _has_enough_of_class(labels: Labels) -> torch.Tensor:
    """For each image, whether another group has its class. If none has, no fit without the image can learn it."""
    classes = labels.y.tolist()
    groups = Counter(label for label, _ in set(zip(classes, labels.units.tolist(), strict=True)))
    return torch.tensor([groups[label] >= FEWEST_PER_CLASS for label in classes])


def _gain(before: torch.Tensor, after: torch.Tensor, scored: Labels) -> Difference:
    first, second = (logits.argmax(dim=1) == scored.y for logits in (before, after))
    pair = paired(first, second, scored.units, image_weights(scored.y, balanced=True))
    return difference([pair], quantile(0.05, intervals=1))


def rows(check: AdaptationCheck) -> list[tuple[str, str]]:
    """Each model with its balanced accuracy."""
    scores = {"the original model": check.given.before, "your labels alone": check.alone.before}
    return [(name, percent(value)) for name, value in (scores | {"the adapted model": check.given.after}).items()]


def title(check: AdaptationCheck) -> str:
    """What the rows are."""
    return f"Balanced accuracy on {counted(check.images, 'image')}, each left out of the fit that scores it:"


def verdict(step: Adaptation) -> Iterator[str]:
    """What the comparison shows, in sentences."""
    if step.check is None:
        yield TOO_FEW
        return
    for name, gain in (("the original model", step.check.given), ("your labels alone", step.check.alone)):
        if gain.sign:
            yield f"The adapted model is {'better' if gain.sign > 0 else 'worse'} than {name}."
        else:
            yield f"The difference between the adapted model and {name} may be chance."
    if step.unlabelled:
        yield "The classes without images are not part of this comparison."
