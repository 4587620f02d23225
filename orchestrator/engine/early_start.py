"""Says whether the rounds may begin without some sites, which then join later (docs/rounds.md).

Most methods simply take a late owner in. Some need every owner in round 1, because they sum moments only there, and
FedCLIP ends better that way. With `rounds.restart`, their ready sites train an early model, and the training starts
anew when the others have joined.

With masks, two sums of moments must not differ in one owner alone. So the early model learns from a secret half of
each owner's images, and the second sum adds new images of all its owners (docs/masked-rounds.md). It must also have
every owner of the first sum. The first would otherwise have rows outside its span, which belong to that owner alone.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from quorate.orchestrator.experiment import constant_rules, fold_rules, label_rules
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.preflight import needs_all_sites
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import Description
from quorate.schemas.run_records import Restart


def can_restart(plan: Plan, ready: Collection[Description]) -> bool:
    """Whether these sites can train an early model, after which the training starts anew."""
    experiment = plan.experiment
    is_hidden = not experiment.secure_aggregation or all(site.can_halve for site in ready)
    return experiment.rounds.restart and is_hidden


def why_no_restart(plan: Plan, sites: Collection[Description]) -> str:
    """Return a note if some of these sites keep a masked run from training an early model; else empty."""
    if not plan.experiment.rounds.restart or can_restart(plan, sites):
        return ""
    small = ", ".join(str(found.site) for found in sites if not found.can_halve)
    return (
        f"no early model can learn from {small}, whose patients are too few for two secret halves, so the start may "
        "wait for every site"
    )


@dataclass(frozen=True)
class EarlyStart:
    """descriptions: of the sites that have answered. absent: the others. silent: those of them that have not failed."""

    plan: Plan
    setting: Setting
    descriptions: Sequence[Description]
    absent: Collection[str]
    silent: Collection[str]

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
        if rounds.restart and not can_restart(plan, ready):
            return False
        late = (found for found in self.descriptions if found.site in encoding)
        return self._hides_labels(ready) and not any(self._against(found, ready) for found in late)

    def restart(self, deferred: Collection[str], now: float) -> Restart | None:
        """Return the restart of a run that begins without the deferred and the absent sites; None if it needs none.

        Half of the images make a weaker model. So a masked method that can take an absent site later does that.
        """
        experiment, is_masked = self.plan.experiment, bool(self.plan.experiment.secure_aggregation)
        if needs_all_sites(self.plan):
            is_needed, until = bool(deferred or self.silent), now + experiment.start_s + experiment.pause_s
        else:
            is_needed, until = bool(deferred or (self.absent and not is_masked)), None
        if not (is_needed and can_restart(self.plan, self.ready(deferred))):
            return None
        return Restart(sites=tuple(sorted({*deferred, *self.absent})), uses_half=is_masked, waits_until=until)

    def _hides_labels(self, ready: Collection[Description]) -> bool:
        floor = self.plan.experiment.rounds.floor
        exposed, anyway = (label_rules.exposed_labels(sites, floor) for sites in (ready, self.descriptions))
        return not self.plan.experiment.secure_aggregation or exposed <= anyway

    def _against(self, late: Description, ready: Collection[Description]) -> str:
        return against_late_site(self.plan, self.setting, ready, late)


def against_late_site(plan: Plan, agreed: Setting, sites: Collection[Description], late: Description) -> str:
    """Return why a site that fits the run cannot join it after version 0; empty if it can."""
    return (
        label_rules.against_late_site(agreed, sites, late)
        or fold_rules.against_late_site(agreed.experiment, late)
        or constant_rules.against_late_site(plan, agreed)
    )
