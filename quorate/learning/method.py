"""The base class of federated methods, and the values that it works with.

A method is one class in one file, with both halves: how a client trains, and how the server merges the updates.
Only `build` and `train` must be written; the rest defaults to federated averaging. Updates may arrive in any order,
late, or never.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar

import torch
from torch import nn

from quorate.compute.tensors import Tensors, cloned, generator, omit
from quorate.data.encoding import lazy_images
from quorate.learning.captions import Captions
from quorate.learning.local_steps import LocalSteps
from quorate.learning.orchestrator_plugins import Aggregator, Fold, kept_by
from quorate.learning.privacy.task_noise import Noise
from quorate.schemas import delivery
from quorate.schemas.base import Choice, Frozen, Plugin
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.objective import Objective

if TYPE_CHECKING:
    from quorate.learning.setting import Setting

SOLVER = delivery.SOLVER
"""How the names of those tensors of a model begin that only serve its training. No result has them."""

LEFT_OUT = SOLVER + "left_out."
"""How the names of those tensors of version 0 begin that come from the models of an earlier run's folds. Its delivered
model has learned from all images, so no model that is tested on them may start from it."""

ONCE = SOLVER + "once."
"""How the names of those tensors of version 0 begin that collect the owners' constants under masks, such as moments.
They enter only the first sum, with 64 bits per number. `merge` must then drop them from the model."""

TRIAL = SOLVER + "trial."
"""How the names of those tensors begin that only the owners of a run may see. No adapter file has them."""

INNER = "inner_blocks."
"""How the names of those tensors begin, perhaps after SOLVER, that need the statistics of inner blocks. The others
are a whole model on the embedding, which serves sites that took no part."""

_FAMILIAR = "familiar."
"""How the names of those tensors begin that outline the training images. `start_from` leaves them behind."""

LIMITS = "limits."
"""How the names of those tensors of the server begin that `implausible` gets with the model."""

NOISE = "privacy.noise"
"""With the sums of a method that `clips`, in a run with `privacy`: the standard deviation of the noise in them."""


@dataclass(frozen=True)
class Traits:
    """What a method allows and needs. An experiment that contradicts it is refused before the run.

    sums: its updates may be added up.
    lossy: its updates may be compressed, clipped or noised.
    discounted: its updates may be weighted by staleness.
    trains: owners train. If false, the run only evaluates and ends at version 0.
    pools: an owner trains on the images of all owners, which only a simulation allows.
    needs_public: it needs public images (`public` in the experiment).
    cached: owners train on cached features. If false, they train on images, inside the image tower.
    aggregates: the run's aggregator sums the updates. If false, the method does, and `aggregator` and `server_lr` have
    no effect.
    sees_each: the server half looks at single updates, not only at their sum.
    stand_ins: its own `form` and `fold` can take an owner's latest update again, while that owner works on its next one
    (`rounds.keep_latest`). If it `aggregates`, that update leads from the current model to the owner's. The default
    hooks need no such trait. A subclass with its own `form`, `fold` or `merge` has it only if it states `traits`.
    groups: it may keep several variants of the model, each for some of the owners.
    ensembles: `refine` also gets the models of owners of other variants. Each owner keeps its variant, so that
    workers can refine several variants at the same time.
    mixed: its owners' models take different inputs: images, or the features of other backbones (`Method.variant`).
    objectives: those of an experiment that it can learn. It may name all if it leaves labels and logits to
    `learning.training`, and takes the number of logits from `setting.texts`.
    seeded: the model only means something together with fixed numbers that follow from the experiment's seed.
    means: how the names of those tensors of the model begin that are means of what owners end with, such as moments. A
    late update does not add its change to them, but moves them towards its own values, as with `rounds.apply: mix`.
    incremental: an update is the change of its owner's share in a sum that the server keeps, and the owner keeps that
    share as private state. `merge` gets the plain sum of the updates in float64, and each change counts at most once.
    once: the tensors of `form` that only the first update of an `incremental` owner has.
    clips: an update is a sum to which no image adds more than an L2 norm of 1, nor any of `Client.groups`, whatever the
    incoming model is. `merge` gets the plain sum of the updates in float64. Privacy per image or group relies on it.
    noisy_steps: if an owner has `Client.noise`, its images reach its update, weight and metrics only through that, and
    never through private state. The update is then private by itself.
    noisy_state: the images reach its private state only through `Client.noise` too. Otherwise sites send no noisy
    scores of its personal models, because one training image could change all their answers.
    Noise relies on the last three only in bundled methods. A `LocalMethod` without its own `train` needs none of them.
    inner_blocks: it uses the statistics of `model.inner_blocks`. A feature is then the embedding followed by the
    vectors of `Setting.statistics`, each scaled to length 1. See INNER for the names of its tensors.
    cross_validates: with `use_all_labels` it gets `Client.folds`, and has the models of `Method.without`.
    fast_server_lr: the default of `rounds.server_lr` with `rounds.tolerance` and `model.inner_blocks`. A method that
    names one takes `server_lr` even if it combines the updates itself.
    has_constants: its updates hold something that is the same in every round. Two masked sums of different owners
    would reveal it, so with `Setting.constants_once` it must go into tensors whose names begin with `solver.once.`.
    probes: round 1 only averages moments of `Client.frozen` in such tensors, also without masks. They give a linear
    probe (see `learning.linear.frozen_probe`), with which the run compares its result, and the model's head.
    standardised: it can take the features of `model.standardise`, which are longer and usually more accurate. It may
    say so if it knows the backbone only by `setting.dim`, `texts` and `scale`, and has one model at version 0.
    trains_shared: its shared model learns. If false, only the personal ones do, and commands say so.
    moving_averages: the names of those tensors of the model that an owner moves up to halfway to a new value per round.
    If `model_change` reads them, a slow owner's latest model speaks for that owner at the end of the run.
    """

    sums: bool = True
    lossy: bool = True
    discounted: bool = True
    trains: bool = True
    pools: bool = False
    needs_public: bool = False
    cached: bool = True
    aggregates: bool = True
    sees_each: bool = False
    stand_ins: bool = False
    groups: bool = False
    ensembles: bool = False
    means: tuple[str, ...] = ()
    seeded: bool = False
    objectives: tuple[Objective, ...] = ("single_label",)
    mixed: bool = False
    incremental: bool = False
    once: tuple[str, ...] = ()
    clips: bool = False
    noisy_steps: bool = False
    noisy_state: bool = False
    inner_blocks: bool = False
    cross_validates: bool = False
    fast_server_lr: float | None = None
    has_constants: bool = False
    probes: bool = False
    standardised: bool = False
    trains_shared: bool = True
    moving_averages: tuple[str, ...] = ()


@dataclass(frozen=True)
class Examples:
    """Labelled images as frozen features. x: float32 (N, D), raw, not normalised. y: int64 (N,), indices of classes.

    For a method that is not `cached`, x stands for the preprocessed images: it supports `len(x)`, and `x[indices]`
    gives float32 (B, 3, H, W). With several labels or captions, y is a matrix (see `learning.objectives`).
    captions: in a run on captions, each of them singly. y has only their mean for each image.
    """

    x: torch.Tensor
    y: torch.Tensor
    captions: Captions | None = None

    def __len__(self) -> int:
        return self.y.shape[0]

    def to(self, device: torch.device) -> "Examples":
        """The examples on a device."""
        return Examples(self.x.to(device), self.y.to(device), self.captions)

    def select(self, indices: torch.Tensor) -> "Examples":
        """The examples at these indices."""
        captions = self.captions and self.captions.select(indices.cpu())
        indices = indices.to(self.y.device)
        return Examples(lazy_images.select(self.x, indices), self.y.index_select(0, indices), captions)


@dataclass(frozen=True)
class Client:
    """What `train` gets: an owner's examples and the model to start from.

    name: of the owner. base: the version of the incoming model, which is 0 again if the training starts anew.
    setting: classes, texts and experiment.
    incoming: the tensors of the model to start from. train, val: the owner's examples for training and validation.
    private: the tensors that the owner kept as `Update.private`; empty at first. group: the name of the variant.
    groups: with `privacy.unit: group`, a number for the patient or other group of each training example, int64 (N,).
    folds: with cross-validation, the fold of each training example, int64 (N,); 5 if it is in none.
    frozen: in round 1 of a method that `probes`, the training examples as frozen features, on the CPU.
    steps: give it to `fit`, so that a slow owner can get a short task (`rounds.short_tasks`). `local_update` does that.
    noise: with privacy per image or group, for a method with `noisy_steps`. Give it to `fit` for each model that leaves
    the owner; `local_update` does that. `val` is then empty.
    """

    name: str
    base: int
    setting: "Setting"
    incoming: Tensors
    train: Examples
    val: Examples
    private: Tensors = field(default_factory=dict)
    group: str = ALL
    groups: torch.Tensor | None = None
    folds: torch.Tensor | None = None
    frozen: Examples | None = None
    steps: LocalSteps = field(default_factory=LocalSteps, compare=False, repr=False)
    noise: Noise | None = field(default=None, compare=False, repr=False)

    @property
    def update_dtype(self) -> torch.dtype:
        """The type in which to compute and send sums over images: float64 with masks, and else float32.

        Masked sums are finer than float32, so its last bits would tell the coordinator of each owner's part.
        """
        return torch.float64 if self.setting.experiment.secure_aggregation else torch.float32

    def generator(self, purpose: str) -> torch.Generator:
        """A generator for one purpose. It gives this owner the same numbers on every worker and in every attempt."""
        return generator(self.setting.experiment.seed, self.base, self.name, purpose)


@dataclass(frozen=True)
class Merged:
    """What `refine` gets.

    base: the version before the merge. setting: classes, texts and experiment. group: the name of the variant.
    model: the merged model. members: the models of the owners whose updates were merged, in owner order. With
    `rounds.keep_latest`, they include the latest ones of slow owners. has_late_members: one has an older base.
    public: raw features of the public images, float32 (N, D), without labels; N is 0 if the experiment names none.
    others: for each other variant, the last counted model of each of its owners, if the method `ensembles`.
    files: the public images, in the order of `public`.
    """

    base: int
    setting: "Setting"
    group: str
    model: Tensors
    members: tuple[Tensors, ...]
    public: torch.Tensor
    others: Mapping[str, tuple[Tensors, ...]] = field(default_factory=dict)
    files: tuple[Path, ...] = ()
    has_late_members: bool = False

    def generator(self, purpose: str) -> torch.Generator:
        """A generator for one purpose. It gives this merge the same numbers on every worker and in every attempt."""
        return generator(self.setting.experiment.seed, self.base, self.group, "merge", purpose)


@dataclass(frozen=True)
class Update:
    """What `train` returns.

    tensors: what is sent: by default trained minus incoming, float32, by the model's names (see `Method.form`).
    Sums over images have `Client.update_dtype`.
    weight: the owner's share in a weighted mean, often its number of training images.
    metrics: finite numbers by name for the report. private: tensors that the owner keeps for its next task.
    """

    tensors: Tensors
    weight: float
    metrics: dict[str, float] = field(default_factory=dict)
    private: Tensors = field(default_factory=dict)


@dataclass(frozen=True)
class State:
    """The global state of one version.

    tensors: the model of each variant, float32 on CPU. server: what the server half keeps, e.g. moments.
    assignment: the variant of each owner; one without an entry has `all`, or the first variant if there is no `all`.
    """

    tensors: dict[str, Tensors]
    server: Tensors = field(default_factory=dict)
    assignment: Mapping[str, str] = field(default_factory=dict)


def with_limits(state: State, group: str) -> Tensors:
    """Return the model of a variant as `implausible` gets it, with the server's LIMITS."""
    return state.tensors.get(group, {}) | {name: t for name, t in state.server.items() if name.startswith(LIMITS)}


