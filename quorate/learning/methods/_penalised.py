"""The common base of methods with a penalty: which unit it has in a run (see `learning.penalties`)."""

from collections.abc import Iterator

from quorate.learning.adapters.linear import Linear
from quorate.learning.methods._local import LocalTraining, Training
from quorate.learning.penalties import Unit
from quorate.learning.setting import Setting
from quorate.learning.unused_params import is_bundled, is_changed, unused
from quorate.schemas.experiment import Experiment

LEAST_PULL = 1e-3
"""A pull by less than this share per step changes a task of ten steps by less than 1 %."""


class Penalised(Training):
    """Parameters of a method with a penalty.

    penalty_unit: with `step`, the penalty has the same effect at any learning rate. With `weights` it is the paper's
    term in the loss, which does next to nothing at a small one. If it is null, a new run takes `step` for the linear
    head with `auto_steps` and a strength up to 1. Otherwise it takes `weights`, and warns.
    """

    penalty_unit: Unit | None = None


class PenalisedTraining(LocalTraining):
    """A run chooses the unit when it begins, and stores it in its setting. So a resumed run keeps it."""

    params: Penalised
    strengths: tuple[str, ...] = ()
    """The names of the parameters that weight its penalties."""

    def penalty_unit(self, setting: Setting) -> Unit:
        """The unit that is in force. The parameters of a subclass may lack it."""
        return getattr(self.params, "penalty_unit", None) or setting.penalty_unit

    def takes_step_unit(self, experiment: Experiment) -> bool:
        """Whether a new run chooses `step`: only if a usual strength would otherwise do next to nothing."""
        if not is_bundled(self):  # a subclass may rely on the term in the loss
            return False
        has_small_lr = isinstance(self.adapter, Linear) and self.params.is_automatic(experiment)
        strongest: float = max(getattr(self.params, name) for name in self.strengths)
        return self.params.penalty_unit is None and has_small_lr and 0 < strongest <= 1

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of penalties that have the unit `weights` although the experiment does not ask for it."""
        used = " and ".join(name for name in self.strengths if getattr(self.params, name))
        if not used:
            yield from unused(self.params, "penalty_unit", because="the penalty is 0")
        elif self.params.penalty_unit is None and not self.takes_step_unit(experiment):
            yield (
                f"{used}: the penalty is measured in raw weights, so it may have next to no effect (set "
                "penalty_unit: step with a strength up to 1, or penalty_unit: weights to keep this result)"
            )

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Also of strengths that are too weak for the unit `weights`."""
        yield from super().model_warnings(setting)
        recipe = self.recipe_for(setting)
        if self.params.penalty_unit != "weights" or recipe.optimiser != "sgd":
            return
        for name in self.strengths:
            if is_changed(self.params, name) and 0 < recipe.lr * getattr(self.params, name) < LEAST_PULL:
                cause = f"the learning rate is only {recipe.lr:.2g}"
                yield f"{name}: the penalty has next to no effect, because {cause} (set penalty_unit: step)"
