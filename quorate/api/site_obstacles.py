"""Says which sites rule an experiment out, by their own rules and the terms that they have announced."""

from collections import defaultdict
from collections.abc import Iterator, Mapping

from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError, Refused
from quorate.schemas.experiment import Experiment
from quorate.schemas.site_terms import SiteTerms, lacking_enrolment
from quorate.workers.governance import refusals


def obstacles(experiment: Experiment, terms: Mapping[str, SiteTerms]) -> dict[str, Refused]:
    """Return the first reason of each site that cannot take part. terms: of all the coordinator's sites."""
    asked = (site for site in experiment.sites or () if site in terms)
    found = {site: next(_against(experiment, site, terms), None) for site in asked}
    return {site: refusal for site, refusal in found.items() if refusal}


def errors_of(refusing: Mapping[str, Refused]) -> list[ConfigError]:
    """Return one error for all sites that have the same reason."""
    sites = defaultdict[tuple[str, str], list[str]](list)
    for site, refusal in refusing.items():
        sites[refusal.message, refusal.hint].append(site)
    return [ConfigError(f"{listed(names)} cannot take part: {why}", hint=hint) for (why, hint), names in sites.items()]


def _against(experiment: Experiment, site: str, terms: Mapping[str, SiteTerms]) -> Iterator[Refused]:
    own = terms[site]
    if own.policy.level == "noise" and not experiment.unit_privacy and not _takes_noise(experiment):
        message = f"the level noise rules out this run of method {experiment.method.name}"
        hint = advise("let `{}` write one with noise, or ask the owner for a lower level", Command("init"))
        yield Refused(message, hint=hint)
    yield from refusals.of_experiment(own, experiment)
    if experiment.secure_aggregation and site in lacking_enrolment(terms):
        yield Refused("the key holder takes only enrolled sites", hint="there: " + Command("key-holder enrol", site))
    if experiment.secure_aggregation and own.is_enrolled_elsewhere:
        hint = "enrol it again at the present one: " + Command("key-holder enrol", site)
        yield Refused("this site is enrolled with another key holder", hint=hint)


def _takes_noise(experiment: Experiment) -> bool:
    """Whether the method could run with `privacy`. Loads torch."""
    from quorate.learning.opening import load_method  # noqa: PLC0415
    from quorate.learning.privacy.routes import clips_each_unit, takes_noisy_steps  # noqa: PLC0415

    method = load_method(experiment).unwrapped
    clips = method.per_unit or clips_each_unit(method) or takes_noisy_steps(method)
    return experiment.objective != "captions" and bool(clips)
