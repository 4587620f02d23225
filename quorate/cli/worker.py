"""`quorate worker`: a Celery worker."""

import sys
from pathlib import Path

import click

from quorate.api.starting_message import print_starting
from quorate.cli.options import FILE, SiteName, _with_weights_beside
from quorate.infra.local.local_servers import refuse_windows
from quorate.schemas.errors import ConfigError


@click.command()
@click.option("--pool", is_flag=True, help="Work for any simulated owner.")
@click.option("--site", type=SiteName(), metavar="NAME", help="Work for one site, with its own data.")
@click.option(
    "--data",
    "site_file",
    type=FILE,
    metavar="SITE.YAML",
    callback=_with_weights_beside,
    help="With --site: describes the data.",
)
def worker(pool: bool, site: str | None, site_file: Path | None) -> None:
    """Start a worker: for simulations, or for one site with its own data.

    A site logs its policy at each start, and warns if it demands less than at the last one.

    It takes a task only when one of its processes is free. An idle worker frees the GPU memory of its batches after two
    seconds, and that of its backbones after ten minutes. CUDA's own memory stays in use until the worker stops.
    """
    refuse_windows("a worker")
    if pool == (site is not None) or (site is not None) != (site_file is not None):
        raise ConfigError("give --pool, or --site NAME --data SITE.YAML")
    print_starting(None, quiet=not sys.stderr.isatty())  # elsewhere stderr is a log
    from quorate.workers import celery_worker  # noqa: PLC0415

    sys.exit(celery_worker.serve(pool=pool, site=site, data=site_file))
