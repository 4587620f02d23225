"""What an experiment asks of a site and what would leave, in six lines for its owner; and its policy in one."""

from collections.abc import Iterator, Sequence

from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.base import canonical
from quorate.schemas.disclosure import Kind, kinds
from quorate.schemas.experiment import Experiment, SiteData
from quorate.schemas.privacy import keeps_scores, unit_word
from quorate.schemas.site_records import ApprovalRequest
from quorate.workers.governance.unit_record import recorded_unit


def summary(request: ApprovalRequest, site: SiteData, unit: str = "") -> dict[str, str]:
    """The lines by their headings. They may hold text of the coordinator. unit: that of the run here, in words."""
    experiment = request.experiment
    sends_images = bool(site.endpoints) and b"://" in canonical(experiment)
    is_protected = experiment.privacy or experiment.secure_aggregation
    keeps_model = is_protected or experiment.evaluate.all_images or experiment.objective == "captions"
    sends_model = site.policy.share_own_model and not keeps_model
    bare = [name for name, is_sent in (("your images", sends_images), ("your own model", sends_model)) if is_sent]
    exception = "; but none for the images" if sends_images and is_protected else ""
    return {
        "Run": f"{request.run}, with {', '.join(experiment.sites or ('this site',))}",
        "Asks you to": _task(experiment, site),
        "Would leave": ", ".join([*bare, *_sent(experiment, site)]) + ("" if sends_images else "; no images"),
        "Your level": site.policy.level,
        "Protection": _protection(experiment, site, unit) + exception,
        "Risk": "a black box under `endpoints` may see your images" if sends_images else _risk(experiment, site),
    }


def policy_rules(site: SiteData, unit: str = "") -> str:
    """The `policy_lines` in one line."""
    return "; ".join(policy_lines(site, unit))


def policy_lines(site: SiteData, unit: str = "") -> list[str]:
    """The policy, and what an enrolment adds to it. unit: in words; by default the one on record."""
    rules = site.policy.lines(unit or recorded_unit(site))
    if site.key_holder:
        rules.append(f"enrolled: only masked updates leave, for sums of {site.key_holder.threshold} or more")
    return rules


def class_warnings(site: SiteData, found: Sequence[str]) -> Iterator[str]:
    """Yield which of the classes in the data the site does not name, because its owner has not confirmed them."""
    unlisted = [name for name in found if name not in (site.classes or ())]
    if site.policy.level != "noise" or not unlisted:
        return
    where = "under `classes` in site.yaml (with Helm: siteYaml.classes)"
    if site.classes is None:
        yield advise(
            "this site names no class until its owner confirms {}: start it with `{}`, or list them {}",
            listed(unlisted), Command("join", Flag("yes")), where,
        )  # fmt: skip
    else:
        yield f"runs leave out the images of {listed(unlisted)}, until these are listed {where}"


def _task(experiment: Experiment, site: SiteData) -> str:
    if experiment.evaluate.all_images:
        return "score a finished model on your images, without training"
    uses_all = experiment.use_all_labels and site.policy.allows_folds and not experiment.privacy
    images = "all your images" if uses_all else "your images"
    return f"train a joint model on {images}, with {experiment.method.name}"


def _sent(experiment: Experiment, site: SiteData) -> list[str]:
    if experiment.privacy and site.policy.level == "noise":
        return [kind for kind in kinds(experiment.model_dump(mode="json"), site.policy) if kind is not Kind.STATE]
    updates = [] if experiment.evaluate.all_images else ["updates"]
    scores = [] if keeps_scores(experiment.model_dump(mode="json")) else ["scores"]
    scores += ["noisy scores"] if experiment.evaluate.noisy_scores else []
    names = [] if experiment.objective == "captions" else ["class names"]
    return [*updates, *names, "counts", *scores]


def _protection(experiment: Experiment, site: SiteData, unit: str) -> str:
    privacy, is_masked = experiment.privacy, experiment.secure_aggregation
    if experiment.evaluate.all_images:
        return "none: the coordinator sees your exact scores"
    if privacy:
        masks = "masks, and " if is_masked else ""
        return f"{masks}noise (epsilon {privacy.epsilon:g} per {unit or unit_word(privacy.unit)})"
    if not is_masked:
        return "none: the coordinator sees your updates"
    if not site.key_holder:
        return "masks, but not enrolled: the coordinator may control the key holder"
    return "masks: the coordinator sees your scores, and sums can expose you"


def _risk(experiment: Experiment, site: SiteData) -> str:
    if experiment.evaluate.all_images:
        return "the scores of a few images can show their labels"
    if experiment.privacy and experiment.secure_aggregation and not site.key_holder:  # each adds a share of the noise
        return "not enrolled: the coordinator may see your updates with less noise"
    if experiment.privacy:
        return "epsilon limits what the updates show of your images"
    return "updates can show whether an image was used, and its label"
