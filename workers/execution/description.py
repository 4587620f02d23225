"""What a worker tells a run about its data."""

from quorate.data.label_matrix import present_classes
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.split_gaps import site_test
from quorate.protection.choice import protection_of
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Description, Split, Task
from quorate.schemas.privacy import Enrolment
from quorate.schemas.splits import SplitChanges, SplitRecord
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.site import Site, recorded_by_client, shared_domains
from quorate.workers.execution.site_result import split_of


def describe(
    experiment: Experiment, owners: Owners, record: SplitRecord | None, changes: SplitChanges | None,
    resources: Resources,
) -> Description:  # fmt: skip
    """Return the whole description, which a site's gate then reduces."""
    site = resources.site
    fingerprint = resources.features(experiment.model.backbone).backbone.fingerprint
    if site and resources.adds_noise:
        return _of_site_file(site, owners, fingerprint)
    has_labels = experiment.objective == "multi_label"
    lists_classes = not site and experiment.aggregator.name != "mean"
    test = site_test(owners, experiment)
    return Description(
        site=site.name if site else None,
        level=site.data.policy.level if site else None,
        clients={name: split_of(owner) for name, owner in owners.clients.items()},
        held_out={name: split_of(owner) for name, owner in owners.held_out.items()},
        classes=owners.classes,
        skipped=len(owners.skipped),
        domains=shared_domains(owners, site.data if site else None),
        fingerprint=fingerprint,
        split=record,
        split_changes=changes,
        client_classes=_classes_by_client(owners) if lists_classes else {},
        recorded=recorded_by_client(owners) if has_labels else None,
        review=test.review if test else None,
        gaps=test.gaps if test else None,
        same_members=bool(site and site.data.policy.needs_masks),
    )


def _of_site_file(site: Site, owners: Owners, fingerprint: str) -> Description:
    """A description that does not depend on the images."""
    clients, held_out = (dict.fromkeys(names, Split(uncounted=True)) for names in (owners.clients, owners.held_out))
    return Description(
        site=site.name, level=site.data.policy.level, clients=clients, held_out=held_out,
        classes=site.data.classes or (), fingerprint=fingerprint, same_members=site.data.policy.needs_masks,
    )  # fmt: skip


def with_trial_seeds(
    found: Description, experiment: Experiment, task: Task, enrolment: Enrolment | None
) -> Description:
    """Return the description with what the protection tries out for each client that trains."""
    clients = [name for name, split in found.clients.items() if split.weight]
    return found.model_copy(update={"trial_seeds": protection_of(experiment).trial_seeds(task, clients, enrolment)})


def _classes_by_client(owners: Owners) -> dict[str, tuple[str, ...]]:
    return {name: present_classes(owner.images.take(owner.parts.train)) for name, owner in owners.clients.items()}
