"""`quorate init` without images: the coordinator's experiment for the sites that have joined."""

from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import click

from quorate.api.site_checks import checked_sites
from quorate.api.site_obstacles import errors_of, obstacles
from quorate.cli._replacing import write_file
from quorate.discovery.show.joint_experiment import WHY_FEDCLIP, allowed_method, joint_experiment
from quorate.discovery.show.new_experiment import Training, run_name
from quorate.discovery.show.private_run import PrivateRun, is_one_clipped_sum
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.keyring import Member
from quorate.infra.disk.file_status import path_from
from quorate.infra.settings import Settings
from quorate.infra.site_access import keyed_settings
from quorate.infra.sites._classes import announced, announced_objective, announced_terms
from quorate.infra.terminal.formatting import counted, echo, listed, plain, print_lines, stdout
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.experiment.preflight import POOL_NEEDED
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import ConfigError, Conflicts
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.protection import by_level, why_all_wait
from quorate.schemas.privacy import MASKS_FROM
from quorate.schemas.site_terms import SiteTerms, lacking_enrolment


def write_experiment(target: Path, training: Training, only: Container[str] = ()) -> None:
    """Write the experiment that all sites allow, and say what it does. Raises ConfigError.

    only: the sites to choose from, if not all. One that has not announced its terms counts as a default site.
    """
    found = training.read_public()
    environment = _coordinator_settings()
    keys = KeyFolder(Path(environment.keys))
    members = {name: member for name, member in keys.sites().items() if not only or name in only}
    joined = {name: member for name, member in members.items() if member.has_joined}
    sites = _sites_among(joined)
    told = announced_terms(environment, sites)
    terms = {site: told.get(site, SiteTerms()) for site in sites}
    policies = [own.policy for own in terms.values()]
    private = PrivateRun.of_sites(training.epsilon, terms.values())
    if private and len(sites) == 1:
        raise ConfigError(f"{sites[0]} would spend its privacy budget alone", hint="wait until another site has joined")
    objective = announced_objective(environment, sites)
    method = training.method or allowed_method(objective, policies)
    no_masks = _why_no_masks(_has_key_holder(environment, joined), terms, method, training, private)
    classes = {name for names in announced(environment, set(sites)).values() for name in names}
    with _naming_sites(terms):
        text, experiment = joint_experiment(
            run_name(target),
            sites,
            training.backbone,
            masks=not no_masks,
            classes=len(classes),
            named=keys.classes(),
            method=training.method,
            objective=objective,
            private=private,
            public=path_from(target.absolute().parent, training.public) if training.public else "",
            policies=policies,
        )
        plan(experiment)  # refuses a method that does not go with sites, noise or masks
    if errors := errors_of(obstacles(experiment, told)):
        raise errors[0]
    write_file(target, text)
    click.echo(plain(f"wrote {target} for {counted(len(sites), 'site')}: {listed(sites)}"))
    left_out = [name for name, member in members.items() if name not in joined and member.invited_as != "key-holder"]
    shares_noise = not no_masks and is_one_clipped_sum(method)
    chosen = private.notes(shares_noise=shares_noise) if private else _method_notes(experiment, training.method)
    lines = [*_level_notes(sites, told), *chosen, *found, *_notes(experiment, no_masks, left_out)]
    print_lines(stdout(), "\n".join(lines), wrap=True)
    echo(plain(advise("next: {}, then {}", Command("check", target), Command("submit", target))))


def _coordinator_settings() -> Settings:
    """Raises ConfigError outside the folder of a coordinator."""
    if (environment := keyed_settings()) is None:
        hint = advise(
            "name a folder or a table; only in the folder of `{}` can it be left out", Command("up", Flag("public"))
        )
        raise ConfigError("IMAGES is missing", hint=hint)
    return environment


def _sites_among(joined: Mapping[str, Member]) -> list[str]:
    """Raises ConfigError if there are none."""
    sites = [name for name, member in joined.items() if member.invited_as != "key-holder"]
    if not sites:
        raise ConfigError("no site has joined yet", hint=Command("site list").quoted + " shows who is invited")
    return sites


