"""The section of a model card that says what has left the sites, and which guarantee the model has."""

from collections.abc import Iterator, Sequence
from math import sqrt

from quorate.infra.plugins import plugin_class
from quorate.orchestrator.privacy.budget import group_epsilon
from quorate.reports.as_markdown import text
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.disclosure import in_words
from quorate.schemas.events import COARSE_NUMBERS, StartedEvent
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.protection import about_levels
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import reports as stored_reports
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import NOISY_UPDATES, SPLIT_NUMBERS, PrivacySpent, keeps_scores, unit_word
from quorate.schemas.report import Report

MASKED = (
    "The updates were masked (secure aggregation): the orchestrator unmasked sums of {floor} or more. Masks do not "
    "cover scores, and one sum or a comparison of sums can single an owner out."
)

PER_UNIT = (
    "The training has differential privacy for each {unit}: {spent}. That compares the run with one in which the "
    "{unit} is blank: it is counted, but contributes zeros. Compared with one in which another {unit} takes its "
    "place, {replaced}. The owners, the classes and any exact numbers of images count as public. {several} "
    "The owners clipped each {unit}'s share and added the noise, with the multiplier {spent.noise_multiplier:.3g}, in "
    "at most {spent.participations} rounds. This covers the tensors and any noisy counts. It covers nothing else "
    "that owners send, nor personal models."
)
SEVERAL = {
    "auto": "The unit is the patient where the data name one, and else the image. A patient has less protection if "
    "several owners have images of it, and so has a picture that was saved again under another patient or none.",
    "image": "A person with several images, or a picture that was saved again, has less protection.",
    "group": "A group, such as a patient, has less protection if several owners have images of it, and so has a "
    "picture that was saved again in another group. Exact numbers of images can show how many a group has.",
}
SHARES = "That assumes that {} owners per sum keep their noise secret. Against one of them, which knows its own, {}."
SCORES_KEPT = "The sites kept their exact scores, which would reveal something about their test images."
SCORES_EXACT = "The simulation reported exact scores, which sites would keep to themselves. They are not covered."
EXACT_AT_SITE = (
    "The run's privacy budget does not cover this export's figures. The card's counts and scores are exact, and so are "
    "the model's temperature and thresholds, if it has any. They come from this site's images, without noise."
)

EARLIER_MODEL = (
    "The run started from an earlier model, and its epsilon does not cover what that had learned. If the earlier model "
    "had no privacy, this one has none for the earlier images either."
)


def section(facts: AdapterFacts, report: Report, started: StartedEvent, evaluations: Evaluations) -> Iterator[str]:
    """The paragraphs."""
    experiment = started.experiment
    transforms = ", ".join(t["name"] for t in experiment.get("transforms", ())) or "none"
    sites = experiment.get("sites") or ()
    sends = _updates(facts.method.name, has_noise=keeps_scores(experiment))
    yield "## Privacy"
    yield from (
        _sent(facts, report, started) if sites else ["This was a simulation: one pool of workers held all images."]
    )
    yield f"The updates are those of the method (transforms applied to them: {text(transforms)}). {sends}".strip()
    if sites:
        yield from stored_reports.former_disclosures(report.code_version)
    yield from filter(None, [text(about_levels(experiment, report.levels, most=None))])
    if report.split_numbers or started.has_split_numbers:
        yield f"The updates were masked, but this run {SPLIT_NUMBERS}."
    elif started.has_coarse_numbers:
        yield f"The updates were masked, but this run rounded its numbers, so {COARSE_NUMBERS}."
    elif experiment.get("secure_aggregation"):
        yield MASKED.format(**experiment["rounds"])
    if evaluations.keeps_scores and not (started.site and facts.client):
        yield SCORES_KEPT
    yield from exact_figures(facts, started)
    yield from _of_noise(facts, report, started, evaluations)


