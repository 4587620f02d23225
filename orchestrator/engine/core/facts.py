"""What `apply` takes in besides the decisions of `schemas.decisions`, and the entries that it returns for the journal.

Decisions are logged. These facts are not: a replay finds them again, or the next loop observes anew.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from quorate.schemas.activity import Activity
from quorate.schemas.causes import Reason
from quorate.schemas.decisions import Closed
from quorate.schemas.disk_faults import DiskFault
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import BlobRef, ClientResult, Description, Manifest, Rejected, TaskFailure
from quorate.schemas.run_records import Accepted, Commit, OpenTask, Refining, Restart

if TYPE_CHECKING:
    from quorate.orchestrator.engine.core.rules import Rules
    from quorate.orchestrator.engine.core.start import Stage


@dataclass(frozen=True)
class JournalEntry:
    """An event of `schemas.events` that lacks only its wall time."""

    event: str
    at: float
    version: int
    client: str | None
    facts: dict[str, Any]


def entry(event: str, at: float, version: int, client: str | None = None, /, **facts: Any) -> JournalEntry:
    """Return an entry with the arguments of `Journal.record`."""
    return JournalEntry(event, at, version, client, facts)


class Fact:
    """Something that has happened."""


# --- a loop takes up a run


@dataclass(frozen=True)
class Loaded(Fact):
    """A new state goes on from this commit. invites_again: also ask the sites that have refused or were offline.

    deleted_behaviour: as in `RunState`.
    """

    commit: Commit
    invites_again: bool = False
    deleted_behaviour: str = ""


@dataclass(frozen=True)
class Replayed(Fact):
    """The stream after the commit has been applied."""

    at: float


@dataclass(frozen=True)
class Resumed(Fact):
    """Everything is decided that has become due since the last loop."""

    at: float


@dataclass(frozen=True)
class StoreEmptied(Fact):
    """Redis has lost the queues and the stream. cursor: from where to read now."""

    cursor: str
    at: float


# --- the loop listens


@dataclass(frozen=True)
class CursorMoved(Fact):
    """The loop has read the stream up to this entry."""

    cursor: str


@dataclass(frozen=True)
class Heard(Fact):
    """A worker has said something about a task, whether or not that counts."""

    answer: Manifest | TaskFailure


@dataclass(frozen=True)
class Arrived(Fact):
    """A manifest has arrived. It is held until its results are checked."""

    manifest: Manifest
    at: float


@dataclass(frozen=True)
class Setback(Fact):
    """An attempt at a task has come to nothing, but another may succeed. is_pending: its site asks for time."""

    task_id: str
    reason: Reason
    at: float
    is_pending: bool = False


@dataclass(frozen=True)
class Failed(Fact):
    """A worker says that a task cannot be done. If it is a refusal, its site leaves the run."""

    task: OpenTask
    failure: TaskFailure
    at: float


@dataclass(frozen=True)
class Heartbeats(Fact):
    """By task, what its worker says that it does, and the earlier attempt whose worker is back."""

    activities: Mapping[str, Activity]
    revived: Mapping[str, int]
    at: float


@dataclass(frozen=True)
class Withdrawn(Fact):
    """The worker of a task has stopped as it was told, which is no loss."""

    task_id: str


@dataclass(frozen=True)
class HealthChecked(Fact):
    """The loop has renewed its lease and looked at the heartbeats, as it does every second."""

    at: float


@dataclass(frozen=True)
class Waiting(Fact):
    """The loop is about to wait."""

    at: float


@dataclass(frozen=True)
class Listened(Fact):
    """The loop has taken in the answers, so it knows which sites are silent."""

    at: float


@dataclass(frozen=True)
class Observed(Fact):
    """The loop has also looked for the workers of the silent sites.

    claims: when each of those that have a worker has renewed its claim; None if the last look is recent enough.
    is_drained: the stream had no more entries.
    """

    at: float
    claims: Mapping[str, float] | None = None
    is_drained: bool = False


@dataclass(frozen=True)
class Suspected(Fact):
    """The claims of these sites no longer show that they work."""

    sites: Collection[str | None]


@dataclass(frozen=True)
class Removed(Fact):
    """All sites that an operator has removed, also those of other runs. KEY_HOLDER stands for this run's key holder."""

    sites: frozenset[str]


@dataclass(frozen=True)
class Hung(Fact):
    """Of the sites that owe an answer, those whose workers say that a task hangs."""

    sites: Collection[str]


@dataclass(frozen=True)
class DiskFaults(Fact):
    """By site, why its worker cannot write its ledger."""

    sites: Mapping[str, DiskFault]


@dataclass(frozen=True)
class FinishFlag(Fact):
    """Whether an operator has run `quorate finish`."""

    is_set: bool


# --- the results of a manifest


@dataclass(frozen=True)
class Released(Fact):
    """A held manifest is due. A fact for each of its results follows, unless its task is over."""

    task_id: str


@dataclass(frozen=True)
class UpdateAccepted(Fact):
    """An update has passed all checks. size: its bytes. replaces: as in `Accepted`."""

    task: OpenTask
    result: ClientResult
    size: int
    at: float
    replaces: bool = False


