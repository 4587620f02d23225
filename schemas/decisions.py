"""The decisions of the loop. It appends each one to the stream, beside the workers' messages, before it acts on it."""

import operator
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field, NonNegativeInt, StringConstraints, TypeAdapter

from quorate.schemas.base import Frozen, Name
from quorate.schemas.causes import Reason
from quorate.schemas.messages import ALL, BlobRef, Description, Manifest, TaskFailure
from quorate.schemas.migrations import causes as stored_causes
from quorate.schemas.run_records import OpenTask


class DecisionHeader(Frozen):
    """When a decision was made. version: the one being made. at: by the run's clock.

    seen: the last entry of the stream that the loop had read. A replay handles later entries after this decision, as
    the loop did. Null before the decision is in the stream.
    """

    version: NonNegativeInt
    seen: Annotated[str, StringConstraints(pattern=r"^\d{1,20}(-\d{1,20})?$")] | None = None
    at: Annotated[float, Field(allow_inf_nan=False)] | None = None


class Asked(DecisionHeader):
    """The loop sends these tasks, all or none of them.

    batch: how many batches of clients had been asked to train before this one in the group's round.
    """

    kind: Literal["asked"] = "asked"
    group: str = ALL
    batch: NonNegativeInt = 0
    tasks: tuple[OpenTask, ...]


class Sent(DecisionHeader):
    """These tasks were published, so they need not be sent again after a crash."""

    kind: Literal["sent"] = "sent"
    task_ids: tuple[str, ...]


class Started(DecisionHeader):
    """Workers sent the first heartbeats for these tasks. The deadlines of the tasks start now."""

    kind: Literal["started"] = "started"
    task_ids: tuple[str, ...]


class Resent(DecisionHeader):
    """The loop sends a task again, as a new attempt."""

    kind: Literal["resent"] = "resent"
    task_id: str
    attempt: int
    reason: Reason


class Postponed(DecisionHeader):
    """A site cannot do a task now. The loop sends it again after `delay_s` seconds, as a new attempt."""

    kind: Literal["postponed"] = "postponed"
    task_id: str
    attempt: int
    reason: Reason
    delay_s: float = Field(ge=0)


class Paused(DecisionHeader):
    """The next version needs these sites, so the loop waits for their tasks beyond the deadline."""

    kind: Literal["paused"] = "paused"
    sites: tuple[Name, ...]
    reason: str


class Offline(DecisionHeader):
    """These sites, and no others, are offline now. They are still asked, but not waited for unless they are needed.

    assumed: those that are still silent, but get new time because the outage may be over for them too.
    """

    kind: Literal["offline"] = "offline"
    sites: tuple[Name, ...]
    assumed: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_)


class Invited(DecisionHeader):
    """These sites are asked to take part: they are new, or they have refused before the run was continued."""

    kind: Literal["invited"] = "invited"
    sites: tuple[Name, ...]


class Expired(DecisionHeader):
    """The loop no longer waits for a task. Its result still counts if it arrives while it is admissible."""

    kind: Literal["expired"] = "expired"
    task_id: str
    reason: Reason


class Retried(DecisionHeader):
    """Too few updates arrived by the deadline, so more clients are asked. number: counts retries from 1."""

    kind: Literal["retried"] = "retried"
    group: str = ALL
    number: int = Field(ge=1)


class Closed(DecisionHeader):
    """The round of a group is closed. These updates make `version + 1`; others that arrive count in a later version.

    starts_anew: it counts none, and the next version has the model of version 0 (see `engine.modes.early_start`).
    on_request: a stored decision may have it, and it has no effect.
    """

    kind: Literal["closed"] = "closed"
    group: str = ALL
    counted: tuple[tuple[str, Name], ...]
    without: tuple[Name, ...]
    starts_anew: bool = Field(default=False, exclude_if=operator.not_)
    on_request: bool = Field(default=False, exclude_if=operator.not_)


class Refined(DecisionHeader):
    """The result of a merge task: the refined model, or why the merged model stays as it is."""

    kind: Literal["refined"] = "refined"
    group: str = ALL
    task_id: str
    model: BlobRef | None = None
    refused: Reason | None = None


class Joined(DecisionHeader):
    """The answer to a site whose description arrived after version 0. refused: why it cannot take part, or empty."""

    kind: Literal["joined"] = "joined"
    task_id: str
    site: Name
    description: Description | None = None
    refused: str = ""


class Stopped(DecisionHeader):
    """The current version is the last one, although the experiment allows more. No reason takes that back."""

    kind: Literal["stopped"] = "stopped"
    reason: Reason | None


Decision = Annotated[
    Asked
    | Sent
    | Started
    | Resent
    | Expired
    | Retried
    | Closed
    | Refined
    | Joined
    | Stopped
    | Postponed
    | Paused
    | Offline
    | Invited,
    Field(discriminator="kind"),
]
DECISION: TypeAdapter[Decision] = TypeAdapter(Annotated[Decision, BeforeValidator(stored_causes.decision)])
_FAILURE: TypeAdapter[TaskFailure] = TypeAdapter(Annotated[TaskFailure, BeforeValidator(stored_causes.failure)])


def read_entry(author: str, body: str) -> Manifest | TaskFailure | Decision:
    """The parsed body of an entry in the stream. Raises ValidationError."""
    if author == "manifest":
        return Manifest.model_validate_json(body)
    if author == "failure":
        return _FAILURE.validate_json(body)
    return DECISION.validate_json(body if author == "decision" else f"unknown author {author!r}")
