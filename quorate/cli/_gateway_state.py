"""What `up`, `gateway` and `site list` say about the gateway's certificate and address."""

import shutil
import sys
import textwrap
from pathlib import Path

import click

from quorate.infra.sites._expiry import expiry_warning, served_until, validity
from quorate.infra.sites._moves import move_warning


def certificate_state(keys: Path) -> str:
    """When the certificate ends, as the rest of a sentence about it; empty without a gateway."""
    end = served_until(keys)
    return validity(end) if end else ""


def print_warnings(keys: Path, *others: str) -> None:
    """Warn on stderr of a certificate that ends soon, and of sites that need a new invitation."""
    width = shutil.get_terminal_size().columns if sys.stderr.isatty() else sys.maxsize
    for warning in (*others, expiry_warning(keys), move_warning(keys)):
        for line in warning.splitlines():
            click.echo(textwrap.fill(line, width, break_long_words=False, break_on_hyphens=False), err=True)