def _has_key_holder(environment: Settings, joined: Container[str]) -> bool:
    """Masks are worth their cost only with a key holder whom the coordinator does not control."""
    return environment.key_holder.startswith("site:") and environment.key_holder.removeprefix("site:") in joined


def _why_no_masks(
    has_key_holder: bool, terms: Mapping[str, SiteTerms], method: str, training: Training, private: PrivateRun | None
) -> str:
    """Empty if the run has masks. It always has them if a site demands them, and with noise only if they lessen it."""
    if any(own.needs_masks for own in terms.values()):
        return ""
    if not has_key_holder:
        return "no invited key holder has joined"
    if training.public:
        return f"{method} does not work with masks"
    if not private:
        return "" if len(terms) > 1 else "there is only one site"
    return _why_no_shares(terms, method)


def _why_no_shares(terms: Mapping[str, SiteTerms], method: str) -> str:
    if not is_one_clipped_sum(method):
        return f"sites cannot share the noise of {method}"
    if len(terms) < max(MASKS_FROM, *(own.threshold or 0 for own in terms.values())):
        return "the sites are too few to share the noise"
    if lacking := lacking_enrolment(terms):
        command = Command("key-holder enrol")
        return advise("{} must be enrolled to share the noise (`{}`, for every site)", listed(lacking), command)
    return ""


@contextmanager
def _naming_sites(terms: Mapping[str, SiteTerms]) -> Iterator[None]:
    """If the experiment is refused, say whose levels it had to meet."""
    try:
        yield
    except Conflicts as error:
        levels = {site: own.policy.level for site, own in terms.items() if own.policy.level != "none"}
        if not levels:
            raise
        raise ConfigError(f"the level is {by_level(levels)}, but {error.message.splitlines()[0]}") from None


def _level_notes(sites: Sequence[str], told: Mapping[str, SiteTerms]) -> Iterator[str]:
    if told:
        yield f"levels: {by_level({site: own.policy.level for site, own in told.items()})}"
    if silent := [site for site in sites if site not in told]:
        yield f"the level of {listed(silent)} is not known yet, so the run has that of a new site: noise"


def _method_notes(experiment: Experiment, asked: str | None) -> Iterator[str]:
    """Why `init` has chosen FedCLIP for its masked rounds, if it has."""
    rounds = experiment.rounds
    spares_a_site = experiment.secure_aggregation and rounds.quorum < rounds.in_flight
    if not asked and experiment.method_profile.has_narrow_gate and spares_a_site:
        yield from WHY_FEDCLIP
        yield "to use it, add --method logistic --force"


def _notes(experiment: Experiment, no_masks: str, left_out: list[str]) -> Iterator[str]:
    if experiment.public:
        yield POOL_NEEDED
    params = experiment.model.backbone.params
    model = "{model}:{pretrained}".format_map(params) if "pretrained" in params else params.get("repo")
    if model:
        model = str(model).partition("@")[0]
        yield f"backbone {model}: each site downloads it, or needs a copy from " + Command("weights").quoted
    yield f"updates are not masked, because {no_masks}" if no_masks else "updates are masked"
    if why := why_all_wait(experiment.model_dump()):
        yield why
    if "inner_blocks" in experiment.model.model_fields_set:
        yield "inner blocks are off; the file says why"
    cure = "add --epsilon 8" if experiment.objective != "captions" else "see " + Command("list", "privacy").quoted
    if experiment.method_profile.sums_validation_images:
        yield "the sums show whether an image was used, and its caption; no setting prevents that"
    elif not (experiment.privacy or experiment.public):
        yield f"the sums show whether an image was trained on, and its label; to limit that, {cure}"
    yield from (f"warning: {warning}" for warning in checked_sites(experiment).warnings)
    if left_out:
        yield f"warning: left out, because they have not joined yet: {listed(left_out)}"
