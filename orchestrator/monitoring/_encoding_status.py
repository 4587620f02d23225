"""Shows that images are being encoded, for commands that do so outside a run."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from rich.console import Console

from quorate.data.encoding.encoding_progress import Step, reporting_to
from quorate.infra.terminal.status_line import Status


def status_line(text: str, *, quiet: bool = False) -> Status:
    """A line on the present stderr. It goes on while the check of an export hides the output of load.py."""
    return Status(Console(file=sys.stderr, stderr=True, quiet=quiet, force_jupyter=False), text)


@contextmanager
def showing_encoding(*, quiet: bool = False) -> Iterator[Status]:
    """While the block runs, a line on stderr counts the images that the cache did not have."""
    status, encoded = status_line("reading the images", quiet=quiet), 0

    def count(step: Step) -> None:
        nonlocal encoded
        encoded += step.encoded
        if encoded:
            status.text = f"encoding images: {encoded:,} done"

    with status, reporting_to(count):
        yield status
