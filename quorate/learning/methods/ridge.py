"""Ridge regression in closed form: clients send moments once, and the server solves for the head."""

import torch
from pydantic import PositiveFloat

from quorate.learning.methods._moments import SumOfMoments, trust
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen
from quorate.schemas.method_profile import MethodProfile

PENALTY, LEAST_PENALTY = 0.5, 1e-3
"""The automatic penalty as a share of the features' total variance, and its lower limit."""

PRIOR_IMAGES = 3
"""With so many images per class, a trusted logit of zero-shot counts as much as a score of the regression."""


class Ridge(SumOfMoments):
    """A linear head by ridge regression: up to rounding the same as if all images were in one place.

    With a row z = (f / |f|, 1) for each image and one-hot labels Y, an owner sends Z^T Z and Z^T Y, each float64 as two
    float32. The server adds those of each owner once and solves (Z^T Z + lambda I) W = Z^T Y + lambda W0, where W0 are
    the class texts if a `penalty` is given, and else 0.

    The order of a sum does not matter, so an owner that answers late contributes as much as in time.
    The moments of few images reveal much about them.
    """

    when = (
        "The owners together have dozens of images per class or more, and the result must not depend on chance or "
        "timing. It needs one round and no learning rate. With fewer images, choose `gda`. Try `quorate run starter "
        "--set method=ridge`."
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
        "He et al., AFL: A Single-Round Analytic Approach for Federated Learning with Pre-trained Models, "
        "arXiv 2405.16240"
    )
    deviations = (
        "moments are added; the paper merges the owners' solutions pair by pair. Both give the joint solution",
        "zero-shot is added to the head; a given `penalty` pulls the head towards the class texts instead",
        "features are normalised, and there is an intercept",
    )
    profile = MethodProfile(is_one_shot=True, adapter="linear")

    class Params(Frozen):
        """penalty: lambda, how strongly the head is pulled towards the class texts.

        With null, lambda follows the variance of the features and pulls towards 0. Zero-shot is then added as far as it
        tells the mean features of the classes apart, and fades with more images. With `start_from`,
        null is 1.
        """

        penalty: PositiveFloat | None = None

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.penalty = params.penalty or 1.0

    def head(self, gram: torch.Tensor, products: torch.Tensor, start: torch.Tensor) -> torch.Tensor:
        """Solve (Z^T Z + lambda I) W = Z^T Y + lambda W0 for W."""
        return _solved(gram, products + self.penalty * start.T, self.penalty)

    def is_automatic(self, setting: Setting) -> bool:
        """Not with `start_from`, because only `head` keeps something of the earlier model."""
        return super().is_automatic(setting) and setting.experiment.start_from is None

    def automatic_head(self, gram: torch.Tensor, products: torch.Tensor, prior: torch.Tensor) -> torch.Tensor:
        """Plain ridge regression plus zero-shot."""
        count = gram[-1, -1]
        variance = float(gram.trace() / count - (gram[-1] / count).square().sum())
        weight = trust(products, prior) * PRIOR_IMAGES * len(prior) / count
        return _solved(gram, products, max(PENALTY * variance, LEAST_PENALTY)) + weight * prior


def _solved(gram: torch.Tensor, wanted: torch.Tensor, penalty: float) -> torch.Tensor:
    """W^T for (gram + penalty I) W = wanted.

    Negative eigenvalues can only come from rounding or invented moments. They count as zero, so there is a solution
    whatever was sent.
    """
    values, vectors = torch.linalg.eigh(gram)
    solution: torch.Tensor = vectors @ ((vectors.T @ wanted) / (values.clamp(min=0) + penalty)[:, None])
    return solution.T
