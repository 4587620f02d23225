"""An owner's personal model: a blend of the joint model, the owner's own model and its mix of classes.

It works with the logits of any method. The blend is itself a factor for these logits plus a linear head.

An owner's images favour any blend that never names the classes that the owner lacks. So these classes keep the
probability that the joint model gives them, and the blend only divides the rest.
"""

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.learning.inference._temperature import confidence
from quorate.learning.linear.own_model import Head, OwnModel, brier, indicators, known, merit
from quorate.learning.objectives import log_odds
from quorate.schemas.base import digest

JOINT, OWN, MIX = (0.0, 0.25, 0.5, 1.0, 1.5), (0.0, 0.25, 0.5, 1.0), (0.0, 0.5, 1.0)
"""The weights that are tried for the scores of the two models, and for the log-frequencies of the classes."""

_FEW, _SMALL_SHARE = 10, 1 / 8
"""A class is scarce with fewer images than both _FEW and the owner's average class, or than this share of that."""

_DOUBTS = (0.5, 1.0, 2.0, 4.0, 8.0, 16.0)
"""What may be taken off the joint model's score of a class that the owner lacks. More is better in the owner's own
mix of classes and finds fewer images of that class."""

_MOST_SPOILED = 0.15
"""The share of the validation images, besides one, that the kept classes may cost."""

_NOISY_JOINT, _NOISY_KEPT, _NOISY_DOUBT = 0.5, 0.5, 1.0
"""For a joint model with noise: the weight of its calibrated scores beside the own model's, the share of its
probability that a lacking class keeps, and the doubt. docs/reference/measurements.md has the figures."""


class PersonalModel(nn.Module):
    """The joint model with the tensors of `adapt` or of `few_labels.fit`.

    Without a `weight` its input need not be features.
    """

    factor: torch.Tensor
    bias: torch.Tensor
    weight: torch.Tensor | None
    kept: torch.Tensor | None
    doubt: torch.Tensor
    temperature: torch.Tensor | None

    def __init__(self, joint: nn.Module, tensors: Tensors) -> None:
        super().__init__()
        self.joint = joint
        for name in ("factor", "bias", "weight", "kept", "doubt", "temperature"):
            self.register_buffer(name, tensors.get(name))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """The input of the joint model -> logits (B, K)."""
        return self.blend(self.joint(x), x)

    def blend(self, logits: torch.Tensor, x: torch.Tensor) -> torch.Tensor:
        """The logits of the joint model for x -> those of this one."""
        blended = self._uncalibrated(with_new_classes(logits, len(self.bias)), x)
        return blended if self.temperature is None else blended / self.temperature

    def _uncalibrated(self, logits: torch.Tensor, x: torch.Tensor) -> torch.Tensor:
        blended = self.factor * logits + (self.bias if self.weight is None else Head(self.weight, self.bias)(x))
        if self.kept is None:
            return blended
        if len(self.kept) == len(self.bias):
            return _keep_classes(logits, blended, self.kept, self.doubt)
        odds = _keep_labels(log_odds(logits), log_odds(blended), self.kept, self.doubt)
        return functional.pad(odds, (0, 1))  # the neutral logit


def adapt(
    joint: torch.Tensor, own: OwnModel | None, train: torch.Tensor, val: torch.Tensor, balanced: bool,
    *, grouped_pairs: int = 0,
) -> Tensors:  # fmt: skip
    """The tensors of a PersonalModel.

    All blends are averaged by their merit on the validation images. Both models have seen the training images.

    joint: its scores (N, K) for the validation images. own: None if the joint model does not take features.
    train, val: the labels. balanced: all classes count the same, so the mix of classes is taken out, not put in.
    grouped_pairs: pairs of validation images that are of one group, or copies.
    """
    classes, sign = joint.shape[1], -1 if balanced else 1
    mix = sign * _log_frequencies(train if len(train) else val, classes)
    parts = torch.stack([joint, own.validation if own else joint, mix.expand_as(joint)], dim=2)
    blends = torch.cartesian_prod(*map(torch.tensor, (JOINT, OWN if own else (0.0,), MIX)))
    losses = torch.stack([brier(parts @ blend, val, balanced) for blend in blends])
    average = merit(losses) @ blends
    factor, of_own, of_mix = average
    head = {"bias": of_mix * sign * _log_frequencies(torch.cat([train, val]), classes)}
    if own:
        head = {"bias": head["bias"] + of_own * own.head.bias, "weight": of_own * own.head.weight}
    keeping = _keeping(joint, parts @ average, train, val, balanced)
    calibrated = _calibrated(joint, parts @ average, keeping, val, grouped_pairs)
    return _with_neutral(head, val) | {"factor": factor.reshape(1).clone()} | keeping | calibrated


def adapt_noisy(
    joint: torch.Tensor, own: OwnModel, train: torch.Tensor, val: torch.Tensor, *, grouped_pairs: int = 0
) -> Tensors:
    """As `adapt`, for a joint model that was trained with noise, and on the validation images too.

    These would trust it too much, so the blend is fixed. They only set the temperatures.
    """
    temperature = _calibrated(joint, joint, {}, val, grouped_pairs).get("temperature", torch.ones(1))
    factor = _NOISY_JOINT / temperature
    head = {"weight": own.head.weight, "bias": own.head.bias}
    kept = _NOISY_KEPT * _scarcity(indicators(torch.cat([train, val]), joint.shape[1]).sum(dim=0))
    keeping = {"kept": kept, "doubt": torch.tensor([_NOISY_DOUBT])} if kept.any() else {}
    calibrated = _calibrated(joint, factor * joint + own.validation, keeping, val, grouped_pairs)
    return _with_neutral(head, val) | {"factor": factor} | keeping | calibrated


