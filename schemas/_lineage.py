"""The runs that a model descends from through `start_from`."""

from quorate.schemas.base import Frozen


class Ancestor(Frozen, extra="ignore"):
    """A run whose result a later run took over.

    version: the one that was taken over; null at a site, which is not told.
    owners: the clients that trained in it. Null if that is not on record; its own ancestors are then unknown too.
    """

    run: str
    version: int | None = None
    owners: tuple[str, ...] | None = None

    def has_owner(self, name: str) -> bool:
        """Whether this client, or a client of this site, trained in the run."""
        return any(owner == name or owner.startswith(f"{name}.") for owner in self.owners or ())
