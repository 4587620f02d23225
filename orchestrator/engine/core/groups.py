"""Groups of clients that share one model: which client is in which, and how their rounds go on when one has closed.

A client that the method has not assigned trains the group `all`, or else the first by name. One that is only evaluated
gets `visitors`, if that exists. The oldest round gets free slots first, and its deadline starts when its first client
is asked. Only merges of its own group make an update stale, and a client counts once per base version and group. If a
client is assigned to another group before its update has counted, that is rejected as `moved`.
"""

from bisect import bisect_right
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from quorate.schemas.messages import Description
from quorate.schemas.run_records import Round, home


@dataclass(frozen=True)
class Roster:
    """The clients of a run.

    home: the group of each client. sites: the site of each client that trains; None is the pool. members: the clients
    that train by group, sorted.
    """

    home: dict[str, str] = field(default_factory=dict)
    sites: dict[str, str | None] = field(default_factory=dict)
    members: dict[str, list[str]] = field(default_factory=dict)

    @classmethod
    def of(
        cls, descriptions: Iterable[Description], assignment: Mapping[str, str], groups: Collection[str]
    ) -> "Roster":
        """The clients as described and assigned. Unassigned ones are in `all`, or in the first group by name."""
        clients = {client: (d.site, split.weight) for d in descriptions for client, split in d.clients.items()}
        roster = cls({client: home(client, assignment, groups) for client in clients})
        for client, (site, images) in sorted(clients.items()):
            if images:
                roster.sites[client] = site
                roster.members.setdefault(roster.home[client], []).append(client)
        return roster


def lag(rounds: Mapping[str, Round], group: str, base: int) -> int | None:
    """Merges of a group since a base, as far back as it is remembered; None if the group is gone."""
    if group not in rounds:
        return None
    bases = rounds[group].bases
    return len(bases) - bisect_right(bases, base)


def opened(was: Round | None, version: int, at: float, depth: int) -> Round:
    """The next round of a group whose model has changed, or the first of a new group. depth: how many bases to keep."""
    bases = (*was.bases, version)[-depth:] if was else (version,)
    return Round(bases=bases, since=at, opened_at=at)


def since(was: Round, oldest: int) -> Round:
    """The round without the bases that no task from version `oldest` on needs for its lag."""
    return was.model_copy(update={"bases": was.bases[max(0, bisect_right(was.bases, oldest) - 1) :]})


def rebased(was: Round, version: int, depth: int) -> Round:
    """An open round after the merge of another group changed its model: clients asked from now on get the new one."""
    return was.model_copy(update={"bases": (*was.bases, version)[-depth:]})
