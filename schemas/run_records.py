"""The stored state of a run: a commit for each version, and the events of the journal.

A commit is the only checkpoint. It holds everything that a loop needs to continue from there.
"""

import operator
from collections.abc import Collection, Mapping
from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field, NonNegativeInt, TypeAdapter

from quorate.schemas.base import WIRE, Frozen, Name, Wire
from quorate.schemas.messages import ALL, VISITORS, BlobRef, Description, Kind, Manifest, Portion
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import causes as stored_causes
from quorate.schemas.names import assigned
from quorate.schemas.scores.class_scores import Predictions, named_score
from quorate.schemas.scores.headline import VALIDATION_SCORES


class OpenTask(Frozen):
    """A task without its grants, which are secret and created again for each attempt.

    asked_at, started_at: by the run's clock; started_at is null until the first heartbeat. sent: this attempt was
    certainly published. private: the clients' private state when they were asked. inputs: beside the model.
    stacked: its clients upload their updates as one blob, and have no private state.
    lenders: the clients of an evaluation that are asked for their own models. portion: as in a `Task`.
    """

    task_id: str
    kind: Kind
    base: NonNegativeInt
    group: str = ALL
    clients: tuple[Name, ...]
    site: Name | None = None
    attempt: int = Field(default=1, ge=1)
    asked_at: float
    started_at: float | None = None
    sent: bool = False
    private: dict[Name, BlobRef] = {}
    inputs: dict[str, BlobRef] = {}
    stacked: bool = Field(default=False, exclude_if=operator.not_)
    lenders: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_)
    portion: Portion | None = Field(default=None, exclude_if=operator.not_)


class Pace(Frozen):
    """An owner's speed in its last task. steps_s: for the steps of a whole task. other_s: for the rest of the work.

    position: where its next short task begins, as `Portion.start`. weight: its number of training images.
    earlier_s: `whole_s` of the task before, if the run judges by two tasks. share: that of its last task.
    """

    steps_s: float = 0.0
    other_s: float = 0.0
    position: float = 0.0
    weight: float = 1.0
    share: float = 1.0
    earlier_s: float | None = Field(default=None, exclude_if=lambda seconds: seconds is None)

    @property
    def whole_s(self) -> float:
        """The seconds of a whole task."""
        return self.steps_s + self.other_s

    @property
    def usual_s(self) -> float:
        """The shorter of its last two whole tasks, because any task may be slow by chance."""
        return min(self.whole_s, self.earlier_s or self.whole_s)


class Accepted(Frozen):
    """An admitted update. at: when it was admitted. seconds: between asking and admission, by the run's clock.

    loss: as the client reported it; null if it reported none or a negative one.
    replaces: it takes the client's previous share out of a running sum.
    """

    task_id: str
    client: Name
    base: NonNegativeInt
    group: str = ALL
    update: BlobRef
    weight: float
    at: float
    private: BlobRef | None = None
    seconds: float = 0.0
    loss: float | None = None
    replaces: bool = Field(default=False, exclude_if=operator.not_)


class Held(Frozen):
    """A manifest that has arrived and is admitted later, because of a simulated latency. due: when."""

    due: float
    manifest: Manifest


class Refining(Frozen):
    """A closed round of a group whose merged model a worker refines.

    counted, without: as in the closing. task_id: of the merge task. merged: the model that the worker starts from.
    output: the refined model, once it is there; reason: why there will be none.
    """

    group: str
    counted: tuple[tuple[str, Name], ...]
    without: tuple[Name, ...]
    task_id: str
    merged: BlobRef
    output: BlobRef | None = None
    reason: str = ""


class LedgerEntry(Frozen):
    """An owner's line in the ledger: numbers of updates. asked is the sum of the other numbers and of open tasks.

    accepted: counted in the round they were asked in. late: counted in a later one. rejected: failed admission.
    lost: did not arrive, or the task failed. weight: the sum of the weights of counted updates, times their discounts.
    """

    asked: NonNegativeInt = 0
    accepted: NonNegativeInt = 0
    late: NonNegativeInt = 0
    rejected: NonNegativeInt = 0
    lost: NonNegativeInt = 0
    weight: float = 0.0


class Round(Frozen):
    """The open round of one group. Times are by the run's clock.

    bases: the versions at which the group's model changed, oldest first, without those that no admissible update
    started from; new tasks start from the last one. since: when the round opened; opened_at: when it opened or was last
    retried. asked, batches: how many clients were asked, and in how many batches. tried: the clients asked since
    opened_at.
    """

    bases: tuple[NonNegativeInt, ...] = (0,)
    since: float = 0.0
    opened_at: float = 0.0
    asked: NonNegativeInt = 0
    batches: NonNegativeInt = 0
    retries: NonNegativeInt = 0
    tried: tuple[Name, ...] = ()

    @property
    def base(self) -> int:
        """The version that new tasks of the group start from."""
        return self.bases[-1]


