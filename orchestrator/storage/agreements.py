"""An operator's agreement that a run may single a site out. It is a flag of the run in the state store."""

from collections.abc import Iterable

from quorate.infra.state_store.state import StateStore

PREFIX = "agree-"


def add(state: StateStore, run: str, sites: Iterable[str]) -> None:
    """Note the agreement for these sites, until the run ends. Raises StoreError."""
    for site in sites:
        state.flag(run, f"{PREFIX}{site}")


def read(state: StateStore, run: str) -> frozenset[str]:
    """Return the sites that the run may single out. Raises StoreError."""
    return frozenset(flag.removeprefix(PREFIX) for flag in state.flags_of(run) if flag.startswith(PREFIX))
