"""`quorate flower`: Celery Flower with the live page of the federation. Never imports torch."""

import html

import click

from quorate.cli.app import COMMANDS
from quorate.infra import settings
from quorate.infra.queues import celery_flower
from quorate.infra.site_access import keyed_settings
from quorate.infra.terminal.host_commands import HostCommands
from quorate.schemas.advice import Command
from quorate.schemas.errors import SettingsError
from quorate.status.live_page import LivePage


@click.command(context_settings={"ignore_unknown_options": True})
@click.argument("options", nargs=-1, type=click.UNPROCESSED)
def flower(options: tuple[str, ...]) -> None:
    """Serve Celery Flower and the live page of the runs in this folder. `quorate up` does so itself.

    It needs a password: set FLOWER_BASIC_AUTH=ops:PASSWORD. OPTIONS are Flower's own, such as --port=5556. Unless they
    say otherwise, it is read-only and listens on 127.0.0.1. /metrics names the sites, so it asks for the password too,
    unless FLOWER_PROTECT_METRICS is false. FLOWER_URL_PREFIX=ops serves all pages below /ops, for a reverse proxy.
    `quorate up` reads these two variables as well.

    The live page updates every two seconds, or less often for large runs, and uses at most a fifth of a core. It shows
    the last 30 versions of up to eight active runs; `quorate report --verbose` has all versions. /healthcheck and
    /metrics also answer without the URL prefix.
    """
    environment = settings.read()
    if environment.bus.startswith("local:"):
        raise SettingsError("Celery Flower needs a broker", hint="set QUORATE_BUS, or use " + Command("up").quoted)
    page = LivePage(keyed_settings() or environment)
    commands = HostCommands.parse(environment.commands, COMMANDS)

    def live_page() -> str:
        return commands.shown(page.render(), html.escape)

    pages: celery_flower.Pages = {celery_flower.HOME: live_page, f"{celery_flower.HOME}/([^/]+)": page.report}
    celery_flower.serve(options, pages, page.has_ended)
