"""`quorate cancel`. Never imports torch."""

import click

from quorate.infra import settings
from quorate.infra.runtime import connect
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.outages import warn_once
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("name")
def cancel(name: str) -> None:
    """Ask the run NAME to stop after its current step. Its last version stays."""
    job = Spool().job(name)
    if job.is_open():
        job.cancel()
        is_running = job.has_loop()
    else:
        is_running = _cancel_stored(name, was_submitted=job.exists())
    click.echo(f"run {name} {'will stop' if is_running else 'is cancelled'} at its last version", err=True)


def _cancel_stored(name: str, *, was_submitted: bool) -> bool:
    """Cancel a run through the stores; whether a loop owns it. Raises ConfigError."""
    runtime = connect(settings.read(), notify=warn_once)
    stored = set(runtime.blobs.keys(keys.root(name)))
    if not stored and not was_submitted:
        raise ConfigError(f"there is no run {name!r} in the store", hint="quorate runs lists them")
    if not stored or keys.final(name) in stored:
        raise ConfigError(f"run {name} has already ended", hint=f"quorate report {name}")
    runtime.state.flag(name, "cancel")
    return runtime.state.owner(name) is not None
