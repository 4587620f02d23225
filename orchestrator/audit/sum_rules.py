"""Checks the masked sums of a run: their size, the owners' constants, and the shares of a running sum.

The updates stay masked. But each share has a stamp under its mask, and the unmasked total of the stamps must be that
of the updates which the journal says are in the sum.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

from quorate.schemas.events import ClosedEvent


@dataclass
class MaskedSums:
    """shares: the base of each owner's update in the running sum. has_constants: an earlier sum held them.

    first_version: the base of the updates that hold constants. with_constants: their owners, or those before a restart.
    has_same_members: every sum must have the `members` of the one before it.
    """

    floor: int
    is_running: bool
    shares: dict[str, int] = field(default_factory=dict)
    has_constants: bool = False
    first_version: int = 0
    with_constants: frozenset[str] = frozenset()
    has_same_members: bool = False
    members: frozenset[str] = frozenset()

    def anew(self, version: int) -> "MaskedSums":
        """Return the sums of a training that starts anew from this version."""
        return MaskedSums(self.floor, self.is_running, first_version=version, with_constants=self.with_constants)

    def add(self, closed: ClosedEvent, replacing: set[str]) -> Iterator[str]:
        """Apply the next sum, and yield what is wrong with it. replacing: the owners who have replaced their share."""
        bases = dict(closed.updates)
        if len(bases) < max(self.floor, len(closed.updates)):
            yield f"a masked sum has {len(closed.updates)} updates of {len(bases)} owners; the floor is {self.floor}"
        if self.has_same_members and self.members:
            yield from (f"{owner} is not in every masked sum" for owner in sorted(self.members ^ bases.keys()))
        self.members = frozenset(bases)
        if self.has_constants and (closed.constants or self.first_version in bases.values()):
            yield "the constants of an owner are in a second sum"
        if closed.constants:
            yield from (f"{owner} is only in the earlier sum of constants" for owner in self.with_constants - {*bases})
            self.has_constants, self.with_constants = True, frozenset(bases)
        if self.is_running:
            yield from self._check_shares(closed, replacing)
            self.shares = {} if closed.restarts else self.shares | bases

    def _check_shares(self, closed: ClosedEvent, replacing: set[str]) -> Iterator[str]:
        bases, staying = dict(closed.updates), {o: base for o, base in self.shares.items() if o not in replacing}
        if closed.stamps is None and closed.restarts:  # the sum could not be used
            return
        for owner in sorted(replacing - self.shares.keys()):
            yield f"{owner} replaces a share that is not in the running sum"
        if staying.keys() & bases.keys() and not closed.restarts:
            yield "the running sum keeps two shares of one owner"
        stamps = sum(base % 1000 + 1 for base in (*bases.values(), *staying.values()))
        if (closed.stamps, set(closed.stand_ins)) != (stamps, set(staying)):
            yield "the running sum does not hold the latest update of each of its owners"
