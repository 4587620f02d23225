"""Gaussian discriminant analysis beside zero-shot, in closed form: clients send moments once."""

import torch
from pydantic import PositiveFloat
from torch import nn
from torch.nn import functional

from quorate.learning.methods._moments import SumOfMoments, mean_and_covariance, trust
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen
from quorate.schemas.method_profile import MethodProfile

STRENGTH = 0.5
"""The weight of the log-odds that still lets zero-shot find classes without images."""


class WithLogOdds(nn.Module):
    """The logits of zero-shot + W f / |f| + b, where W and b start as 0."""

    def __init__(self, texts: torch.Tensor, scale: float) -> None:
        super().__init__()
        self.weight, self.bias = nn.Parameter(torch.zeros_like(texts)), nn.Parameter(torch.zeros(len(texts)))
        self.readout = Cosine(texts, scale)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        return self.readout(x) + functional.linear(functional.normalize(x, dim=1), self.weight, self.bias)


class Gda(SumOfMoments):
    """Adds the log-odds of Gaussian classes to those of zero-shot, as if all images were in one place.

    The features of a class k, of length 1, count as Gaussian with a mean m_k of their own and a covariance S that all
    classes share. So the log-odds of class k against an average image m are linear in a feature f: (f - m) S^-1 d -
    d S^-1 d / 2 for d = m_k - m. The server computes m, m_k and S from the sums that `ridge` uses too. The model adds
    `strength` times the log-odds to the logits of zero-shot.
    """

    when = (
        "Owners have from one to a few hundred images per class, and the result must not depend on chance or timing. "
        "It needs one round and no learning rate. Try `quorate run starter --set method=gda`."
    )
    costs = (
        "Owners: one pass over their features. The orchestrator: one sum of moments, and one linear system per "
        "version, whose time grows with the cube of the length of a feature."
    )
    sends = (
        "Up: for features of length D about D^2 / 2 moments, as two float32 each. They must arrive exactly, so only "
        "the codec `raw` works. The moments of few images reveal much about them. Down: the head."
    )
    paper = (
        "Wang et al., A Hard-to-Beat Baseline for Training-free CLIP-based Adaptation, arXiv 2402.04087: all images in "
        "one place; the sum over owners is Quorate's"
    )
    deviations = (
        "the weight of zero-shot follows from the moments; the paper searches for a strength on validation images",
        "features are centred, and the covariance is shrunk by the spread of all images divided by their number",
        "a class without images gets the same log-odds for every image: those to expect if its mean is drawn like the "
        "other classes' means; the paper makes up features from similar classes",
    )
    profile = MethodProfile(is_one_shot=True, model_params=())

    class Params(Frozen):
        """strength: the weight of the log-odds beside zero-shot. Null lets the moments weigh both.

        Zero-shot then counts as far as it tells the mean features of the classes apart.
        """

        strength: PositiveFloat | None = None

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.strength = params.strength or STRENGTH

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """Zero-shot with log-odds of 0."""
        return WithLogOdds(setting.texts, setting.scale)

    def head(self, gram: torch.Tensor, products: torch.Tensor, start: torch.Tensor) -> torch.Tensor:
        """The log-odds, by their strength."""
        return self.strength * log_odds(gram, products)

    def automatic_head(self, gram: torch.Tensor, products: torch.Tensor, prior: torch.Tensor) -> torch.Tensor:
        """The log-odds, minus the share of zero-shot that is not trusted. If all classes have images, Bayes' rule."""
        head, images = log_odds(gram, products), products[-1]
        if (images > 0).all():
            head[:, -1] += images.log()
        else:
            head *= STRENGTH
        return head - (1 - trust(products, prior)) * prior


def log_odds(gram: torch.Tensor, products: torch.Tensor) -> torch.Tensor:
    """The log-odds of the classes as a linear head (K, D + 1), from Z^T Z and Z^T Y, whose last row counts images.

    Negative eigenvalues can only come from rounding or invented moments, and count as zero.
    """
    count, images = gram[-1, -1], products[-1]
    centre, whole = mean_and_covariance(gram)
    present = images > 0
    away = torch.where(present[:, None], products[:-1].T / images.clamp(min=1)[:, None] - centre, 0.0)
    between = (away.T * images) @ away / count
    values, vectors = torch.linalg.eigh(whole - between)
    least = (whole.trace() / count).clamp(min=torch.finfo(torch.float32).tiny)
    whitening = vectors / (values.clamp(min=0) + least).sqrt()
    weights = away @ whitening @ whitening.T
    bias = -(away * weights).sum(dim=1) / 2 - weights @ centre
    spread = torch.linalg.eigvalsh(whitening.T @ between @ whitening).clamp(min=0)
    unseen = (spread - spread.log1p()).sum() / 2
    return torch.cat([weights, torch.where(present, bias, unseen)[:, None]], dim=1)
