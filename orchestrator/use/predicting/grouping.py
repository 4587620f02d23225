"""What the option `--per` of `quorate predict` means."""

from collections.abc import Iterable
from pathlib import Path

import click

from quorate.orchestrator.formatting import print_error
from quorate.orchestrator.use.predicting import group_names
from quorate.orchestrator.use.predicting.given_images import GivenImages
from quorate.orchestrator.use.predicting.group_names import GroupOf
from quorate.schemas.errors import DataError


def grouping(files: GivenImages, per: str, table: Path | None, path_column: str) -> GroupOf:
    """What --per means. Raises DataError if it gives no image a group."""
    if table:
        group_of = group_names.by_column(table, per, path_column, files.walk())
        hint = f"no row of {table} names one of the images in its column {path_column!r}: see --path-column"
    elif "{group}" in per:
        group_of = group_names.by_pattern(per, files.given)
        hint = "the pattern must match the path below the given folder, or the name of the file"
    elif per in ("patient", "folder"):
        group_of = group_names.by_patient(files.walk()) if per == "patient" else group_names.by_folder
        hint = "only DICOM files have a patient id; use --per folder, a pattern or --table"
    else:
        raise click.UsageError("--per takes patient, folder, a pattern with {group}, or a column of --table")
    if not any(map(group_of, files.walk())):
        raise DataError(f"--per {per} finds no group for any image", hint=hint)
    if per == "patient" and not table and _share_one_group(files.walk(), group_of):
        print_error("all DICOM files have one patient id: if an anonymiser wrote it, use --per folder or a pattern")
    return group_of


def _share_one_group(images: Iterable[Path], group_of: GroupOf) -> bool:
    """Whether several images have a group, and all the same one."""
    names = filter(None, map(group_of, images))
    first, second = next(names, ""), next(names, None)
    return first == second and all(name == first for name in names)