def with_temperature(
    tensors: Tensors, joint: torch.Tensor, x: torch.Tensor, y: torch.Tensor, grouped_pairs: int
) -> Tensors:
    """Return the tensors of an uncalibrated PersonalModel with a temperature for these images, if they have one class.

    That changes no answer, so they may be test images. joint: the joint model's logits for x.
    """
    blended = PersonalModel(nn.Identity(), tensors).blend(joint, x)
    return tensors | _calibrated(joint, blended, {}, y, grouped_pairs)


def with_new_classes(logits: torch.Tensor, classes: int) -> torch.Tensor:
    """Logits (B, K) -> (B, classes). A class that the joint model lacks gets the mean of the others."""
    if classes == logits.shape[1]:
        return logits
    return torch.cat([logits, logits.mean(dim=1, keepdim=True).expand(-1, classes - logits.shape[1])], dim=1)


def folder_name(client: str, version: int) -> str:
    """Where a site keeps a personal model: apart from the client's private state, whose older files are deleted."""
    return f"personal-v{version}-{digest(client.encode())[:16]}"  # as short as a name must be


def fits(tensors: Tensors, classes: int, dim: int | None) -> bool:
    """Whether these are the tensors of a PersonalModel. dim: of the features; None for a model that takes images."""
    shapes = {"factor": (1,), "bias": (classes,)} | ({"weight": (classes, dim)} if dim else {})
    counts = (classes, classes - 1)  # several labels have a neutral logit, which is no class
    with_kept = [{**shapes, "kept": (count,), "doubt": (1,)} for count in counts]
    found = {name: tuple(t.shape) for name, t in tensors.items()}
    return found.pop("temperature", (1,)) == (1,) and found in (shapes, *with_kept)


def _with_neutral(head: Tensors, y: torch.Tensor) -> Tensors:
    """With several labels, the head has a row of zeros for the neutral logit."""
    return {name: torch.cat([t, torch.zeros_like(t[:1])]) for name, t in head.items()} if y.dim() > 1 else head


def _calibrated(
    joint: torch.Tensor, blended: torch.Tensor, keeping: Tensors, val: torch.Tensor, grouped_pairs: int
) -> Tensors:
    """The temperature, if images have one class. joint, blended: scores (N, K) of models that have not seen `val`."""
    if val.dim() > 1 or not len(val):
        return {}
    logits = _keep_classes(joint, blended, keeping["kept"], keeping["doubt"]) if keeping else blended
    return {"temperature": torch.tensor([confidence(logits, val, grouped_pairs).temperature()])}


def _keeping(
    joint: torch.Tensor, blended: torch.Tensor, train: torch.Tensor, val: torch.Tensor, balanced: bool
) -> Tensors:
    """The tensors that keep scarce classes, with the least doubt that the validation images allow.

    There are none if the owner has enough of each class, or if the joint model sees a scarce one everywhere.
    joint, blended: scores (N, K) for the validation images.
    """
    kept = _scarcity(indicators(torch.cat([train, val]), joint.shape[1]).sum(dim=0))
    if not kept.any():
        return {}
    keep = _keep_classes if val.dim() == 1 else _keep_labels
    allowed = _mistakes(blended, val) + 1 + _MOST_SPOILED * len(val)
    for doubt in torch.tensor((0.0, *_DOUBTS) if balanced else _DOUBTS):
        if _mistakes(keep(joint, blended, kept, doubt), val) <= allowed:
            return {"kept": kept, "doubt": doubt.reshape(1).clone()}
    return {}


def _scarcity(counts: torch.Tensor) -> torch.Tensor:
    """From 1 for a class without images to 0 for one with enough."""
    average = max(1.0, float(counts.sum() / counts.count_nonzero().clamp(min=1)))
    return (1 - counts / max(_SMALL_SHARE * average, min(average, _FEW))).clamp(min=0)


def _keep_classes(joint: torch.Tensor, blended: torch.Tensor, kept: torch.Tensor, doubt: torch.Tensor) -> torch.Tensor:
    """Logits (B, K) with which each class has the share `kept` of its joint probability. The blend divides the rest."""
    probabilities = (joint - doubt * kept).softmax(dim=1)
    rest = ((1 - kept) * probabilities).sum(dim=1, keepdim=True)
    return _log(kept * probabilities + rest * blended.softmax(dim=1))


def _keep_labels(joint: torch.Tensor, blended: torch.Tensor, kept: torch.Tensor, doubt: torch.Tensor) -> torch.Tensor:
    """As `_keep_classes`, for the log-odds of several labels, each by itself."""
    joint = joint - doubt * kept
    has, lacks = (kept * (sign * joint).sigmoid() + (1 - kept) * (sign * blended).sigmoid() for sign in (1, -1))
    return _log(has) - _log(lacks)


def _log(probabilities: torch.Tensor) -> torch.Tensor:
    return probabilities.clamp(min=1e-30).log()


def _mistakes(scores: torch.Tensor, y: torch.Tensor) -> float:
    """Wrong classes, or wrong decisions on single labels that are known."""
    if y.dim() == 1:
        return float((scores.argmax(dim=1) != y).sum())
    return float((((scores > 0) != y) * known(y)).sum())


def _log_frequencies(y: torch.Tensor, classes: int) -> torch.Tensor:
    """With half an image more in each class. With several labels they are log-odds."""
    shares = (indicators(y, classes).sum(dim=0) + 0.5) / (known(y).sum(dim=0) + 1)
    return shares.log() if y.dim() == 1 else shares.logit()
