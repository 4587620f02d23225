"""`quorate runs`. Never imports torch."""

import json
from dataclasses import dataclass

import click
from rich.table import Table

from quorate.infra import settings
from quorate.orchestrator import formatting
from quorate.orchestrator.cli.options import JSON
from quorate.orchestrator.formatting import print_error
from quorate.orchestrator.reports import _descent, site_results
from quorate.orchestrator.reports.run_catalog import RunCatalog
from quorate.orchestrator.service.follower import obstacle
from quorate.orchestrator.service.spool import Job, Spool
from quorate.schemas.errors import QuorateError, SettingsError
from quorate.schemas.events import WaitingEvent, first
from quorate.schemas.timeline import RunTimeline

FIELDS = {"run", "status", "reason", "owner", "version", "versions", "began", "last"}
"""What --json prints of each run."""


@dataclass(frozen=True)
class Row:
    """A run, with the mean and the worst accuracy of its clients at the last version that was evaluated."""

    run: RunTimeline
    scores: tuple[float | None, float | None]
    remark: str


@click.command()
@JSON
@click.option("--owner", metavar="NAME", help="List the runs whose models have learned from this site or client.")
def runs(as_json: bool, owner: str | None = None) -> None:
    """List the runs in runs/, in the store and at the service, with their state."""
    if owner is not None:
        _print_holders(RunCatalog(settings.read()), owner, as_json=as_json)
        return
    catalog, spool, own = RunCatalog(settings.read()), Spool(), site_results.scores_here()
    try:
        stored = set(catalog.names())
    except SettingsError:
        if not own:  # a site has no credentials for the store
            raise
        stored = set()
    names = sorted(stored | {job.name for job in spool.jobs()})
    rows = [row for name in names if (row := _row(catalog, spool, name, is_stored=name in stored))]
    if as_json:
        click.echo(json.dumps([row.run.model_dump(mode="json", include=FIELDS) for row in rows] or own, indent=2))
    else:
        if own:
            site_results.print_scores(own, formatting.stdout())
        if rows:
            formatting.stdout().print(_table(rows))
        elif not own:
            click.echo("no runs here yet: quorate run experiments/demo.yaml")
    warn_if_incomplete(catalog)


def _print_holders(catalog: RunCatalog, owner: str, *, as_json: bool) -> None:
    known = _descent.lineages(catalog, print_error)
    found = dict(_descent.holders(known, owner))
    if as_json:
        click.echo(json.dumps([{"run": run, "why": why} for run, why in found.items()], indent=2))
    else:
        others = sorted({name for line in known.values() for run in line for name in run.owners or ()})
        nothing = f"no run here has learned from {owner} (the owners are: {formatting.listed(others) or 'none'})"
        lines = [f"{run}: {why}" for run, why in found.items()] or [nothing]
        formatting.print_lines(formatting.stdout(), "\n".join(lines))
    warn_if_incomplete(catalog)


def warn_if_incomplete(catalog: RunCatalog) -> None:
    """Print why some information is missing, if the store did not answer."""
    if catalog.problem:
        print_error(f"some information about the runs is missing: {catalog.problem}")


def _row(catalog: RunCatalog, spool: Spool, name: str, *, is_stored: bool) -> Row | None:
    try:
        job = spool.job(name)
        if job.is_open() or not is_stored:
            return _submitted(spool, job)
        summary = catalog.summary(name)
        return Row(summary, catalog.scores(summary), _remark(summary))
    except QuorateError as e:  # a run that cannot be read must not hide the others
        print_error(f"{name}: {e}")
        return None


def _submitted(spool: Spool, job: Job) -> Row:
    """A run as the spool knows it."""
    progress, ending = job.progress(), job.ending()
    known = progress.model_dump(include={"version", "versions", "last"}) if progress else {}
    reason, remark = ending.error if ending else "", f"quorate watch {job.name}"
    if ending:
        status, remark = "failed" if reason else "finished", reason or "its result was removed"
    elif job.is_cancelled():
        status, remark = "cancelled", ""
    elif waits_for := obstacle(spool, job):
        status, remark = "unfinished", f"waits for {waits_for}"
    else:
        status = "running"
        waiting = first([progress.waiting] if progress and progress.waiting else [], WaitingEvent)
        if waiting.paused:
            reason = remark = f"paused: waiting for {', '.join(waiting.who)}"
    facts = {"run": job.name, "status": status, "reason": reason, "began": job.submission().at}
    scores = (progress.mean, progress.worst) if progress else (None, None)
    return Row(RunTimeline.model_validate(facts | known), scores, remark)


def _table(rows: list[Row]) -> Table:
    cells = []
    for row in rows:
        s = row.run
        version = str(s.version) if s.status == "finished" else f"{s.version}/{s.versions}"
        scores = map(formatting.percent, row.scores)
        cells.append((s.run, s.status, version, formatting.ago(s.last), *scores, row.remark))
    return formatting.table(("run", "status", "version", "last", "mean", "worst", ""), cells, left=2, shrink=6)


def _remark(s: RunTimeline) -> str:
    if s.owner:
        return f"owned by {s.owner.name}" + ("" if s.owner.silent_s is None else f", silent {s.owner.silent_s:.1f} s")
    if s.status == "unfinished":
        return f"quorate run --resume {s.run}"
    return s.reason or ("" if s.report else "ended elsewhere")
