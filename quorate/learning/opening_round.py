"""The opening round of `model.standardise`, which prepares the features for any method with the trait `standardised`.

In round 1, the owners only average the moments of their features. Every model of the run then stores these, and the
method gets standardised features (see `standardised`). It sees neither that round nor the moments: its version 0 is the
run's version 1. A model of `start_from` brings its own moments, and the owners then send zeros.
A run with noisy steps has another opening (see `noisy_opening`).
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from operator import attrgetter

import torch
from torch import nn

from quorate.compute.tensors import Tensors, below, cloned, omit, prefixed
from quorate.learning.method import ONCE, SOLVER, Client, Examples, Merged, Method, State, Update
from quorate.learning.orchestrator_plugins import Aggregator, Fold
from quorate.learning.setting import Setting
from quorate.learning.standardised import (
    MOMENTS,
    OF_EMBEDDING,
    Standardiser,
    are_even,
    empty_moments,
    moments_to_send,
    standardised_setting,
)
from quorate.learning.unused_params import own_warnings
from quorate.schemas.experiment import Experiment

SUMMED = ONCE + MOMENTS
"""The prefix of the moments in the updates of round 1. Only version 0 has such tensors."""
CENTRING = SOLVER + "centring."
"""The prefix of what a model has during the opening of a run with noisy steps."""


def _forwarding(wrapper: type["Opening"]) -> type["Opening"]:
    """Let the wrapped method answer for each member of `Method` that the wrapper does not define."""
    for name in vars(Method).keys() - vars(wrapper).keys():
        if not name.startswith("__"):
            setattr(wrapper, name, property(attrgetter(f"method.{name}")))
    return wrapper


@_forwarding
class Opening(Method):
    """Runs the opening round. It defines the hooks that see features, tensors or versions, and forwards the rest."""

    rounds = 1
    """How many versions the opening takes."""
    traits = Method.traits
    variant = Method.variant  # the method's own would lack the standardiser
    _has_outline = _gets_chunks = False  # both need the backbone's own features

    def __init__(self, method: Method) -> None:
        super().__init__(method.params)
        self.method = method
        self.traits = replace(method.traits, inner_blocks=True, has_constants=True, noisy_steps=False)

    # --- what the method is like

    @property
    def begins_with_moments(self) -> bool:
        """Yes, if the opening has a round."""
        return self.rounds > 0

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Those of the method, which lacks the versions of the opening."""
        rounds = experiment.rounds.model_copy(update={"versions": max(0, experiment.rounds.versions - self.rounds)})
        yield from own_warnings(self.method, "param_warnings", experiment.model_copy(update={"rounds": rounds}))

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Those of the method."""
        yield from own_warnings(self.method, "model_warnings", standardised_setting(setting))

    # --- the models

    def init(self, setting: Setting) -> State:
        """The method's version 0, with room for the moments."""
        return self._first_state(setting, prefixed(ONCE, cloned(empty_moments(setting))))

    def _first_state(self, setting: Setting, room: Tensors) -> State:
        state = self.method.init(standardised_setting(setting))
        room = empty_moments(setting) | room
        return replace(state, tensors={group: model | room for group, model in state.tensors.items()})

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The method's model, without any moments."""
        model = self.method.build(standardised_setting(setting), group, generator)
        return OnStandardised(Standardiser(setting, empty_moments(setting)), model)

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The method's model, as one that takes the features of the run."""
        model = self.method.restore(standardised_setting(setting), group, of_method(tensors))
        return OnStandardised(Standardiser(setting, tensors).to(setting.texts.device), model)

    def personal(self, setting: Setting, group: str, incoming: Tensors, private: Tensors) -> nn.Module:
        """The same for an owner's model."""
        model = self.method.personal(standardised_setting(setting), group, of_method(incoming), private)
        return OnStandardised(Standardiser(setting, incoming).to(setting.texts.device), model)

    def without(self, model: Tensors, folds: Sequence[int], *, tuned: bool = True) -> Tensors:
        """The method's model without these folds. The moments have no labels in them, and stay."""
        return self.method.without(of_method(model), folds, tuned=tuned) | _moments(model)

    # --- the owners

    def train(self, client: Client) -> Update:
        """Send the moments in round 1, and later the method's update."""
        if not self.is_opening(client.incoming):
            return self.method.train(standardised_clients([client], self.rounds)[0])
        device = client.train.x.device
        sent = {name: torch.zeros_like(t, device=device) for name, t in self.form(client.incoming).items()}
        if not _has_moments(client.incoming):
            sent |= prefixed(ONCE, moments_to_send(client.train.x, client.setting, client.update_dtype))
        # The weight is that of the method's updates, because a running sum chooses its unit by them.
        return Update(sent, 1.0 if self.method.weights_owners_equally else float(len(client.train)))

    def train_many(self, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """After round 1, the method trains the owners of a task in its own way."""
        if not clients or self.is_opening(clients[0].incoming):
            return super().train_many(clients)
        return self.method.train_many(standardised_clients(clients, self.rounds))

    # --- the server

    def form(self, model: Tensors) -> Tensors:
        """That of the method, and in round 1 also the moments."""
        return self.method.form(of_method(model)) | {name: t for name, t in model.items() if name.startswith(SUMMED)}

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """Features have length 1, so no moment is larger."""
        if not self.is_opening(model):
            return self.method.implausible(update, of_method(model))
        return "a moment is above 1" if any(t.abs().max() > 1.001 for t in below(SUMMED, update).values()) else ""

    def fold(self, aggregator: Aggregator, state: State, group: str) -> Fold:
        """The weighted mean in round 1, and later the method's fold."""
        if self.is_opening(state.tensors[group]):
            return aggregator.fold()
        return self.method.fold(aggregator, _state_of_method(state), group)

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Store the moments in round 1. Later, give them to each model that the method's merge has changed."""
        group = next(iter(folded))
        model = state.tensors[group]
        before = _state_of_method(state)
        if self.is_opening(model):
            moments = _moments(model if _has_moments(model) else below(ONCE, folded[group]))
            return replace(state, tensors={group: before.tensors[group] | {k: t.float() for k, t in moments.items()}})
        merged = self.method.merge(before, {name: of_method(step) for name, step in folded.items()}, server_lr)
        tensors = {
            name: state.tensors[name] if own is before.tensors.get(name) else own | _moments(model)
            for name, own in merged.tensors.items()
        }
        return replace(merged, tensors=tensors)

    def model_change(self, before: State, after: State) -> float | None:
        """That of the method, which has not begun in round 1."""
        if any(map(self.is_opening, before.tensors.values())):
            return None
        return self.method.model_change(_state_of_method(before), _state_of_method(after))

    def is_opening(self, model: Tensors) -> bool:
        """Whether the model still waits for its moments."""
        return ONCE + OF_EMBEDDING in model

    def refines(self, version: int) -> bool:
        """As the method, by its own count of the versions."""
        return version > self.rounds and self.method.refines(version - self.rounds)

    def refine(self, merged: Merged) -> Tensors:
        """Let the method refine its model on standardised public images."""
        standardiser = Standardiser(merged.setting, merged.model).to(merged.public.device)
        own = replace(
            merged, base=merged.base - self.rounds, setting=setting_of(merged.setting, merged.model),
            model=of_method(merged.model),
            members=tuple(map(of_method, merged.members)), public=standardiser(merged.public),
            others={group: tuple(map(of_method, models)) for group, models in merged.others.items()},
        )  # fmt: skip
        return self.method.refine(own) | _moments(merged.model)


class OnStandardised(nn.Module):
    """A method's model behind its standardiser."""

    def __init__(self, standardiser: Standardiser, model: nn.Module) -> None:
        super().__init__()
        self.standardiser, self.model = standardiser, model

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """The features of the run -> logits (B, K)."""
        logits: torch.Tensor = self.model(self.standardiser(x))
        return logits

    @property
    def queries(self) -> object:
        """Those of a model with a black box. Raises AttributeError for any other."""
        return self.model.queries

    def settled(self) -> nn.Module:
        """The model for predictions and exports."""
        return OnStandardised(self.standardiser, getattr(self.model, "settled", lambda: self.model)())


def standardised_clients(clients: Sequence[Client], rounds: int) -> list[Client]:
    """The owners of one task, who share their model, as the method sees them after so many rounds."""
    first = clients[0]
    setting = setting_of(first.setting, first.incoming)
    incoming = of_method(first.incoming)
    standardiser = Standardiser(first.setting, first.incoming)

    def standardised(client: Client) -> Client:
        train, val = (Examples(standardiser(part.x), part.y) for part in (client.train, client.val))
        return replace(client, base=client.base - rounds, setting=setting, incoming=incoming, train=train, val=val)

    return list(map(standardised, clients))


def setting_of(setting: Setting, model: Tensors) -> Setting:
    """Return the setting as the method sees it with this model."""
    return replace(standardised_setting(setting), has_aimed_gates=are_even(model[OF_EMBEDDING]))


def _has_moments(model: Tensors) -> bool:
    return bool(model[OF_EMBEDDING].any())


def _moments(tensors: Tensors) -> Tensors:
    return {name: t for name, t in tensors.items() if name.startswith(MOMENTS)}


def of_method(tensors: Tensors) -> Tensors:
    """Return the tensors that the method sees."""
    return omit(tensors, MOMENTS, SUMMED, CENTRING)


def _state_of_method(state: State) -> State:
    return replace(state, tensors={group: of_method(model) for group, model in state.tensors.items()})
