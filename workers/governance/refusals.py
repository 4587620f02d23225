"""Why a site refuses a task. Each function yields the rules that are broken; the first one is sent.

The reasons are made of the policy and the experiment, and of no data. The hints are for the coordinator.
"""

from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING

from pydantic import ValidationError

from quorate.data.label_matrix import label_matrix
from quorate.protection.accounting import cost_of
from quorate.schemas.base import Choice
from quorate.schemas.errors import Refused
from quorate.schemas.experiment import PUBLISHED_BACKBONES, Experiment, SiteData
from quorate.schemas.messages import Task
from quorate.schemas.objective import ABSENT, UNKNOWN
from quorate.schemas.policy import Policy
from quorate.schemas.presets import has_narrow_preset
from quorate.schemas.privacy import Enrolment, Privacy, unit_word
from quorate.schemas.site_records import SentRecord
from quorate.schemas.site_terms import ENROL_AGAIN, SiteTerms
from quorate.schemas.validation_errors import shorten
from quorate.workers.governance import masks
from quorate.workers.governance.spending import ROUNDING, RunSpending, Spending

if TYPE_CHECKING:
    from quorate.data.splitting.owners import Owner

PRIVATE_FORMS = {"clipped_logistic": "logistic"}
"""Methods that an experiment gets in the place of another one, if it has `privacy`."""


def raise_first(broken: Iterator[Refused]) -> None:
    """Raise the first refusal, if there is one."""
    if refusal := next(broken, None):
        raise refusal


def of_task(site: SiteData, task: Task, experiment: Experiment) -> Iterator[Refused]:
    """The rules that need neither the data nor the ledger."""
    if task.kind == "merge":  # it would read whatever folder the experiment calls `public`
        yield Refused("a site does not refine merged models", hint="that is work for the pool")
    for backbone in _backbones(experiment):
        yield from of_backbone(site.policy, backbone)
    yield from of_experiment(SiteTerms.of(site), experiment)
    if site.key_holder and experiment.secure_aggregation:
        yield from _of_key_holder(site.key_holder, task)
    if site.policy.needs_masks:
        yield from masks.of_members(task, experiment)


def of_experiment(terms: SiteTerms, experiment: Experiment) -> Iterator[Refused]:
    """The rules that need only what a site announces, so that `check` and `init` can apply them too."""
    policy = terms.policy
    method = experiment.method.name
    if policy.methods is not None and not {method, PRIVATE_FORMS.get(method)} & set(policy.methods):
        yield Refused(f"this site's policy does not allow method {shorten(method)!r}", hint=_allowed(policy.methods))
    if has_narrow_preset(experiment.method.params) and not policy.inner_blocks:
        hint = "set method.params.preset: default and model.inner_blocks: false"
        yield Refused("this site's policy does not allow the means and deviations of preset narrow", hint=hint)
    if experiment.model.standardise and experiment.rounds.versions and not policy.inner_blocks:
        hint = "set model.standardise: false" + (", and leave out start_from" if experiment.start_from else "")
        yield Refused("this site's policy does not allow the means and deviations of the opening round", hint=hint)
    if experiment.model.inner_blocks and not policy.inner_blocks:
        yield Refused("this site's policy does not allow inner blocks", hint="set model.inner_blocks: false")
    if experiment.method_profile.sums_validation_images and experiment.rounds.versions and not policy.cross_validation:
        yield Refused("this site's policy keeps its validation images out of the sums", hint="use method fedavg")
    if terms.needs_masks and not experiment.secure_aggregation:
        yield Refused("this site sends only masked updates", hint=_how_to_mask(terms, experiment))
    if policy.level == "masks":
        yield from masks.of_experiment(experiment, is_enrolled=terms.is_enrolled)
    if experiment.secure_aggregation and experiment.rounds.floor < (terms.threshold or 0):
        hint = "raise rounds.floor, and add a site if they are too few"
        yield Refused(f"this site needs sums of {terms.threshold} or more updates", hint=hint)
    if policy.level == "noise":
        yield from _of_privacy(terms, experiment)
    if experiment.evaluate.counts_validation and not policy.allows_all_counts:
        hint = "leave out evaluate.score and evaluate.thresholds"
        yield Refused("this site's policy does not let counts per class choose the result", hint=hint)


def _how_to_mask(terms: SiteTerms, experiment: Experiment) -> str:
    if experiment.evaluate.all_images:
        floor = terms.threshold or 2
        return f"ask {floor} or more sites, with --set secure_aggregation=true --set rounds.floor={floor}"
    return "set secure_aggregation: true in the experiment"


def of_backbone(policy: Policy, backbone: Choice) -> Iterator[Refused]:
    """A policy may name a backbone by its plugin or by its weights, and a repository with or without a revision."""
    source = _source(backbone)
    names = {backbone.name, source} | ({source.partition("@")[0]} if source == backbone.params.get("repo") else set())
    if policy.backbones is not None and not names & set(policy.backbones):
        message = f"this site's policy does not allow backbone {shorten(source, 200)!r}"
        yield Refused(message, hint=_allowed(policy.backbones))


def of_release(spending: Spending, record: SentRecord, privacy: Privacy) -> Iterator[Refused]:
    """Whether an update stays within the epsilon of its run, even if the record of the answers is out of date."""
    after = RunSpending(updates=dict(spending.runs.get((record.run, record.experiment), RunSpending()).updates))
    after.add_update(record)
    if after.training_cost > cost_of(privacy.epsilon, privacy.delta) * ROUNDING:
        yield Refused(f"another update would take this site beyond epsilon {privacy.epsilon:g} in run {record.run}")


