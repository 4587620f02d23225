"""`quorate run`."""

import sys
from pathlib import Path

import click

from quorate.infra import logs
from quorate.orchestrator import formatting
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli.options import EXPERIMENT, REPORT_JSON, RUN_NAME, SEEDS, SET
from quorate.orchestrator.reports import plain_text
from quorate.schemas.errors import ConfigError
from quorate.schemas.report import Report


@click.command()
@click.argument("experiment", type=EXPERIMENT, required=False)
@RUN_NAME
@click.option("--resume", metavar="RUN", help="Continue a run from its last commit, as soon as its lease is free.")
@click.option("--standby", is_flag=True, help="With --resume: wait for the lease as long as it takes.")
@REPORT_JSON
@SEEDS
@SET
def run(  # noqa: PLR0917 (click names each)
    experiment: Path | None,
    name: str | None,
    resume: str | None,
    standby: bool,
    as_json: bool,
    seeds: str | None,
    overrides: tuple[str, ...],
) -> None:
    """Run an EXPERIMENT, a YAML file or a name from `quorate list examples`, and write the result to runs/NAME."""
    if seeds is not None and experiment is None:
        raise ConfigError("--seeds needs an experiment file")
    if (experiment is None) == (resume is None):
        raise ConfigError("give an experiment file, or --resume RUN")
    if standby and resume is None:
        raise ConfigError("--standby needs --resume RUN")
    if overrides and resume is not None:
        raise ConfigError("--set cannot be combined with --resume: a run keeps its settings", hint="start another run")
    print_starting(None if seeds is not None else experiment, overrides, quiet=as_json)
    from quorate.orchestrator.api import launcher  # noqa: PLC0415
    from quorate.orchestrator.cli import multi_seed  # noqa: PLC0415
    from quorate.orchestrator.experiment.loader import read_experiment  # noqa: PLC0415

    logs.setup("error")  # the journal has the warnings of a worker in this process
    try:
        if seeds is not None and experiment is not None:
            sys.exit(multi_seed.run_seeds(experiment, seeds, name=name, as_json=as_json, overrides=overrides))
        read = None if experiment is None else read_experiment(experiment, overrides)
        report, folder = launcher.launch(read, name=name, resume=resume, standby=standby, quiet=as_json)
    except launcher.Interrupted as e:
        formatting.print_error(f"interrupted; continue with: quorate run --resume {e.run}")
        sys.exit(130)
    print_result(report, folder, as_json=as_json)
    if report.status != "finished":
        sys.exit(1)


def print_result(report: Report, folder: Path, *, as_json: bool) -> None:
    """Print the report of a run that has ended."""
    if as_json:
        click.echo(report.model_dump_json(indent=2))
        return
    console = formatting.stdout()
    plain_text.print_report(report, console)
    click.echo(f"{folder}/ holds {', '.join(sorted(p.name for p in folder.iterdir()))}")
    if closing := plain_text.closing_lines(report):
        formatting.print_lines(console, f"\n{closing}", wrap=True)
