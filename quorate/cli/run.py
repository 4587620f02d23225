"""`quorate run`."""

import sys
from pathlib import Path

import click

from quorate.api.starting_message import starting
from quorate.cli.options import EXPERIMENT, REPORT_JSON, RUN_NAME, SEEDS, SET, VERBOSE
from quorate.infra import logs
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal import formatting
from quorate.orchestrator.storage.journal import read_short_names
from quorate.reports import run_screen
from quorate.schemas.advice import Command, Flag
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.report import Report

_EPILOG = """\
When you continue a run, you may raise rounds.versions and lower rounds.tolerance. With real sites, you may also add
sites, change pause_s, lower rounds.floor, and raise start_s, rounds.deadline_s and rounds.retries. If you add
sites, you may raise in_flight, quorum and floor too. A finished run with real sites goes on only if it has
rounds.keep_sums.

Setting the floor can change the default of the quorum; if so, set that to its current value. With secure aggregation
the floor cannot change, and with differential privacy neither the floor nor the quorum can.

More versions never give a private run more budget. With privacy per image or patient, its noise is set for its
rounds.versions, so these cannot change."""


@click.command(epilog=_EPILOG)
@click.argument("experiment", type=EXPERIMENT, required=False)
@RUN_NAME
@click.option("--resume", metavar="RUN", help="Continue a run. An EXPERIMENT may give it more sites or versions.")
@click.option("--standby", is_flag=True, help="With --resume: wait for the lease as long as it takes.")
@REPORT_JSON
@SEEDS
@SET
@VERBOSE
def run(  # noqa: PLR0917 (click names each)
    experiment: Path | None,
    name: str | None,
    resume: str | None,
    standby: bool,
    as_json: bool,
    seeds: str | None,
    overrides: tuple[str, ...],
    verbose: bool = False,
) -> None:
    """Run an EXPERIMENT, a YAML file or a name from `quorate list examples`, and write the result to runs/NAME."""
    _check_options(experiment, name, resume, seeds, overrides, standby=standby)
    with starting(None if seeds is not None else experiment, overrides, quiet=as_json), loading_torch():
        from quorate.cli.multi_seed import run_seeds  # noqa: PLC0415
        from quorate.orchestrator.experiment.loader import resolve_file  # noqa: PLC0415
        from quorate.orchestrator.launching import launcher  # noqa: PLC0415
        from quorate.orchestrator.monitoring.progress_display import before_summary  # noqa: PLC0415

    logs.setup("error")  # the journal has the warnings of a worker in this process
    try:
        if seeds is not None and experiment is not None:
            sys.exit(run_seeds(experiment, seeds, name=name, as_json=as_json, overrides=overrides, verbose=verbose))
        read = None if experiment is None else resolve_file(experiment, overrides)
        with before_summary():
            report, folder = launcher.launch(
                read, name=name, resume=resume, standby=standby, quiet=as_json, verbose=verbose
            )
    except launcher.Interrupted as e:
        formatting.print_error("interrupted; continue with: " + Command("run", Flag("resume", e.run)))
        sys.exit(130)
    print_result(report, folder, as_json=as_json, verbose=verbose, file=experiment)
    if report.status != "finished":
        sys.exit(1)


def _check_options(
    experiment: Path | None,
    name: str | None,
    resume: str | None,
    seeds: str | None,
    overrides: tuple[str, ...],
    *,
    standby: bool,
) -> None:
    if seeds is not None and experiment is None:
        raise ConfigError("--seeds needs an experiment file")
    if experiment is None and resume is None:
        raise ConfigError("give an experiment file, or --resume RUN")
    if resume is not None and experiment is not None and (name, seeds) != (None, None):
        raise ConfigError("--resume names the run, so it cannot be combined with --name or --seeds")
    if standby and resume is None:
        raise ConfigError("--standby needs --resume RUN")
    if overrides and experiment is None:
        raise ConfigError("--set cannot be combined with --resume alone", hint="give the experiment file too")


def print_result(
    report: Report, folder: Path, *, as_json: bool, verbose: bool = False, file: Path | None = None
) -> None:
    """Print the summary of a run that has ended. verbose: with all figures. file: of its experiment."""
    if as_json:
        click.echo(report.model_dump_json(indent=2))
    else:
        show = run_screen.print_everything if verbose else run_screen.print_summary
        show(shortened(report, read_short_names(folder)), folder, formatting.stdout(), file)
