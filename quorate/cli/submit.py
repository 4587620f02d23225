"""`quorate submit`."""

from pathlib import Path

import click

from quorate.api.starting_message import starting
from quorate.cli.options import EXPERIMENT, RUN_NAME, SET
from quorate.cli.site_checks import checked_sites
from quorate.infra import logs, settings
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal.formatting import print_lines, print_note, print_warning, stderr
from quorate.orchestrator.service.spool import Job, Service, Spool, Submission
from quorate.reports.plain_text import print_steps
from quorate.reports.run_catalog import RunCatalog
from quorate.reports.screen import Step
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
    service = spool.service()
    if service is None:
        raise ConfigError("no service runs in this folder", hint="start `quorate up` or `quorate service` here")
    if experiment is None:
        job, outcome = _resume(spool.job(resume or ""))
    else:
        job, outcome = _submit(spool, service, experiment, name, overrides)
    click.echo(job.name)
    if job.progress() or resume:
        print_note("a run keeps the labels that it began with; if some were corrected since, start a new run")
    console, steps = stderr(), [Step("follow it", f"quorate watch {job.name}")]
    print_lines(console, f"Result: run {job.name} {outcome}.", wrap=console.is_terminal)
    print_steps(steps, console)


def _resume(job: Job) -> tuple[Job, str]:
    if job.is_open():
        return job, "was submitted before"
    if not job.exists() and job.name not in RunCatalog(settings.read()).names():
        raise ConfigError(f"there is no run {job.name!r}", hint="quorate runs lists them")
    job.submit(Submission(need=job.submission().need if job.exists() else None), is_first=not job.exists())
    return job, "is submitted"


def _submit(
    spool: Spool, service: Service, file: Path, name: str | None, overrides: tuple[str, ...]
) -> tuple[Job, str]:
    with starting(file, overrides), loading_torch():
        from quorate.cli.exposure_forecast import Forecast  # noqa: PLC0415
        from quorate.orchestrator.experiment import preflight  # noqa: PLC0415
        from quorate.orchestrator.experiment.loader import resolve_file  # noqa: PLC0415
        from quorate.orchestrator.experiment.privacy_rules import privacy_warnings  # noqa: PLC0415
        from quorate.orchestrator.experiment.straggler_policy import about_slow_sites  # noqa: PLC0415
        from quorate.orchestrator.experiment.vote_rules import submission_warnings  # noqa: PLC0415
        from quorate.orchestrator.service import submission  # noqa: PLC0415

    logs.setup("error")
    resolved = resolve_file(file, overrides)
    plan = submission.checked(resolved.experiment, service)
    experiment, findings = plan.experiment, checked_sites(plan.experiment)
    for fact in findings.facts:
        if fact.startswith("classes "):
            print_note(fact)
    has_masked_sites = experiment.sites and experiment.secure_aggregation
    if has_masked_sites and (waiting := about_slow_sites(experiment, plan.method, plan.aggregator, plan.transforms)):
        print_note(waiting)
    if experiment.sites and plan.method.traits.needs_public:
        print_note(preflight.POOL_NEEDED)
    for warning in (
        *plan.warnings,
        *preflight.doomed_warnings(plan),
        *preflight.pool_warnings(plan, settings.read()),
        *privacy_warnings(plan),
        *submission_warnings(plan, settings.read()),
        *findings.warnings,
    ):
        print_warning(warning)
    forecast = Forecast.read(plan)
    job, outcome = submission.submit(spool, plan, name, service)
    resolved.announce()
    _warn_of_exposures(list(forecast.warnings(job.name)) if forecast else [], job)
    return job, outcome


def _warn_of_exposures(warnings: list[str], job: Job) -> None:
    for warning in warnings:
        print_warning(warning)
    if warnings:
        print_note(f"to prevent further sums, type `quorate cancel {job.name}`; `quorate check FILE` warns of this too")
