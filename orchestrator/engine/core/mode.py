"""How a mode changes the rules of a run. The modes themselves are in `engine/modes/`, one in each file."""

from __future__ import annotations

from collections.abc import Collection, Set
from dataclasses import dataclass
from enum import Enum
from math import inf
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorate.orchestrator.engine.core.actions import Action, Actions
    from quorate.orchestrator.engine.core.start import Outlook
    from quorate.orchestrator.engine.core.state import RunState
    from quorate.schemas.messages import Description


@dataclass(frozen=True)
class Demand:
    """What a mode asks of the open round. The sets hold clients, and a client needs to be in only one of them.

    awaited: they are asked whatever the selector picks, and the round stays open for them while they are live.
    needed: they are awaited, and the open round does not close without them.
    members: they are needed in every round. The run pauses for them, and fails if they refuse or stay away.
    reason: why, as an enum whose value can follow "because".
    excluded: these others may not train.

    Only a site that has joined has clients in `state.roster`. So a demand cannot name the clients of a site that misses
    the start: use the methods for the start to keep the run from beginning without it. If the method has variants
    (`state.rounds` then has several), a client is needed only in the rounds of its own variant.
    """

    members: Set[str] = frozenset()
    needed: Set[str] = frozenset()
    awaited: Set[str] = frozenset()
    reason: Enum | None = None
    excluded: Set[str] = frozenset()


NO_DEMAND = Demand()


class Mode:
    """The base of all modes, which changes nothing. Override what you need.

    The methods are pure: they read the state, and never change it. One that gets a value returns it, changed or not.
    """

    @property
    def name(self) -> str:
        """The name of its file, for messages."""
        return type(self).__module__.rpartition(".")[2]

    # --- in the rounds

    def demand(self, state: RunState) -> Demand:
        """Return who must and who may not train. Do not call what depends on it, such as `owners.willing_clients`."""
        return NO_DEMAND

    def keeps_place(self, state: RunState, site: str, until: float, now: float) -> float:
        """Return until when the run expects a site that is offline or has not joined."""
        return until

    def reserve(self, state: RunState, versions_left: range) -> range:
        """Return with how many versions left the run holds for an expected site."""
        return versions_left

    def against_site(self, state: RunState, late: Description) -> str:
        """Return why a site may not join after version 0; empty if it may."""
        return ""

    def decide(self, state: RunState, now: float) -> Actions:
        """Return what the run must do before it goes on with its rounds. now: seconds of the run's clock.

        The core asks until this returns nothing, also after the last version. To end the run, return
        `course.end_now(state, Reason.of(code, words), now)` unless `state.is_ending()`. The code is yours to choose.
        """
        return ()

    def wake_at(self, state: RunState) -> float:
        """Return when the core must ask `decide` even if nothing else happens. A time that has passed has no effect."""
        return inf

    # --- at the start

    def outlook(self, state: RunState, absent: Collection[str], outlook: Outlook) -> Outlook:
        """Return how the start waits for the absent sites to describe or encode their data.

        To pause for them, return `replace(outlook, needs_absent=True)`. That suffices for most rules. A site whose task
        has failed in every attempt is no longer absent, so it gets no pause. When the wait is over, the run goes on
        without them. To end it instead, use `after`.
        """
        return outlook

    def may_begin_without(self, state: RunState, encoding: Collection[str | None]) -> bool | None:
        """Whether the rounds may begin while these sites still encode their images; None if the mode does not mind.

        The start leaves them behind only if one mode allows it, and none forbids it. Otherwise it waits as long as they
        advance. After that the rounds begin anyway, and only `demand` keeps them from closing without these sites.
        """
        return None

    # --- at any time

    def after(self, state: RunState, action: Action) -> Actions:
        """Return what follows from a fact or a decision. This runs in a replay too, so return no decision.

        For example, `state.joined_sites()` has the sites of the start once the fact is `Described`. If one is missing,
        `[Fail(RunFailed(...))]` ends the run.
        """
        return ()
