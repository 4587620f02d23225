"""Centralised training on the images of all clients."""

from collections.abc import Iterator

from quorate.learning.method import Traits
from quorate.learning.methods._local import LocalTraining, Training
from quorate.learning.unused_params import unused
from quorate.schemas.experiment import Experiment
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.objective import OBJECTIVES


class Centralised(LocalTraining):
    """One owner trains on the training images of all owners, in a simulation only. The usual upper bound.

    Each version is one local training on all images. Every owner is still evaluated on its own images, so the
    accuracies compare with those of other methods. On small data it can overfit and end below them.
    """

    when = (
        "To measure, in a simulation, what it costs to keep the images with their owners. Try `quorate run starter "
        "--set method=centralised`."
    )
    costs = "One training on all images per version; versions cannot be trained in parallel."
    sends = "Up and down: the adapter. The worker reads the images of all owners."
    paper = "none: the baseline without privacy"
    deviations = ("the optimiser's state is reset in every version",)
    profile = MethodProfile(baseline="pooled")
    traits = Traits(pools=True, objectives=OBJECTIVES, standardised=True)

    class Params(Training):
        """The adapter, and how it is trained."""

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of `weight`."""
        return unused(self.params, "weight", because="nothing is averaged")