def of_clients(site: SiteData, clients: Iterable[str]) -> Iterator[Refused]:
    """An enrolled site needs a token for each client that trains."""
    if site.key_holder:
        for client in sorted(set(clients) - site.key_holder.tokens.keys()):
            yield Refused(f"site.yaml has no token for {client}", hint=f"quorate key-holder enrol {client}")


def of_unit(policy: Policy, privacy: Privacy, *, has_patients: bool) -> Iterator[Refused]:
    """Whether the run hides the site's patients. That shows whether the site's data name any at all."""
    if has_patients and policy.level == "noise" and (policy.unit, privacy.unit) == ("auto", "image"):
        yield Refused("this site has patients, whom privacy per image does not hide", hint="leave out privacy.unit")
    if not has_patients and "group" in (policy.unit, privacy.unit):
        hint = "name the groups in data.params of site.yaml, or use `unit: auto`"
        yield Refused("privacy per group needs a group, such as a patient, and this site has none", hint=hint)


def of_counts(
    policy: Policy, owners: Iterable["Owner"], *, masked: bool, counts_absent: bool = False
) -> Iterator[Refused]:
    """Numbers of images that a run needs exactly, so the site can neither round nor withhold them. None at `noise`.

    counts_absent: an update also shows how many images lack each label, and so for how many it is unknown.
    """
    rule = f"this site reports no count below {policy.smallest_count}"
    for owner in owners if policy.smallest_count > 1 and policy.level != "noise" else ():
        parts = {"training": owner.parts.train, "validation": owner.parts.val, "test": owner.parts.test}
        for name, part in parts.items():
            if policy.is_too_few(len(part)):
                yield Refused(f"{rule}, and one of its owners has fewer {name} images")
        if not masked and any(map(policy.is_too_few, _class_counts(owner, counts_absent=counts_absent))):
            hint = "set secure_aggregation: true in the experiment"
            yield Refused(f"{rule}, but an unmasked update could show that of a small class", hint=hint)


def of_validation_sums(policy: Policy, owners: Iterable["Owner"]) -> Iterator[Refused]:
    """The rule for a method that sums a fifth of an owner's training images in the place of validation images."""
    fifths = (len(own.parts.train) / 5 for own in owners if not len(own.parts.val))
    if policy.smallest_count > 1 and policy.level != "noise" and any(map(policy.is_too_few, fifths)):
        yield Refused(f"this site sends no sum of fewer than {policy.smallest_count} images", hint="use method fedavg")


def _class_counts(owner: "Owner", *, counts_absent: bool) -> Iterator[int]:
    images = owner.images.take(owner.parts.train)
    yield from images.class_counts()
    if counts_absent:
        matrix = label_matrix(images, sorted({*images.classes, *images.recorded}))
        yield from chain(*((matrix == value).sum(axis=0) for value in (ABSENT, UNKNOWN)))


def _of_key_holder(enrolment: Enrolment, task: Task) -> Iterator[Refused]:
    key = task.protection.public_key if task.protection else ""
    if (task.protection or task.kind == "train") and key != enrolment.public_key:
        yield Refused("this site is enrolled with another key holder", hint=ENROL_AGAIN)


def _of_privacy(terms: SiteTerms, experiment: Experiment) -> Iterator[Refused]:
    """A site can only vouch for noise that it adds and accounts for itself, which rules out the unit `client`."""
    policy = terms.policy
    privacy = experiment.privacy
    if privacy is None or not privacy.is_per_unit or (policy.unit, privacy.unit) == ("group", "image"):
        hint = f"set privacy: {{epsilon: {policy.usual_epsilon:g}}} in the experiment"
        if experiment.evaluate.all_images:  # `evaluate --at`, for which the user has written no experiment
            hint = "send its owner an export, to run `quorate evaluate` there"
        yield Refused(f"this site's policy requires differential privacy per {unit_word(policy.unit)}", hint=hint)
    elif privacy.delta > policy.delta:
        yield Refused(f"this site's policy allows delta {policy.delta:g} at most", hint="lower privacy.delta")
    if experiment.secure_aggregation and not terms.is_enrolled:
        message = "with masks this site adds only a share of the noise, so its policy needs an enrolment"
        yield Refused(message, hint="enrol the site with the key holder, or leave out secure_aggregation")


def _backbones(experiment: Experiment) -> Iterator[Choice]:
    """That of the run, and those of the adapters in its method. Any other is refused when it is to be loaded."""
    yield experiment.model.backbone
    adapters = experiment.method.params.get("adapters")
    for adapted in adapters.values() if isinstance(adapters, dict) else ():
        try:
            named = adapted["backbone"]
            yield Choice.model_validate({"name": named} if isinstance(named, str) else named)
        except KeyError, TypeError, ValidationError:
            continue


def _source(backbone: Choice) -> str:
    """Where the weights come from: a path, a repository on the hub, a tag of open_clip, or the plugin itself."""
    params = backbone.params
    if backbone.name not in PUBLISHED_BACKBONES:
        return backbone.name
    model = str(params.get("model") or "")
    local = model.removeprefix("local-dir:") if model.startswith("local-dir:") else None
    return str(params.get("weights") or params.get("repo") or local or f"{model}:{params.get('pretrained')}")


def _allowed(names: Iterable[str]) -> str:
    shown = ["local weights" if Path(name).is_absolute() else name for name in names]
    return f"it allows {', '.join(dict.fromkeys(shown)) or 'none'}"
