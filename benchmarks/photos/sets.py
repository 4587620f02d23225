"""Finds the sets of photographs that a benchmark's command names."""

from pathlib import Path
from tempfile import TemporaryDirectory

import click

from benchmarks.stragglers.federation import with_largest_split

OTHER_SAMPLES = ("aerial-labels", "chest-labels", "groceries")
"""These have several labels or a split of their own, so a benchmark measures them only if it gets their folder."""

split_option = click.option("--split", is_flag=True, help="Make two owners of the largest one.")


def sets_in(folder: Path) -> list[Path]:
    """The folders of the sets in it, except OTHER_SAMPLES."""
    visible = (path for path in folder.iterdir() if path.is_dir() and not path.name.startswith((".", "_")))
    sets = sorted(path for path in visible if path.name not in OTHER_SAMPLES)
    if not sets:
        raise click.UsageError(
            f"{folder} has no set for this benchmark: build one as docs/reference/measurements.md describes"
        )
    return sets


def split_copy(images: Path) -> Path:
    """A copy in which the largest owner NAME becomes NAME-a and NAME-b. It is deleted when the command ends."""
    scratch = click.get_current_context().with_resource(TemporaryDirectory(prefix="quorate-bench-"))
    return with_largest_split(images, Path(scratch))
