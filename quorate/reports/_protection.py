"""What has left the owners and what hid it: in plain words for the first screen, and exactly in a section."""

from collections.abc import Iterator
from math import sqrt

from quorate.data.multimaps import lists_by_key
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.outcome._sentences import Detail
from quorate.orchestrator.storage.whole_privacy import composed
from quorate.protection.budget import group_epsilon
from quorate.reports.document import Markdown, Section, sentence
from quorate.reports.exported import Exported
from quorate.schemas.disclosure import kinds
from quorate.schemas.events import ContinuedEvent, StartedEvent
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import reports as stored_reports
from quorate.schemas.names import joined
from quorate.schemas.policy import Level, Policy
from quorate.schemas.privacy import NOISY_UPDATES, Guarantee, PrivacySpent, keeps_scores, rounded_up, unit_word
from quorate.schemas.report import Report

_MOST_SITES = 8
"""With more, the terminal has no room for their levels."""
_LEVELS: dict[Level, str] = {"noise": "noise", "masks": "encryption", "none": "none"}
_ONLY_MASKS = (
    "The owners' numbers were encrypted, so the coordinator could read only their total. That can still show whether "
    "an image was used, and its label."
)
_COMPARISON = (
    "Comparing totals, such as those of runs with and without an owner, can reveal that owner's numbers. Scores were "
    "not encrypted."
)
_MEANING_OF_MASKS = "Masked means encrypted, so that the coordinator can read only a total over several owners."
_NO_GUARANTEE = (
    "An update can reveal something about the images it was trained on, and so can the model. It comes with no "
    "guarantee such as differential privacy."
)
_SEVERAL = {
    "auto": "The unit is the patient where the data name one, and else the image. A patient has less protection if "
    "several owners have images of it, and so has a picture that was saved again under another patient or none.",
    "image": "A person with several images, or a picture that was saved again, has less protection.",
    "group": "A group, such as a patient, has less protection if several owners have images of it, and so has a "
    "picture that was saved again in another group. Exact numbers of images can show how many a group has.",
}
EXACT_AT_SITE = (
    "The run's privacy budget does not cover this export's figures. The card's counts and scores are exact, and so are "
    "the model's temperature and thresholds, if it has any. They come from this site's images, without noise."
)
_RUN_ALONE = 'Only the epsilon "in all" covers the earlier runs too. The other figures are of this run alone.'
_EARLIER_MODEL = (
    "Epsilon does not cover what the earlier model had learned, so this model has no guarantee as a whole: an earlier "
    "run had no privacy or another unit, or is not on record."
)


def in_plain_words(report: Report, started: StartedEvent, earlier: ContinuedEvent) -> Iterator[str]:
    """Yield the sentences of the first screen."""
    experiment = started.experiment
    if not experiment:
        yield "Not on record."
    elif not experiment.get("sites"):
        has_noise = experiment.get("privacy")
        yield "This was a simulation." if has_noise else "This simulation adds no noise. Real sites will, by default."
    elif _sends_images(started):
        yield "The sites sent their images to the services that the method names."
    else:
        yield "Each site that took part kept its images, and sent numbers computed from them."
    yield from _hidden_by(report, started.with_split_numbers(report.split_numbers))
    if report.levels and report.version:
        sites = lists_by_key((level, site) for site, level in sorted(report.levels.items()))
        each = "; ".join(f"{word} at {joined(sites[level], None)}" for level, word in _LEVELS.items() if level in sites)
        said = f"Each site set its protection: {each}. Nothing hides who took part, or when."
        yield said if len(sites) > 1 and len(report.levels) <= _MOST_SITES else Detail(said)
    yield from _newcomers(started, earlier)


def _sends_images(started: StartedEvent) -> bool:
    return "://" in str(started.experiment.get("method", {}).get("params"))


def _hidden_by(report: Report, started: StartedEvent) -> Iterator[str]:
    is_masked = started.experiment.get("secure_aggregation")
    has_noise = started.experiment.get("privacy")
    if has_noise:
        spent = f": {report.privacy}" if report.privacy else ""
        yield f"Added noise limits what the model reveals (differential privacy{spent})."
    if whole := _whole_at_site(started):
        yield f"With the earlier runs, the joint model has at most epsilon {rounded_up(whole.epsilon):g} in all."
    if is_masked and not (has_noise or started.has_split_numbers or started.has_coarse_numbers):
        yield _ONLY_MASKS
        yield Detail(_COMPARISON)
    elif promise := started.protection_in_words(with_budget=not report.privacy):
        yield sentence(promise)
        yield from [Detail(_MEANING_OF_MASKS)] if is_masked else []
    elif started.experiment.get("sites") and not has_noise:
        yield "Nothing hid these, so they can show the coordinator whether an image was used, and its label."


