"""`quorate finish`. Never imports torch."""

import click

from quorate.cli.cancel import stores_of_open_run
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import keys
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("name")
def finish(name: str) -> None:
    """End the run NAME with its last version, which the sites that are there still score.

    Use it for a run that has paused for a site. Unlike `quorate cancel`, it gives a finished result.
    """
    job = Spool().job(name)
    if job.is_open():
        progress = job.progress()
        _require_model(name, progress.version if progress else 0)
        job.finish()
        when = "" if job.has_loop() else " when the service runs it"
    else:
        runtime = stores_of_open_run(name, was_submitted=job.exists())
        _require_model(name, max(map(keys.commit_version, runtime.blobs.keys(keys.versions(name))), default=0))
        runtime.state.flag(name, "finish")
        when = "" if runtime.state.owner(name) else f" when it is resumed: quorate run --resume {name}"
    click.echo(f"run {name} will score its last version and finish{when}", err=True)


def _require_model(name: str, version: int) -> None:
    if not version:
        raise ConfigError(f"run {name} has not trained a version yet", hint=f"quorate cancel {name} ends it")
