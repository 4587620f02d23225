"""Makes the record of a run's sums from the descriptions of its sites."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from quorate.orchestrator.experiment import label_rules
from quorate.orchestrator.experiment.constant_rules import sums_constants, weights_by_images
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage.sum_members import is_kept
from quorate.schemas.messages import Description
from quorate.schemas.run_sums import Member, RunSums


def pauses_before_exposure(plan: Plan) -> bool:
    """Whether a run pauses before a first sum that newly singles out a site. Only sums of constants count."""
    experiment = plan.experiment
    is_compared = bool(plan.versions) and is_kept(experiment.model_dump())
    return is_compared and sums_constants(plan)


def with_sum(
    record: RunSums, plan: Plan, sites: Sequence[Description], members: Collection[str], *, is_first: bool
) -> RunSums:
    """Return the record after a sum of these members, who are owners at the described sites."""
    unrecorded = label_rules.unrecorded(plan.experiment, sites)
    owners = {owner: member for site in sites for owner, member in _members(plan, site, unrecorded)}
    changes = {site.site: site.changes for site in sites if site.site and site.changes}
    record = record.model_copy(update={"owners": record.owners | owners, "changes": record.changes | changes})
    return record.with_sum(owners.keys() & set(members), is_first=is_first)


def _members(plan: Plan, site: Description, unrecorded: Mapping[str, tuple[str, ...]]) -> Iterator[tuple[str, Member]]:
    untrained = site.gaps.without_training if site.gaps else ()
    by_images = weights_by_images(plan)
    trains_on_all = not site.held_out and all(split.train == split.images for split in site.clients.values())
    may_lack_classes = not (site.gaps or trains_on_all or plan.experiment.privacy)  # a private run asks nobody
    classes = tuple(name for name in site.classes if name not in untrained)
    filled = {name for names in (site.filled_folds or {}).values() for name in names}
    for owner, split in site.clients.items():
        if site.site and split.train:
            member = Member(
                site=site.site,
                images=split.images,
                weight=split.train if by_images else 1,
                classes=() if plan.experiment.objective == "captions" else classes,
                may_lack_classes=may_lack_classes,
                unrecorded=unrecorded.get(owner, ()),
                filled_folds=tuple(sorted(filled)),
                digests=site.digests,
                same_members=site.same_members,
            )
            yield owner, member
