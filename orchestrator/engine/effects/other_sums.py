"""Keeps a run that may pause before its first sum informed of the other runs' sums, and of its agreements."""

from collections.abc import Iterator
from math import inf

from quorate.orchestrator.engine.core import facts
from quorate.orchestrator.engine.core.site_status import POLL_S
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.experiment.sum_records import pauses_before_exposure
from quorate.orchestrator.storage import agreements, keys, sum_members
from quorate.schemas.run_sums import RunSums


class OtherSums:
    """Looks right before each turn of round 1, because a run beside this one may just have made its first sum."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self._is_needed = pauses_before_exposure(context.plan)
        self._looked_at = -inf
        self._stored: set[str] | None = None

    def look(self, observed: facts.Observed) -> Iterator[facts.Fact]:
        """Yield what has changed. Raises BlobError, StoreError."""
        state = self.context.state
        is_due = observed.is_drained or abs(observed.at - self._looked_at) >= POLL_S
        if state.version or not (self._is_needed and is_due):
            return
        self._looked_at = observed.at
        stored = set(self.context.runtime.blobs.keys(keys.MEMBERS))
        if stored != self._stored:
            self._stored = stored
            yield facts.SumsRead(self._read())
        agreed = agreements.read(self.context.runtime.state, self.context.run)
        if not agreed <= state.agreed:
            yield facts.AgreementsRead(agreed, observed.at)

    def _read(self) -> tuple[RunSums, ...]:
        """A run that has crashed in its first sum has a record already."""
        commits = self.context.commits
        began = None if self.context.state.start else next((event.wall for event in commits.beginning()), None)
        return tuple(record for record in sum_members.read_all(commits.blobs) if record.began != began)
