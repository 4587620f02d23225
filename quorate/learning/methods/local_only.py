"""Local training without federation."""

from collections.abc import Iterator

from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.method import Client, State, Traits, Update, first_generator
from quorate.learning.methods._local import LocalTraining, Training
from quorate.learning.setting import Setting
from quorate.learning.training import local_update
from quorate.learning.unused_params import unused
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.objective import OBJECTIVES


class LocalOnly(LocalTraining):
    """Each owner trains its own adapter, starting from version 0, and keeps it as private state. Nothing is shared.

    Owners are evaluated with their own models; those without one, such as held-out owners, with version 0. No tensors
    are sent in either direction, and the global model stays at version 0.
    """

    when = "To see whether federation helps at all. Try `quorate run starter --set method=local_only`."
    costs = "One local training per update; each owner keeps an adapter as private state."
    sends = "Only messages, in both directions."
    paper = "none: the baseline without federation"
    deviations = ()
    profile = MethodProfile(
        baseline="alone", unused_plugins=("aggregator", "codec"), has_personal_models=True, trains_shared=False
    )
    traits = Traits(objectives=OBJECTIVES)
    against_noise = "sends no update, so it would spend the budget on nothing"
    is_cautious = True

    class Params(Training):
        """The adapter, and how a client trains it."""

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of `weight`."""
        return unused(self.params, "weight", because="nothing is averaged")

    def init(self, setting: Setting) -> State:
        """No tensors, because every client builds the same initial adapter itself."""
        return State(tensors={ALL: {}})

    def train(self, client: Client) -> Update:
        """Train the client's own adapter further, and keep it as private state. The update is empty."""
        module = self.personal(client.setting, client.group, client.incoming, client.private)
        update = local_update(client, module, self.cautious_recipe(client.setting))
        own = {k: t + update.tensors[k] for k, t in module.state_dict().items()}
        return Update(tensors={}, weight=update.weight, metrics=update.metrics, private=own)

    def personal(self, setting: Setting, group: str, incoming: Tensors, private: Tensors) -> nn.Module:
        """The client's own adapter, or version 0 if it has none."""
        initial = private or self.build(setting, group, first_generator(setting)).state_dict()
        return self.restore(setting, group, initial)
