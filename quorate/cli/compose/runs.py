"""Hands the run of `docker compose up` to the service, and says what a stack has to offer to its runs."""

import os
import shlex
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.cli.compose import data_copy
from quorate.infra import settings
from quorate.infra.terminal.formatting import print_note, print_warning
from quorate.orchestrator.service.spool import Need, Service, Spool
from quorate.orchestrator.storage.outages import with_retries
from quorate.protection.choice import protection_of
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.advice import Command
from quorate.schemas.errors import ConfigError, DataError, QuorateError
from quorate.schemas.experiment import Data, Experiment

MAX_RUNS = 4
START = "docker compose up --detach service"
"""It starts the service and the workers, and no new run."""
RELEASE = "DATA= COMPOSE_IGNORE_ORPHANS=true docker compose -f compose.yaml run --rm --no-deps init"
"""It deletes the copies of DATA that no open run reads, also beside the owners' stack, whose `init` cannot see them."""


def service_of(host_folder: str, owners_command: str = "") -> Service:
    """The service of a stack with this DATA. owners_command: what starts the stack, if it has a site per owner."""
    data = f"DATA={shlex.quote(host_folder)} " if host_folder else ""
    if owners_command:
        command = f"{data}docker compose run --rm owners && {owners_command}"
        offers = {"sites": Need(what=f"the sites of {Path(host_folder)}", command=command)}
    else:
        images = Need(what=f"the images in {Path(host_folder or 'experiments')}", command=data + START)
        offers = {str(data_copy.DATA): images, "pool": Need(what="the workers of the pool", command=START)}
    return Service(bus="redis", max_runs=MAX_RUNS, offers=offers)


def copy_for(file: Path, host_folder: str, largest: int) -> Path | None:
    """A copy of DATA that gives the experiment in a file the same images as DATA does, or None. Says which.

    largest: in bytes.
    """
    from quorate.orchestrator.experiment.loader import read_experiment  # noqa: PLC0415

    experiment = None
    with suppress(QuorateError):  # the orchestrator reports it
        experiment = read_experiment(file)
    if not (experiment and experiment.data and data_copy.roots_in(_sources(experiment))):
        return None
    try:
        copy = data_copy.copy_of(data_copy.DATA, data_copy.COPIES, largest)
        if _images(experiment, copy) != data_copy.in_copy(_images(experiment, data_copy.DATA), copy):
            raise DataError(f"a table or a link leads to {data_copy.DATA} itself")
    except (QuorateError, OSError) as e:
        reason = e.message if isinstance(e, QuorateError) else f"{e.filename}: {e.strerror}"
        print_note(f"the run has no copy of {host_folder} ({reason}), so it waits whenever the stack has another DATA")
        return None
    print_note(
        f"the run reads a copy of {host_folder} in the volume `copies`; after the run, delete it with: {RELEASE}"
    )
    return copy


def _images(experiment: Experiment, folder: Path) -> list[object]:
    """The files and the labels that the experiment finds with this folder in place of DATA. Raises QuorateError."""
    from quorate.data.splitting.owners import read_images  # noqa: PLC0415

    images = read_images(_reading(experiment, folder).data or Data(), settings.read().cache)
    return [list(map(os.path.realpath, images.paths)), images.labels.tolist(), images.classes, images.texts]


def needed_copies(spool: Spool) -> set[str]:
    """The copies of DATA that the open runs read."""
    needed = set()
    for job in spool.jobs():
        with suppress(ConfigError):
            if job.is_open():
                progress = job.progress()
                needed |= data_copy.roots_in(
                    [job.submission().experiment, progress and progress.model_dump(mode="json")]
                )
    return needed


def submit(file: Path, service: Service, images: Path) -> str:
    """Submit an experiment, unless the same one is still open; the name of its run. Raises QuorateError.

    It does not ask for the service, which Compose may be replacing just now. images: DATA, or its copy.
    """
    from quorate.orchestrator.experiment.loader import resolve_file  # noqa: PLC0415
    from quorate.orchestrator.service import submission  # noqa: PLC0415

    spool, environment = Spool(), settings.read()
    resolved = resolve_file(file)
    plan = submission.checked(resolved.experiment, service)
    resolved.announce()
    if plan.experiment.data:
        plan = replace(plan, experiment=_reading(plan.experiment, images))
    for warning in plan.warnings:
        print_warning(warning)
    stored = with_retries(lambda: RunCatalog(environment).names(), environment.patience_s)
    earlier_jobs = list(spool.jobs())
    job, outcome = submission.submit(spool, plan, None, service, taken=stored)
    if job in earlier_jobs:
        print_note(f"run {job.name} {outcome}")
    elif earlier := submission.finished_before(spool, job):
        cost = protection_of(plan.experiment).phrases.spends_again
        again = f"this start trains it again as {job.name}{cost}. To stop it: " + Command("cancel", job.name)
        print_warning(f"run {earlier.name} has already finished this experiment; {again}")
    _note_others(spool, service, job.name)
    return job.name


def _reading(experiment: Experiment, images: Path) -> Experiment:
    """The experiment with this folder in place of DATA."""
    moved = Experiment.model_validate(
        experiment.model_dump(mode="json") | data_copy.in_copy(_sources(experiment), images)
    )
    return experiment.model_copy(update={"data": moved.data, "public": moved.public})


def _sources(experiment: Experiment) -> dict[str, object]:
    """The parts of an experiment that name images."""
    return experiment.model_dump(mode="json", include={"data", "public"})


def _note_others(spool: Spool, service: Service, own: str) -> None:
    for job in spool.jobs():
        with suppress(ConfigError):
            if job.name != own and job.is_open() and not job.is_cancelled():
                need = service.lacks(job.submission())
                state = f"waits for {need}" if need else "goes on too; follow it with: " + Command("watch", job.name)
                print_note(f"run {job.name} {state}")
                if need and need.command.endswith(START) and "sites" in service.offers:
                    print_note("before that, run `docker compose down`, and take the owners' files out of COMPOSE_FILE")
