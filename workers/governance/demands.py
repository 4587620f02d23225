"""What a site demands of runs, and in which ways it can come to demand less."""

import json
from collections.abc import Callable, Iterator
from operator import attrgetter
from pathlib import Path
from typing import Self, get_args

from pydantic import model_validator

from quorate.schemas.base import Frozen
from quorate.schemas.experiment import SiteData
from quorate.schemas.migrations import last_start
from quorate.schemas.policy import Level, Policy
from quorate.workers.governance.ledger import Ledger

Names = tuple[str, ...] | None

_UNITS = ("group", "auto", "image")
"""From the strictest to the weakest."""


class KeyHolderDemand(Frozen):
    """An enrolment without its secret tokens."""

    public_key: str
    threshold: int


class Demands(Frozen):
    """The keys of a site.yaml that protect the site.

    policy: it names its level, unless the record is from before there were levels.
    private: relative if it is in the site's folder, which may move. ledger_bytes: the size of the ledger there.
    """

    policy: Policy
    key_holder: KeyHolderDemand | None
    private: str
    ledger_bytes: int
    plugins: tuple[str, ...]
    endpoints: tuple[str, ...]
    share_domains: bool
    classes: Names

    @model_validator(mode="before")
    @classmethod
    def _migrate(cls, values: object) -> object:
        return last_start.demands(values)

    @classmethod
    def of(cls, site: SiteData, folder: Path) -> Self:
        """Return those of the site whose file is in this folder. Raises LedgerError."""
        private = site.private.resolve()
        folder = folder.resolve()
        level = site.policy.level
        shares = site.policy.share_own_model and level == "none"
        enrolment = site.key_holder
        return cls(
            policy=site.policy.model_copy(update={"protection": level, "share_own_model": shares}),
            key_holder=KeyHolderDemand(**enrolment.model_dump(exclude={"tokens"})) if enrolment else None,
            private=str(private.relative_to(folder) if private.is_relative_to(folder) else private),
            ledger_bytes=Ledger(private).size(),
            plugins=site.plugins,
            endpoints=site.endpoints,
            share_domains=site.share_domains,
            classes=site.classes,
        )


def _allows_more(old: Names, new: Names) -> bool:
    """None allows all names, and a name without a revision allows all its revisions."""
    return old is not None and (new is None or any({name, name.partition("@")[0]}.isdisjoint(old) for name in new))


def _both_have_budgets(old: Policy, new: Policy) -> bool:
    return bool(old.is_chosen and old.epsilon and new.epsilon)


def _is_lower(order: tuple[str, ...], old: str, new: str) -> bool:
    return order.index(new) > order.index(old)


def _has_more_classes(old: Demands, new: Demands) -> bool:
    """The first list is itself the owner's confirmation. Without a list, the site trains on any class of a run."""
    if old.classes is None or new.policy.level != "noise":
        return False
    return new.classes is None or not set(new.classes) <= set(old.classes)


POLICY_IS_WEAKER: dict[str, Callable[[Policy, Policy], bool]] = {
    "protection": lambda old, new: old.is_chosen and _is_lower(get_args(Level), old.level, new.level),
    "methods": lambda old, new: _allows_more(old.methods, new.methods),
    "backbones": lambda old, new: _allows_more(old.backbones, new.backbones),
    "masks": lambda old, new: old.masks and not new.needs_masks,
    "epsilon": lambda old, new: _both_have_budgets(old, new) and (new.epsilon or 0) > (old.epsilon or 0),
    "run_epsilon": lambda old, new: _both_have_budgets(old, new) and new.run_epsilon > old.run_epsilon,
    "delta": lambda old, new: _both_have_budgets(old, new) and new.delta > old.delta,
    "unit": lambda old, new: _both_have_budgets(old, new) and _is_lower(_UNITS, old.unit, new.unit),
    "accounting": lambda old, new: _both_have_budgets(old, new) and old.accounting != new.accounting == "exact",
    "per_class": lambda old, new: new.per_class and not old.per_class,
    "min_count": lambda old, new: new.min_count < old.min_count,
    "approve": lambda old, new: old.approve and not new.approve,
    "share_own_model": lambda old, new: new.share_own_model and not old.share_own_model,
    "inner_blocks": lambda old, new: new.inner_blocks and not old.inner_blocks,
    "cross_validation": lambda old, new: new.cross_validation and not old.cross_validation,
}
"""For each key of the policy: whether the new policy demands less there. Exact accounting lets more runs fit."""

_SITE_IS_WEAKER: dict[str, Callable[[Demands, Demands], bool]] = {
    "plugins": lambda old, new: not set(new.plugins) <= set(old.plugins),
    "endpoints": lambda old, new: not set(new.endpoints) <= set(old.endpoints),
    "share_domains": lambda old, new: new.share_domains and not old.share_domains,
    "classes": _has_more_classes,
}


def weakened(old: Demands, new: Demands) -> Iterator[tuple[str, str]]:
    """Yield each key that demands less than before, and its change in words."""
    keys = [f"policy.{key}" for key, is_weaker in POLICY_IS_WEAKER.items() if is_weaker(old.policy, new.policy)]
    keys += [key for key, is_weaker in _SITE_IS_WEAKER.items() if is_weaker(old, new)]
    if old.key_holder and not new.key_holder:
        yield "key_holder", f"was an enrolment with the key {old.key_holder.public_key[:8]}, and is now not set"
    if old.key_holder and new.key_holder:
        keys += ["key_holder.public_key"] if new.key_holder.public_key != old.key_holder.public_key else []
        keys += ["key_holder.threshold"] if new.key_holder.threshold < old.key_holder.threshold else []
    for key in keys:
        yield key, _change(key, old, new)
    if new.private != old.private:
        yield "private", _change("private", old, new)
    if new.ledger_bytes < old.ledger_bytes:
        loss = "has lost lines" if new.ledger_bytes else "is gone"
        yield "the ledger", f"{loss}, so the site would forget what it has spent"


def _change(key: str, old: Demands, new: Demands) -> str:
    before, now = (_shown(attrgetter(key)(demands)) for demands in (old, new))
    return f"was {before}, and is now {now}"


def _shown(value: object) -> str:
    if value is None:
        return "not set"
    return f"{value:g}" if isinstance(value, float) else json.dumps(value, ensure_ascii=False)
