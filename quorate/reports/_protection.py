"""What has left the owners and what hid it: in plain words for the first screen, and exactly in a section."""

from collections.abc import Iterator

from quorate.data.multimaps import lists_by_key
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.outcome._sentences import Detail
from quorate.protection.choice import recorded_protection, started_protection
from quorate.protection.demands import NO_GUARANTEE, RunFacts
from quorate.reports.document import Markdown, Section
from quorate.reports.exported import Exported
from quorate.schemas.disclosure import kinds
from quorate.schemas.events import ContinuedEvent, StartedEvent
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import reports as stored_reports
from quorate.schemas.names import joined
from quorate.schemas.policy import Level, Policy
from quorate.schemas.privacy import NOISY_UPDATES, keeps_scores
from quorate.schemas.report import Report

_MOST_SITES = 8
"""With more, the terminal has no room for their levels."""
_LEVELS: dict[Level, str] = {"noise": "noise", "masks": "encryption", "none": "none"}
EXACT_AT_SITE = (
    "The run's privacy budget does not cover this export's figures. The card's counts and scores are exact, and so are "
    "the model's temperature and thresholds, if it has any. They come from this site's images, without noise."
)


def in_plain_words(report: Report, started: StartedEvent, earlier: ContinuedEvent) -> Iterator[str]:
    """Yield the sentences of the first screen."""
    experiment = started.experiment
    run = RunFacts(started.with_split_numbers(report.split_numbers), report.privacy)
    account = started_protection(run.started).account(run)
    if not experiment:
        yield "Not on record."
    elif not experiment.get("sites"):
        yield account.simulation
    elif _sends_images(started):
        yield "The sites sent their images to the services that the method names."
    else:
        yield "Each site that took part kept its images, and sent numbers computed from them."
    yield from account.effect
    yield from map(Detail, account.details)
    if report.levels and report.version:
        sites = lists_by_key((level, site) for site, level in sorted(report.levels.items()))
        each = "; ".join(f"{word} at {joined(sites[level], None)}" for level, word in _LEVELS.items() if level in sites)
        said = f"Each site set its protection: {each}. Nothing hides who took part, or when."
        yield said if len(sites) > 1 and len(report.levels) <= _MOST_SITES else Detail(said)
    if account.newcomers and (new := _newcomers(started, earlier)):
        yield account.newcomers.format(sites=listed(new))


def _sends_images(started: StartedEvent) -> bool:
    return "://" in str(started.experiment.get("method", {}).get("params"))


def _newcomers(started: StartedEvent, earlier: ContinuedEvent) -> list[str]:
    """Return the sites that the run of `start_from` is known to have lacked."""
    before = next(iter(earlier.ancestors), None)
    if not (before and before.owners):
        return []
    return [site for site in started.experiment.get("sites") or () if not before.has_owner(site)]


def section(report: Report, started: StartedEvent, evaluations: Evaluations, export: Exported | None) -> Section:
    """Return what the first screen leaves out."""
    run = RunFacts(started, report.privacy, _owners_by_site(started, evaluations))
    # if the experiment is not on record, what the run has spent still tells of its noise
    experiment = report.model_dump(include={"privacy"}) | started.experiment
    account = recorded_protection(experiment).account(run)
    said = [*_sent(report, started, export), *account.sums]
    if has_exact_figures(started, export):
        said.append(EXACT_AT_SITE)
    elif evaluations.keeps_scores and started.experiment.get("sites"):
        said.append("The sites kept their exact scores, which would reveal something about their test images.")
    is_personal = export and export.facts.client
    said += [NO_GUARANTEE] if is_personal else account.guarantee
    said += account.earlier_model
    return Section("privacy", "Privacy", said, role="background")


def _owners_by_site(started: StartedEvent, evaluations: Evaluations) -> dict[str, int]:
    """Return how many owners are named after each site, as in `north.ward`."""
    sites = started.experiment.get("sites") or ()
    owners = [name for name in evaluations.clients if name not in sites]
    return {site: sum(name.startswith(f"{site}.") for name in owners) for site in sites}


def has_exact_figures(started: StartedEvent, export: Exported | None) -> bool:
    """Whether this is an owner's export of a private run, which has the figures that its site kept."""
    return bool(export and export.facts.client and started.is_private_copy)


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
