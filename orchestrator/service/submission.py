"""Checks an experiment and hands it to the service, as a new run or to one that it continues. Needs no secret."""

from collections.abc import Container
from contextlib import suppress
from dataclasses import replace
from itertools import filterfalse

from pydantic import ValidationError

from quorate.infra import settings
from quorate.infra.disk.file_status import exists
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment import preflight, refused_changes
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.launching.run_names import numbered
from quorate.orchestrator.service.spool import Job, Need, Service, Spool, Submission
from quorate.orchestrator.storage import _used_names, more_versions
from quorate.orchestrator.storage.places import in_project
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT, read_report
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment


def checked(experiment: Experiment, service: Service) -> Plan:
    """The plan of an experiment that this service can run. Raises ConfigError, DataError."""
    environment = settings.read().model_copy(update={"bus": f"{service.bus}:"})
    plan = preflight.checked_plan(experiment, environment)
    if service.bus == "local":
        preflight.usable_owners(experiment, environment)
    return plan


def submit(
    spool: Spool, plan: Plan, name: str | None, service: Service | None = None, taken: Container[str] = ()
) -> tuple[Job, str]:
    """Hand an experiment over; its job, and what becomes of the run. Raises ConfigError.

    taken: names that a new job avoids, such as those in the store.
    """
    need = service.need_of(plan.experiment) if service else None
    while True:
        job = _choose(spool, plan.experiment, name, need, taken)
        try:
            return job, _hand_over(job, plan, need)
        except FileExistsError:  # another submission has just taken the name
            continue


def finished_before(spool: Spool, job: Job) -> Job | None:
    """A finished run with the same experiment and images as this job, if there is one."""
    experiment, need = _experiment(job), job.submission().need
    for other in spool.jobs():
        with suppress(ConfigError, ValidationError):  # a damaged run must not stop a new one
            known = None if other == job or _has_other_images(other, need) else _experiment(other)
            if experiment and known and _repeats(known, experiment) and _status(other, known) == "finished":
                return other
    return None


def _repeats(known: Experiment, asked: Experiment) -> bool:
    return runs.continues(known, asked) and not runs.is_extension(known, asked)


def _hand_over(job: Job, plan: Plan, need: Need | None) -> str:
    experiment, is_first = plan.experiment, not job.exists()
    outcome = "is submitted" if is_first else "is submitted again"
    if known := None if is_first else _experiment(job):
        known = in_project(known, experiment)
        progress = job.progress()
        experiment = experiment.continuing(known)
        plan = replace(plan, experiment=experiment)
        if runs.is_extension(known, experiment):
            if _status(job, known) == "finished" and not more_versions.keeps_sums(known):
                raise more_versions.without_sums(job.name)
            preflight.check_extension(known, plan, job.name, progress.version if progress else 0)
        elif job.is_open() and not job.is_cancelled() and runs.continues(known, experiment):
            return "was submitted before, and goes on"
        elif _status(job, experiment) == "finished":
            outcome = _has_finished(job, plan)
    job.submit(Submission(experiment=experiment.model_dump(mode="json"), need=need), is_first=is_first)
    return outcome


def _has_finished(job: Job, plan: Plan) -> str:
    """What becomes of a finished run that gets the same experiment, and how to train more."""
    said = "has already finished and trains nothing more"
    new_run = advise("leave out {} for a new run", Flag("name"))
    report = read_report(FOLDER / job.name / REPORT)
    if cost := plan.protection.cost_of_repeating(report.privacy):
        return advise("{}. Without {}, {}", said, Flag("name"), cost)
    can_grow = more_versions.keeps_sums(plan.experiment)
    longer = "add " + Flag("set", {"rounds.versions": 2 * plan.experiment.rounds.versions})
    missing = report.missing
    if not (absent := sorted({one.site for one in missing if one.site and one.never_counted and not one.refused})):
        return f"{said}. To train more, " + (f"{longer}, or {new_run}" if can_grow else new_run)
    cure = new_run if preflight.needs_all_sites(plan) or not can_grow else f"{longer}, or {new_run}"
    cost = plan.protection.phrases.late_sites.format(sites=listed(absent))
    return f"{said}. To train with {listed(absent)} too, {cure}" + (f". {cost}" if cost else "")


def _choose(spool: Spool, experiment: Experiment, name: str | None, need: Need | None, taken: Container[str]) -> Job:
    """The job of the run that the experiment continues, or else of the first free name. Raises ConfigError.

    Without a name, only a submitted run that has not finished is continued.
    """
    if name:
        _used_names.refuse(name)
    for job in map(spool.job, filterfalse(_used_names.has, numbered(name or experiment.name))):
        if _has_other_images(job, need) if job.exists() else job.name in taken:
            continue
        if not job.exists() and not exists(FOLDER / job.name):
            return job
        status, is_named = _status(job, experiment), job.name == name
        known = _experiment(job) if job.exists() else None
        known = known and in_project(known, experiment)  # its loop checks that the files are the same
        if known and runs.continues(known, experiment):
            if status in ("open", "stopped") or (is_named and status == "finished"):
                return job
        elif is_named and known and status in ("open", "finished"):
            raise refused_changes.refusal(job.name, known, experiment)
        elif is_named and not known and status != "over":
            return job  # only the store knows its experiment, so its loop compares them
    raise AssertionError  # `numbered` has raised


def _has_other_images(job: Job, need: Need | None) -> bool:
    """The same experiment means other images when the workers have another folder at its path."""
    known = job.submission().need
    return bool(known and need and known.what != need.what)


def _status(job: Job, experiment: Experiment) -> str:
    """`open`; `finished`; `stopped` if the run can go on; or `over` if it was cancelled or has failed for good."""
    if job.is_open():
        return "over" if job.is_cancelled() else "open"
    if not exists(path := FOLDER / job.name / REPORT):
        return "stopped"
    report = read_report(path)
    if report.status == "finished":
        return "finished"
    is_resumable = more_versions.is_resumable(report.code)
    return "stopped" if experiment.sites and is_resumable else "over"


def _experiment(job: Job) -> Experiment | None:
    """The experiment that a job runs, or is about to run. None if only the store knows it."""
    progress, submitted = job.progress(), job.submission().experiment
    if submitted and (progress is None or job.is_open()):
        experiment = Experiment.model_validate(submitted)
        return experiment.continuing(progress.experiment) if progress else experiment
    return progress.experiment if progress else None
