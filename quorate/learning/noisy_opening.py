"""The opening of `model.standardise` for a method with noisy steps. Nothing exact leaves an owner.

Features of similar images share most of their length, and the noise is proportional to the whole length. So the first
rounds find the mean embedding, each by clipping around the last estimate (see `privacy.centring`). The variances of
single numbers would be lost in the noise, so all get the same. A model of `start_from` brings its own moments, and the
method then begins at once. After an opening, the server keeps the class texts, to limit the length of later updates.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import cast

import torch
from torch.nn import functional

from quorate.compute.tensors import Tensors, below, norm, omit, prefixed
from quorate.learning.adapters.gate import aimed_gates
from quorate.learning.local import Fit, LocalMethod
from quorate.learning.method import LIMITS, Client, Method, State, Sum, Update
from quorate.learning.opening_round import CENTRING, Opening, of_method, setting_of, standardised_clients
from quorate.learning.orchestrator_plugins import Aggregator, Fold
from quorate.learning.privacy.centring import Centre
from quorate.learning.privacy.step_lengths import longest_step
from quorate.learning.setting import Setting
from quorate.learning.standardised import OF_EMBEDDING, Standardiser, even_moments
from quorate.learning.unused_params import is_bundled
from quorate.schemas.errors import Refused
from quorate.schemas.experiment import Experiment
from quorate.schemas.privacy import LEVELS

CENTRE, TEXTS, DONE, SUMS = (CENTRING + name for name in ("centre.", "texts", "done", "sums"))
"""While the opening lasts, a model has the estimate, the contrasts of the class texts, and the number of rounds that
are merged. An update then has only the sums."""

LONGEST = LIMITS + "step"
"""Of the server: the longest genuine update of any version so far, because a late one began at an earlier version."""

MOST_ROUNDS, SHARE_OF_ROUNDS = 4, 0.25
BLANKS = 256
"""So many zeros end each row. They cost no privacy, and show the server how much noise a sum has."""


def centring_rounds(experiment: Experiment) -> int:
    """Return how many of the run's versions the opening takes."""
    if experiment.start_from or not experiment.privacy:
        return 0
    rounds = min(experiment.rounds.versions, experiment.privacy.participations)
    return min(MOST_ROUNDS, max(1, int(SHARE_OF_ROUNDS * rounds)))


