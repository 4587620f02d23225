"""The section `rounds` of an experiment."""

from collections.abc import Iterator, Sequence
from math import ceil
from typing import Annotated, Literal, Self

from pydantic import Field, PositiveFloat, PositiveInt, ValidationInfo, model_validator

from quorate.schemas.base import UNRESOLVED, Frozen
from quorate.schemas.staleness import Sqrt, Staleness

Seconds = Annotated[float, Field(ge=0, le=31_536_000)]
"""At most a year, so that sums and products stay finite."""
MAX_CLIENTS_PER_TASK = 1000
PROPORTIONAL_GRACE = {"rounds.grace_s": 0.1, "rounds.grace_factor": 1.0}
"""The default at sites. With a fixed grace period, rounds of a second would always wait for one that takes three."""

COUNTS = ("floor", "quorum", "in_flight")
"""Keys of `rounds`, of which none may be above the next."""
FLOOR = 4
"""The default of `floor`, unless there are too few sites for it."""
SLOW_DEADLINES, LONGEST_TASK_S = 10, 21_000.0
"""A slow owner has so many deadlines for a task, but not longer than a broker waits."""
IMAGES_PER_DEADLINE = 500
"""A large site has a deadline for each so many of its images."""
ANY_STALENESS = 1_000_000
"""The default of `max_staleness`, which stands for no limit."""
KEPT_VERSIONS = 3
"""For how many versions a run without that limit keeps what an absent owner has left."""


def stretched(deadline_s: float, deadlines: float = SLOW_DEADLINES) -> float:
    """The seconds of so many deadlines, as far as a broker waits, but at least those of one."""
    return max(deadline_s, min(deadlines * deadline_s, LONGEST_TASK_S))


def contraction(changes: Sequence[float]) -> float:
    """How fast a solver converges: the change of its second version as a share of that of its first, at most 1."""
    return changes[1] / changes[0] if len(changes) > 1 and changes[1] < changes[0] else 1.0


def counts_for(clients: int, least: int = 1, *, spares_one: bool = True) -> dict[str, int]:
    """The counts that ask all clients: a quorum of three quarters, and a floor of half of them, but at least `least`.

    spares_one: two or three clients do not wait for their slowest either, unless the floor needs it.
    """
    floor, quorum = min(clients, max(least, ceil(clients / 2))), ceil(0.75 * clients)
    if spares_one:
        quorum = max(floor, min(quorum, clients - 1))
    return {"in_flight": clients, "quorum": quorum, "floor": floor}


