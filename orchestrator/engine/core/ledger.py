"""What has become of the updates of each client, and how many more of them may count."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from quorate.schemas.run_records import LedgerEntry

_EMPTY = LedgerEntry()

MAX_FAILURES = 2
"""After so many tasks in a row without an update that counts, a client is failing."""
TIMED_OUT = MAX_FAILURES + 1
"""What stands in place of its failures if a client has used up the time of a task."""


@dataclass
class Ledger:
    """max_updates: the most accepted updates of a client in the run. The other fields are those of a commit."""

    max_updates: int | None = None
    entries: dict[str, LedgerEntry] = field(default_factory=dict)
    staleness: dict[int, int] = field(default_factory=dict)
    revealed: dict[str, int] = field(default_factory=dict)
    failures: dict[str, int] = field(default_factory=dict, compare=False)

    def count(self, clients: Iterable[str], **changes: float) -> None:
        """Change the numbers of these clients, e.g. `rejected=1`."""
        for client in clients:
            entry = self.entries.get(client, _EMPTY)
            new = {name: getattr(entry, name) + change for name, change in changes.items()}
            self.entries[client] = entry.model_copy(update=new)
            failed = int(changes.get("lost", 0) + changes.get("rejected", 0))  # -1 if a lost update arrives
            if failed and not self.has_timed_out(client):
                self.failures[client] = min(max(0, self.failures.get(client, 0) + failed), MAX_FAILURES)

    def give_up(self, clients: Iterable[str]) -> None:
        """Treat these clients as failing at once, because they have used up the time of a task."""
        self.failures |= dict.fromkeys(clients, TIMED_OUT)

    def excuse(self, clients: Iterable[str]) -> None:
        """Take back the failure that was just counted, because these clients are only slow."""
        for client in clients:
            if not self.has_timed_out(client) and client in self.failures:
                self.failures[client] = max(0, self.failures[client] - 1)

    def has_timed_out(self, client: str) -> bool:
        """Whether a client has used up the time of a task since its last accepted update."""
        return self.failures.get(client) == TIMED_OUT

    def is_failing(self, client: str) -> bool:
        """Whether the run may end without a client. That ends with its next accepted update."""
        return self.failures.get(client, 0) >= MAX_FAILURES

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
