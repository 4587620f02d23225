"""The two halves of a protection: what an owner does to an update, and how the coordinator opens the updates."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, ClassVar, Protocol

from quorate.protection import steps
from quorate.schemas.errors import ConfigError

if TYPE_CHECKING:
    import torch

    from quorate.compute.tensors import Tensors
    from quorate.learning.method import Client, Method, State, Update
    from quorate.learning.pipeline import Codec
    from quorate.protection.steps.masked_sum import KeyHolderLink
    from quorate.schemas.experiment import Experiment
    from quorate.schemas.messages import Rejected, Task
    from quorate.schemas.privacy import Enrolment, Instructions, Privacy

    Sent = tuple[str, str, Tensors]
    """An owner, the id of its task, and the tensors that it has sent."""


class Answers(Protocol):
    """A site's record of an owner's noisy updates, by the question of each task. All raise Refused and StoreError."""

    def once(self, question: str, noise_multiplier: float, make: Callable[[], Tensors]) -> Tensors:
        """Return the earlier answer, or else record and return a new one with this noise."""

    def earlier(self, question: str) -> Tensors | None:
        """Return the earlier answer, if there is one."""

    def check_new(self, noise_multiplier: float) -> None:
        """Refuse if the budget allows no new answer with this noise."""


class Site(Protocol):
    """What a real site gives the owner's half."""

    @property
    def enrolment(self) -> Enrolment | None:
        """The site's key holder and its secrets there."""

    def answers(self, owner: str, budget: Privacy) -> Answers:
        """Return the record that keeps an owner within the budget. Raises Refused, StoreError."""

    def admit_draw(self) -> None:
        """Raise Refused if the site's policy allows no new noisy update."""


@dataclass(frozen=True)
class Job:
    """A training task at a worker. site: None in a simulation."""

    task: Task
    site: Site | None = None

    @property
    def instructions(self) -> Instructions:
        """What the coordinator has said about the updates. Raises ConfigError if it has said nothing."""
        if self.task.protection is None:
            raise ConfigError("the task does not say how to protect its updates")
        return self.task.protection


@dataclass(frozen=True)
class Outgoing:
    """An owner's update after the run's transforms.

    images: how many it has trained on. kept: `Protected.kept` of its last accepted update; empty at first.
    """

    owner: str
    update: Update
    images: int
    kept: Tensors = field(default_factory=dict)


@dataclass(frozen=True)
class Protected:
    """What leaves in place of an update's tensors and weight. kept: stays with the owner. metrics: are added."""

    tensors: Tensors
    weight: float = 1.0
    kept: Tensors = field(default_factory=dict)
    metrics: dict[str, float] = field(default_factory=dict)


@dataclass(frozen=True)
class Coordinator:
    """What the coordinator's half knows of a run.

    model: the current version. members: the owners of every sum, sorted, if a site demands that they stay the same.
    weight_unit: by what owners divide their weights, if the run keeps a running sum.
    """

    run: str
    model: State
    key_holder: KeyHolderLink
    members: tuple[str, ...] = ()
    weight_unit: float | None = None


@dataclass(frozen=True)
class Arrivals:
    """The `count` updates of a version, which can be read once.

    form: the names and shapes of each before its protection. bound: their sum is at most so many of the largest update.
    """

    updates: Iterable[Sent]
    count: int
    form: Tensors
    bound: float


@dataclass(frozen=True)
class Opened:
    """What the method merges, in float64.

    is_mean: it is a mean of changes, which staleness discounts, and not a sum. server: server tensors that change.
    """

    step: Tensors
    is_mean: bool = False
    server: Tensors = field(default_factory=dict)


@dataclass(frozen=True)
class Mechanism:
    """Protects and opens the updates of one method in one run. This base class hides nothing.

    adds_up: the coordinator hands all updates of a version to `open`. Otherwise the run's aggregator folds them.
    opens_once: two different sums for one version would show more than the guarantee allows.
    """

    experiment: Experiment
    method: Method
    adds_up: ClassVar[bool] = False
    opens_once: ClassVar[bool] = False

    @property
    def changes_nothing(self) -> bool:
        """Whether updates leave as the method has made them, so that a worker may take any shortcut."""
        return type(self) is Mechanism

    # --- the owner's half

    def check(self, job: Job) -> None:
        """Raise Refused if the guarantee would not hold in this task."""

    def train(self, job: Job, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """Yield the update or the error of each owner, in order."""
        return self.method.train_many(clients)

    def protect(self, job: Job, outgoing: Outgoing) -> Protected:
        """Return what leaves the owner. Raises CodecError, Refused."""
        return Protected(outgoing.update.tensors, outgoing.update.weight)

    # --- the coordinator's half

    def instructions(self, at: Coordinator) -> Instructions | None:
        """Return what a training task tells its owners now. Raises SettingsError, StoreError."""
        return None

    def version_marks(self, model: State) -> Tensors:
        """Return the server tensors that record in which form the updates of a version travel."""
        return {}

    def reader(self, codec: Codec) -> tuple[Codec, torch.dtype]:
        """Return what decodes an update of a run with this codec, and the type of its numbers."""
        return codec, steps.clear_sum.DTYPE

    def sent_form(self, at: Coordinator, form: Tensors) -> Tensors:
        """Return the names and shapes of what an owner sends for an update of this form."""
        return form

    def rejection(self, at: Coordinator, sent: Sent) -> Rejected | None:
        """Return why an update would spoil the whole sum. Raises StoreError."""
        return None

    def open(self, at: Coordinator, arrivals: Arrivals) -> Opened:
        """Return the step of a version. Raises MaskRefused if the sum cannot be genuine, and StoreError."""
        total = steps.clear_sum.total(arrivals)
        return Opened(steps.clear_sum.divided(total, arrivals.count), is_mean=True)

    def rounding_warning(self, step: Tensors, count: int, coarseness: float) -> str:
        """Return a warning if rounding distorts a mean of `count` updates, whose grid is `coarseness` times wider."""
        return ""
