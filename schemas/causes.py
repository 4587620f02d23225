"""Why a run stops or pauses, why a task fails, waits or is sent again, and why an update does not count.

Code decides on the codes, which are stored and sent, so never change one. Their words are only for people.
"""

from enum import StrEnum
from typing import Literal, Self

from pydantic import Field, model_validator

from quorate.schemas.base import Frozen


class Reason(Frozen):
    """A code and its details. Any code will do, so a mode can have its own: `Reason.of("time limit", "time is up")`.

    If the code has a sentence in WORDS, the details fill its gaps. Otherwise they are the words themselves.
    """

    code: str = Field(min_length=1)
    details: tuple[str, ...] = ()

    @classmethod
    def of(cls, code: str, *details: object) -> Self:
        """Return the reason with this code and these details."""
        return cls(code=code, details=tuple(map(str, details)))

    @model_validator(mode="after")
    def _check_details(self) -> Self:
        if self.code in WORDS and len(self.details) != WORDS[self.code].count("{}"):
            raise ValueError(f"the details do not fit the code {self.code!r}")
        return self

    @property
    def words(self) -> str:
        """The reason for people."""
        if self.code in WORDS:
            return WORDS[self.code].format(*self.details)
        return ": ".join(self.details) or self.code

    @property
    def facts(self) -> dict[str, str]:
        """The reason in an event of the journal, which both programs and people read."""
        return {"cause": self.code, "reason": self.words}

    def cut_to(self, length: int) -> Self:
        """Return the reason with no more than so many characters of each detail."""
        return self.of(self.code, *(detail[:length] for detail in self.details))


class Code(StrEnum):
    """A set of codes."""

    def reason(self, *details: object) -> Reason:
        """Return the reason with this code."""
        return Reason.of(self.value, *details)

    def words(self, *details: object) -> str:
        """Return that reason for people."""
        return self.reason(*details).words


class Stop(Code):
    """Why the current version is the last one, although the experiment allows more. A mode may give another code."""

    SETTLED = "settled"
    ON_REQUEST = "on request"
    REMOVED = "needs removed site"
    ON_HOLD = "on hold"  # always taken back; it also covers a site that is not ready
    MEMBER_GONE = "member gone"
    NO_SECOND_SUM = "no second sum"
    CANNOT_RESUME = "cannot resume"  # a stored run needs a behaviour that was deleted
    NO_IMPROVEMENT = "no improvement"
    BUDGETS_SPENT = "budgets spent"
    TOO_FEW_WITH_BUDGET = "too few with budget"


class Cause(Code):
    """Why a task has failed, is sent again, postponed or given up, and why the loop pauses or ignores."""

    # A worker's error. Its message is the detail.
    FAILED = "failed"  # for any other cause
    INFRA = "infra"
    GRANT = "grant"
    OVERDUE = "deadline"
    STILL_ENCODING = "still encoding"
    DISK_FULL = "disk full"
    KEY_EXPIRED = "key expired"
    REFUSED = "refused"
    UNAPPROVED = "unapproved"

    # The loop sends a task again.
    WORKER_GONE = "worker gone"
    LOST_ON_THE_WAY = "lost on the way"
    KEYS_RENEWED = "keys renewed"  # such an attempt is not held against its owner
    OTHER_PROTOCOL = "other protocol"

    # The loop gives a task up.
    ALL_ATTEMPTS = "attempts"
    NEVER_BEGUN = "never begun"
    NOT_BEGUN = "not begun"
    OFFLINE = "offline"
    REMOVED = "removed"
    RUN_ON_HOLD = "run on hold"
    GIVEN_UP = "given up"
    TOO_STALE = "too stale"
    MOVED = "moved"  # its clients are in another group now
    NO_RESULT = "no result in the manifest"
    UNUSABLE_SCORES = "unusable scores"

    # The run warns that its model lacks some owners.
    UNHEARD = "unheard"

    # The run pauses.
    ABSENT_SITES = "absent sites"

    # The loop ignores an entry of the stream.
    DUPLICATE = "duplicate"
    UNKNOWN_TASK = "unknown or too old"
    UNREADABLE = "unreadable entry"
    UNSIGNED = "not signed"
    WRONG_SENDER = "wrong sender"
    INVALID_DECISION = "invalid decision"


WorkerCause = Literal[
    Cause.FAILED, Cause.OVERDUE, Cause.STILL_ENCODING, Cause.DISK_FULL, Cause.KEY_EXPIRED, Cause.REFUSED,
    Cause.UNAPPROVED,
]  # fmt: skip
"""The causes that a worker may give."""

Rejection = Literal[
    "absent", "corrupt", "counted", "dtypes", "earlier stage", "first update", "implausible", "key holder", "moved",
    "names", "no update", "norm", "not finite", "other client", "privacy budget", "private state", "run over", "shapes",
    "started anew", "sum restarted", "too large", "too stale", "unreadable", "weight",
]  # fmt: skip
"""The codes of why an update does not count. People read them as they are."""

KEY_EXPIRED = "the S3 key that signed the URL has expired or was revoked"

WORDS: dict[str, str] = {
    Stop.SETTLED: "the model has settled",
    Stop.ON_REQUEST: "it was ended with `quorate finish`",
    Stop.REMOVED: "it needs {}, which the coordinator has removed",
    Stop.ON_HOLD: "an offline site may still return",
    Stop.MEMBER_GONE: "an owner has not answered in all of rounds.retries, and every masked sum needs the same owners",
    Stop.NO_SECOND_SUM: "a new start would sum the constants a second time, which would expose the late sites",
    Stop.CANNOT_RESUME: "it needs {}, which Quorate no longer has",
    Stop.NO_IMPROVEMENT: "the validation {} has not improved since version {}",
    Stop.BUDGETS_SPENT: "{} of {} owners have spent their privacy budget",
    Stop.TOO_FEW_WITH_BUDGET: "{} owners have spent their privacy budget, and too few of the others answer",
    Cause.KEYS_RENEWED: f"grant: {KEY_EXPIRED}",
    Cause.OTHER_PROTOCOL: "it was sent with protocol {}",
    Cause.ALL_ATTEMPTS: "{} ({} attempts)",
    Cause.NEVER_BEGUN: "deadline: no worker has begun it within {} s",
    Cause.NOT_BEGUN: "no worker has begun it in time",
    Cause.OFFLINE: "the site is offline",
    Cause.REMOVED: "the site was removed",
    Cause.RUN_ON_HOLD: "the run is on hold",
}
"""The sentence of each code, with a gap for each detail."""
