"""What has become of the updates of each client, and how many more of them may count."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from quorate.schemas.run_records import LedgerEntry

_EMPTY = LedgerEntry()


@dataclass
class Ledger:
    """max_updates: the most accepted updates of a client in the run. The other fields are those of a commit."""

    max_updates: int | None = None
    entries: dict[str, LedgerEntry] = field(default_factory=dict)
    staleness: dict[int, int] = field(default_factory=dict)
    revealed: dict[str, int] = field(default_factory=dict)
    failing: set[str] = field(default_factory=set, compare=False)

    def count(self, clients: Iterable[str], **changes: float) -> None:
        """Change the numbers of these clients, e.g. `rejected=1`."""
        for client in clients:
            entry = self.entries.get(client, _EMPTY)
            new = {name: getattr(entry, name) + change for name, change in changes.items()}
            self.entries[client] = entry.model_copy(update=new)
            if changes.get("lost", 0) > 0 or changes.get("rejected", 0) > 0:
                self.failing.add(client)

    def add_weights(self, weights: Mapping[str, float], lags: Mapping[int, int]) -> None:
        """Add the discounted weights of each client, and how many counted updates had which lag."""
        for client, weight in weights.items():
            self.count((client,), weight=weight)
        for lag, count in lags.items():
            self.staleness[lag] = self.staleness.get(lag, 0) + count

    def reveal(self, clients: Iterable[str]) -> None:
        """Charge these clients for a sum that was unmasked and never committed."""
        self.revealed |= {client: self.revealed.get(client, 0) + 1 for client in clients}

    def participations(self, client: str) -> int:
        """How many updates of a client were accepted in this run, or revealed in a sum without being committed."""
        entry = self.entries.get(client)
        return (entry.accepted + entry.late if entry else 0) + self.revealed.get(client, 0)

    def is_exhausted(self, client: str) -> bool:
        """Whether no further update of this client may count."""
        return self.max_updates is not None and self.participations(client) >= self.max_updates
