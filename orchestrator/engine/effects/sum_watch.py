"""Records the members of each sum before it is unmasked, and tells the journal and the sites whom the sums expose."""

from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property, partial

from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.experiment import sum_records
from quorate.orchestrator.experiment.constant_rules import sums_constants
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.privacy import exposures
from quorate.orchestrator.storage import sum_members
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.journal import Journal
from quorate.schemas.errors import RunFailed
from quorate.schemas.exposure import Exposure, Notice, news, notices, told_to
from quorate.schemas.run_records import OpenTask
from quorate.schemas.run_sums import RunSums


@dataclass(eq=False)
class SumWatch:
    """The sums of one run. Its methods raise BlobError.

    exposed: the exposures so far. journalled: what the journal has got since the loop loaded a commit, with its note.
    posted: those of the last `take_news`.
    """

    plan: Plan
    commits: Commits
    state: RunState
    journal: Journal
    exposed: tuple[Exposure, ...] = ()
    journalled: tuple[tuple[Exposure, ...], str] = ((), "")
    posted: tuple[Exposure, ...] = ()

    @cached_property
    def _is_kept(self) -> bool:
        return bool(self.plan.versions) and sum_members.is_kept(self.plan.experiment.model_dump())

    def load(self) -> None:
        """Read the records, after the state has loaded a commit."""
        if not self._is_kept:
            return
        began = next((event.wall for event in self.commits.beginning()), 0.0)
        experiment = self.plan.experiment.model_dump()
        new = RunSums.before_sums(self.commits.run, experiment, has_constants=sums_constants(self.plan), began=began)
        records = sum_members.read_all(self.commits.blobs)
        self._record = next((record for record in records if record.began == began), new)
        self._others = [record for record in records if record.began != began]
        self._examine()
        self.journalled = (), ""

    def note(self, members: Collection[str], at: float) -> None:
        """Record the sum that is about to be unmasked; without masks, the updates that have arrived.

        Raises RunFailed if a run beside this one makes the first sum single out a site that does not allow it.
        """
        if not self._is_kept:
            return
        record = self._with_sum(members if self.plan.experiment.secure_aggregation else self._senders())
        if (record.sums, record.first) != (self._record.sums, self._record.first):
            self._store(record, members)
        if (self.exposed, self._note) != self.journalled:
            self._tell_journal(at)

    def notice(self, task: OpenTask) -> Notice | None:
        """Return what a task tells its site; None if there is nothing to say."""
        if not (task.site and (self.exposed or self.plan.members)):
            return None
        site = next((d for d in self.state.descriptions if d.site == task.site), None)
        if site is None:
            return None
        said = told_to(task.site, self.exposed)
        if site.same_members:
            foreseen = self._foreseen(task.site, self.plan.members)
            return Notice(exposures=said, members=len(self.plan.members), foreseen=foreseen)
        return Notice(exposures=said) if said else None

    def take_news(self) -> dict[str, Notice]:
        """Return the notices for the exposed sites that get no task of this run, unless it has returned them before."""
        if self.exposed == self.posted:
            return {}
        self.posted = self.exposed
        present = {description.site for description in self.state.descriptions}
        return {site: notice for site, notice in notices(self.exposed).items() if site not in present}

    def _store(self, record: RunSums, members: Collection[str]) -> None:
        """The other records are read again afterwards, so that two simultaneous runs cannot miss each other."""
        if self.plan.members:
            self._read_others()
            self._check_demands(members, sum_members.demanding_sites([record]))
        sum_members.write(self.commits.blobs, record)
        self._read_others()
        self._record = record
        self._examine()

    def _read_others(self) -> None:
        self._others = [
            other for other in sum_members.read_all(self.commits.blobs) if other.began != self._record.began
        ]

    def _foreseen(self, site: str, members: Collection[str]) -> tuple[str, ...]:
        """How a first sum of these owners would single a site out; nothing once the first sum is made."""
        if not self._is_kept or self._record.sums:
            return ()
        return told_to(site, exposures.avoidable(self._with_sum(members), self._others))

    def _check_demands(self, members: Collection[str], sites: Collection[str]) -> None:
        for site in sorted(sites):
            if reasons := self._foreseen(site, members):
                hint = f"agree on a new run with the owner of {site}"
                raise RunFailed(f"{site} has policy.same_members, but {reasons[0]}", hint=hint)

    def _senders(self) -> list[str]:
        return [client for client, e in self.state.ledger.entries.items() if e.accepted or e.late or e.rejected]

    def _with_sum(self, members: Collection[str]) -> RunSums:
        state = self.state
        return sum_records.with_sum(self._record, self.plan, state.descriptions, members, is_first=state.is_first_round)

    def _examine(self) -> None:
        self.exposed = self._find(self._record)
        self._note = exposures.note(self._record, self._others)

    def _find(self, record: RunSums) -> tuple[Exposure, ...]:
        """Of two runs that overlap and reveal the same, the one that began first calls it news in any case."""
        find = partial(exposures.find, record, spans_features=self.plan.straggler_policy.has_same_members)
        found = find(self._others)
        older = [other for other in self._others if other.began < record.began]
        if len(older) == len(self._others):
            return found
        return tuple(dict.fromkeys((*news(find(older)), *found)))

    def _tell_journal(self, at: float) -> None:
        state = self.state
        self.journalled = self.exposed, self._note
        dumped = [exposure.model_dump(mode="json") for exposure in self.exposed]
        note = {"note": self._note} if self._note else {}
        self.journal.record("exposed", at, state.version, exposures=dumped, **note)
        for site in sorted(notices(self.exposed).keys() - set(state.rules.sites)):
            reason = f"{site} is not in this run, so it learns that it is singled out only if it still connects"
            self.journal.record("warned", at, state.version, reason=f"{reason}: tell its owner")
