"""`quorate finish`. Never imports torch."""

from contextlib import suppress

import click

from quorate.cli.cancel import stores_of_open_run
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.snapshots import StoredRun
from quorate.schemas.errors import BlobError, ConfigError, SettingsError


@click.command()
@click.argument("name")
def finish(name: str) -> None:
    """End the run NAME with its last version, which the sites that are there still score.

    Use it for a run that has paused for a site. Unlike `quorate cancel`, it gives a finished result.

    If the run has an early model that learns from only half of the images, it stops waiting, and first
    trains anew on all images of the sites that are ready. If too few of them are online, it ends with that model.
    """
    job = Spool().job(name)
    if job.is_open():
        progress = job.progress()
        _require_model(name, progress.version if progress else 0)
        trains_anew = _holds_half(name)
        job.finish()
        when = "" if job.has_loop() else " when the service runs it"
    else:
        runtime = stores_of_open_run(name, was_submitted=job.exists())
        _require_model(name, max(map(keys.commit_version, runtime.blobs.keys(keys.versions(name))), default=0))
        trains_anew = _holds_half(name)
        runtime.state.flag(name, "finish")
        when = "" if runtime.state.owner(name) else f" when it is resumed: quorate run --resume {name}"
    what = (
        "stop waiting, train anew on all images if enough sites are online,"
        if trains_anew
        else "score its last version"
    )
    click.echo(f"run {name} will {what} and finish{when}", err=True)


def _holds_half(name: str) -> bool:
    """Whether the run has an early model of half the images; False if the store does not say."""
    with suppress(BlobError, SettingsError):
        if (stored := StoredRun.find(name)) and (last := stored.commits.last()) and (restart := last.restart):
            return restart.uses_half and not restart.version
    return False


def _require_model(name: str, version: int) -> None:
    if not version:
        raise ConfigError(f"run {name} has not trained a version yet", hint=f"quorate cancel {name} ends it")
