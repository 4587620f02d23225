"""`quorate cancel`. Never imports torch."""

import click

from quorate.infra import settings
from quorate.infra.runtime import Runtime, connect
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.outages import warn_once
from quorate.schemas.advice import Command
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("name")
def cancel(name: str) -> None:
    """Ask the run NAME to stop, with all its tasks. Its last version stays.

    Workers drop its tasks within seconds, and compute no further scores. To get those, use `quorate finish` instead.
    """
    job = Spool().job(name)
    if job.is_open():
        job.cancel()
        is_running = job.has_loop()
    else:
        runtime = stores_of_open_run(name, was_submitted=job.exists())
        runtime.state.flag(name, "cancel")
        is_running = runtime.state.owner(name) is not None
        runtime.sent.withdraw(name, "cancelled")  # there may be no loop to do it
    click.echo(f"run {name} {'will stop' if is_running else 'is cancelled'} at its last version", err=True)


def stores_of_open_run(name: str, *, was_submitted: bool) -> Runtime:
    """The stores of a run. Raises ConfigError if there is no such run, or if it has ended."""
    runtime = connect(settings.read(), notify=warn_once)
    stored = set(runtime.blobs.keys(keys.root(name)))
    if not stored and not was_submitted:
        raise ConfigError(f"there is no run {name!r} in the store", hint=Command("runs") + " lists them")
    if not stored or keys.final(name) in stored:
        raise ConfigError(f"run {name} has already ended", hint=Command("report", name))
    return runtime
