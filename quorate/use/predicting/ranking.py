"""Turns an answer into what users see: the likeliest classes by name, the labels and the flags."""

from quorate.learning.inference.classifier import Answer, Classifier
from quorate.schemas._prediction import Prediction, RankedClass


def has_labels(model: Classifier) -> bool:
    """Whether the model's answer is a set of classes, each above its threshold."""
    return model.facts.objective == "multi_label" or bool(model.facts.thresholds)


def ranked(model: Classifier, answer: Answer, top: int) -> Prediction:
    """The `top` likeliest classes, and all further ones that are above their thresholds."""
    probabilities = answer.probabilities.tolist()
    labels = set(model.labels(probabilities))
    pairs = sorted(zip(model.facts.classes, probabilities, strict=True), key=lambda pair: -pair[1])
    shown = pairs[:top] + [(name, p) for name, p in pairs[top:] if name in labels]
    return Prediction(
        top=tuple(RankedClass(name=name, probability=p) for name, p in shown),
        labels=tuple(name for name, _ in shown if name in labels) if has_labels(model) else None,
        unfamiliar=answer.unfamiliar,
        unsure=answer.unsure,
    )
