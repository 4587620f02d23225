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
@click.option("-v", "--verbose", is_flag=True, help="With --site: show the whole log on a terminal too.")
def worker(pool: bool, site: str | None, site_file: Path | None, verbose: bool = False) -> None:
    """Start a worker: for simulations, or for one site with its own data.

    A site logs its policy at each start. If it protects less than at the last one, it waits until its owner confirms
    that. It prints a line when a run begins, needs approval, pauses or ends.

    It takes a task only when one of its processes is free. An idle worker frees the GPU memory of its batches after two
    seconds, and that of its backbones after ten minutes. CUDA's own memory stays in use until the worker stops.
    """
    refuse_windows("a worker")
    if pool == (site is not None) or (site is not None) != (site_file is not None):
        raise ConfigError("give --pool, or --site NAME --data SITE.YAML")
    print_starting(None, quiet=not sys.stderr.isatty())  # elsewhere stderr is a log
    from quorate.cli.owner_terminal import SiteTeller, choose_log_level  # noqa: PLC0415
    from quorate.workers import celery_worker  # noqa: PLC0415

    if site_file is None:
        sys.exit(celery_worker.serve(pool=True, site=None, data=None))
    choose_log_level(verbose=verbose)
    sys.exit(celery_worker.serve(pool=False, site=site, data=site_file, on_look=SiteTeller(site_file, only_log=True)))
