"""Logistic regression by full-batch gradient descent on sums to which no image, or group, adds more than a norm of 1.

The solver is `learning.privacy.private_head`.
"""

import operator
from collections.abc import Mapping

import torch
from pydantic import Field, model_validator
from torch import nn

from quorate.compute.tensors import Tensors, omit
from quorate.learning.method import SOLVER, Client, Method, State, Traits, Update
from quorate.learning.privacy import private_head, sum_lengths
from quorate.learning.privacy.private_head import ClassWeight
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen
from quorate.schemas.errors import Refused
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.migrations import private_solvers


class ClippedLogistic(Method):
    """Logistic regression for differential privacy per image or group.

    It chooses its steps from the noise and from noisy sums, so it needs no validation images.
    """

    when = (
        "It takes the place of `logistic` with privacy per patient or image, for single-label or multi-label data. "
        "Without `privacy` it adds no noise."
    )
    costs = "Owners: one pass over their features per update."
    sends = (
        "Up: a clipped sum of the features, later of the gradients, each with a count. Some sums also count "
        "each class or label, to balance them. Down: the head, the mean feature and these counts."
    )
    paper = "Abadi et al., Deep Learning with Differential Privacy, arXiv 1607.00133"
    deviations = (
        "every step uses all images",
        "the first rounds centre the features",
        "no step waits for a slow owner, whose gradient enters the step in which it arrives",
    )
    profile = MethodProfile(
        # Without privacy. A slow owner's first update only centres the features, and nothing stands in for it.
        settings={"rounds.min_updates": 10, "rounds.grace_s": 0.1, "rounds.grace_factor": 1.0},
        adapter="linear",
        private_form_of="logistic",
    )
    traits = Traits(
        lossy=False, discounted=False, aggregates=False, clips=True, inner_blocks=True,
        objectives=("single_label", "multi_label"),
    )  # fmt: skip

    class Params(Frozen):
        """step: a factor for the automatic step size.

        class_weight: with `balanced`, each class counts the same, as far as noisy counts can tell; on multi-label
        data, the images with a label and those without it. With null, a private run balances single-label data if the
        noisy counts clearly show a class with less than a fifth of the commonest one's units.
        """

        step: float = Field(default=1.0, gt=0, le=100)
        class_weight: ClassWeight = Field(default=None, exclude_if=operator.not_)

        _migrate = model_validator(mode="before")(private_solvers.params)

    params: Params

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The head, which starts as zero-shot."""
        return private_head.head(setting)

    def init(self, setting: Setting) -> State:
        """The head with the tensors of its solver."""
        solver = private_head.first_solver(setting, self.params.class_weight)
        return State(tensors={ALL: super().init(setting).tensors[ALL] | solver.tensors()})

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The head with these tensors."""
        return super().restore(setting, group, omit(tensors, SOLVER))

    def form(self, model: Tensors) -> Tensors:
        """The sums of all rounds."""
        return private_head.form(model)

    def train(self, client: Client) -> Update:
        """The clipped sum of the features in a centring round, and else that of the gradients."""
        if _kinds(private_solvers.model(client.incoming)) != _kinds(self.init(client.setting).tensors[ALL]):
            raise Refused("the model of this task does not have the form of version 0")
        sums = private_head.update(client, self.restore(client.setting, client.group, client.incoming))
        is_private = client.setting.experiment.privacy  # rounding a large sum would add to its sensitivity
        return Update({name: t if is_private else t.float() for name, t in sums.items()}, weight=1.0)

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """A sum must not be longer than its count and its noise explain."""
        return sum_lengths.excess(update)

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Move the centre or the head."""
        return private_head.merge(state, folded[ALL], self.params.step, self.params.class_weight)


def _kinds(model: Tensors) -> dict[str, object]:
    return {name: (t.shape, t.dtype) for name, t in model.items()}
