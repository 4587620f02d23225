"""Hands an experiment to the service of this folder, with all notes and warnings, for `submit` and `quorate.submit`.

Imports torch only when an experiment is handed over.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate.api.findings import Findings
from quorate.api.site_checks import checked_sites
from quorate.infra import settings
from quorate.infra.terminal.formatting import print_note, print_warning
from quorate.orchestrator.experiment.adjustments import Resolved
from quorate.orchestrator.service.spool import Job, Service, Spool
from quorate.schemas.advice import Command, Either, advise
from quorate.schemas.errors import ConfigError

if TYPE_CHECKING:
    from quorate.orchestrator.experiment.plan import Plan

KEEPS_LABELS = "a run keeps the labels that it began with; if some were corrected since, start a new run"


@dataclass(frozen=True)
class HandedOver:
    """outcome: what becomes of the run, as it follows "run NAME". warnings: all that were printed."""

    job: Job
    outcome: str
    warnings: tuple[str, ...] = ()


def running_service(spool: Spool) -> Service:
    """Return the service of a spool. Raises ConfigError if it does not run."""
    service = spool.service()
    if service is None:
        hint = advise("start {} here", Either(Command("up").quoted, Command("service").quoted))
        raise ConfigError("no service runs in this folder", hint=hint)
    return service


def hand_over(spool: Spool, service: Service, resolved: Resolved, name: str | None) -> HandedOver:
    """Check an experiment, print its notes and warnings, and submit it. Raises ConfigError, DataError."""
    from quorate.orchestrator.service import submission  # noqa: PLC0415

    plan = submission.checked(resolved.experiment, service)
    findings = checked_sites(plan.experiment)
    for note in _notes(plan, findings):
        print_note(note)
    warnings = _warnings(plan, findings)
    for warning in warnings:
        print_warning(warning)
    job, outcome = submission.submit(spool, plan, name, service)
    resolved.announce()
    if job.progress():
        print_note(KEEPS_LABELS)
    return HandedOver(job, outcome, tuple(warnings))


def _notes(plan: "Plan", findings: Findings) -> list[str]:
    from quorate.orchestrator.experiment import preflight  # noqa: PLC0415
    from quorate.orchestrator.experiment.straggler_policy import about_slow_sites  # noqa: PLC0415

    experiment = plan.experiment
    notes = [fact for fact in findings.facts if fact.startswith("classes ")]
    has_masked_sites = experiment.sites and experiment.secure_aggregation
    if has_masked_sites and (waiting := about_slow_sites(experiment, plan.method)):
        notes.append(waiting)
    if experiment.sites and plan.method.traits.needs_public:
        notes.append(preflight.POOL_NEEDED)
    return notes


def _warnings(plan: "Plan", findings: Findings) -> list[str]:
    from quorate.orchestrator.experiment import preflight  # noqa: PLC0415
    from quorate.orchestrator.experiment.earlier_privacy import privacy_warnings  # noqa: PLC0415
    from quorate.orchestrator.experiment.vote_rules import submission_warnings  # noqa: PLC0415

    return [
        *plan.warnings,
        *preflight.doomed_warnings(plan),
        *preflight.pool_warnings(plan, settings.read()),
        *privacy_warnings(plan),
        *submission_warnings(plan, settings.read()),
        *findings.warnings,
    ]