class NoisyOpening(Opening):
    """Runs the rounds that centre the embedding, and then the method."""

    def __init__(self, method: Method, experiment: Experiment) -> None:
        super().__init__(method)
        self.experiment = experiment
        self.rounds = centring_rounds(experiment)
        self.traits = replace(method.traits, inner_blocks=not self.rounds, noisy_steps=True)

    def init(self, setting: Setting) -> State:
        """The method's version 0, with what the opening needs."""
        if not self.rounds:
            return self._first_state(setting, {})
        room = {TEXTS: _contrasts(setting), DONE: torch.zeros(1)}
        return self._first_state(setting, room | prefixed(CENTRE, vars(Centre.unknown(setting.dim))))

    def train(self, client: Client) -> Update:
        """Send the noisy sum of the offsets from the centre, and later the method's update. Raises Refused."""
        noise = client.noise
        if noise is None:
            raise Refused("the opening of a private run needs the noise of its task")
        if not self.is_opening(client.incoming):
            typical = Standardiser(client.setting, client.incoming).made_up
            return self.method.train(replace(standardised_clients([client], self.rounds)[0], noise=noise.like(typical)))
        embeddings = functional.normalize(client.train.x[:, : client.setting.dim], dim=1)
        rows = _centre(client.incoming).rows(embeddings)
        total = noise.sum(functional.pad(rows, (0, BLANKS)), share=1)
        return Update({SUMS: (total / noise.size).float()}, 1.0 if self.method.weights_owners_equally else noise.size)

    def train_many(self, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """Each owner by itself."""
        return Method.train_many(self, clients)

    def form(self, model: Tensors) -> Tensors:
        """The sums, and later that of the method."""
        if not self.is_opening(model):
            return super().form(model)
        return {SUMS: torch.empty(model[TEXTS].shape[1] + 1 + BLANKS, device="meta")}

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """Rows have length 1, and `Noise.size` is far above the noise. A later step has the server's limit.

        Under masks, the update is the mean of a round.
        """
        if self.is_opening(model):
            return "a mean offset is above 2" if update[SUMS].abs().max() > 2 else ""
        if LONGEST in model and norm(update) > float(model[LONGEST]):
            return "the step is longer than its clipping and its noise explain"
        return super().implausible(update, omit(model, LIMITS))

    def fold(self, aggregator: Aggregator, state: State, group: str) -> Fold:
        """The plain sum, and later the method's fold."""
        return Sum() if self.is_opening(state.tensors[group]) else super().fold(aggregator, state, group)

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Move the centre. The last round of the opening stores it as the moments, and aims the model's gates."""
        group = next(iter(folded))
        model = state.tensors[group]
        if not self.is_opening(model):
            return self._with_limit(super().merge(state, folded, server_lr), group)
        centre = _moved(_centre(model), folded[group][SUMS].float())
        model = model | prefixed(CENTRE, vars(centre)) | {DONE: model[DONE] + 1}
        if model[DONE] < self.rounds:
            return replace(state, tensors={group: model})
        kept = {TEXTS: model[TEXTS]} if _has_known_steps(self.method, self.experiment) else {}
        opened = replace(state, tensors={group: _opened(model, centre)}, server=state.server | kept)
        return self._with_limit(opened, group)

    def _with_limit(self, state: State, group: str) -> State:
        """The state with a limit that also admits the steps from its model. That needs the class texts."""
        if TEXTS not in state.server:
            return state
        model = state.tensors[group]
        setting = _setting_with(state.server[TEXTS], self.experiment)
        fit = cast(LocalMethod, self.method).local(setting_of(setting, model), group, of_method(model))
        longest = _longest_step(fit, Standardiser(setting, model), self.experiment)
        if longest is None:
            return replace(state, server=omit(state.server, TEXTS))
        earlier = float(state.server.get(LONGEST, 0))
        return replace(state, server=state.server | {LONGEST: torch.tensor(max(longest, earlier))})

    def is_opening(self, model: Tensors) -> bool:
        """Whether the model still looks for its centre."""
        return DONE in model


def _contrasts(setting: Setting) -> torch.Tensor:
    """What turns a unit embedding into the log-odds of several labels, or else into centred logits."""
    texts = setting.scale * setting.texts.cpu()
    return texts[:-1] - texts[-1] if setting.experiment.objective == "multi_label" else texts - texts.mean(dim=0)


def _has_known_steps(method: Method, experiment: Experiment) -> bool:
    """Whether the server can build the owners' model from the class texts, and gets its changes as they are."""
    is_known = is_bundled(method) and method._has_known_steps and method.sends_plain_updates
    return is_known and experiment.codec.name == "raw" and not experiment.transforms


def _longest_step(fit: Fit, standardiser: Standardiser, experiment: Experiment) -> float | None:
    """None, unless the steps are automatic and follow only the noisy gradient."""
    privacy = experiment.privacy
    if not (privacy and fit.recipe.leaves_steps_to_noise) or fit.penalty or fit.recipe.weight_decay:
        return None
    masks = experiment.secure_aggregation
    grain = masks.max_value / LEVELS if masks else 0.0
    owners = experiment.rounds.in_flight
    return longest_step(fit, standardiser, tasks=privacy.participations, owners=owners, grain=grain)


def _setting_with(contrasts: torch.Tensor, experiment: Experiment) -> Setting:
    """A setting whose logits differ from the owners' only by a number that all classes share."""
    texts = functional.pad(contrasts, (0, 0, 0, 1)) if experiment.objective == "multi_label" else contrasts
    return Setting(experiment, classes=(), texts=texts, scale=1.0, dim=texts.shape[1], fingerprint="")


def _opened(model: Tensors, centre: Centre) -> Tensors:
    aimed = aimed_gates(omit(model, CENTRING), model[TEXTS], centre.mean, float(centre.radius))
    return aimed | {OF_EMBEDDING: even_moments(centre.mean, float(centre.radius))}


def _centre(model: Tensors) -> Centre:
    return Centre(**below(CENTRE, model))


def _moved(centre: Centre, sums: torch.Tensor) -> Centre:
    total, blanks = torch.split(sums, [len(centre.mean) + 1, BLANKS])
    return centre.moved(total, float(blanks.square().mean().sqrt()))
