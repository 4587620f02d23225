"""Estimates the mean feature of each class from a linear head and the moments Z^T Z, without any image.

A class lies where its logit is high. The covariance of the features says what else changes on the way there.
"""

import torch
from torch.nn import functional

from quorate.learning.linear.admm import Parts
from quorate.learning.methods._moments import mean_and_covariance

SEPARATION = 5.0
"""How far the logit of a class is above that of other images, in standard deviations within a class."""

MARGIN = 6.0
"""How far a head's logit for the mean of a class is above its other logits."""

SHRINKAGE = 0.5
"""The share of the covariance of other images that is replaced with the identity."""

TINY = 1e-30


def from_own_images(head: torch.Tensor, gram: torch.Tensor, counts: torch.Tensor) -> torch.Tensor:
    """The means (K, D), from a head (K, D + 1) and the sums of the images that it was trained on.

    Each is the regression of the feature on the logit of the class, taken at the typical logit of that class.
    """
    (mean, covariance), shares = mean_and_covariance(gram), (counts / counts.sum())[:, None]
    weight = head[:, :-1].double() - head[counts > 0, :-1].double().mean(dim=0)
    directions = weight @ covariance
    deviations = (directions * weight).sum(dim=1, keepdim=True).clamp(min=TINY).sqrt()
    distances = SEPARATION * (1 - shares) / (1 + shares * (1 - shares) * SEPARATION**2).sqrt()
    return mean + distances * directions / deviations


def from_other_images(heads: list[Parts], grams: Parts) -> torch.Tensor:
    """The means (K, sum of the widths), from heads and the sums of images of other classes. This is much rougher.

    Each is the point near the mean of these images at which all heads are sure of the class.
    heads: for each a matrix (K, D + 1) for the first parts of the feature. The logits are the mean over the parts.
    """
    means, covariances = zip(*map(mean_and_covariance, grams), strict=True)
    mean, classes = torch.cat(means), len(heads[0][0])
    joined = torch.cat([_joined(parts, len(mean)) for parts in heads])
    weight, logits = joined[:, :-1], joined[:, :-1] @ mean + joined[:, -1]
    of_parts = torch.split(weight, [len(part) for part in means], dim=1)
    along = torch.cat([part @ covariance for part, covariance in zip(of_parts, covariances, strict=True)], dim=1)
    along, plain = (d / (d * weight).sum().clamp(min=TINY) for d in (along, weight))
    directions = (1 - SHRINKAGE) * along + SHRINKAGE * plain
    wanted = MARGIN * (torch.eye(classes, dtype=mean.dtype) - 1 / classes).repeat(1, len(heads))
    found: torch.Tensor = mean + (wanted - logits) @ torch.linalg.pinv(directions @ weight.T, rtol=1e-4) @ directions
    return found


def _joined(parts: Parts, width: int) -> torch.Tensor:
    """One matrix (K, width + 1) whose logits have the mean 0."""
    weight = torch.cat([part[:, :-1] for part in parts], dim=1)
    bias = torch.stack([part[:, -1:] for part in parts]).sum(dim=0)
    head = torch.cat([functional.pad(weight, (0, width - weight.shape[1])), bias], dim=1) / len(parts)
    return head - head.mean(dim=0)