def _newcomers(started: StartedEvent, earlier: ContinuedEvent) -> Iterator[str]:
    """Without noise, the difference between the masked sums of two runs shows a site that only the later one has."""
    experiment = started.experiment
    before = next(iter(earlier.ancestors), None)
    has_exact_sums = experiment.get("secure_aggregation") and not experiment.get("privacy")
    new = [site for site in experiment.get("sites") or () if before and before.owners and not before.has_owner(site)]
    if has_exact_sums and new:
        yield f"The earlier run lacked {listed(new)}, which a comparison of the two runs' sums can expose."


def section(report: Report, started: StartedEvent, evaluations: Evaluations, export: Exported | None) -> Section:
    """Return what the first screen leaves out."""
    said = [*_sent(report, started, export)]
    if started.experiment.get("secure_aggregation") and (floor := _floor(started)):
        said.append(f"With masks (secure aggregation), the coordinator read sums of {floor} or more owners.")
        said.append("One sum, or a comparison of sums, can single an owner out.")
    if has_exact_figures(started, export):
        said.append(EXACT_AT_SITE)
    elif evaluations.keeps_scores and started.experiment.get("sites"):
        said.append("The sites kept their exact scores, which would reveal something about their test images.")
    is_personal = export and export.facts.client
    said += [_NO_GUARANTEE] if is_personal else _guarantees(report.privacy, started, evaluations)
    if started.experiment.get("privacy") and started.experiment.get("start_from"):
        has_whole = (report.privacy and report.privacy.whole_epsilon) or _whole_at_site(started)
        said.append(_RUN_ALONE if has_whole else _EARLIER_MODEL)
    return Section("privacy", "Privacy", said, role="background")


def _whole_at_site(started: StartedEvent) -> Guarantee | None:
    """A site's copy has the budget of the run, and not what it has spent."""
    budget = started.experiment.get("privacy")
    return composed(started.earlier_privacy, Guarantee.model_validate(budget)) if budget else None


def has_exact_figures(started: StartedEvent, export: Exported | None) -> bool:
    """Whether this is an owner's export of a private run, which has the figures that its site kept."""
    return bool(export and export.facts.client and started.site and started.experiment.get("privacy"))


def _floor(started: StartedEvent) -> int:
    return int(started.experiment.get("rounds", {}).get("floor", 0))


def _sent(report: Report, started: StartedEvent, export: Exported | None) -> Iterator[str]:
    experiment = started.experiment
    if sites := experiment.get("sites"):
        described = [started.site] if started.site else sites  # a site knows only its own level
        policy = Policy() if all(report.levels.get(site) == "noise" for site in described) else None
        yield from [] if _sends_images(started) else ["Image files and their names never left the sites."]
        yield f"The run could get from {'this' if started.site else 'a'} site: {'; '.join(kinds(experiment, policy))}."
        yield from stored_reports.former_disclosures(report.code_version)
    if transforms := [transform["name"] for transform in experiment.get("transforms", ())]:
        yield f"The updates had transforms applied to them: {', '.join(transforms)}."
    if export and keeps_scores(experiment) and not profile_of(export.facts.method.name).private_form_of:
        yield f"The updates are those of the method. {NOISY_UPDATES}"  # its own text tells of no noise
    elif export and export.sends:
        yield Markdown(export.sends)


def _guarantees(spent: PrivacySpent | None, started: StartedEvent, evaluations: Evaluations) -> Iterator[str]:
    sites = started.experiment.get("sites") or ()
    if started.site and (privacy := started.experiment.get("privacy")):
        unit = unit_word(privacy.get("unit", "client"))
        yield (
            f"The run has a budget of differential privacy per {unit}: epsilon {privacy['epsilon']:g} at delta "
            f"{privacy['delta']:g}. This covers the tensors. The coordinator's export has the details."
        )
    elif spent is None:
        yield _NO_GUARANTEE
    else:
        yield from _guarantee(spent)
        floor = _floor(started)
        if spent.unit != "client" and started.experiment.get("secure_aggregation"):
            yield f"That assumes that {floor} owners per sum keep their noise secret."
            yield f"Against one of them, which knows its own, {_epsilon(spent, sqrt(floor / (floor - 1)))}."
        for site in sites:
            owners = sum(name.startswith(f"{site}.") and name not in sites for name in evaluations.clients)
            if owners > 1:
                together = _epsilon(spent, owners)
                yield f"The site {site} takes part as {owners} owners. For all its images together, {together}."


def _guarantee(spent: PrivacySpent) -> Iterator[str]:
    unit = unit_word(spent.unit)
    what = "all training images of each owner" if spent.unit == "client" else f"each {unit}"
    yield (
        f"The training has differential privacy for {what}: {spent}, with the noise multiplier "
        f"{spent.noise_multiplier:.3g} in at most {spent.participations} rounds. That compares the run with one in "
        f"which the {unit} contributes zeros. Against one with other images in its place, {_epsilon(spent, 2)}."
    )
    yield "This covers the tensors and any noisy counts, but no exact score or other figure, and no personal model."
    if spent.unit != "client":
        yield f"The owners, the classes and any exact numbers of images count as public. {_SEVERAL[spent.unit]}"


def _epsilon(spent: PrivacySpent, norms: float) -> str:
    return f"epsilon is at most {group_epsilon(spent, norms):g}"
