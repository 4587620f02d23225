"""`quorate version`."""

import click

from quorate import __version__


@click.command()
def version() -> None:
    """Print the version."""
    click.echo(__version__)
