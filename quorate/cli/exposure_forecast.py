"""Says before a run whom its sums will single out, for `check` and `submit`."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Self

from quorate.infra import settings
from quorate.infra.runtime import connect_blobs
from quorate.infra.site_access import keyed_settings
from quorate.infra.sites._classes import announced, announced_terms
from quorate.orchestrator.experiment.constant_rules import sums_constants
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.privacy import exposures
from quorate.orchestrator.storage import sum_members
from quorate.schemas.errors import BlobError, SettingsError
from quorate.schemas.run_sums import Member, RunSums


@dataclass(frozen=True)
class Forecast:
    """What the coordinator knows beforehand. Only the run itself learns how many images the sites have.

    records: None if the store cannot be read. classes, demanding: as the sites have announced them.
    """

    plan: Plan
    records: list[RunSums] | None
    classes: Mapping[str, Collection[str]] = field(default_factory=dict)
    demanding: Collection[str] = ()

    @classmethod
    def read(cls, plan: Plan) -> Self | None:
        """Ask the stores. Returns None for a run whose sums are not compared."""
        if not (plan.versions and sum_members.is_kept(plan.experiment.model_dump())):
            return None
        keyed, sites = keyed_settings(), plan.experiment.sites or ()
        try:
            records = sum_members.read_all(connect_blobs(keyed or settings.read()))
        except (BlobError, SettingsError):
            records = None
        if keyed is None:
            return cls(plan, records)
        demanding = [site for site, terms in announced_terms(keyed, sites).items() if terms.same_members]
        return cls(plan, records, announced(keyed, sites), demanding)

    def warnings(self, run: str = "") -> Iterator[str]:
        """Yield a sentence for each exposure. run: its name, if it may have made sums already."""
        if self.records is None and self.plan.experiment.secure_aggregation:
            yield "the store cannot be read from here, so only the run can tell whom it exposes beside earlier runs"
        others = [record for record in self.records or () if record.run != run]
        for exposure in exposures.find(self._with_all_sites(run), others, self.classes, {}):
            refusing = [site for site in exposure.sites if site in self.demanding and exposure.is_refusable]
            yield f"{exposure}" + "".join(f"; {site} has policy.same_members, and will refuse" for site in refusing)

    def _with_all_sites(self, run: str) -> RunSums:
        """The record after a sum of all sites. A new site counts as one owner."""
        experiment = self.plan.experiment
        new = RunSums(run="new", is_masked=bool(experiment.secure_aggregation), has_constants=sums_constants(self.plan))
        record = next((record for record in self.records or () if record.run == run), new)
        if record.sums and (self.demanding or self.plan.straggler_policy.has_same_members):
            return record
        newcomers = {site: Member(site=site) for site in set(experiment.sites or ()) - record.sites}
        members = {*newcomers, *(owner for members in record.sums for owner in members)}
        return record.model_copy(update={"owners": record.owners | newcomers}).with_sum(members)
