"""Who has to act, as `runs`, `site list` and `watch` say it. Never imports torch."""

from collections.abc import Sequence

from quorate.infra import settings
from quorate.infra.site_access import keyed_settings
from quorate.infra.terminal.formatting import print_lines, stderr, stdout
from quorate.orchestrator.monitoring.actions import Action, lines_of
from quorate.orchestrator.service.overview import actions_here
from quorate.orchestrator.service.spool import Spool
from quorate.schemas.errors import QuorateError


def coordinator_actions() -> list[Action]:
    """Those of the coordinator in this folder. Wrong settings only hide what the servers know."""
    try:
        environment = keyed_settings() or settings.read()
    except QuorateError, OSError, ValueError:
        environment = settings.Settings.model_construct()
    return actions_here(Spool(), environment)


def print_actions(found: Sequence[Action], *, as_json: bool = False) -> None:
    """Print a line for each, after an empty one. as_json: on stderr, because a program reads stdout."""
    console = stderr() if as_json else stdout()
    if found:
        print_lines(console, "\n".join(["", *lines_of(found)]), wrap=console.is_terminal)