class Candidate(Frozen):
    """An evaluated version, which may be the best one.

    models, assignment: as in its commit. sites: for each site that has answered (the pool is ""), the number of its
    clients and the sum of their validation accuracies. by_images: for each of VALIDATION_SCORES, the same with each
    client counting once per validation image. score, predictions: with another `evaluate.score`, its name, and the
    sites with their predictions for the validation images. is_untrained: it has learned nothing yet.
    """

    version: NonNegativeInt
    models: dict[str, BlobRef]
    assignment: dict[Name, str] = {}
    sites: dict[str, tuple[int, float]] = {}
    by_images: dict[str, dict[str, tuple[int, float]]] = Field(default={}, exclude_if=operator.not_)
    score: str = Field(default="", exclude_if=operator.not_)
    predictions: tuple[tuple[str, Predictions], ...] = Field(default=(), exclude_if=operator.not_)
    is_untrained: bool = Field(default=False, exclude_if=operator.not_)

    @property
    def images(self) -> int:
        """The number of validation images, as far as it is known."""
        return sum(count for count, _ in self.by_images.get("accuracy", {}).values())

    @property
    def measure(self) -> str:
        """The name of the score by which it is judged."""
        return self.score or next((name for name in VALIDATION_SCORES if name in self.by_images), "accuracy")

    def value(self, other: "Candidate") -> float:
        """Return its score at the sites that have evaluated the other too, in the best measure that both have.

        They must have a site in common. The score is rounded, so that the order of answers cannot break a tie.
        """
        common = self.sites.keys() & other.sites.keys()
        if self.score:
            return round(named_score(self.score, [p for site, p in self.predictions if site in common]) or 0.0, 6)
        for name in VALIDATION_SCORES:
            own = self.by_images.get(name, {})
            if sites := own.keys() & other.by_images.get(name, {}).keys():
                return _mean_at(own, sites)
        return _mean_at(self.sites, common)


def _mean_at(sums: dict[str, tuple[int, float]], sites: Collection[str]) -> float:
    counts, totals = zip(*(sums[site] for site in sorted(sites)), strict=True)
    return round(float(sum(totals) / sum(counts)), 6)


class Validation(Frozen):
    """The search for the best version.

    pending: versions that are being evaluated, oldest first. last: the newest version that was ever among them.
    since_best: how many versions were judged after the best one.
    """

    pending: tuple[Candidate, ...] = ()
    last: int = -1
    best: Candidate | None = None
    since_best: NonNegativeInt = 0

    @property
    def blobs(self) -> list[BlobRef]:
        """The models of all versions that may turn out to be the best."""
        return [blob for c in (*self.pending, self.best) if c for blob in c.models.values()]


class Restart(Frozen):
    """The training starts anew when the `sites` are ready that version 0 went on without.

    server: the server's tensors of version 0, until then.
    version: the one that has the model of version 0 again; 0 until then. updates: of each client before that version.

    Only stored masked runs have the other fields. uses_half: as in the setting, until then.
    first_sum: after it, the clients in the early model's sum of constants. waits_until, on_request: without effect.
    """

    sites: tuple[Name, ...] = ()
    uses_half: bool = False
    waits_until: float | None = None
    server: BlobRef | None = None
    version: NonNegativeInt = 0
    updates: dict[Name, int] = {}
    first_sum: tuple[Name, ...] = ()
    on_request: bool = False


class Event(Frozen):
    """One line of the journal. at: by the run's clock. wall: Unix seconds. facts: details, depending on the event."""

    event: str
    at: float
    wall: float
    version: NonNegativeInt
    client: str | None = None
    facts: dict[str, Any] = {}


def read_event(line: str | bytes) -> Event:
    """Parse a line of a stored journal. Raises ValidationError."""
    event = Event.model_validate_json(line)
    facts = stored_causes.facts(event.event, event.facts)
    return event if facts is event.facts else event.model_copy(update={"facts": facts})


