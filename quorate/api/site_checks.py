"""Compares the sites of an experiment with those that the coordinator knows, for `check` and `submit`."""

from collections.abc import Collection, Iterable, Mapping

from quorate.api.findings import Findings
from quorate.api.site_obstacles import errors_of, obstacles
from quorate.infra.site_access import keyed_settings
from quorate.infra.sites._classes import announced, announced_objectives, announced_terms
from quorate.infra.sites.status import SiteStatus, site_statuses
from quorate.infra.terminal.formatting import listed
from quorate.protection.choice import protection_of
from quorate.schemas._site_classes import SiteClasses, lone_class_warnings, overview, unknown_class
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.disk_faults import DiskFault
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.protection import by_level
from quorate.schemas.objective import IN_WORDS, Objective
from quorate.schemas.protocol import WIRE, mismatch
from quorate.schemas.site_terms import SiteTerms, rounded_down

_MAIN_LINES = 3
"""Lines on who has which classes, in the summary."""

_ABSENCES = {
    "offline": "is offline",
    "hung": "hangs, so its owner must restart it",
    "invited": "has not joined yet",
    "waiting": "waits until its owner has chosen or confirmed its protection",
    **{fault.value: f"can send nothing, because {fault.words}" for fault in DiskFault},
}


def check_sites(experiment: Experiment, findings: Findings) -> None:
    """Note which sites are online, their classes and their terms, if this is the coordinator of sites with keys."""
    if not experiment.sites or (environment := keyed_settings()) is None:
        return
    known = {s.name: s for s in site_statuses(environment)}
    sites = sorted(name for name, status in known.items() if status.role == "site")
    for name in sorted(set(experiment.sites) - set(sites)):
        hint = advise("the sites are {}; `{}` adds it", ", ".join(sites) or "none", Command("site invite", name))
        findings.problems.append(ConfigError(f"there is no site {name}", hint=hint))
    holder = [environment.key_holder.removeprefix("site:")] if experiment.secure_aggregation else []
    if holder and environment.key_holder.startswith("site:") and holder[0] not in known:
        hint = Command("site invite", holder[0], Flag("key-holder")).quoted + " adds it"
        findings.problems.append(ConfigError(f"there is no key holder {holder[0]}", hint=hint))
    statuses = [known[name] for name in (*experiment.sites, *holder) if name in known]
    if online := [status.name for status in statuses if status.state == "online"]:
        findings.summary.append(f"Online: {listed(online)}.")
    _name_left_out([known[name] for name in sites if name not in experiment.sites], findings)
    for status in statuses:
        if status.state == "online":
            findings.add_fact(", ".join(filter(None, (f"{status.name} is online", status.version, status.device))))
        elif absence := _ABSENCES.get(status.state):
            findings.warnings.append(f"{status.name} {absence}")
        if status.wire is not None and status.wire != WIRE:
            warning = f"{status.name} cannot take part: {mismatch('the coordinator', status.name, status.wire)}"
            findings.warnings.append(warning)
            findings.urgent.add(warning)
    _compare_objectives(experiment, announced_objectives(environment, set(experiment.sites) & set(sites)), findings)
    terms = announced_terms(environment, sites)
    hold_back = [site for site in experiment.sites if site in terms and terms[site].policy.level == "masks"]
    _compare_classes(experiment, announced(environment, set(experiment.sites) & set(sites)), findings, hold_back)
    if not experiment.evaluate.all_images:
        _compare_terms(experiment, terms, online, findings)


def checked_sites(experiment: Experiment) -> Findings:
    """Return what `check_sites` finds. Raises its first problem."""
    findings = Findings(quiet=True)
    check_sites(experiment, findings)
    if findings.problems:
        raise findings.problems[0]
    return findings


def _name_left_out(others: Iterable[SiteStatus], findings: Findings) -> None:
    """Warn of those that are connected, however full the screen is. others: the sites that the experiment lacks."""
    if names := [status.name for status in others if status.state not in ("offline", "invited", "unknown")]:
        warning = f"connected, but left out of this run: {', '.join(names)} (to include a site, add it to `sites`)"
        findings.warnings.append(warning)
        findings.urgent.add(warning)


