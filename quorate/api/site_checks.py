"""Compares the sites of an experiment with those that the coordinator knows, for `check` and `submit`."""

from collections.abc import Collection, Mapping

from quorate.api.findings import Findings
from quorate.infra.site_access import keyed_settings
from quorate.infra.sites._classes import announced, announced_objectives, announced_terms
from quorate.infra.sites.status import site_statuses
from quorate.infra.terminal.formatting import listed
from quorate.schemas._site_classes import SiteClasses, lone_class_warnings, overview, unknown_class
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.objective import IN_WORDS, Objective
from quorate.schemas.protocol import WIRE, mismatch
from quorate.schemas.site_terms import SiteTerms, obstacles

_MAIN_LINES = 3
"""Lines on who has which classes, in the summary."""

_ABSENCES = {"offline": "is offline", "hung": "hangs, so its owner must restart it", "invited": "has not joined yet"}


def check_sites(experiment: Experiment, findings: Findings, *, is_new_run: bool = False) -> None:
    """Note which sites are online, their classes and their budgets, if this is the coordinator of sites with keys.

    is_new_run: it is a problem if too few can take part in a private run. One that goes on has paid already.
    """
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
    _compare_classes(experiment, announced(environment, set(experiment.sites) & set(sites)), findings)
    if not experiment.evaluate.all_images:
        _compare_terms(experiment, announced_terms(environment, sites), online if is_new_run else (), findings)


def checked_sites(experiment: Experiment) -> Findings:
    """Return what `check_sites` finds. Raises its first problem."""
    findings = Findings(quiet=True)
    check_sites(experiment, findings)
    if findings.problems:
        raise findings.problems[0]
    return findings


def _compare_terms(
    experiment: Experiment, terms: Mapping[str, SiteTerms], certain: Collection[str], findings: Findings
) -> None:
    """Note who lacks budget or an enrolment. certain: the sites whose obstacles will hold."""
    sites, lacking = experiment.sites or (), obstacles(experiment, terms)
    for site in sites:
        if site in terms and terms[site].budget and site not in lacking:
            findings.add_fact(f"{site} has {terms[site].budget}", is_main=True)
    demanding = [site for site in sites if site in terms and terms[site].same_members]
    if demanding and experiment.secure_aggregation:
        findings.warnings.append(f"{listed(demanding)}: policy.same_members makes every round wait for all sites")
    refusing, privacy = [site for site in lacking if site in certain], experiment.privacy
    if refusing and privacy and privacy.is_per_unit and len(sites) - len(refusing) < experiment.rounds.floor:
        findings.problems += (ConfigError(f"a new run cannot start: {lacking.pop(site)}") for site in refusing)
    findings.warnings += lacking.values()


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


def _compare_classes(experiment: Experiment, sites: SiteClasses, findings: Findings) -> None:
    """Note who has which class. sites: those that have announced their classes."""
    silent, named = sorted(set(experiment.sites or ()) - set(sites)), experiment.model.classes
    for number, line in enumerate(overview(sites)):
        findings.add_fact(line, is_main=number < _MAIN_LINES)
    if sites and silent:
        findings.add_fact(f"classes unknown until the run begins: those of {listed(silent)}")
    if not silent:  # another site may have the class too
        lone = lone_class_warnings(sites, named, are_labels=experiment.objective == "multi_label")
        findings.warnings += (f"as of each worker's last start, {warning}" for warning in lone)
    findings.warnings += _vote_warnings(experiment, sites)
    for site, classes in sorted(sites.items()):
        if named is not None and (reason := unknown_class(classes, named)):
            findings.warnings.append(f"{site} cannot take part: {reason}")
