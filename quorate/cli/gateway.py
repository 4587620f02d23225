"""`quorate gateway`: TLS on one public port, in front of the Redis and the S3 of the settings."""

import os
import shutil
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path

import click

from quorate.cli.keys import key_folder
from quorate.cli.options import F, together
from quorate.infra.local.local_servers import ACCESS_KEY
from quorate.infra.network.redis_urls import server_of
from quorate.infra.settings import read
from quorate.infra.sites._expiry import expiry_warning, served_until, validity
from quorate.infra.sites._moves import move_warning
from quorate.infra.sites.address import HostPort
from quorate.infra.sites.gateway import Gateway, moving_target
from quorate.infra.terminal.formatting import echo
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError, SettingsError

PEM = click.Path(dir_okay=False, path_type=Path)
_KNOWN_KEY = f"warning: anybody can guess the access key {ACCESS_KEY}; use a random one (in .env: S3_ACCESS_KEY)"


gateway_options: Callable[[F], F] = together(
    click.option("--public", metavar="HOST[:PORT]", help="Let sites connect to this address with TLS (port 443)."),
    click.option("--listen", metavar="IP[:PORT]", help="Listen here, not on all of IPv4. [::] adds all of IPv6."),
    click.option("--certificate", type=PEM, help="Your own certificate and its chain, instead of a private CA."),
    click.option("--key", type=PEM, help="The key of --certificate, if it is in another file."),
)
"""The options that describe a gateway."""


def make_gateway(keys: Path, public: str, listen: str | None, certificate: Path | None, key: Path | None) -> Gateway:
    """The gateway that these options describe. Raises ConfigError."""
    if key and not certificate:
        raise ConfigError("--key needs --certificate")
    address = _address("--public", public)
    return Gateway(keys, address, _address("--listen", listen, address.port) if listen else None, certificate, key)


@click.command()
@gateway_options
def gateway(public: str | None, listen: str | None, certificate: Path | None, key: Path | None) -> None:
    """Run HAProxy with TLS in front of your own Redis and S3. `quorate up --public` does so itself.

    Give the orchestrator QUORATE_S3_PUBLIC=https://HOST:PORT. The gateway follows a failover of Redis.

    The path /quorate-health needs no credentials. It answers 200 while the gateway can reach the S3, and otherwise 503.
    """
    if public is None:
        raise ConfigError("the gateway needs --public HOST[:PORT]")
    settings, folder = read(), key_folder()
    folder.sites()
    if server_of(settings.bus) != server_of(settings.state):
        raise SettingsError("the gateway needs QUORATE_BUS and QUORATE_STATE on one server")
    made = make_gateway(folder.path, public, listen, certificate, key)
    if target := moving_target(settings.state_url):
        target.follow_in_background()
    command = made.command(settings.state_url, settings.blobs, target.control if target else None)
    echo(advise("sites connect to {}; `{}` invites one", made.prepare().address, Command("site invite", "NAME")))
    echo(f"the certificate {certificate_state(folder.path)}")
    print_warnings(folder.path, _KNOWN_KEY if settings.s3_access_key == ACCESS_KEY else "")
    os.execv(command[0], command)


def certificate_state(keys: Path) -> str:
    """When the certificate ends, as the rest of a sentence about it; empty without a gateway."""
    end = served_until(keys)
    return validity(end) if end else ""


def print_warnings(keys: Path, *others: str) -> None:
    """Warn on stderr of a certificate that ends soon, and of sites that need a new invitation."""
    width = shutil.get_terminal_size().columns if sys.stderr.isatty() else sys.maxsize
    for warning in (*others, expiry_warning(keys), move_warning(keys)):
        for line in warning.splitlines():
            echo(textwrap.fill(line, width, break_long_words=False, break_on_hyphens=False), err=True)


def _address(option: str, text: str, *default_port: int) -> HostPort:
    try:
        return HostPort.parse(text, *default_port)
    except ValueError as e:
        raise ConfigError(f"{option}: {e}") from None
