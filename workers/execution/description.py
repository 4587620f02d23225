"""What a worker tells a run about its data."""

import hmac
from collections.abc import Iterable

from quorate.data.images import Images
from quorate.data.label_matrix import present_classes
from quorate.data.splitting.owners import Owners
from quorate.data.splitting.split_gaps import filled_folds, site_test
from quorate.schemas.disclosure import FILLED_FOLDS
from quorate.schemas.experiment import Experiment
from quorate.schemas.exposure import Digests
from quorate.schemas.messages import Description, Split, Task
from quorate.schemas.privacy import Enrolment
from quorate.schemas.splits import SplitChanges, SplitRecord
from quorate.workers.execution.resources import Resources
from quorate.workers.execution.site import Site, recorded_by_client, shared_domains, site_secret
from quorate.workers.execution.site_result import split_of
from quorate.workers.privacy.image_history import Version, changes_since_earlier_runs, validation_images
from quorate.workers.privacy.protected_update import trial_seed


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
    lists_filled = FILLED_FOLDS.is_sent(experiment.model_dump())
    described = Description(
        site=site.name if site else None,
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
        shares_lone_labels=bool(has_labels and site and site.data.policy.share_lone_labels),
        review=test.review if test else None,
        gaps=test.gaps if test else None,
        same_members=bool(site and site.data.policy.same_members),
        digests=_digests(owners, site, experiment) if site else None,
        filled_folds=filled_folds(owners) if lists_filled else None,
    )
    if site and not experiment.evaluate.all_images:
        return _with_changes(described, owners, site)
    return described


def _of_site_file(site: Site, owners: Owners, fingerprint: str) -> Description:
    """A description that does not depend on the images."""
    clients, held_out = (dict.fromkeys(names, Split(uncounted=True)) for names in (owners.clients, owners.held_out))
    return Description(
        site=site.name, clients=clients, held_out=held_out, classes=site.data.classes or (), fingerprint=fingerprint,
        same_members=site.data.policy.same_members,
    )  # fmt: skip


def _with_changes(described: Description, owners: Owners, site: Site) -> Description:
    """The description with the version of the site's images, and what has changed since the earlier ones."""
    secret = site_secret(site.data.private)
    version = Version.of(owners)
    has_labels = owners.objective == "multi_label"
    changes = changes_since_earlier_runs(site.data.private, secret, version, has_labels=has_labels)
    digests = described.digests and described.digests.model_copy(update={"version": version.digest(secret)})
    return described.model_copy(update={"digests": digests, "changes": changes})


def with_trial_seeds(
    found: Description, experiment: Experiment, task: Task, enrolment: Enrolment | None
) -> Description:
    """Return the description with a trial seed for each client that trains, if the task names a key holder."""
    clients = [name for name, split in found.clients.items() if split.weight and task.protection]
    return found.model_copy(update={"trial_seeds": tuple(trial_seed(experiment, task, c, enrolment) for c in clients)})


def _classes_by_client(owners: Owners) -> dict[str, tuple[str, ...]]:
    return {name: present_classes(owner.images.take(owner.parts.train)) for name, owner in owners.clients.items()}


def _digests(owners: Owners, site: Site, experiment: Experiment) -> Digests:
    secret, clients = site_secret(site.data.private), owners.clients.values()
    sums_validation = experiment.method_profile.sums_validation_images
    validation = (owner.images.take(validation_images(owner)) for owner in clients)
    return Digests(
        key_id=_digest(secret, ()),
        images=_digest(secret, (owner.images for owner in clients)),
        training=_digest(secret, (owner.images.take(owner.parts.train) for owner in clients)),
        validation=_digest(secret, validation) if sums_validation else "",
    )


def _digest(secret: bytes, parts: Iterable[Images]) -> str:
    lines = []
    for images in parts:
        labels = images.texts or [images.classes[label] for label in images.labels]
        lines += [f"{content} {label!r}" for content, label in zip(images.contents, labels, strict=True)]
    return hmac.digest(secret, "\n".join(sorted(lines)).encode(), "sha256").hex()[:16]
