"""`quorate runs`. Never imports torch."""

import json
from typing import Any

import click
from rich.table import Table

from quorate.cli.actions import coordinator_actions, print_actions
from quorate.cli.options import JSON
from quorate.infra import settings
from quorate.infra.disk.disk_space import room_if_full
from quorate.infra.terminal import formatting
from quorate.infra.terminal.formatting import echo, print_error, print_warning
from quorate.orchestrator.monitoring.actions import HERE, Action, actions
from quorate.orchestrator.service.spool import Spool
from quorate.reports import site_results, site_runs
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.advice import Command, advise
from quorate.schemas.disk_faults import DiskFault
from quorate.schemas.errors import QuorateError, SettingsError
from quorate.schemas.experiment import SiteData
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.waiting import Trouble
from quorate.status import run_rows
from quorate.status.run_rows import Row
from quorate.workers.governance.disk_check import disk_fault
from quorate.workers.governance.site_file import site_here

FIELDS = {"run", "status", "reason", "owner", "version", "versions", "began", "last"}
"""What --json prints of each run."""

NOT_ASKED = advise("no runs at this site: the coordinator starts them while `{}` runs here", Command("join"))


@click.command()
@JSON
@click.option("--owner", metavar="NAME", help="List the runs whose models have learned from this owner or site.")
def runs(as_json: bool, owner: str | None = None) -> None:
    """List the runs in runs/, in the store and at the service, with their state, and say who has to act.

    At a site, list the runs that it works for or that wait for its owner, and its results. Its worker learns within
    seconds how a run has ended. Until then, a run shows `paused or stopped` after ten minutes without a task. After a
    week without one, an unfinished run is no longer listed. If a run is cancelled, fails or is deleted during a task,
    that task stops within seconds, and the log and the ledger say why.

    With --json, `scores` has a run's newest scores, and notices of who has to act go to stderr.

    --owner lists a run if the owner was registered to train, even if none of its updates was aggregated, but not if it
    only tested. `perhaps` means that earlier owners are unknown, as after a start from a bare adapter file or
    from an export that does not list them.
    """
    if owner is not None:
        _print_holders(RunCatalog(settings.read()), owner, as_json=as_json)
        return
    site, to_do = site_here(), coordinator_actions()
    try:
        asking = list(site_runs.open_runs(site.private)) if site else []
        to_do += _site_actions(site, asking) if site else []
        _print_runs(asking, to_do, is_site=site is not None, as_json=as_json)
    finally:  # a store may fail because the disk is full
        print_actions(to_do, as_json=as_json)


def _site_actions(site: SiteData, asking: list[site_runs.OpenRun]) -> list[Action]:
    waiting = {run.name: {HERE: Trouble(kind="approval")} for run in asking if run.state == site_runs.WAITS}
    free = room_if_full(site.private, holds_store=False)
    full_disks = {} if free is None else {HERE: f"only {formatting.size(free)} are free"}
    fault = disk_fault(site.private)
    is_sure = fault is not DiskFault.FORBIDDEN  # the worker may be another user
    return actions(waiting, full_disks=full_disks, faults={HERE: fault} if fault and is_sure else {})


def _print_runs(asking: list[site_runs.OpenRun], to_do: list[Action], *, is_site: bool, as_json: bool) -> None:
    catalog, spool, own = RunCatalog(settings.read()), Spool(), site_results.scores_here()
    try:
        stored = set(catalog.names())
    except SettingsError:
        if not is_site:  # a site has no credentials for the store
            raise
        stored = set()
    names = sorted(stored | {job.name for job in spool.jobs()})
    rows = [row for name in names if (row := _row(catalog, spool, name, to_do, is_stored=name in stored))]
    to_do += run_rows.actions_of(rows, catalog.settings)
    if as_json:
        click.echo(json.dumps([_as_json(row.run) | run_rows.scores_as_json(row) for row in rows] or own, indent=2))
    else:
        console = formatting.stdout()
        if asking:
            site_runs.print_open_runs(asking, console)
        if asking and own:
            console.print()
        if own:
            site_results.print_scores(own, console)
        if rows:
            console.print(_table(rows))
            for line in run_rows.footnotes(rows):
                formatting.print_lines(console, line, wrap=True)
        elif not (own or asking):
            echo(NOT_ASKED if is_site else "no runs here yet: " + Command("run", "starter"))
    warn_if_incomplete(catalog)


def _print_holders(catalog: RunCatalog, owner: str, *, as_json: bool) -> None:
    from quorate.reports import _descent  # noqa: PLC0415

    known = _descent.lineages(catalog, print_error)
    found = dict(_descent.holders(known, owner))
    if as_json:
        click.echo(json.dumps([{"run": run, "why": why} for run, why in found.items()], indent=2))
    else:
        ids = {name: [own for run in line for own in run.owners or ()] for name, line in known.items()}
        others = sorted({own for name in known for own in shortened(ids[name], catalog.short_names(name))})
        nothing = f"no run here has learned from {owner} (the owners are: {formatting.listed(others) or 'none'})"
        lines = [f"{run}: {why}" for run, why in found.items()] or [nothing]
        formatting.print_lines(formatting.stdout(), "\n".join(lines))
    warn_if_incomplete(catalog)


def warn_if_incomplete(catalog: RunCatalog) -> None:
    """Print why some information is missing, if the store did not answer."""
    if catalog.problem:
        print_warning(f"some information about the runs is missing: {catalog.problem}")


def _row(catalog: RunCatalog, spool: Spool, name: str, to_do: list[Action], *, is_stored: bool) -> Row | None:
    try:
        return run_rows.row_of(catalog, spool, name, to_do, is_stored=is_stored)
    except QuorateError as e:  # a run that cannot be read must not hide the others
        print_error(f"{name}: {e}")
        return None


def _as_json(run: RunTimeline) -> dict[str, Any]:
    missing = run.report.model_dump(mode="json", include={"missing"}) if run.report else {}
    return run.model_dump(mode="json", include=FIELDS) | missing


def _table(rows: list[Row]) -> Table:
    return formatting.table(run_rows.HEAD, map(run_rows.cells, rows), left=2, shrink=len(run_rows.HEAD) - 1)
