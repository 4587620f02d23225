"""The commands of the containers in the Compose files and the Helm charts. `compose/` does their work.

They are not commands of `quorate`, because they only make sense with the mounts of those files.
"""

import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import click

from quorate.cli.app import program
from quorate.cli.compose import data_copy, host_files, proposal
from quorate.cli.compose.delivery import PAGE, Copier, holding, saved_runs
from quorate.cli.compose.host_user import as_container_user, become_owner
from quorate.cli.options import EXPERIMENT, LEVEL, LOOK_ALIKE_ANSWER, F
from quorate.infra import logs
from quorate.infra.disk.file_status import exists
from quorate.infra.terminal.formatting import counted, echo, plain, print_warning
from quorate.orchestrator.experiment.shipped import shipped
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage.run_folder import FOLDER
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import LookAlikeAnswer
from quorate.schemas.policy import Level

FILE = click.Path(path_type=Path, readable=False)
"""A step may read it only after it has become another user."""
POLL_S = 1.0
COPY = "copy"
"""The file beside the proposed experiment that names the copy of DATA."""


def _variable(name: str, text: str) -> Callable[[F], F]:
    """An option that a service can also get as the variable of the same name."""
    return click.option(f"--{name}", default="", envvar=name.upper().replace("-", "_"), help=text)


HOST_FOLDER = _variable("host-folder", "The folder as the host calls it.")
OWNERS = _variable("owners", "The names of their sites.")
OWNERS_COMMAND = _variable("owners-command", "What starts the stack, if it has one container per owner.")
OWNERS_OPTIONS = _variable("owners-options", "INIT_OPTIONS when the owners' Compose file was written.")
OPTIONS = click.option("--options", default="", help="INIT_OPTIONS: more options for `quorate init`.")
UNLESS = click.option("--unless", default="", help="The user's own experiment, which needs no proposal.")
OWNER_OF = click.option("--owner-of", type=FILE, required=True, help="A folder of the user who gets the result.")


@click.group("quorate")
def steps() -> None:
    """The steps of the Compose files."""


@steps.command()
@click.argument("images", type=FILE)
@click.argument("experiment", type=FILE)
@HOST_FOLDER
@UNLESS
@OPTIONS
@click.option("--copy-mb", type=click.IntRange(0), help="Give the run a copy of IMAGES up to this size.")
def prepare(
    images: Path, experiment: Path, *, host_folder: str, unless: str, options: str, copy_mb: int | None
) -> None:
    """Write the EXPERIMENT that `quorate init` proposes for IMAGES, and download its model."""
    if host_folder and not unless:
        proposal.require_readable(images, host_folder)
        with proposal.proposing(experiment, Path(host_folder)):
            click.echo(proposal.init(str(images), "--to", str(experiment), *proposal.words_of(options)), nl=False)
        proposal.download_model(experiment)
    if copy_mb is not None:
        from quorate.cli.compose import runs  # noqa: PLC0415

        logs.setup("error")
        file = _own_file(unless) or experiment
        copy = runs.copy_for(file, host_folder, copy_mb * 10**6) if host_folder else None
        experiment.with_name(COPY).write_text(str(copy or ""), encoding="utf-8")
        data_copy.release(data_copy.COPIES, {str(copy), *runs.needed_copies(Spool())}, data_copy.DATA)


def _own_file(name: str) -> Path | None:
    """The file that EXPERIMENT means, if it is set. As for `quorate run`, it may name an example."""
    return shipped(name) or Path(name) if name else None


@steps.command()
@HOST_FOLDER
@OWNERS_COMMAND
def serve(host_folder: str, owners_command: str) -> None:
    """Be `quorate service`, but hold the runs whose images or sites this stack does not have."""
    from quorate.cli.compose.runs import service_of  # noqa: PLC0415
    from quorate.cli.service import supervise  # noqa: PLC0415

    supervise(service_of(host_folder, owners_command))


