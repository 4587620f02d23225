"""`quorate weights`: copies the weights of a published backbone, for a machine without internet."""

import re
from pathlib import Path

import click

from quorate.api.starting_message import print_starting
from quorate.cli.options import FILE
from quorate.infra import logs, settings
from quorate.infra.disk.file_status import exists
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal.formatting import plain, size
from quorate.models import _local_copies
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import HUB_NAME

_TAG = r"\w[\w.-]*:\w[\w.-]*"


@click.command()
@click.argument("backbone", required=False)
@click.option("--to", type=FILE, metavar="FOLDER", help="Where to write it.  [default: QUORATE_WEIGHTS, or weights]")
def weights(backbone: str | None, to: Path | None) -> None:
    """Copy the weights of a BACKBONE into a folder, for a machine without internet.

    BACKBONE is OWNER/NAME or OWNER/NAME@REVISION on the Hugging Face hub, or MODEL:TAG of open_clip. The default is the
    one that `quorate init` writes for photographs. A copy that exists is checked, and stays as it is.

    Quorate looks for a copy first, then in Hugging Face's cache, and then on the hub. A folder holds one revision of
    each model, which also serves experiments that name no revision.

    A backbone in a local folder, such as BiomedCLIP, does not need this command. Copy its whole folder to the path that
    the experiment names in `weights`.
    """
    if backbone and not re.fullmatch(f"{HUB_NAME}|{_TAG}", backbone):
        hint = "write OWNER/NAME or MODEL:TAG; `small` and `tiny` come with Quorate, and need no copy"
        raise ConfigError(f"{backbone!r} is not the name of a published model", hint=hint)
    print_starting(None)
    with loading_torch():
        from quorate.models import _recommended, open_clip  # noqa: PLC0415

    logs.setup("error")
    root, name = to or settings.read().weights, backbone or _recommended.pinned()
    model = name.partition("@")[0]
    if copy := _local_copies.find(root, name):
        copy.check(contents=True)
        click.echo(plain(f"{root} already has a complete copy of {copy.name}"))
        return
    if exists(folder := _local_copies.folder_of(root, model)):
        raise ConfigError(f"{folder} holds another revision", hint="delete it, or name another folder with --to")
    copy = _local_copies.write(root, model, *open_clip._published_files(name))
    click.echo(plain(f"copied {copy.name} to {root} ({size(copy.size)})"))
    click.echo("Put that folder beside the site's site.yaml as `weights`,\nor name it there in QUORATE_WEIGHTS.")
