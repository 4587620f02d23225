"""Shows that images are being encoded, for commands that do so outside a run."""

from collections.abc import Iterator
from contextlib import contextmanager

from rich.console import Console

from quorate.orchestrator.status_line import Status
from quorate.workers.data.encoding_progress import Step, reporting_to


@contextmanager
def showing_encoding(*, quiet: bool = False) -> Iterator[None]:
    """While the block runs, a line on stderr counts the images that the cache did not have."""
    status, encoded = Status(Console(stderr=True, quiet=quiet, force_jupyter=False), "reading the images"), 0

    def count(step: Step) -> None:
        nonlocal encoded
        encoded += step.encoded
        if encoded:
            status.text = f"encoding images: {encoded:,} done"

    with status, reporting_to(count):
        yield
