"""Records the members of each sum before it is unmasked, and tells the journal and the sites whom the sums expose."""

from collections.abc import Collection
from dataclasses import dataclass
from functools import cached_property

from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.experiment.constant_rules import sums_constants
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.privacy import exposures
from quorate.orchestrator.storage import sum_members
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.errors import RunFailed
from quorate.schemas.exposure import FIRST_RELEASE, Exposure, Notice, told_to
from quorate.schemas.run_records import OpenTask
from quorate.schemas.run_sums import Member, RunSums


@dataclass(eq=False)
class SumWatch:
    """The sums of one run. Its methods raise BlobError.

    found: the exposures so far. journalled: those that the journal has got since the loop loaded a commit.
    """

    plan: Plan
    commits: Commits
    state: RunState
    found: tuple[Exposure, ...] = ()
    journalled: tuple[Exposure, ...] = ()

    @cached_property
    def _is_kept(self) -> bool:
        return bool(self.plan.versions) and sum_members.is_kept(self.plan.experiment.model_dump())

    def load(self) -> None:
        """Read the records, after the state has loaded a commit."""
        if not self._is_kept:
            return
        began, is_masked = next((event.wall for event in self.commits.beginning()), 0.0), self.state.is_masked
        new = RunSums(run=self.commits.run, began=began, is_masked=is_masked, has_constants=sums_constants(self.plan))
        records = sum_members.read_all(self.commits.blobs)
        self._record = next((record for record in records if record.began == began), new)
        self._others = [record for record in records if record.began != began]
        self.found, self.journalled = self._find(self._record), ()

    def note(self, members: Collection[str], at: float) -> None:
        """Record the sum that is about to be unmasked; without masks, the updates that have arrived.

        Raises RunFailed if a run beside this one makes the first sum single out a site that does not allow it.
        """
        if not self._is_kept:
            return
        record = self._with_sum(members if self.state.is_masked else self._senders())
        if (record.sums, record.first) != (self._record.sums, self._record.first):
            self._others = [other for other in sum_members.read_all(self.commits.blobs) if other.began != record.began]
            self._check_demands()
            sum_members.write(self.commits.blobs, record)
            self._record, self.found = record, self._find(record)
        if self.found != self.journalled:
            self._tell_journal(at)

    def notice(self, task: OpenTask) -> Notice | None:
        """Return what a task tells its site; None if there is nothing to say, or its worker is too old."""
        if not (task.site and (self.found or self.plan.members)):
            return None
        site = next((d for d in self.state.commit.descriptions if d.site == task.site), None)
        if site is None or site.release < FIRST_RELEASE:
            return None
        said = told_to(task.site, self.found)
        if site.same_members:
            return Notice(exposures=said, members=len(self.plan.members), foreseen=self._foreseen(task.site))
        return Notice(exposures=said) if said else None

    def _foreseen(self, site: str) -> tuple[str, ...]:
        """How the first sum would single a site out; nothing once that sum is made."""
        if not self._is_kept or self._record.sums:
            return ()
        return told_to(site, (found for found in self._find(self._with_sum(self.plan.members)) if found.is_refusable))

    def _check_demands(self) -> None:
        for site in (found.site for found in self.state.commit.descriptions if found.site and found.same_members):
            if reasons := self._foreseen(site):
                raise RunFailed(f"run {self.commits.run}: {site} has policy.same_members, but {reasons[0]}")

    def _senders(self) -> list[str]:
        return [client for client, e in self.state.ledger.entries.items() if e.accepted or e.late or e.rejected]

    def _with_sum(self, members: Collection[str]) -> RunSums:
        owners = {
            owner: Member(site=d.site, images=split.images, images_digest=d.images_digest, same_members=d.same_members)
            for d in self.state.commit.descriptions
            for owner, split in d.clients.items()
            if d.site
        }
        record = self._record.model_copy(update={"owners": self._record.owners | owners})
        return record.with_sum(owners.keys() & set(members), is_first=self.state.is_first_round)

    def _find(self, record: RunSums) -> tuple[Exposure, ...]:
        plan, sites = self.plan, self.state.commit.descriptions
        by_images = plan.method.traits.incremental or (plan.uses_weights and not plan.method.weights_owners_equally)
        weights = {owner: split.train if by_images else 1 for d in sites for owner, split in d.clients.items()}
        classes = {d.site: d.classes for d in sites if d.site and plan.experiment.objective != "captions"}
        return exposures.find(record, self._others, classes, weights, spans_features=self.state.joint_start)

    def _tell_journal(self, at: float) -> None:
        state, self.journalled = self.state, self.found
        state.journal.record(
            "exposed", at, state.version, exposures=[one.model_dump(mode="json") for one in self.found]
        )
        named = {site for exposure in self.found for site in exposure.sites}
        if older := [str(d.site) for d in state.commit.descriptions if d.site in named and d.release < FIRST_RELEASE]:
            reason = (
                f"the sums single out {listed(older)}, but a ledger before release 0.38 cannot say so: tell its owner"
            )
            state.journal.record("warned", at, state.version, reason=reason)
