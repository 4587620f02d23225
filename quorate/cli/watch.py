"""`quorate watch`. Never imports torch."""

import sys

import click

from quorate.cli.actions import coordinator_actions
from quorate.cli.options import REPORT_JSON, VERBOSE
from quorate.cli.run import print_result
from quorate.infra.disk.file_status import exists
from quorate.infra.terminal import pipes
from quorate.infra.terminal.formatting import print_error, print_note, stderr
from quorate.orchestrator.monitoring.progress_display import before_summary
from quorate.orchestrator.outcome.absences import saved_report
from quorate.orchestrator.service.follower import Follower
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT
from quorate.schemas.advice import Command
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("name")
@REPORT_JSON
@VERBOSE
def watch(name: str, as_json: bool, verbose: bool) -> None:
    """Show the submitted run NAME until it ends, as `quorate run` does. Ctrl-C leaves it running."""
    pipes.end_with_reader(pipes.STDOUT, pipes.STDERR)
    spool = Spool()
    job = spool.job(name)
    if job.exists():
        with before_summary():
            _follow(Follower(spool, job, stderr(quiet=as_json), verbose=verbose, actions=coordinator_actions))
    elif not exists(FOLDER / name / REPORT):
        raise ConfigError(f"no run {name!r} was submitted in this folder", hint=Command("runs") + " lists all runs")
    report = saved_report(FOLDER / name)
    print_result(report, FOLDER / name, as_json=as_json, verbose=verbose)
    if report.status != "finished":
        sys.exit(1)


def _follow(follower: Follower) -> None:
    """Show a run until it has a result; otherwise exit."""
    try:
        ending = follower.follow()
    except KeyboardInterrupt:
        name = follower.job.name
        print_note(f"run {name} goes on; follow it with: " + Command("watch", name))
        sys.exit(130)
    if ending.error:
        print_error(ending.error)
        sys.exit(ending.exit_code)
