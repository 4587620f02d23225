"""Why a run stops, and why a task fails, waits or is sent again.

Code decides on these values. Messages, decisions and journals hold sentences instead, because every release must be
able to read them. So each value is its sentence, in which `{}` stands for any text. `words` writes the sentence, and
`classify` reads it. Never reword one: stored runs still use it.
"""

import re
from enum import StrEnum
from functools import cache
from typing import TypeVar

from quorate.schemas import messages


class Sentence(StrEnum):
    """A set of causes. The first one whose sentence fits counts, and the last one fits any text."""

    def words(self, *details: object) -> str:
        """Return the sentence, with one detail in each gap."""
        return self.value.format(*details)

    def details(self, words: str) -> tuple[str, ...]:
        """Return what a sentence of this cause has in its gaps."""
        match = _pattern(self.value).fullmatch(words)
        return match.groups() if match else ()


class Stop(Sentence):
    """Why the current version is the last one, although the experiment allows more."""

    SETTLED = "the model has settled"
    ON_REQUEST = "it was ended with `quorate finish`"
    REMOVED = "it needs {}, which the coordinator has removed"
    ON_HOLD = "an offline site may still return"  # always taken back; it also covers a site that is not ready
    MEMBER_GONE = "an owner has not answered in all of rounds.retries, and every masked sum needs the same owners"
    NO_SECOND_SUM = "a new start would sum the constants a second time, which would expose the late sites"
    NO_IMPROVEMENT = "the validation {} has not improved since version {}"
    BUDGETS_SPENT = "{} of {} owners have spent their privacy budget"
    TOO_FEW_WITH_BUDGET = "{} owners have spent their privacy budget, and too few of the others answer"
    OTHER = "{}"

    @property
    def is_by_operator(self) -> bool:
        """Whether a command has ended the run. It then pauses for nobody, and can be continued later."""
        return self in (Stop.ON_REQUEST, Stop.REMOVED)

    @property
    def is_final(self) -> bool:
        """Whether the run keeps no place for an absent site any more."""
        return self.is_by_operator or self is Stop.NO_SECOND_SUM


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
    """Return the cause that a sentence gives, as in `classify(Stop, "the model has settled")`."""
    return next(cause for cause in causes if _pattern(cause.value).fullmatch(words))


@cache
def _pattern(sentence: str) -> re.Pattern[str]:
    """A gap ends where the text after it first appears, and is never tried again. So huge texts are read quickly."""
    first, *rest = map(re.escape, sentence.split("{}"))
    inner_gaps = [f"(?>(.*?){text})" for text in rest[:-1]]
    last_gap = [f"(.*){text}" for text in rest[-1:]]
    return re.compile("".join([first, *inner_gaps, *last_gap]), re.DOTALL)
