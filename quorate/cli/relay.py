"""`quorate relay`: takes the keys of invited sites, and shows sites in Celery Flower."""

import contextlib

import click

from quorate.cli.keys import operator_settings
from quorate.infra import logs
from quorate.infra.sites.relay import Relay


@click.command()
def relay() -> None:
    """Let invited sites join, and pass their events on to Celery Flower. `quorate up` does so itself."""
    settings = operator_settings()
    logs.setup(settings.log, json=settings.log_json)
    with contextlib.suppress(KeyboardInterrupt):
        Relay(settings).run()
