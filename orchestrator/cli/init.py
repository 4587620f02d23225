"""`quorate init`: writes an experiment for your own images."""

import os
import shlex
from pathlib import Path

import click

from quorate.infra import settings
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli.options import FILE
from quorate.orchestrator.formatting import counted, plain
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("images", type=FILE)
@click.option("--to", type=FILE, metavar="FILE.yaml", help="The new file, instead of one called like the folder.")
def init(images: Path, to: Path | None) -> None:
    """Write an experiment for a folder of IMAGES: DOMAIN/CLASS/FILE, or CLASS/FILE."""
    print_starting(None)
    from quorate.orchestrator.api.new_experiment import propose, run_name  # noqa: PLC0415

    name = run_name(images)
    target = to or Path(f"{name}.yaml")
    if target.exists():
        raise ConfigError(f"{target} exists already", hint="name another file with --to")
    if not target.absolute().parent.is_dir():
        raise ConfigError(f"there is no folder {target.parent}", hint="create it, or name another file with --to")
    proposal = propose(images, _relative(images, target.absolute().parent), name, settings.read().cache)
    target.write_text(proposal.text, encoding="utf-8")
    owners, classes = counted(len(proposal.owners.clients), "owner"), counted(len(proposal.owners.classes), "class")
    file = plain(shlex.quote(str(target)))
    click.echo(f"wrote {plain(str(target))}: {owners}, {classes}\n{proposal.backbone}")
    click.echo(f"next: quorate check {file}, then quorate run {file}")


def _relative(path: Path, folder: Path) -> str:
    try:
        return os.path.relpath(path, folder)
    except ValueError:  # on another drive of Windows
        return str(path.absolute())