@steps.command()
@click.argument("experiment", type=EXPERIMENT)
@click.argument("proposed", type=FILE)
@HOST_FOLDER
@OWNERS_COMMAND
def submit(experiment: Path, proposed: Path, host_folder: str, owners_command: str) -> None:
    """Submit an EXPERIMENT, and print the name of its run. PROPOSED is the folder into which `prepare` has written."""
    from quorate.cli.compose import runs  # noqa: PLC0415

    logs.setup("error")
    copy = (proposed / COPY).read_text(encoding="utf-8") if exists(proposed / COPY) else ""
    echo(runs.submit(experiment, runs.service_of(host_folder, owners_command), Path(copy or data_copy.DATA)))


@steps.command()
@click.argument("results", type=FILE)
@OWNER_OF
@HOST_FOLDER
@click.option("--record", type=FILE, required=True, help="A folder in which to note what was delivered.")
def copy(results: Path, owner_of: Path, host_folder: str, record: Path) -> None:
    """Copy the result of every run into RESULTS, until a signal arrives."""
    become_owner(owner_of, results, record)
    copier = Copier(results, record)
    with suppress(KeyboardInterrupt):
        while results.stat().st_nlink:  # else the user has deleted the folder, and a restart mounts a new one
            for run, folder in copier.deliver_new():
                click.echo(f"copied run {run} to {Path(host_folder, folder)}")
            time.sleep(POLL_S)


@steps.command()
@click.argument("results", type=FILE)
@OWNER_OF
@HOST_FOLDER
@click.option("--record", type=FILE, required=True, help="That of `copy`.")
@click.option("--port", default="5555", help="That of Celery Flower on the host.")
@click.option("--prefix", default="", help="The path of Celery Flower.")
def deliver(results: Path, *, owner_of: Path, host_folder: str, record: Path, port: str, prefix: str) -> None:
    """Wait until the orchestrator ends and its result is in RESULTS, and say where to look."""
    become_owner(owner_of, results, record)
    earlier = saved_runs()
    with holding(FOLDER):  # the orchestrator has this lock for as long as it lives
        ended = sorted(saved_runs().items() - earlier.items(), key=lambda run: run[1])
    folders = [Copier(results, record).deliver(run)[0] for run, _ in ended]
    time.sleep(POLL_S)  # the copier's own line comes first
    for shown in (Path(host_folder, folder) for folder in folders):
        click.echo(f"the result is in {shown}, and its page is {shown / PAGE}")
    path = "/".join(filter(None, (prefix.strip("/"), "federation")))
    click.echo(f"the live page is http://127.0.0.1:{port}/{path}, for the user ops")
    click.echo("its password: docker compose exec flower awk 1 /secrets/flower/password")


@steps.command()
@click.argument("images", type=FILE)
@click.argument("clone", type=FILE)
@HOST_FOLDER
@OPTIONS
@click.option("--compose-files", default="", help="The host's COMPOSE_FILE.")
@click.option("--gpus", is_flag=True, envvar="HAS_GPUS", help="Name the file for GPUs in the next command.")
def owners(images: Path, clone: Path, *, host_folder: str, options: str, compose_files: str, gpus: bool) -> None:
    """Write Compose files into CLONE that give each owner in IMAGES a site."""
    from quorate.cli.compose import owner_folders, owners_file  # noqa: PLC0415

    if not host_folder:
        raise ConfigError("DATA is not set", hint="run DATA=/path/to/images docker compose run --rm owners")
    logs.setup("error")
    training, reading = proposal.split_options(options)
    with as_container_user():
        proposal.training_of(training)  # checks them
        found = owner_folders.find_owners(images, host_folder)
        if not reading:
            owner_folders.refuse_other_folders(images, host_folder, found)
        for owner in found:
            for line in owner_folders.check_images(images, host_folder, owner, reading):
                echo(plain(f"{owner.site}: {line}"))
    become_owner(clone)
    has_override = exists(clone / "compose.override.yaml")
    up = owners_file.up_command(compose_files, has_gpus=gpus, has_override=has_override)
    files = ":".join(owners_file.files_of_stack(compose_files, has_gpus=gpus, has_override=has_override))
    owners_file.write(clone / owners_file.GPU_FILE, owners_file.with_gpus(found))
    owners_file.write(clone / owners_file.FILE, owners_file.stack(found, host_folder, options, reading, up))
    click.echo(f"wrote {owners_file.FILE} for {counted(len(found), 'owner')}; {owners_file.GPU_FILE} gives them GPUs")
    if files != compose_files.replace(";", ":"):
        click.echo(f"put this line into .env, or later commands take the sites for orphans: COMPOSE_FILE={files}")
    click.echo(f"next: {up}")