class Sum(Fold):
    """Adds updates in float64, without weights or discounts."""

    def __init__(self) -> None:
        self.total: Tensors = {}

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Add an update."""
        self.total = added(self.total, update)

    def result(self) -> Tensors:
        """The sum."""
        return self.total


class Collector(Fold):
    """The base of folds that do not sum. Their `add` puts something into `found` for each client."""

    def __init__(self) -> None:
        self.found: Tensors = {}

    def result(self) -> Tensors:
        """What was found, in the order of `add`."""
        return self.found


def added(total: Tensors, more: Tensors) -> Tensors:
    """The sum in float64. A tensor that one side lacks counts as zero."""
    return total | {name: t.double() + total.get(name, 0.0) for name, t in more.items()}


def first_generator(setting: "Setting") -> torch.Generator:
    """The generator of version 0. With it, `build` makes the same model on every worker."""
    return generator(setting.experiment.seed, "init")


class Method(Plugin, ABC):
    """A federated method. The docstring's first line is its summary in `quorate list`.

    paper: the source. deviations: what differs from it. when, costs, sends: advice for users: when to choose the
    method, what it costs, what travels. All are literals, and plugins of other families may have them too.
    traits: see Traits. Params: the parameters, which an experiment sets under `method.params`.
    profile: a `MethodProfile`, if it has best values or other facts that commands read without loading it.
    needs_consent: the URLs and the code from outside of Quorate that its parameters name; a site must list them.
    against_noise: why it cannot take noisy steps, as words that follow its name.
    other_backbone: of a method from `variant()` that does not work on the run's backbone.
    per_unit: the name of the method that takes its place in a run with privacy per image or group.
    """

    paper: ClassVar[str] = ""
    deviations: ClassVar[tuple[str, ...]] = ()
    when: ClassVar[str] = ""
    costs: ClassVar[str] = ""
    sends: ClassVar[str] = ""
    per_unit: ClassVar[str] = ""
    traits: Traits = Traits()
    named: frozenset[str] = frozenset()
    """The owners and sites that its parameters name: a name that nobody has is reported."""
    needs_consent: tuple[str, ...] = ()
    against_noise: str = ""
    other_backbone: Choice | None = None
    _has_outline: ClassVar[bool] = False
    """Whether its model can have an outline of the training images (see `learning.inference._familiar`)."""
    _takes_chunks: ClassVar[bool] = False
    """Whether it trains on the `HalfFeatures` of a large owner, and on one owner at a time. Both save memory."""
    _has_known_steps: ClassVar[bool] = False
    """Whether the server can build its model from the class texts alone, and so limit the length of noisy steps."""
    _training_only: ClassVar[tuple[str, ...]] = ()
    """As in its profile."""

    class Params(Frozen):
        """No parameters."""

    def __init_subclass__(cls, **options: object) -> None:
        """Take over the facts of a profile that a loaded method is asked for too. Drop an unsafe trait."""
        super().__init_subclass__(**options)
        inherits_stand_ins = "traits" not in vars(cls) and isinstance(cls.traits, Traits) and cls.traits.stand_ins
        if inherits_stand_ins and vars(cls).keys() & {"form", "fold", "merge"}:
            cls.traits = replace(cls.traits, stand_ins=False)  # its own code might count an update twice
        if isinstance(profile := vars(cls).get("profile"), MethodProfile):
            cls.per_unit = profile.private_form or cls.per_unit
            cls._training_only = profile.training_only
            if not profile.trains_shared and isinstance(cls.traits, Traits):  # it may be a property
                cls.traits = replace(cls.traits, trains_shared=False)

    @property
    def _gets_chunks(self) -> bool:
        """A subclass does not inherit `_takes_chunks`, because its own code may need a tensor."""
        return bool(vars(type(self)).get("_takes_chunks"))

    @property
    def learns_words(self) -> bool:
        """Whether its `adapter`, if it has one, learns words: the backbone must then have a text tower."""
        return bool(getattr(getattr(self, "adapter", None), "learns_words", False))

    @property
    def adapter_needs_text(self) -> bool:
        """Whether its `adapter`, if it has one, compares images with the class texts."""
        return bool(getattr(getattr(self, "adapter", None), "needs_text", False))

    @property
    def unwrapped(self) -> "Method":
        """The method of the experiment, without the opening round of `model.standardise`."""
        return self

    @property
    def has_personal_models(self) -> bool:
        """Whether an owner has another model than that of its variant."""
        return type(self.unwrapped).personal is not Method.personal

    @property
    def begins_with_moments(self) -> bool:
        """Whether round 1 only averages moments of the features."""
        return self.traits.probes

    @property
    def preparing_rounds(self) -> int:
        """How many rounds train something else than the later ones. No update of them counts after their end."""
        return 0

    @property
    def weights_owners_equally(self) -> bool:
        """Whether its parameters or its recipe have `weight: uniform`."""
        settings = (self.params, getattr(self.unwrapped, "recipe", None))
        return any(getattr(of, "weight", None) == "uniform" for of in settings)

    def rule_out_noise(self, reason: str) -> None:
        """Drop the trait `noisy_steps`, because of a parameter. reason: see `against_noise`."""
        self.traits = replace(self.traits, noisy_steps=False)
        self.against_noise = reason

    def adam_steps(self, experiment: Experiment, images: int) -> int:
        """How many steps of a fresh Adam make the update of an owner with so many images; 0 if none, or unknown."""
        count = getattr(getattr(self, "recipe", self.params), "adam_steps", None)
        return int(count(images)) if count else 0

    def _is_calibrated(self, objective: Objective) -> bool:
        """Whether all clients are evaluated with one model, which gives each image one class."""
        has_one_model = not (self.has_personal_models or self.traits.groups or self.traits.mixed)
        return has_one_model and objective == "single_label"

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """A sentence on each parameter that has no effect in this experiment. It begins with the parameter's name."""
        return iter(())

    def model_warnings(self, setting: "Setting") -> Iterator[str]:
        """The same for what only the backbone shows. The worker that makes version 0 asks."""
        return iter(())

    @abstractmethod
    def build(self, setting: "Setting", group: str, generator: torch.Generator) -> nn.Module:
        """The model of the variant `group`: features float32 (B, D) -> logits (B, K).

        Its initial values come from the generator. Its state_dict is what is sent and aggregated, so register frozen
        tensors as non-persistent buffers.
        """

    @abstractmethod
    def train(self, client: Client) -> Update:
        """Train one owner from `client.incoming`."""

    @property
    def trains_together(self) -> bool:
        """Whether `train_many` trains several owners at the same time."""
        return False

    @property
    def takes_stand_ins(self) -> bool:
        """Whether an owner's latest update can count again while the owner works on its next one."""
        traits = self.traits
        can_repeat = traits.trains and not (traits.pools or traits.incremental or traits.clips)
        return can_repeat and (traits.stand_ins or self._folds_models)

    @property
    def averages_models(self) -> bool:
        """Whether the server also needs nothing but one mean of the owners' models."""
        traits = self.traits
        needs_more = traits.groups or traits.mixed or traits.sees_each or type(self).refines is not Method.refines
        return self.takes_stand_ins and self._folds_models and not needs_more

    @property
    def _folds_models(self) -> bool:
        """Whether an update leads from the incoming model to the owner's, and the run's aggregator folds it."""
        is_plain = type(self).form is Method.form and type(self).fold is Method.fold
        return is_plain and self.traits.sums and self.traits.aggregates

    @property
    def sends_plain_updates(self) -> bool:
        """Whether all updates of a task have one form, leave no private state, and go into no merge task."""
        return False

    def train_many(self, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """Train the owners of one task; of each, in order, its update or its error. By default one after the other."""
        for client in clients:
            try:
                yield self.train(client)
            except Exception as e:  # the other clients must still be trained
                yield e

    def init(self, setting: "Setting") -> State:
        """Version 0. By default the initial model of `build`, for all owners."""
        module = self.build(setting, ALL, first_generator(setting))
        return State(tensors={ALL: cloned(module.state_dict())})

    def adapter_of(self, client: str) -> str:
        """The name of the adapter that an owner trains, if the owners of a run train different ones; else empty."""
        return ""

    def variant(self, group: str, client: str = "") -> "Method":
        """The method that trains and evaluates an owner, or else the variant `group`, if this one is `mixed`.

        Its `traits.cached` and `other_backbone` decide which examples and which setting it gets.
        """
        return self

    def form(self, model: Tensors) -> Tensors:
        """Tensors with the names and shapes of an update, on any device, also `meta`. By default those of the model."""
        return omit(model, LEFT_OUT)

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """Why an update of the right form cannot be genuine, or an empty string. An implausible update is rejected.

        With the trait `clips` and privacy, it comes with its NOISE, and under masks it is the total of a round.
        """
        return ""

    def fold(self, aggregator: Aggregator, state: "State", group: str) -> Fold:
        """The fold that sums up a variant's updates. By default that of the run's aggregator."""
        is_plain = self.traits.incremental or self.traits.clips
        return Sum() if is_plain else aggregator.fold(kept_by(state.server, group))

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """The next state. folded: the result of each variant's fold. By default model + server_lr * step for each."""
        tensors = dict(state.tensors)
        for group, step in folded.items():
            model = omit(tensors[group], LEFT_OUT)
            tensors[group] = {k: v + server_lr * step[k] if k in step else v for k, v in model.items()}
        return State(tensors=tensors, server=state.server, assignment=state.assignment)

    def model_change(self, before: State, after: State) -> float | None:
        """How far a merge has moved the model, for `rounds.tolerance`. By default None: the run makes all versions."""
        return None

    @property
    def settles(self) -> bool:
        """Whether `rounds.tolerance` can end its runs."""
        return type(self).model_change is not Method.model_change

    def refines(self, version: int) -> bool:
        """Whether a worker calls `refine` on the merged model of this version."""
        return False

    def refine(self, merged: "Merged") -> Tensors:
        """Improve a merged model on a worker before it is committed. By default the model as it is."""
        return merged.model

    def personal(self, setting: "Setting", group: str, incoming: Tensors, private: Tensors) -> nn.Module:
        """The model that an owner is evaluated with. By default that of its variant."""
        return self.restore(setting, group, incoming)

    def without(self, model: Tensors, folds: Sequence[int], *, tuned: bool = True) -> Tensors:
        """The tensors of a model that has not learned from one fold, or from that and the next.

        The first fold has no part in its settings either, and without `tuned` none has. Only a method that
        `cross_validates` is asked.
        """
        raise ConfigError(f"{type(self).__name__} cannot cross-validate", hint="set use_all_labels: false")

    def restore(self, setting: "Setting", group: str, tensors: Tensors) -> nn.Module:
        """The model of `build` with these tensors, on the device of the class texts.

        Those that only serve the training may be missing, as in a result. The model then lacks them too.
        """
        module = self.build(setting, group, torch.Generator()).to(setting.texts.device)
        for name in module.state_dict().keys() - tensors.keys():
            if name.startswith((SOLVER, *self._training_only)):
                owner, _, own = name.rpartition(".")
                delattr(module.get_submodule(owner), own)
        module.load_state_dict(tensors)
        return module
