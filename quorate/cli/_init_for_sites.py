"""`quorate init` without images: the coordinator's experiment for the sites that have joined."""

from collections.abc import Container, Iterator, Mapping
from pathlib import Path

import click

from quorate.api.site_checks import checked_sites
from quorate.cli._replacing import write_file
from quorate.discovery.show.joint_experiment import WHY_FEDCLIP, joint_experiment
from quorate.discovery.show.new_experiment import Training, run_name
from quorate.discovery.show.private_run import PrivateRun
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.keyring import Member
from quorate.infra.disk.file_status import path_from
from quorate.infra.settings import Settings
from quorate.infra.site_access import keyed_settings
from quorate.infra.sites._classes import announced, announced_objective, announced_terms
from quorate.infra.terminal.formatting import counted, echo, listed, plain, print_lines, stdout
from quorate.orchestrator.experiment.best_settings import MASKS_FROM
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.experiment.preflight import POOL_NEEDED
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.protection import why_all_wait
from quorate.schemas.site_terms import SiteTerms, lacking_enrolment


def write_experiment(target: Path, training: Training, only: Container[str] = ()) -> None:
    """Write the experiment, and say what it does. only: the sites to choose from, if not all. Raises ConfigError."""
    method, epsilon, public = training.method, training.epsilon, training.public
    found = training.read_public()
    environment = _coordinator_settings()
    members = KeyFolder(Path(environment.keys)).sites()
    members = {name: member for name, member in members.items() if not only or name in only}
    joined = {name: member for name, member in members.items() if member.has_joined}
    sites = _sites_among(joined, is_private=bool(epsilon))
    terms = announced_terms(environment, sites) if epsilon else {}
    private = PrivateRun.of_sites(epsilon, sites, terms) if epsilon else None
    no_masks = _fitted_to_terms(_why_no_masks(environment, joined, len(sites)), terms)
    no_masks = f"{method} does not work with masks" if public else no_masks
    classes = {name for names in announced(environment, set(sites)).values() for name in names}
    text, experiment = joint_experiment(
        run_name(target),
        sites,
        training.backbone,
        masks=not no_masks,
        classes=len(classes),
        method=method,
        objective=announced_objective(environment, sites),
        private=private,
        public=path_from(target.absolute().parent, public) if public else "",
    )
    if method:
        plan(experiment)  # refuses a method that does not go with sites or masks
    write_file(target, text)
    click.echo(plain(f"wrote {target} for {counted(len(sites), 'site')}: {listed(sites)}"))
    left_out = [name for name, member in members.items() if name not in joined and member.invited_as != "key-holder"]
    chosen = private.notes(method, has_masks=not no_masks) if private else _method_notes(experiment, method)
    print_lines(stdout(), "\n".join([*chosen, *found, *_notes(experiment, no_masks, left_out)]), wrap=True)
    echo(plain(advise("next: {}, then {}", Command("check", target), Command("submit", target))))


def _coordinator_settings() -> Settings:
    """Raises ConfigError outside the folder of a coordinator."""
    if (environment := keyed_settings()) is None:
        hint = advise(
            "name a folder or a table; only in the folder of `{}` can it be left out", Command("up", Flag("public"))
        )
        raise ConfigError("IMAGES is missing", hint=hint)
    return environment


def _sites_among(joined: Mapping[str, Member], *, is_private: bool) -> list[str]:
    """Raises ConfigError if they are too few."""
    sites = [name for name, member in joined.items() if member.invited_as != "key-holder"]
    if not sites:
        raise ConfigError("no site has joined yet", hint=Command("site list").quoted + " shows who is invited")
    if is_private and len(sites) == 1:
        raise ConfigError(f"{sites[0]} would spend its privacy budget alone", hint="wait until another site has joined")
    return sites


def _why_no_masks(environment: Settings, joined: Mapping[str, Member], sites: int) -> str:
    """Masks are worth their cost only with a key holder whom the coordinator does not control."""
    holder = environment.key_holder.removeprefix("site:")
    if holder == environment.key_holder or holder not in joined:
        return "no invited key holder has joined"
    return f"they need {MASKS_FROM} sites or more" if sites < MASKS_FROM else ""


def _fitted_to_terms(no_masks: str, terms: Mapping[str, SiteTerms]) -> str:
    """Why a private run has no masks. It has them if a site demands them."""
    if len(terms) > 1 and any(own.needs_masks for own in terms.values()):
        return ""
    if not no_masks and (lacking := lacking_enrolment(terms)):
        return advise(
            "the budget of {} needs an enrolment (`{}`, for every site)", listed(lacking), Command("key-holder enrol")
        )
    return no_masks


def _method_notes(experiment: Experiment, asked: str | None) -> Iterator[str]:
    """Why `init` has chosen FedCLIP, if it has. Sites do not announce which methods their policies allow."""
    if not asked and experiment.method_profile.has_narrow_gate:
        yield from WHY_FEDCLIP
        yield "to use it, or if a site's policy does not allow fedclip, add --method logistic --force"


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
        yield "inner blocks are off, because the key holder would not take the updates of so many classes"
    cure = "add --epsilon 3" if experiment.objective == "single_label" else "see " + Command("list", "privacy").quoted
    if experiment.method_profile.sums_validation_images:
        yield "the sums show whether an image was used, and its caption; no setting prevents that"
    elif not (experiment.privacy or experiment.public):  # privacy is refused for distillation
        yield f"the sums show whether an image was trained on, and its label; to limit that, {cure}"
    if experiment.privacy:
        yield "a picture with copies has less protection; only its site can see that, and is warned"
    yield from (f"warning: {warning}" for warning in checked_sites(experiment).warnings)
    if left_out:
        yield f"warning: left out, because they have not joined yet: {listed(left_out)}"