@steps.command()
@click.argument("folders", type=FILE)
@OWNERS
def invite(folders: Path, owners: str) -> None:
    """Invite the sites of the owners. Each has a folder of its name in FOLDERS."""
    from quorate.cli.compose import sites  # noqa: PLC0415

    sites.invite(owners.split(), folders)


@steps.command()
@click.argument("invitation", type=FILE)
@click.argument("images", type=FILE)
@HOST_FOLDER
@OWNERS_OPTIONS
@click.option("--protection", type=LEVEL, envvar="PROTECTION", help="That of the site.")
@click.option("--look-alikes", type=LOOK_ALIKE_ANSWER, envvar="LOOK_ALIKES", help="The answer of its owner.")
def join(
    invitation: Path, images: Path, *, host_folder: str, owners_options: str, protection: Level | None,
    look_alikes: LookAlikeAnswer | None,
) -> None:  # fmt: skip
    """Write site.yaml with the user's options, and become `quorate join`."""
    from quorate.cli.compose import sites  # noqa: PLC0415

    sites.join(invitation, images, host_folder, owners_options, protection, answer=look_alikes)


@steps.command("join-in-pod")
@click.argument("values", type=FILE)
def join_in_pod(values: Path) -> None:
    """Write site.yaml from the chart's VALUES, and become `quorate join`."""
    from quorate.cli.compose import site_pod  # noqa: PLC0415

    site_pod.join(site_pod.Pod.model_validate_json(values.read_bytes()))


@steps.command("may-lack-heartbeat")
def may_lack_heartbeat() -> None:
    """Exit with 1 if a site without a recent heartbeat needs a restart."""
    from quorate.cli.compose import site_pod  # noqa: PLC0415

    if not site_pod.may_lack_heartbeat():
        sys.exit("the coordinator answers, but this site has stopped working")


@steps.command("prepare-sites")
@click.argument("experiment", type=FILE)
@HOST_FOLDER
@OWNERS
@OWNERS_OPTIONS
@UNLESS
@OPTIONS
@_variable("asked-folder", "DATA of this start.")
def prepare_sites(
    experiment: Path, *, host_folder: str, owners: str, owners_options: str, unless: str, options: str,
    asked_folder: str = "",
) -> None:  # fmt: skip
    """Write the EXPERIMENT that `quorate init` proposes for the owners' sites, and download its model for all."""
    from quorate.cli._init_for_sites import write_experiment  # noqa: PLC0415
    from quorate.cli.compose import sites  # noqa: PLC0415

    if asked_folder and Path(asked_folder) != Path(host_folder):
        cure = "give DATA to `docker compose run --rm owners` first"
        print_warning(f"the sites read {host_folder}, not {asked_folder}; {cure}")
    (before, of_sites), (now, reading) = proposal.split_options(owners_options), proposal.split_options(options)
    if reading not in ([], of_sites):
        hint = "give these INIT_OPTIONS to `docker compose run --rm owners` first"
        raise ConfigError(f"the sites do not read their images with {' '.join(reading)}", hint=hint)
    if not unless:
        with proposal.proposing(experiment, Path(host_folder)):
            write_experiment(experiment, proposal.training_of(before | now), only=owners.split())
    sites.share_model(_own_file(unless) or experiment)


@steps.command(context_settings={"ignore_unknown_options": True, "help_option_names": []})
@click.argument("words", nargs=-1, type=click.UNPROCESSED)
def call(words: tuple[str, ...]) -> None:
    """Run `quorate WORDS` as the owner of the clone, on its files."""
    clone, home = Path("/clone"), Path.home()
    become_owner(clone, home)
    host_files.link_models(Path("/cache/huggingface/hub"), home / "huggingface/hub")
    sys.exit(host_files.call(words, clone, Path(os.path.abspath(FOLDER)), home))


if __name__ == "__main__":
    program(steps)
