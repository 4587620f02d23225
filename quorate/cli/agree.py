"""`quorate agree`. Never imports torch."""

import json

import click

from quorate.api.agreeing import check_agreement, stored_sums
from quorate.cli.cancel import stores_of_open_run
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import agreements, keys
from quorate.orchestrator.storage.commits import LARGEST_EXPERIMENT
from quorate.schemas.names import joined


@click.command()
@click.argument("name")
@click.argument("sites", nargs=-1, required=True)
def agree(name: str, sites: tuple[str, ...]) -> None:
    """Let the run NAME go on, although its first sum singles out these SITES.

    A run pauses before such a sum, and says whom it would expose and how. Ask their owners first: a sum cannot be taken
    back. The agreement holds only for this run, and never overrides a site's `policy.same_members`.
    """
    job = Spool().job(name)
    if job.is_open():
        check_agreement(sites, job.sites(), stored_sums())
        job.agree(sites)
    else:
        runtime = stores_of_open_run(name, was_submitted=job.exists())
        stored = json.loads(runtime.blobs.read(keys.experiment(name), limit=LARGEST_EXPERIMENT))
        check_agreement(sites, stored.get("sites") or (), stored_sums())
        agreements.add(runtime.state, name, sites)
    click.echo(f"run {name} may single out {joined(sorted(set(sites)))}", err=True)
