"""Says whether the rounds may begin without some sites, which then join later (docs/rounds.md).

Most methods simply take a late owner in. Some need every owner in round 1, because they sum moments only there, and
FedCLIP ends better that way. With `rounds.restart`, their ready sites train an early model, and the training starts
anew when the others have joined.

A masked run never begins without a site that is encoding (docs/masked-rounds.md).
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorate.orchestrator.experiment import constant_rules, fold_rules, label_rules
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import BlobRef, Description
from quorate.schemas.run_records import Restart


@dataclass(frozen=True)
class EarlyStart:
    """descriptions: of the sites that have answered. absent: the others."""

    plan: Plan
    setting: Setting
    descriptions: Sequence[Description]
    absent: Collection[str]

    def ready(self, encoding: Collection[str | None]) -> tuple[Description, ...]:
        """Return the descriptions without those of the sites that are still encoding."""
        return tuple(found for found in self.descriptions if found.site not in encoding)

    def may_defer(self, encoding: Collection[str | None]) -> bool:
        """Whether the other sites are a quorum, and these can join later without loss."""
        plan, rounds, ready = self.plan, self.plan.experiment.rounds, self.ready(encoding)
        owners = sum(split.train > 0 for site in ready for split in site.clients.values())
        has_quorum = owners >= max(rounds.floor, plan.least, rounds.quorum - len(self.absent))
        if None in encoding or not has_quorum or plan.straggler_policy.why_start_waits:
            return False
        late = (found for found in self.descriptions if found.site in encoding)
        return not any(against_late_site(plan, self.setting, ready, found) for found in late)

    def restart(self, deferred: Collection[str], server: BlobRef | None = None) -> Restart | None:
        """Return the restart of a run that begins without the deferred and the absent sites; None if it needs none."""
        late = tuple(sorted({*deferred, *self.absent}))
        return Restart(sites=late, server=server) if late and self.plan.experiment.may_restart else None


def against_late_site(plan: Plan, agreed: Setting, sites: Collection[Description], late: Description) -> str:
    """Return why a site that fits the run cannot join it after version 0; empty if it can."""
    return (
        _against_same_members(plan, late)
        or label_rules.against_late_site(agreed, sites, late)
        or fold_rules.against_late_site(agreed.experiment, late)
        or constant_rules.against_late_site(plan, agreed)
    )


def _against_same_members(plan: Plan, late: Description) -> str:
    if plan.members:
        return "a site demands the same members in every sum, so none can join after the start"
    if late.same_members and plan.versions:
        return "it demands the same members in every sum, but the run has begun without it"
    return ""
