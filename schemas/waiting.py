"""The event that says for whom a run waits, who has to act, and how the wait can end."""

import operator
from math import ceil
from typing import Literal

from pydantic import Field

from quorate.schemas.base import Facts
from quorate.schemas.disk_faults import DiskFault
from quorate.schemas.names import first_names

MOST_NAMED = 8

KEY_HOLDER = "the key holder"
"""Its name among the sites and the stores for which a run waits."""

COORDINATOR = "the coordinator"
"""Its name among those who have to act. No site has a space in its name."""


class Trouble(Facts):
    """What keeps a site from working until a person acts. reason: of a refusal; otherwise the way out, if any.

    is_hung: the worker of an absent site runs, but a task hangs there. fault: why a site cannot write its ledger.
    """

    kind: Literal["absence", "approval", "disk", "refusal"]
    reason: str = ""
    is_hung: bool = Field(default=False, exclude_if=operator.not_)
    fault: DiskFault | None = Field(default=None, exclude_if=operator.not_)


TRUE_S, LASTING_S = 5.0, 60.0
"""How long a `waiting` event stays true, and what it says of joining sites. The loop is silent while it aggregates."""


class WaitingEvent(Facts):
    """The loop waits for `who` and `more` others, for `left_s` at most. The journal does not keep this event.

    troubles: by site, also of those that the run can do without.
    sites: all at which it waits for somebody.
    simulated: in a simulation with delays, the clients that still train by its clock, although a worker may be done.
    reasons: why the round cannot do without them; none if it only waits for its quorum or its grace period.
    has_limit: `left_s` is known. doing: by site, what its worker does, whether the run waits for it or not.
    joining: the sites that are not in the rounds yet. on_hold: the run has delivered its model so far, which is an
    early model unless the run `is_protected`.
    blocked: the loop cannot repeat the event until this wait is over. Otherwise it does so about once a second.
    way_out: the command that ends a wait which may need a person. models: `held_versions` since the last commit.
    """

    who: tuple[str, ...] = ()
    more: int = 0
    left_s: float = 0.0
    has_limit: bool = True
    paused: bool = False
    troubles: dict[str, Trouble] = {}
    sites: tuple[str, ...] = ()
    simulated: tuple[str, ...] = ()
    reasons: tuple[str, ...] = ()
    doing: dict[str, str] = {}
    joining: tuple[str, ...] = ()
    on_hold: bool = False
    is_protected: bool = Field(default=False, exclude_if=operator.not_)
    blocked: bool = False
    way_out: str = ""
    models: dict[str, int] = {}

    @property
    def lacks_key_holder(self) -> bool:
        """Whether that does not answer. The loop reads no answers of sites until it does."""
        return KEY_HOLDER in self.troubles

    @property
    def pause(self) -> str:
        """For whom the run is paused; empty if it is not."""
        return f"paused: waiting for {', '.join(self.who)}" if self.paused or self.lacks_key_holder else ""

    @property
    def because(self) -> str:
        """The reasons as they follow the names, with a space in front; empty if there are none."""
        return f" because {' and '.join(self.reasons)}" if self.reasons else ""

    @property
    def limit(self) -> str:
        """The time left as it follows the names; empty if that is unknown or over."""
        if self.lacks_key_holder and not self.has_limit:
            return ", with no time limit"
        left = f"{self.left_s:.0f} s" if self.left_s < 7200 else f"{ceil(self.left_s / 3600)} h"
        return f", at most {left} more{',' if self.reasons else ''}" if self.has_limit and self.left_s >= 1 else ""

    @property
    def meanwhile(self) -> str:
        """What the sites do for which the run does not wait; empty if there are none."""
        others = [f"{site} ({work})" for site, work in sorted(self.doing.items()) if site not in self.sites]
        return f"{'also ' if self.who else ''}at work: {first_names(others, MOST_NAMED)}" if others else ""

    def line(self, limit: str = "") -> str:
        """For whom the run waits, how long, the way out, and what the other sites do. limit: other words for it."""
        who = ", ".join(self.who) + (f" and {self.more} more" if self.more else "")
        start = f"{held_model(is_protected=self.is_protected)} is ready; the run waits" if self.on_hold else "waiting"
        waits = f"{'paused: ' if self.paused else ''}{start} for {who}{limit or self.limit}{self.because}"
        return "; ".join(filter(None, (who and waits, self.way_out, self.meanwhile)))

    def lasting(self) -> "WaitingEvent":
        """What is still true after the round has closed."""
        doing = {site: work for site, work in self.doing.items() if site in self.joining}
        return WaitingEvent(troubles=self.troubles, doing=doing, joining=self.joining)

    def after(self, seconds: float, *, is_closed: bool = False) -> "WaitingEvent":
        """What is still true so much later. is_closed: the round has closed since."""
        doing = self.doing if seconds < LASTING_S else {}
        waiting = self.model_copy(update={"doing": doing, "left_s": max(0.0, self.left_s - seconds)})
        is_over = seconds >= TRUE_S and not (self.blocked or self.paused)
        return waiting.lasting() if is_closed or is_over else waiting


def held_model(*, is_protected: bool) -> str:
    """What a run on hold has delivered. A masked or private one has no early model: it holds only for a dead site."""
    return "the model so far" if is_protected else "the early model"


def way_out(run: str, version: int, first_version: int = 0) -> str:
    """How to end a run that waits at this version. first_version: the untrained one from which it has started."""
    if version > first_version:
        return f"`quorate finish {run}` ends the run with version {version} and its scores"
    model = f"whose early model is {run}@{version - 1}" if version > 1 else "which has no model yet"
    return f"`quorate cancel {run}` ends the run, {model}"
