"""The timeline of a run, version by version, as `quorate report --json` prints it. Times are by the run's clock."""

import operator
from typing import Literal

from pydantic import Field, NonNegativeInt

from quorate.schemas.base import Frozen, Name
from quorate.schemas.from_events.version_scores import VersionScores
from quorate.schemas.messages import ALL
from quorate.schemas.report import Pace, Report
from quorate.schemas.scores.class_scores import OptionalShare
from quorate.schemas.waiting import WaitingEvent

Status = Literal["running", "unfinished", "finished", "failed", "cancelled"]
"""running: a loop works on the run. unfinished: none does, but it has not ended."""

LiveStatus = Literal[Status, "paused"]
"""paused: it has a loop, but cannot go on until a site or the key holder returns, or a disk has room."""


class LateUpdate(Frozen):
    """An update that counted in a later round than it was asked in. lag: merges of its group since its base version."""

    client: Name
    lag: NonNegativeInt


class MissingUpdate(Frozen):
    """An update that did not count because it was lost or rejected."""

    client: Name
    task: str
    reason: str
    detail: str = ""


class Resending(Frozen):
    """A task that was sent again. attempt: the new one."""

    task: str
    attempt: int
    reason: str
    clients: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_, description="whom it asks to train")


class TimelineRound(Frozen):
    """One round. version: the version that it makes.

    at: seconds between the start of the run and the close of the round. asked: clients asked in this round.
    counted: those of them whose updates counted, or have arrived while the round is open. late: the same for clients
    asked earlier. without: clients that were asked and not waited for, or have not answered while the round is open.
    taken_up: how often a loop resumed the run from the previous version, as far as known.
    """

    version: NonNegativeInt
    group: str = Field(default=ALL, description="the variant that the round trains; other events may concern others")
    at: float | None = None
    wall: float | None = Field(default=None, description="when it closed, in Unix seconds")
    seconds: float | None = None
    quorum_s: float | None = Field(default=None, description="from opening to quorum; null if a deadline closed it")
    grace_s: float | None = Field(default=None, description="from quorum to close")
    asked: tuple[Name, ...] = ()
    counted: tuple[Name, ...] = ()
    late: tuple[LateUpdate, ...] = ()
    without: tuple[Name, ...] = ()
    working: tuple[Name, ...] = Field(
        default=(), exclude_if=operator.not_, description="in the open round, those of `without` that have begun"
    )
    rejected: tuple[MissingUpdate, ...] = ()
    lost: tuple[MissingUpdate, ...] = ()
    resent: tuple[Resending, ...] = ()
    retries: NonNegativeInt = 0
    ignored: dict[str, int] = Field(default={}, description="number of messages that belonged to no task, by reason")
    taken_up: NonNegativeInt = 0
    starts_anew: bool = Field(default=False, exclude=True, description="it has the model of version 0")
    follows_hold: bool = Field(default=False, exclude=True, description="the run was on hold at the version before")
    news: str = Field(default="", exclude=True, description="that it begins without some sites, or starts anew")
    fold_s: float | None = Field(default=None, description="real seconds of fold and merge")
    commit_s: float | None = Field(default=None, description="real seconds of storing the version")
    accuracy: dict[Name, float] = Field(default={}, description="per owner and held-out domain, 0 to 1")
    mean: float | None = Field(default=None, description="mean accuracy of the training owners, 0 to 1")
    auc: dict[Name, float] = Field(
        default={}, exclude_if=operator.not_, description="if multi-label: as `accuracy`, the mean AUC"
    )
    mean_auc: OptionalShare = Field(default=None, description="its mean over the training owners, 0 to 1")
    recall: dict[Name, float] = Field(
        default={}, exclude_if=operator.not_, description="with captions: as `accuracy`, the mean recall"
    )
    mean_recall: OptionalShare = Field(default=None, description="its mean over the training owners, 0 to 1")
    left_out: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_, description="who is missing from `mean`")
    loss: float | None = Field(default=None, description="training loss, mean over the updates that arrived")
    validation: float | None = Field(
        default=None,
        description="accuracy on the validation images of the owners asked, before their training, 0 to 1",
    )

    @property
    def score(self) -> float | None:
        """The mean of the owners in the run's measure."""
        return self.mean_auc if self.auc else self.mean_recall if self.recall else self.mean

    @property
    def scores(self) -> dict[str, float]:
        """Those of the owners in the run's measure."""
        return self.auc or self.recall or self.accuracy


class RunOwner(Frozen):
    """The loop that owns a run. silent_s: seconds since it renewed its lease; null where leases are not renewed."""

    name: str
    silent_s: float | None = None


class RunTimeline(Frozen):
    """A run from its start until now. began, last: when its first and its latest event happened, in Unix seconds."""

    run: Name
    status: LiveStatus
    reason: str = ""
    cause: str = Field(default="", exclude=True, description="the code of the reason for an early finish")
    method: str = ""
    protection: str = Field(default="", exclude=True, description="whether updates are masked or the model is private")
    protection_label: str = Field(default="", exclude=True, description="the same in a few words; empty if unknown")
    why_all_wait: str = Field(default="", exclude=True, description="if masks make all sites wait for each other")
    owner: RunOwner | None = None
    version: NonNegativeInt = 0
    versions: NonNegativeInt = Field(default=0, description="the number of its last version")
    clients: NonNegativeInt = 0
    began: float | None = None
    last: float | None = None
    rounds: tuple[TimelineRound, ...] = ()
    open: TimelineRound | None = Field(default=None, description="the open round; of a failed run, its last one")
    report: Report | None = None
    participants: dict[Name, str] = Field(
        default={}, exclude=True, description="the site of each owner; empty if it is simulated"
    )
    silent: tuple[Name, ...] = Field(default=(), exclude=True, description="the sites that have no owner yet")
    waiting: WaitingEvent | None = Field(default=None, exclude=True, description="for whom its loop waits now")
    scores: tuple[VersionScores, ...] = Field(default=(), exclude=True, description="of the versions that have any")
    pace: tuple[Pace, ...] = Field(default=(), exclude=True, description="of each site, or of each simulated owner")
    incidents: tuple[str, ...] = Field(default=(), exclude=True, description="what has gone wrong, in words")

    @property
    def shown_rounds(self) -> tuple[TimelineRound, ...]:
        """The closed rounds for people. They have no test scores if near copies have inflated these."""
        if not (self.report and self.report.headline.unstated == "near_copies"):
            return self.rounds
        none: dict[str, object] = {"accuracy": {}, "auc": {}, "recall": {}}
        none |= {"mean": None, "mean_auc": None, "mean_recall": None}
        return tuple(round_.model_copy(update=none) for round_ in self.rounds)

    @property
    def has_ended(self) -> bool:
        """Whether it has finished, has failed or was cancelled."""
        return not self.has_loop and self.status != "unfinished"

    @property
    def holdup(self) -> str:
        """For whom it waits, or what has become of its loop; empty if there is nothing to say."""
        if self.status == "unfinished":
            return self.reason
        return self.waiting.line() if self.waiting else ""

    @property
    def has_loop(self) -> bool:
        """Whether it is running or paused."""
        return self.status in ("running", "paused")
