"""`quorate keys`: makes and rotates the keys that sign tasks and answers."""

from pathlib import Path

import click

from quorate.cli.options import SiteName
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.redis_users import RedisUsers
from quorate.infra.access.signatures import POOL, describe
from quorate.infra.settings import Settings
from quorate.infra.site_access import keyed_settings
from quorate.infra.terminal.formatting import echo
from quorate.orchestrator.storage.outages import warn_once
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.errors import SettingsError

SITES = click.argument("sites", nargs=-1, type=SiteName())


@click.group()
def keys() -> None:
    """Make and rotate the keys that sign tasks and answers, in the folder QUORATE_KEYS."""


@keys.command()
def init() -> None:
    """Make the keys of the orchestrator and of the pool. Keys that exist stay."""
    folder = key_folder()
    click.echo(f"made the keys in {folder.path}" if folder.init() else f"{folder.path} already holds keys")
    click.echo(f"Workers of the pool need QUORATE_WORKER_KEY_FILE={folder.file_of(POOL).absolute()}")
    echo(Command("site add", "NAME").quoted + " adds a site.")


@keys.command()
@SITES
def rotate(sites: tuple[str, ...]) -> None:
    """Make new keys and passwords for SITES, or for everyone. Runs go on, and the old keys stay valid.

    Do this regularly, and whenever a key may have leaked.

    Pool workers reread QUORATE_WORKER_KEY_FILE by themselves. Sites restart with their new file or invitation.
    """
    folder, users = folder_and_users()
    members = folder.rotate(sites)
    users.update(folder.sites())
    for member in members:
        click.echo(f"{describe(member)}: {folder.file_of(member)}")
    echo(advise("When the workers use these files, run `{}`.", Command("keys retire", *sites)))


@keys.command()
@SITES
def retire(sites: tuple[str, ...]) -> None:
    """Accept only the newest keys and passwords of SITES, or of everyone.

    Sites reconnect. If you name SITES, their waiting tasks and answers are deleted from Redis too.
    """
    folder, users = folder_and_users()
    members = folder.retire(users.now_ms(), sites)
    users.update(folder.sites())
    for site in sites or folder.sites():
        users.disconnect(site)
    for site in sites:
        users.clear(site)
    echo(f"retired the old keys of {', '.join(map(describe, members))}" if members else "there are no old keys")


def operator_settings() -> Settings:
    """The `keyed_settings`. Raises SettingsError if there are none."""
    if (settings := keyed_settings()) is None:
        hint = advise(
            "set it to the folder for the keys, or run this in the folder of a running `{}`",
            Command("up", Flag("signed")),
        )
        raise SettingsError("QUORATE_KEYS is not set", hint=hint)
    return settings


def key_folder() -> KeyFolder:
    """The folder that the settings name. Raises SettingsError."""
    return KeyFolder(Path(operator_settings().keys))


def folder_and_users() -> tuple[KeyFolder, RedisUsers]:
    """Both, once the keys are readable and Redis has answered, so that a command does not stop halfway."""
    folder = key_folder()
    folder.sites()
    return folder, RedisUsers(operator_settings(), warn_once)
