"""The made-up server half of a method: which variants there are, who trains which, and whether a worker refines."""

from dataclasses import dataclass
from typing import Literal

from quorate.schemas.base import derive
from quorate.schemas.messages import ALL, VISITORS


@dataclass(frozen=True)
class Variants:
    """groups: all that have a model. changed: those whose model is new."""

    groups: tuple[str, ...] = (ALL,)
    assignment: dict[str, str] | None = None
    changed: tuple[str, ...] = (ALL,)


@dataclass(frozen=True)
class MadeUpMethod:
    """variants: `fixed` from version 0 on, as the adapters of `feddf`; or `found`, as the cohorts of `licfl`.

    Those are found anew with each owner's first update, so owners move, and cohorts come and go.
    mixes: each merge changes all cohorts, as in `user_centric`. refines: every version has a merge task.
    """

    variants: Literal["", "fixed", "found"] = ""
    mixes: bool = False
    refines: bool = False
    seed: int = 0

    @property
    def ensembles(self):
        return self.refines and self.variants == "fixed"

    def first(self, clients):
        """The variants of version 0."""
        if self.variants != "fixed":
            return Variants(assignment={})
        assignment = {client: f"adapter-{derive(self.seed, client) % 2}" for client in clients}
        return Variants(("adapter-0", "adapter-1"), assignment, ())

    def merge(self, commit, group, clients):
        """The variants after a commit's next version, which counts updates of these clients for this group."""
        groups = tuple(commit.models[commit.version])
        if self.variants != "found":
            return Variants(groups, commit.assignment, (group,))
        assignment = self._cohorts(commit, {*commit.assignment, *clients}) if group == ALL else commit.assignment
        cohorts = sorted(set(assignment.values()))
        changed = cohorts if self.mixes or group == ALL else ()
        return Variants((ALL, *cohorts, VISITORS), assignment, (group, *changed, VISITORS))

    def _cohorts(self, commit, heard):
        """A new cohort gets a name that no earlier one had."""
        names = {name.rpartition("-")[0]: name for name in commit.assignment.values()}
        kinds = {client: f"cohort-{derive(self.seed, client, len(heard)) % 3}" for client in sorted(heard)}
        return {client: names.get(kind, f"{kind}-{commit.version}") for client, kind in kinds.items()}