class Commit(Frozen):
    """A committed version: `versions/{n}.json`, written once.

    at, began: when this version and version 0 were committed, by the run's clock.
    cursor: the last entry of the stream that the commit takes into account.
    models: of this version, and of the earlier ones that tasks or admissible updates start from.
    server: the server's tensors. constants: those of them that sum what owners send once, so versions can share them.
    counted: updates in this version. accepted: updates admitted for a later one. refining: rounds
    of other groups that are closed, but not in this version yet. without: clients that were asked and
    not waited for. table: the last counted update of each client, if the aggregator or the method needs them.
    finished: the bases of answered tasks, except those older than every open task. seen: (client, base, group) of
    counted updates, as long as another one with the same base could be admitted.
    assignment: the group of each client. rounds: the open round of each group that still trains.
    placed: by client, its updates that do not count for `min_updates`: of an earlier group, or only preparing.
    seq: the number of training tasks so far. staleness: the number of counted updates by lag.
    revealed: how often a client was in a sum that was unmasked but never committed; it costs privacy budget too.
    refused: why sites do not take part, whether they have refused or the run has.
    own_models: by client, the models that sites have sent for the other sites to score.
    earlier_models: in version 0, the model of `start_from` by `<input>/<group>`; a stored key may be the group.
    offline: sites that show no sign of life. failures: by client, its tasks in a row without an update that counts.
    changes: by client, how much the version with its last update has changed the model (see `Method.model_change`).
    first_changes: those of versions 1 and 2, if the run ends by them (see `rounds.contraction`).
    restart: null unless the run has started early with `rounds.restart`. paces: with `rounds.short_tasks`.
    since: only in the store: the version of the complete commit that this one is a difference from; null if it is
    complete itself (quorate.orchestrator.storage.commits).
    """

    wire: Wire = WIRE
    run: Name
    version: NonNegativeInt
    at: float
    began: float = 0.0
    setting: BlobRef
    descriptions: tuple[Description, ...]
    models: dict[int, dict[str, BlobRef]]
    server: BlobRef | None = None
    constants: BlobRef | None = Field(default=None, exclude_if=lambda constants: constants is None)
    private: dict[Name, BlobRef] = {}
    counted: tuple[Accepted, ...] = ()
    table: dict[Name, Accepted] = {}
    without: tuple[Name, ...] = ()
    open: tuple[OpenTask, ...] = ()
    expired: tuple[OpenTask, ...] = ()
    held: tuple[Held, ...] = ()
    accepted: tuple[Accepted, ...] = ()
    refining: tuple[Refining, ...] = ()
    finished: dict[str, int] = {}
    seen: tuple[tuple[Name, int, str], ...] = ()
    assignment: dict[Name, str] = {}
    placed: dict[Name, int] = Field(default={}, exclude_if=operator.not_)
    rounds: dict[str, Round] = {}
    ledger: dict[Name, LedgerEntry] = {}
    selector: dict[str, Any] = {}
    staleness: dict[int, int] = {}
    revealed: dict[Name, int] = Field(default={}, exclude_if=lambda revealed: not revealed)
    refused: dict[Name, str] = Field(default={}, exclude_if=operator.not_)
    own_models: dict[Name, BlobRef] = Field(default={}, exclude_if=operator.not_)
    earlier_models: dict[str, BlobRef] = Field(default={}, exclude_if=operator.not_)
    offline: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_)
    failures: dict[Name, int] = Field(default={}, exclude_if=operator.not_)
    changes: dict[Name, float] = Field(default={}, exclude_if=operator.not_)
    first_changes: tuple[float, ...] = Field(default=(), max_length=2, exclude_if=operator.not_)
    restart: Restart | None = Field(default=None, exclude_if=lambda restart: restart is None)
    paces: dict[Name, Pace] = Field(default={}, exclude_if=operator.not_)
    validation: Validation = Field(default=Validation(), exclude_if=lambda validation: validation.last < 0)
    cursor: str
    seq: NonNegativeInt = 0
    journal: BlobRef
    since: NonNegativeInt | None = None

    @property
    def server_blobs(self) -> list[BlobRef]:
        """The blobs with the server's tensors."""
        return [blob for blob in (self.server, self.constants) if blob]

    @property
    def has_folds(self) -> bool:
        """Whether any client cross-validates."""
        return any(split.cross_validated for found in self.descriptions for split in found.clients.values())


def home(client: str, assignment: Mapping[str, str], groups: Collection[str]) -> str:
    """The group of one client."""
    return assigned(assignment, client) or (ALL if ALL in groups or not groups else min(groups))


def variant_to_use(client: str, assignment: Mapping[str, str], groups: Collection[str], method: str) -> str:
    """The variant with which a client is scored, and which it gets. One that never left an untrained `all` visits."""
    group = home(client, assignment, groups)
    is_untrained = group == ALL and VISITORS in groups and profile_of(method).averages_for_visitors
    return VISITORS if is_untrained else group


class Final(Frozen):
    """The end of a run: `final.json`, written once.

    code: that of the `RunFailed` that ended it. cause: the code of the reason for which it has finished early.
    best: the best version by validation, if it is known.
    setting: that of the last evaluation, if the run has stopped early. An absent site still needs it.
    """

    wire: Wire = WIRE
    run: Name
    status: Literal["finished", "failed", "cancelled"]
    reason: str = ""
    code: str = Field(default="", exclude_if=operator.not_)
    cause: str = Field(default="", exclude_if=operator.not_)
    version: NonNegativeInt
    journal: BlobRef
    best: Candidate | None = Field(default=None, exclude_if=lambda best: best is None)
    setting: BlobRef | None = Field(default=None, exclude_if=operator.not_)


class Cleared(Frozen):
    """That a run has given up its sums: `cleared.json`, written once, after its end.

    models: by the key that a commit names, the same model without the tensors that only serve the training.
    """

    models: dict[str, BlobRef] = {}

    def in_place_of(self, blob: BlobRef) -> BlobRef:
        """Return where the store has this model now."""
        return self.models.get(blob.key, blob)


STORED_FINAL: TypeAdapter[Final] = TypeAdapter(Annotated[Final, BeforeValidator(stored_causes.ending)])
