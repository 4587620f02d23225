"""How `predict` and `export` choose a result."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from quorate.orchestrator.cli.options import BEST, CLIENT, GROUP, PLUGIN, SITE, WEIGHTS, together
from quorate.orchestrator.export.result_lookup import Found, Wanted, find_result
from quorate.orchestrator.formatting import print_error

VERSION = click.option(
    "--version", type=click.IntRange(0), metavar="N", help="Use this stored version, also while the run goes on."
)


MODEL = together(BEST, VERSION, GROUP, CLIENT, SITE, WEIGHTS, PLUGIN)
"""The options that choose a model. A command passes those that it does not name on to `Wanted`."""


@contextmanager
def result_folder(wanted: Wanted) -> Iterator[Found]:
    """The result, in a temporary folder unless it has one. Says on stderr which version that is."""
    with TemporaryDirectory(prefix="quorate-") as folder:
        found = find_result(wanted, Path(folder))
        if found.note:
            print_error(found.note)
        yield found
