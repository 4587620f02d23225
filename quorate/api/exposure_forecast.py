"""Says before a run whom its sums will single out, for `check` and `submit`."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self

from quorate.api.agreeing import stored_sums
from quorate.infra.site_access import keyed_settings
from quorate.infra.sites._classes import announced, announced_terms
from quorate.infra.sites.status import site_statuses
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.experiment.constant_rules import sums_constants, weights_by_images
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.privacy import exposures
from quorate.orchestrator.storage import sum_members
from quorate.schemas import exposure
from quorate.schemas.advice import Command, advise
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
        keyed = keyed_settings()
        sites = plan.experiment.sites or ()
        records = stored_sums()
        if keyed is None:
            return cls(plan, records)
        demanding = [site for site, terms in announced_terms(keyed, sites).items() if terms.same_members]
        away = (status.name for status in site_statuses(keyed) if status.state in ("offline", "hung"))
        offline = [site for site in away if site in sites]
        return cls(plan, records, announced(keyed, sites), demanding, offline)

    def warnings(self, run: str = "") -> Iterator[str]:
        """Yield a sentence for each new exposure. run: its name, if it may have made sums already."""
        if self.records is None and self.plan.experiment.secure_aggregation:
            yield "the store cannot be read from here, so only the run can tell whom it exposes beside earlier runs"
        sites = set(self.plan.experiment.sites or ())
        planned = self._with_sum_of(sites, run)
        others = self._others(run)
        found = exposures.find(planned, others)
        yield from exposure.warnings(found)
        avoidable = {site for one in exposures.avoidable(planned, others) for site in one.sites}
        for site in sorted(avoidable.intersection(self.demanding)):
            yield f"{site} has policy.same_members, and will refuse this run"
        online = sites.difference(self.offline)
        if not self.demanding and self.plan.experiment.rounds.floor <= len(online) < len(sites):
            further = (one for one in exposures.find(self._with_sum_of(online, run), others) if one not in found)
            for sentence in exposure.warnings(further):
                yield f"if the run begins without {listed(sorted(self.offline))}, {sentence}"

    def notes(self, run: str = "", agreed: Collection[str] = ()) -> Iterator[str]:
        """Yield what the run does about the warnings, and a line on earlier exposures. agreed: as in `submit`."""
        planned = self._with_sum_of(set(self.plan.experiment.sites or ()), run)
        others = self._others(run)
        found = exposures.find(planned, others)
        news = exposure.news(found)
        if any(one.runs and one.kind in ("constants", "first_update") for one in news):
            yield "this assumes that no images have changed; enough new ones can hide a site (docs/grow.md)"
        unintended = exposures.unintended(planned, others) if self._may_pause(run) else ()
        if unagreed := sorted({site for one in unintended for site in one.sites}.difference(agreed, self.demanding)):
            command = Command("agree", run or "RUN", *unagreed)
            yield advise("the run pauses before such a sum, until you type {}", command.quoted)
        elif news and run and not unintended:
            yield advise("to prevent further sums, type {}", Command("cancel", run).quoted)
        if earlier := exposure.about_earlier_runs(found):
            yield earlier

    def _may_pause(self, run: str) -> bool:
        return not any(record.run == run for record in self.records or ())

    def _others(self, run: str) -> list[RunSums]:
        return [record for record in self.records or () if record.run != run]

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