@dataclass(frozen=True)
class UpdateRejected(Fact):
    """An update does not count."""

    task: OpenTask
    client: str
    rejection: Rejected
    size: int
    at: float


@dataclass(frozen=True)
class ResultLost(Fact):
    """A manifest has no usable result for a client."""

    task: OpenTask
    client: str
    reason: Reason
    at: float


@dataclass(frozen=True)
class Scored(Fact):
    """A client has evaluated a version. scores: for the journal."""

    task: OpenTask
    result: ClientResult
    scores: Mapping[str, object]
    at: float


@dataclass(frozen=True)
class Timed(Fact):
    """How long the task of an accepted update took. is_simulated: that is a latency, all of which is training."""

    task: OpenTask
    result: ClientResult
    seconds: float
    is_simulated: bool


@dataclass(frozen=True)
class EvaluationPlanned(Fact):
    """The loop has asked for all the scores that it wants of this version, as long as these three stay the same."""

    version: int
    sites: int
    is_last: bool


# --- from a closed round to its commit


@dataclass(frozen=True)
class RefinementBegun(Fact):
    """A worker is to refine the merged model of a closed round."""

    task: OpenTask
    refining: Refining


@dataclass(frozen=True)
class RefinementAnswered(Fact):
    """The worker has answered. output: the refined model; None if it is not where it should be."""

    task: OpenTask
    manifest: Manifest
    output: BlobRef | None
    at: float


@dataclass(frozen=True)
class RefinementEnded(Fact):
    """The version of this group is made now, with or without the refined model."""

    group: str
    at: float


@dataclass(frozen=True)
class Merging(Fact):
    """The next version is being made, so a pause has served its purpose."""

    at: float


@dataclass(frozen=True)
class Revealed(Fact):
    """These clients were in a sum that was unmasked before a crash, and never committed."""

    clients: Collection[str]


@dataclass(frozen=True)
class Merged(Fact):
    """The counted updates have made the next version, whose round opens."""

    closed: Closed
    at: float
    groups: Collection[str]  # all that have a model now
    changed: Collection[str]  # those whose model is new
    assignment: Mapping[str, str] = field(default_factory=dict)
    replaced: Collection[Accepted] = ()  # counted updates without weight, because their clients have newer ones
    shares: Mapping[str, Accepted] | None = None  # what a masked running sum holds now; None if that has not changed
    change: float | None = None  # how far the model has moved, if the run ends by that
    details: Mapping[str, object] = field(default_factory=dict)  # for the journal


@dataclass(frozen=True)
class Voided(Fact):
    """No later version can take the waiting updates of these clients.

    ends_tasks: nor those on their way, so the next round asks again. forgets_private: they start from nothing.
    """

    clients: Collection[str]
    rejection: Rejected
    at: float
    ends_tasks: bool = True
    forgets_private: bool = False


@dataclass(frozen=True)
class Outdated(Fact):
    """The new version has made some tasks too stale, or has moved their clients to other groups."""

    at: float


@dataclass(frozen=True)
class StartedAnew(Fact):
    """The new version has the model of version 0, so the training so far is forgotten."""

    setting: BlobRef


@dataclass(frozen=True)
class Committed(Fact):
    """The store has the new version."""

    commit: Commit


@dataclass(frozen=True)
class Warned(Fact):
    """A mode has a warning for the journal."""

    words: str
    at: float


# --- the start


@dataclass(frozen=True)
class StageBegun(Fact):
    """The start asks these tasks, with this setting, and waits for them."""

    stage: Stage
    tasks: tuple[OpenTask, ...]
    setting: BlobRef
    at: float


@dataclass(frozen=True)
class StageAnswered(Fact):
    """The answer to a task of the start, or why its worker cannot do it.

    description: for a task `describe`, what the site holds, or why it cannot take part.
    drops_out: the site cannot do the task, and is not asked again.
    """

    task: OpenTask
    answer: Manifest | str
    at: float
    description: Description | str | None = None
    drops_out: bool = False


@dataclass(frozen=True)
class StagePaused(Fact):
    """The start needs these sites, and waits for them for so many seconds more."""

    sites: Collection[str]
    limit_s: float
    words: str
    at: float


@dataclass(frozen=True)
class StageResumed(Fact):
    """The pause of the start is over."""

    at: float


@dataclass(frozen=True)
class Refused(Fact):
    """A site takes no part."""

    site: str
    words: str
    at: float


@dataclass(frozen=True)
class Replanned(Fact):
    """The sites' answers have changed the rules of the run."""

    rules: Rules


@dataclass(frozen=True)
class Described(Fact):
    """These sites fit together. refusals: why others do not."""

    descriptions: tuple[Description, ...]
    refusals: Mapping[str, str]


@dataclass(frozen=True)
class Agreed(Fact):
    """The run has its classes and its backbone. absent: the sites that have not answered, and may join later."""

    setting: Setting
    descriptions: tuple[Description, ...]
    absent: tuple[str, ...]


@dataclass(frozen=True)
class Encoded(Fact):
    """Version 0 is about to be committed. deferred: the sites that still encode. server: its server tensors."""

    deferred: Collection[str]
    server: BlobRef | None


@dataclass(frozen=True)
class RestartPlanned(Fact):
    """The training will start anew."""

    restart: Restart
