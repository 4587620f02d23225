"""`quorate demo`."""

import click

from quorate.cli.options import REPORT_JSON, RUN_NAME, SEEDS, SET, VERBOSE
from quorate.cli.run import run
from quorate.orchestrator.experiment.shipped import shipped_files


@click.command()
@RUN_NAME
@REPORT_JSON
@SEEDS
@SET
@VERBOSE
@click.pass_context
def demo(context: click.Context, /, **options: object) -> None:
    """Run the demo, which needs no files and no download, and write the result to runs/demo.

    It is experiments/demo.yaml of the repository. Its owners are simulated: how fast they answer, and who never does.
    """
    context.invoke(run, experiment=shipped_files()["demo"], **options)