def _sent(facts: AdapterFacts, report: Report, started: StartedEvent) -> Iterator[str]:
    """What the run could get from a site. The long list is folded."""
    source = "this site" if started.site else "a site"
    if "://" in str(facts.method.params):
        yield f"The sites sent their images to the black boxes that the method names. The run could get from {source}:"
    else:
        yield f"Image files and their names never left the sites. The run could get from {source}:"
    described = [started.site] if started.site else started.experiment["sites"]  # a site knows only its own level
    all_add_noise = all(report.levels.get(site) == "noise" for site in described)
    items = list(in_words(started.experiment, Policy() if all_add_noise else None))
    yield f"<details><summary>{len(items)} kinds of figures</summary>"
    yield "\n".join(f"- {item}" for item in items)
    yield "</details>"


def _of_noise(facts: AdapterFacts, report: Report, started: StartedEvent, evaluations: Evaluations) -> Iterator[str]:
    """The paragraphs on differential privacy."""
    experiment = started.experiment
    sites = experiment.get("sites") or ()
    if experiment.get("privacy") and experiment.get("start_from"):
        yield EARLIER_MODEL
    if started.site and experiment.get("privacy") and not facts.client:
        privacy = experiment["privacy"]
        unit = unit_word(privacy.get("unit", "client"))
        budget = f"per {unit}: epsilon {privacy['epsilon']:g} at delta {privacy['delta']:g}"
        yield (
            f"The run has a budget of differential privacy {budget}. This covers the tensors. The coordinator's "
            "export has the details."
        )
        return
    yield _guarantee(None if facts.client else report.privacy)
    if (spent := report.privacy) and spent.unit != "client" and not facts.client:
        if experiment.get("secure_aggregation"):
            floor = experiment["rounds"]["floor"]
            yield SHARES.format(floor, _epsilon(spent, sqrt(floor / (floor - 1))))
        yield from () if sites else [SCORES_EXACT]
    if report.privacy and not facts.client:
        yield from _guarantees_of_sites(report.privacy, sites, evaluations)


def exact_figures(facts: AdapterFacts, started: StartedEvent) -> list[str]:
    """The warning for an owner's export of a private run, which has the figures that the site kept; else nothing."""
    return [EXACT_AT_SITE] if facts.client and started.site and started.experiment.get("privacy") else []


def _guarantee(spent: PrivacySpent | None) -> str:
    if spent is None:
        return (
            "An update can reveal something about the images it was trained on, and so can this adapter. It comes with "
            "no guarantee such as differential privacy."
        )
    if spent.unit != "client":
        unit = unit_word(spent.unit)
        return PER_UNIT.format(unit=unit, spent=spent, replaced=_epsilon(spent, 2), several=SEVERAL[spent.unit])
    return (
        f"The training has differential privacy for all training images of each owner: {spent}. That compares the "
        "run with one in which the owner contributes zeros. Compared with one in which it has other images, "
        f"{_epsilon(spent, 2)}. No owner took part more than {spent.participations} times, with the noise multiplier "
        f"{spent.noise_multiplier:.3g}. This covers the tensors. It covers nothing else that owners send, nor a model "
        "that the run started from, nor personal models."
    )


def _guarantees_of_sites(spent: PrivacySpent, sites: Sequence[str], evaluations: Evaluations) -> Iterator[str]:
    for site in sites:
        clients = sum(name.startswith(f"{site}.") and name not in sites for name in evaluations.clients)
        if clients > 1:
            together = _epsilon(spent, clients)
            yield f"The site `{site}` takes part as {clients} owners. For all its images together, {together}."


def _epsilon(spent: PrivacySpent, norms: float) -> str:
    return f"epsilon is at most {group_epsilon(spent, norms):g}"


def _updates(method: str, *, has_noise: bool) -> str:
    """What they hold. A method's own text tells of noise only in a private form."""
    if has_noise and not profile_of(method).private_form_of:
        return NOISY_UPDATES
    sends: str = plugin_class("quorate.learning.methods", method).sends
    return sends