class Rounds(Frozen):
    """When a round closes and which updates are aggregated (docs/rounds.md). Times are in seconds of the run's clock.

    The method replaces some of the defaults below; `quorate check FILE --verbose` shows yours.
    Unset `in_flight`, `quorum` and `floor` follow the number of owners. A site counts as one owner, so several owners
    at one site take turns unless you set `in_flight`.

    versions: the number of versions to commit. in_flight: the most owners that are asked at the same time.
    quorum: the number of updates that closes a round. If that is all owners, rounds with `at_close` are synchronous:
    they wait for every live owner, even after the deadline. floor: the fewest updates with which a round may close at
    its deadline. grace_s: how long to wait for more updates after the quorum.
    deadline_s: how long a round waits for its quorum, and how long a worker may hang or be silent. A task may take ten
    deadlines.
    task_s: how long a task may take instead, while its worker keeps computing.
    refill: whether owners are asked when a round closes or when an update arrives.
    max_staleness: by how many versions an update may be late; later ones are rejected. The default sets no limit, but
    is 0 for masks without a running sum. If you write 0, an unset `quorum` is all owners.
    staleness: the discount of an update that is l versions late. `sqrt` is 1 / sqrt(1 + l), `polynomial` is
    (1 + l)^-a, and `hinge` is 1 up to b and then 1 / (a (l - b) + 1), as in `{name: hinge, params: {a: 10, b: 4}}`.
    Unset, it is `constant` for a method or aggregator that allows no discount.
    apply: `delta` adds updates to the current model, `mix` (FedAsync) moves it towards base + delta.
    server_lr: how far the model moves towards the mean of the updates; 1 takes it whole. For `logistic` it scales the
    steps of the solver, and its default is 3 with `tolerance` and `model.inner_blocks`.
    retries: how often more owners are asked if too few updates arrive.
    max_norm: the largest L2 norm of an update as it arrives; null allows any. A lossy codec adds rounding errors and
    the residual of earlier updates to the norm.
    clients_per_task: the most owners in one task. They share a variant and a site, and a worker may train them
    together. In a file with `device: cuda` the default is a quarter of in_flight, if the method trains them together.
    tolerance: end when the model has converged: the version with each live owner's last update has changed the model
    by less than this. `logistic` ends sooner beside a slow owner if it converges fast
    (docs/reference/how-logistic-works.md). For FedCLIP's preset `narrow`, it bounds the error on the training
    images instead. Methods other than this and `logistic` make all versions.
    min_updates: how often each live owner must contribute. The last rounds wait for those that have not. With k
    variants of the model, an owner needs a k-th of them in its own, and at least one.
    keep_latest: while a slow owner works, its latest update stands in for it in every version. Late updates then get no
    discount by default. Most methods have it, but not with privacy per owner, `at_arrival` or `mix`. Secure aggregation
    needs `secure_aggregation.running_sum` for it.
    grace_factor: extends the grace period by so many times the time that the quorum took, so that it suits short and
    long tasks. The deadline does not cut it short. An owner that has already missed a round gets only `grace_s`;
    if each owner adds all the noise, that also holds for its next task. With `short_tasks`, a slow owner also gets only
    `grace_s` if its task is expected to end in the second half of the grace period, or later.
    restart: for `fedclip` and `lora`. The ready sites train an early model without a slow one, and the training starts
    anew when that site is ready. The versions then count from there. If false, `lora` waits for a site that is still
    encoding, and `fedclip` continues with that site later. It is on if the run can spare a
    site and has no `privacy`. With secure aggregation, it has no effect and gives a warning.
    short_tasks: an owner that would miss the grace period takes fewer local steps, but at least a fifth of them. It
    needs `keep_latest`, and rounds that can go on without an owner. Such runs have it with sites.
    keep_sums: a run with sites keeps its sums after its end, so that it can get more versions or sites, and a run that
    starts from it can test on its folds and keep classes without images. The sums show who was trained on, so by
    default they are deleted. A simulation always keeps them.
    """

    versions: int = Field(default=20, ge=0, le=99_999_999)
    in_flight: int = Field(default=8, ge=1, le=1_000_000)
    quorum: PositiveInt = 6
    floor: PositiveInt = FLOOR
    grace_s: Seconds = 2.0
    deadline_s: Seconds = Field(default=60.0, gt=0)
    refill: Literal["at_close", "at_arrival"] = "at_close"
    max_staleness: int = Field(default=ANY_STALENESS, ge=0, le=ANY_STALENESS)
    staleness: Staleness = Sqrt()
    apply: Literal["delta", "mix"] = "delta"
    server_lr: PositiveFloat = 1.0
    retries: int = Field(default=3, ge=0, le=1_000_000)
    max_norm: PositiveFloat | None = None
    clients_per_task: int = Field(default=1, ge=1, le=MAX_CLIENTS_PER_TASK)
    tolerance: float | None = Field(default=None, ge=0, le=1)
    min_updates: int = Field(default=1, ge=0, le=1_000_000)
    keep_latest: bool = False
    grace_factor: float = Field(default=0.0, ge=0, le=1000)
    task_s: float | None = Field(default=None, gt=0, le=LONGEST_TASK_S)
    restart: bool = False
    short_tasks: bool = False
    keep_sums: bool = False

    @model_validator(mode="after")
    def _check_order(self, info: ValidationInfo) -> Self:
        if info.context != UNRESOLVED and (conflict := next(self.conflicts(), "")):
            raise ValueError(conflict)
        return self

    def conflicts(self) -> Iterator[str]:
        """Yield a sentence for each count that is above the next one."""
        if self.quorum == self.floor > self.in_flight and "quorum" not in self.model_fields_set:
            yield f"floor {self.floor} can never be reached with in_flight {self.in_flight}"
        elif self.quorum > self.in_flight:
            yield f"quorum {self.quorum} can never be reached with in_flight {self.in_flight}"
        if self.floor > self.quorum:
            yield f"floor {self.floor} must not be above quorum {self.quorum}"

    @property
    def kept_versions(self) -> int:
        """For how many versions the run keeps a task that it has given up, and the model of an absent owner."""
        return self.max_staleness if self.max_staleness < ANY_STALENESS else KEPT_VERSIONS

    def is_synchronous(self, owners: int) -> bool:
        """Whether the quorum spares none of so many owners. Each round then waits for all that are live.

        With `at_arrival` such a round would not end: each update lets another owner be asked.
        """
        return self.refill == "at_close" and self.quorum >= min(owners, self.in_flight)

    @property
    def task_ttl_s(self) -> float:
        """How long a task may wait in its queue: at least twice the time that it may take. Its grants outlast that."""
        admissible_s = self.deadline_s * (1 + self.kept_versions) + self.grace_s
        return max(admissible_s, 2 * self.slow_task_s)

    @property
    def slow_task_s(self) -> float:
        """How long a task may take if its owner is known to be working on it."""
        return self.task_s or stretched(self.deadline_s)

    @property
    def unattended_s(self) -> float:
        """`task_ttl_s` for a queue whose workers show no progress, which `task_s` does not extend."""
        return self.model_copy(update={"task_s": None}).task_ttl_s

    def grace_after(self, quorum_s: float) -> float:
        """The grace period of a round whose quorum took so long."""
        return self.grace_s + self.grace_factor * quorum_s

    def working_s(self, images: int) -> float:
        """`slow_task_s` for a task that goes through so many images."""
        return self.task_s or max(self.slow_task_s, stretched(self.deadline_s, images / IMAGES_PER_DEADLINE))

    def queued_s(self, images: int) -> float:
        """`task_ttl_s` for such a task, which may wait behind two like it."""
        return max(self.task_ttl_s, 2 * self.working_s(images))


def with_floor(counts: dict[str, int], floor: int) -> dict[str, int]:
    """Return the result of `counts_for` with another floor, and a quorum that reaches it."""
    return counts | {"quorum": max(counts["quorum"], floor), "floor": floor}
