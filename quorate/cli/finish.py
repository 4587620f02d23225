"""`quorate finish`. Never imports torch."""

import click

from quorate.cli.cancel import stores_of_open_run
from quorate.infra.terminal.formatting import echo
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.waiting import read_waiting
from quorate.schemas.advice import Command, Flag, advise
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
        version, waiting = (progress.version, progress.waiting_now()) if progress else (0, None)
        _require_model(name, version)
        job.finish()
        when = "" if job.has_loop() else " when the service runs it"
    else:
        runtime = stores_of_open_run(name, was_submitted=job.exists())
        version = max(map(keys.commit_version, runtime.blobs.keys(keys.versions(name))), default=0)
        _require_model(name, version)
        waiting = read_waiting(runtime.state, name, version)
        runtime.state.flag(name, "finish")
        when = "" if runtime.state.owner(name) else " when it is resumed: " + Command("run", Flag("resume", name))
    if waiting and waiting.blocked:
        when += advise(
            ", but it needs the key holder for that, which has not answered yet; `{}` ends the run without it, "
            "and `{}` gives you the last version",
            Command("cancel", name),
            Command("export", name, Flag("version", version), Flag("to", "DIR")),
        )
    echo(f"run {name} will score its last version and finish" + when, err=True)


def _require_model(name: str, version: int) -> None:
    if not version:
        raise ConfigError(f"run {name} has not trained a version yet", hint=Command("cancel", name) + " ends it")
