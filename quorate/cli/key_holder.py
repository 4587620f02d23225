"""`quorate key-holder`: the second party of secure aggregation."""

import contextlib
import os
import stat
import sys
from collections.abc import Iterator
from pathlib import Path

import click
import yaml

from quorate.cli.options import SiteName
from quorate.infra import logs, settings
from quorate.infra.disk.file_status import is_file
from quorate.protection.key_holder import FILE, KeyHolder
from quorate.protection.key_holder_events import KeyHolderEvents
from quorate.protection.key_holder_server import Answerer, KeyHolderServer, answer
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError
from quorate.schemas.privacy import Enrolment

DEFAULT_FOLDER = Path(".quorate/key-holder")
FOLDER = click.option(
    "--folder", type=click.Path(file_okay=False, path_type=Path), default=DEFAULT_FOLDER, show_default=True,
    help="Holds the key. The orchestrator's operator must not be able to read it.",
)  # fmt: skip


@click.group("key-holder")
def key_holder() -> None:
    """Run the key holder, the second party of secure aggregation.

    An invited key holder runs `quorate join` instead of `serve`, and opens no port. In each round it uploads the sum of
    the masks, which is as large as one update.
    """


@key_holder.command()
@FOLDER
@click.option("--host", default="127.0.0.1", show_default=True, help="The address to listen on.")
@click.option("--port", type=click.IntRange(0, 65_535), default=7460, show_default=True, help="0 takes a free one.")
@click.option("--monitor", is_flag=True, help="Show its work in Celery Flower, through the broker in QUORATE_BUS.")
def serve(folder: Path, host: str, port: int, monitor: bool) -> None:
    """Answer orchestrators until Ctrl-C. The first start makes the key.

    It prints QUORATE_KEY_HOLDER for the coordinator (KEY_HOLDER in the .env of Compose). It speaks plain HTTP without a
    password, so let only the coordinator reach it.
    """
    environment = settings.read()
    logs.setup(environment.log, json=environment.log_json)
    if monitor and environment.bus.startswith("local:"):
        raise ConfigError("--monitor needs a broker", hint="set QUORATE_BUS to the Redis URL that Celery Flower uses")
    holder = KeyHolder(folder)
    with (
        _monitored(holder, environment.bus_url) if monitor else contextlib.nullcontext(answer) as answers,
        KeyHolderServer(holder, host, port, answers) as server,
        contextlib.suppress(KeyboardInterrupt),
    ):
        click.echo(f"QUORATE_KEY_HOLDER={server.url}")
        server.serve_forever()


@contextlib.contextmanager
def _monitored(holder: KeyHolder, url: str) -> Iterator[Answerer]:
    from quorate.infra.sites.events import HEARTBEAT_S  # noqa: PLC0415
    from quorate.infra.sites.monitor import DirectEvents  # noqa: PLC0415  it imports Celery
    from quorate.workers.execution.heartbeat import repeating  # noqa: PLC0415

    events = KeyHolderEvents(DirectEvents(url, "key-holder", holder.public_key()[:8], "key holder").send)
    with repeating(events.beat, HEARTBEAT_S):
        yield events.answer


@key_holder.command()
@click.argument("clients", metavar="OWNERS...", nargs=-1, required=True, type=SiteName())
@FOLDER
def enrol(clients: tuple[str, ...], folder: Path) -> None:
    """Print the lines for the site.yaml of one site. Earlier tokens of its OWNERS stop working.

    A site without a partition is one owner with the name of the site. Once one owner is enrolled, the key holder
    accepts only enrolled owners.
    """
    if not is_file(folder / FILE):
        hint = advise("start `{}` first, or name its --folder", Command("key-holder serve"))
        raise ConfigError(f"{folder} holds no key", hint=hint)
    holder = KeyHolder(folder)
    enrolment = Enrolment(public_key=holder.public_key(), tokens=holder.enrol(clients))
    lines = yaml.safe_dump({"key_holder": enrolment.model_dump()}, sort_keys=False)
    _protect_output()
    click.echo(lines.replace("\n", "  # delete any earlier key_holder in this file\n", 1), nl=False)
    click.echo("The key holder now refuses all sites that are not enrolled, so enrol every site.", err=True)


def _protect_output() -> None:
    """If the output goes into a file, let only its owner read it."""
    with contextlib.suppress(OSError, AttributeError):  # no descriptor, somebody else's file, or Windows
        if stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode):
            os.fchmod(sys.stdout.fileno(), 0o600)