def _compare_terms(
    experiment: Experiment, terms: Mapping[str, SiteTerms], certain: Collection[str], findings: Findings
) -> None:
    """Note the levels and the budgets, and who rules the run out. certain: the sites whose terms are up to date."""
    asked = {site: terms[site] for site in experiment.sites or () if site in terms}
    if asked:
        findings.add_fact(f"levels: {by_level({site: own.policy.level for site, own in asked.items()})}", is_main=True)
    refusing = obstacles(experiment, terms)
    for site, own in asked.items():
        if own.budget and site not in refusing:
            _compare_budget(experiment, site, own, findings)
    willing = len(experiment.sites or ()) - sum(site in certain for site in refusing)
    if willing < min(protection_of(experiment).limits.fewest_at_start, len(experiment.sites or ())):
        findings.problems += errors_of(refusing)
    else:
        findings.warnings += map(str, errors_of(refusing))


def _compare_budget(experiment: Experiment, site: str, terms: SiteTerms, findings: Findings) -> None:
    """Too little is no problem yet: a run that goes on has paid already, and for a new one the owner is asked."""
    needed = experiment.privacy.epsilon if experiment.privacy else 0.0
    if needed <= terms.left + 1e-9:
        findings.add_fact(f"{site} has {terms.budget}", is_main=True)
        if needed > (most := terms.policy.run_epsilon):
            findings.warnings.append(f"{site} asks its owner above epsilon {most:g}, and the run needs {needed:g}")
        return
    cure = "lower privacy.epsilon, or " if rounded_down(terms.left) else ""
    findings.warnings.append(f"{site} has {terms.budget}, but the run needs {needed:g} ({cure}ask its owner for more)")


def _vote_warnings(experiment: Experiment, sites: SiteClasses) -> list[str]:
    """Name the classes that too few sites have for a robust aggregator. Only that needs torch."""
    if experiment.aggregator.name == "mean":
        return []
    from quorate.orchestrator.experiment import loader, vote_rules  # noqa: PLC0415

    voters = vote_rules.of_announcements(experiment.sites or (), sites)
    return list(vote_rules.warnings(loader.plan(experiment), voters))


def _compare_objectives(experiment: Experiment, objectives: Mapping[str, Objective], findings: Findings) -> None:
    """Name the sites whose data do not fit the objective. Their owners may still change that before the run."""
    for site, objective in sorted(objectives.items()):
        if objective != experiment.objective:
            warning = (
                f"{site} cannot take part: its images have {IN_WORDS[objective]}, but the run needs "
                f"{IN_WORDS[experiment.objective]} (its owner must change `data` in site.yaml, and restart the site)"
            )
            findings.warnings.append(warning)
            findings.urgent.add(warning)


def _compare_classes(
    experiment: Experiment, sites: SiteClasses, findings: Findings, hold_back: Collection[str] = ()
) -> None:
    """Note who has which class. sites: those that have announced their classes. hold_back: all but their rare ones."""
    silent, named = sorted(set(experiment.sites or ()) - set(sites)), experiment.model.classes
    for number, line in enumerate(overview(sites)):
        findings.add_fact(line, is_main=number < _MAIN_LINES)
    if sites and silent:
        findings.add_fact(f"classes unknown until the run begins: those of {listed(silent)}")
    if not silent:  # another site may have the class too
        lone = lone_class_warnings(sites, named, are_labels=experiment.objective == "multi_label", hold_back=hold_back)
        findings.warnings += (f"as of each worker's last start, {warning}" for warning in lone)
    findings.warnings += _vote_warnings(experiment, sites)
    for site, classes in sorted(sites.items()):
        if named is not None and (reason := unknown_class(classes, named)):
            findings.warnings.append(f"{site} cannot take part: {reason}")
