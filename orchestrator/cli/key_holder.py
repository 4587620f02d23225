"""`quorate key-holder`: the second party of secure aggregation."""

import contextlib
import os
import stat
import sys
from pathlib import Path

import click
import yaml

from quorate.infra import logs, settings
from quorate.orchestrator.cli.options import SiteName
from quorate.orchestrator.privacy.key_holder import FILE, KeyHolder
from quorate.orchestrator.privacy.key_holder_server import KeyHolderServer
from quorate.schemas.errors import ConfigError
from quorate.schemas.privacy import Enrolment

DEFAULT_FOLDER = Path(".quorate/key-holder")
FOLDER = click.option(
    "--folder", type=click.Path(file_okay=False, path_type=Path), default=DEFAULT_FOLDER, show_default=True,
    help="Holds the key. The orchestrator's operator must not be able to read it.",
)  # fmt: skip


@click.group("key-holder")
def key_holder() -> None:
    """Run the key holder, the second party of secure aggregation."""


@key_holder.command()
@FOLDER
@click.option("--host", default="127.0.0.1", show_default=True, help="The address to listen on.")
@click.option("--port", type=click.IntRange(0, 65_535), default=7460, show_default=True, help="0 takes a free one.")
def serve(folder: Path, host: str, port: int) -> None:
    """Answer orchestrators until Ctrl-C. The first start makes the key."""
    environment = settings.read()
    logs.setup(environment.log, json=environment.log_json)
    with KeyHolderServer(KeyHolder(folder), host, port) as server, contextlib.suppress(KeyboardInterrupt):
        click.echo(f"QUORATE_KEY_HOLDER={server.url}")
        server.serve_forever()


@key_holder.command()
@click.argument("clients", nargs=-1, required=True, type=SiteName())
@FOLDER
def enrol(clients: tuple[str, ...], folder: Path) -> None:
    """Print the lines for the site.yaml of one site. Earlier tokens of its CLIENTS stop working.

    A site without a partition is one client with the name of the site.
    """
    if not (folder / FILE).is_file():
        raise ConfigError(f"{folder} holds no key", hint="start `quorate key-holder serve` first, or name its --folder")
    holder = KeyHolder(folder)
    enrolment = Enrolment(public_key=holder.public_key(), tokens=holder.enrol(clients))
    lines = yaml.safe_dump({"key_holder": enrolment.model_dump()}, sort_keys=False)
    _protect_output()
    click.echo(lines.replace("\n", "  # delete any earlier key_holder in this file\n", 1), nl=False)


def _protect_output() -> None:
    """If the output goes into a file, let only its owner read it."""
    with contextlib.suppress(OSError, AttributeError):  # no descriptor, somebody else's file, or Windows
        if stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode):
            os.fchmod(sys.stdout.fileno(), 0o600)
