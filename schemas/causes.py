"""Why a run stops, and why a task fails, waits or is sent again.

Code decides on the codes, which are stored and sent, so never change one. Their words are only for people.
"""

import re
from enum import StrEnum
from functools import cache
from typing import Self, TypeVar

from pydantic import Field, model_validator

from quorate.schemas import messages
from quorate.schemas.base import Frozen


class Sentence(StrEnum):
    """A set of causes. The first one whose sentence fits counts, and the last one fits any text."""

    def words(self, *details: object) -> str:
        """Return the sentence, with one detail in each gap."""
        return self.value.format(*details)

    def details(self, words: str) -> tuple[str, ...]:
        """Return what a sentence of this cause has in its gaps."""
        match = _pattern(self.value).fullmatch(words)
        return match.groups() if match else ()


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
}
"""The sentence of each code, with a gap for each detail."""


class Cause(Sentence):
    """Why a task has failed, is sent again or postponed, or is given up."""

    # What the loop says.
    ALL_ATTEMPTS = "{} ({} attempts)"
    WORKER_GONE = "worker gone"
    LOST_ON_THE_WAY = "lost on the way"
    KEYS_RENEWED = f"grant: {messages.KEY_EXPIRED}"  # such an attempt is not held against its owner
    NEVER_BEGUN = "deadline: no worker has begun it within {} s"
    NOT_BEGUN = "no worker has begun it in time"
    OFFLINE = "the site is offline"
    REMOVED = "the site was removed"
    RUN_ON_HOLD = "the run is on hold"
    GIVEN_UP = "given up"
    TOO_STALE = "too stale"
    MOVED = "moved"  # its clients are in another group now

    # What workers say.
    STILL_ENCODING = messages.STILL_ENCODING + "{}"
    OVERDUE = messages.OVERDUE + "{}"
    OVERDUE_WITH_CODE = "{}" + messages.OVERDUE + "{}"
    DISK_FULL = "{}" + messages.DISK_FULL
    QUOTA_USED = "{}" + messages.QUOTA_USED
    KEY_EXPIRED = "{}" + messages.KEY_EXPIRED
    WITH_ADVICE = "{})"  # any other error that ends with its cure in brackets
    OTHER = "{}"


S = TypeVar("S", bound=Sentence)


def classify(causes: type[S], words: str) -> S:
    """Return the cause that a sentence gives, as in `classify(Cause, "too stale")`."""
    return next(cause for cause in causes if _pattern(cause.value).fullmatch(words))


@cache
def _pattern(sentence: str) -> re.Pattern[str]:
    """A gap ends where the text after it first appears, and is never tried again. So huge texts are read quickly."""
    first, *rest = map(re.escape, sentence.split("{}"))
    inner_gaps = [f"(?>(.*?){text})" for text in rest[:-1]]
    last_gap = [f"(.*){text}" for text in rest[-1:]]
    return re.compile("".join([first, *inner_gaps, *last_gap]), re.DOTALL)
