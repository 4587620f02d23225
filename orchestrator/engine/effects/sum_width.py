"""Chooses how a run masks numbers that need more than 32 bits: whole in 64 bits, unless somebody is too old for that.

Such a run *splits* its numbers into parts of 32 bits, and unmasks the sum of each part. These sums depend on how the
owners have divided the total, so they expose every owner. The choice holds for the whole run, because sites tell their
release only once.

A site of release 0.38 masks whole numbers, but rounds them to float32 first (see `learning.privacy.last_bits`).
"""

from collections.abc import Collection, Iterable
from dataclasses import replace

import torch

from quorate.learning.method import State
from quorate.learning.privacy.wide import has_wide_numbers
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.increments import update_form
from quorate.orchestrator.experiment.capacity import too_large_to_unmask
from quorate.orchestrator.experiment.estimate import Shapes
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.privacy import key_holder_client, packing_rule
from quorate.orchestrator.privacy.masked_sum import WIDTH, width_of
from quorate.schemas.events import COARSE_NUMBERS
from quorate.schemas.messages import Description
from quorate.schemas.privacy import SPLIT_NUMBERS, Bits
from quorate.schemas.releases import FULL_PRECISION, WIDE_SUMS, Since


def is_needed(plan: Plan, model: State) -> bool:
    """Whether the masked updates of this version have numbers that need more than 32 bits."""
    forms = (update_form(plan.method, tensors, is_first=True) for tensors in model.tensors.values())
    names = (name for form in forms for name in form)
    return has_wide_numbers(plan.experiment, names, incremental=plan.method.traits.incremental)


def choose(plan: Plan, first: State, descriptions: Collection[Description], key_holder: str) -> tuple[State, str]:
    """Return version 0 with its width, and a warning if its sums will show single owners. Raises StoreError."""
    if not (plan.versions and is_needed(plan, first)):
        return first, ""
    older = [description.site or "the pool" for description in descriptions if _training_at_older(description)]
    if not key_holder_client.connect(key_holder).adds_64_bits():
        older.append("the key holder")
    if not older:
        return with_width(first, 64), coarse_warning(descriptions)
    split = with_width(first, 32)
    if too_large_to_unmask(plan, Shapes.of(plan.method, split), key_holder):  # packing is smaller, but shows more
        split = replace(split, server=split.server | packing_rule.for_first_round(plan.experiment, descriptions))
    to_upgrade = ", ".join(dict.fromkeys([*_rounding_sites(descriptions), *older]))
    return split, _warning(plan, f"upgrade {to_upgrade} to Quorate {FULL_PRECISION.release}, and start a new run")


def coarse_warning(descriptions: Iterable[Description]) -> str:
    """Return the warning for sums of 64 bits to which some of these sites add rounded numbers; else empty.

    One newer member hides their zeros, but neither their rounding errors nor the numbers in which it has only zeros.
    """
    older = ", ".join(_rounding_sites(descriptions))
    if not older:
        return ""
    cure = f"upgrade {older} to Quorate {FULL_PRECISION.release}, and start a new run"
    return f"this run gets rounded numbers from older workers, so {COARSE_NUMBERS}; tell the owners ({cure})"


def with_width(model: State, bits: Bits) -> State:
    """Return the version with the width of the integers that its updates have."""
    return replace(model, server=model.server | {WIDTH: torch.tensor(float(bits))})


def stored_run_warning(plan: Plan) -> str:
    """Return the warning of a run that an earlier release has begun."""
    cure = "upgrade all sites and the key holder, and start" if plan.experiment.sites else "start"
    return _warning(plan, f"it began before Quorate {WIDE_SUMS.release}: {cure} a new run")


def against_late_site(context: Context, late: Description) -> str:
    """Return why a site is too old for the sums that it would now enter; else empty."""
    if not (_enters_wide_sums(context) and _training_at_older(late)):
        return ""
    return f"its worker is too old for masked sums of 64 bits: upgrade it to Quorate {FULL_PRECISION.release}"


def late_site_warning(context: Context, late: Description) -> str:
    """Return the warning for a site that has just joined, and will add rounded numbers; else empty."""
    return coarse_warning([late]) if _enters_wide_sums(context) else ""


def _rounding_sites(descriptions: Iterable[Description]) -> list[str]:
    return [site.site or "the pool" for site in descriptions if _training_at_older(site, FULL_PRECISION)]


def _enters_wide_sums(context: Context) -> bool:
    """Whether a site that joins now may add to a sum of 64 bits."""
    may_train = context.state.is_first_round or not context.plan.straggler_policy.has_same_members
    return may_train and width_of(context.model.server) == 64


def _training_at_older(description: Description, feature: Since = WIDE_SUMS) -> list[str]:
    is_older = not feature.is_known_to(description.release)
    return [name for name, split in description.clients.items() if split.train and is_older]


def _warning(plan: Plan, cure: str) -> str:
    tell = "; older sites cannot show this warning, so tell their owners" if plan.experiment.sites else ""
    return f"this run {SPLIT_NUMBERS}{tell} ({cure})"
