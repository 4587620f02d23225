"""`quorate submit`."""

from pathlib import Path

import click

from quorate.api.starting_message import starting
from quorate.api.submitting import KEEPS_LABELS, HandedOver, hand_over, running_service
from quorate.cli.options import EXPERIMENT, RUN_NAME, SET
from quorate.infra import logs, settings
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal.formatting import print_lines, print_note, stderr
from quorate.orchestrator.service.spool import Job, Spool, Submission
from quorate.reports.run_catalog import RunCatalog
from quorate.reports.run_screen import print_steps
from quorate.reports.screen import Step
from quorate.schemas.advice import Command
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("experiment", type=EXPERIMENT, required=False)
@RUN_NAME
@click.option("--resume", metavar="RUN", help="Let the service continue a stored run, without its file.")
@SET
def submit(experiment: Path | None, name: str | None, resume: str | None, overrides: tuple[str, ...]) -> None:
    """Hand an EXPERIMENT to the service of this folder, and print the name of its run.

    While that run is unfinished, the same command continues it, also with more sites, more versions or a longer
    deadline.
    """
    if (experiment is None) == (resume is None) or (resume and (name or overrides)):
        raise ConfigError("give an experiment file, or only --resume RUN")
    spool = Spool()
    running_service(spool)
    if experiment is None:
        handed = _resume(spool.job(resume or ""))
        print_note(KEEPS_LABELS)
    else:
        handed = _submit(spool, experiment, name, overrides)
    run = handed.job.name
    console = stderr()
    click.echo(run)
    print_lines(console, f"Result: run {run} {handed.outcome}.", wrap=console.is_terminal)
    print_steps([Step("follow it", Command("watch", run))], console)


def _resume(job: Job) -> HandedOver:
    if job.is_open():
        return HandedOver(job, "was submitted before")
    if not job.exists() and job.name not in RunCatalog(settings.read()).names():
        raise ConfigError(f"there is no run {job.name!r}", hint=Command("runs") + " lists them")
    job.submit(Submission(need=job.submission().need if job.exists() else None), is_first=not job.exists())
    return HandedOver(job, "is submitted")


def _submit(spool: Spool, file: Path, name: str | None, overrides: tuple[str, ...]) -> HandedOver:
    with starting(file, overrides), loading_torch():
        from quorate.orchestrator.experiment.loader import resolve_file  # noqa: PLC0415

    logs.setup("error")
    return hand_over(spool, running_service(spool), resolve_file(file, overrides), name)
