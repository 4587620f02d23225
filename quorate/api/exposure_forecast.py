"""Says before a run whom its sums will single out, for `check` and `submit`."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self

from quorate.infra import settings
from quorate.infra.runtime import connect_blobs
from quorate.infra.site_access import keyed_settings
from quorate.infra.sites._classes import announced, announced_terms
from quorate.infra.sites.status import site_statuses
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.experiment.constant_rules import sums_constants, weights_by_images
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.privacy import exposures
from quorate.orchestrator.storage import sum_members
from quorate.schemas.errors import BlobError, SettingsError
from quorate.schemas.names import unknown_names
from quorate.schemas.run_sums import Member, RunSums


@dataclass(frozen=True)
class Forecast:
    """What the coordinator knows beforehand. What a site has not announced is taken from its latest run.

    records: None if the store cannot be read. classes, demanding: as the sites have announced them.
    """

    plan: Plan
    records: list[RunSums] | None
    classes: Mapping[str, Sequence[str]] = field(default_factory=dict)
    demanding: Collection[str] = ()
    offline: Collection[str] = ()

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
        offline = [status.name for status in site_statuses(keyed) if status.name in sites and status.state == "offline"]
        return cls(plan, records, announced(keyed, sites), demanding, offline)

    def warnings(self, run: str = "") -> Iterator[str]:
        """Yield a sentence for each exposure. run: its name, if it may have made sums already."""
        if self.records is None and self.plan.experiment.secure_aggregation:
            yield "the store cannot be read from here, so only the run can tell whom it exposes beside earlier runs"
        others = [record for record in self.records or () if record.run != run]
        sites = set(self.plan.experiment.sites or ())
        planned = self._with_sum_of(sites, run)
        found, avoidable = exposures.find(planned, others), exposures.avoidable(planned, others)
        for exposure in found:
            refusing = [site for site in exposure.sites if site in self.demanding and exposure in avoidable]
            yield f"{exposure}" + "".join(f"; {site} has policy.same_members, and will refuse" for site in refusing)
        online = sites.difference(self.offline)
        if not self.demanding and self.plan.experiment.rounds.floor <= len(online) < len(sites):
            for exposure in exposures.find(self._with_sum_of(online, run), others):
                if exposure not in found:
                    yield f"if the run begins without {listed(sorted(self.offline))}, {exposure}"

    def _with_sum_of(self, sites: set[str], run: str) -> RunSums:
        """The record after one more sum. Unless an earlier run had all of its sites, a new site counts as one owner."""
        new = RunSums.before_sums("new", self.plan.experiment.model_dump(), has_constants=sums_constants(self.plan))
        record = next((record for record in self.records or () if record.run == run), new)
        if record.sums and (self.demanding or self.plan.straggler_policy.has_same_members):
            return record
        classes = {site: tuple(names) for site, names in self.classes.items()}
        newcomers = {site: Member(site=site, classes=classes.get(site)) for site in sites - record.sites}
        earlier = [other for other in self.records or () if sites <= other.sites]
        if earlier and not record.sums:
            owners = earlier[-1].owners
            newcomers = {owner: self._expected(member) for owner, member in owners.items() if member.site in sites}
        members = {*newcomers, *(owner for members in record.sums for owner in members)}
        return record.model_copy(update={"owners": record.owners | newcomers}).with_sum(members)

    def _expected(self, earlier: Member) -> Member:
        """An owner of an earlier run in this one. Only the run can tell which images it trains on."""
        experiment = self.plan.experiment
        classes = self.classes.get(earlier.site)
        images = earlier.weight if earlier.weight > 1 else earlier.images
        is_silent = classes is None and earlier.may_lack_classes and not experiment.privacy
        silent_classes = earlier.classes if is_silent else None
        unrecorded = earlier.unrecorded if experiment.objective == "multi_label" else ()
        if self.classes.keys() >= set(experiment.sites or ()):
            dropped = set(unknown_names(unrecorded, [name for names in self.classes.values() for name in names]))
            unrecorded = tuple(label for label in unrecorded if label not in dropped)
        return Member(
            site=earlier.site,
            weight=images if weights_by_images(self.plan) else 1,
            classes=tuple(classes) if classes else silent_classes,
            may_lack_classes=is_silent,
            unrecorded=tuple(unknown_names(unrecorded, classes or ())),
        )
