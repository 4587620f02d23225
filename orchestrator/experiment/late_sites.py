"""Whether a site that fits a run can still join it after version 0."""

from collections.abc import Collection

from quorate.orchestrator.experiment import fold_rules, label_rules, masked_folds
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import Description


def against_late_site(plan: Plan, agreed: Setting, sites: Collection[Description], late: Description) -> str:
    """Return why its labels or its folds keep a late site out; empty if they do not."""
    return (
        label_rules.against_late_site(agreed, sites, late)
        or fold_rules.against_late_site(agreed.experiment, late)
        or masked_folds.against_late_site(agreed, sites, late, plan.least)
    )
