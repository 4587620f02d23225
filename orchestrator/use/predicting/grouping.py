"""What the option `--per` of `quorate predict` means."""

from collections.abc import Iterable
from pathlib import Path

from quorate.orchestrator.formatting import print_error
from quorate.orchestrator.use.predicting import group_names
from quorate.orchestrator.use.predicting.given_images import GivenImages
from quorate.orchestrator.use.predicting.group_names import GroupOf
from quorate.schemas.errors import ConfigError, DataError


def grouping(files: GivenImages, per: str, table: Path | None, path_column: str, encoding: str | None) -> GroupOf:
    """The group of each image. Raises ConfigError, and DataError if no image has one."""
    if table:
        group_of = group_names.by_column(table, per, path_column, files.walk(), encoding)
        hint = f"no row of {table} names one of the images in its column {path_column!r}: see --path-column"
        return _checked(group_of, files, per, hint)
    if "{group}" in per:
        return _by_pattern(files, per)
    if per == "patient":
        return _by_patient(files)
    if per == "folder":
        return group_names.by_folder
    raise ConfigError("--per takes patient, folder, a pattern with {group}, or a column of --table")


def _by_pattern(files: GivenImages, pattern: str) -> GroupOf:
    group_of = group_names.by_pattern(pattern, files.given)
    if group_names.is_layout(pattern):
        hint = "the pattern must match the path below the given folder, or the name of the file"
        return _checked(group_of, files, pattern, hint)
    if not group_names.matches_any(pattern, files.walk()):
        raise _without_groups(pattern, hint="the pattern must match the end of a path, with the file's extension")
    return group_of


def _by_patient(files: GivenImages) -> GroupOf:
    hint = "only DICOM files have a patient id; use --per folder, a pattern or --table"
    group_of = _checked(group_names.by_patient(files.walk()), files, "patient", hint)
    if _share_one_group(files.walk(), group_of):
        print_error("all DICOM files have one patient id: if an anonymiser wrote it, use --per folder or a pattern")
    return group_of


def _checked(group_of: GroupOf, files: GivenImages, per: str, hint: str) -> GroupOf:
    if not any(map(group_of, files.walk())):
        raise _without_groups(per, hint)
    return group_of


def _without_groups(per: str, hint: str) -> DataError:
    return DataError(f"--per {per} finds no group for any image", hint=hint)


def _share_one_group(images: Iterable[Path], group_of: GroupOf) -> bool:
    """Whether several images have a group, and all the same one."""
    names = filter(None, map(group_of, images))
    first, second = next(names, ""), next(names, None)
    return first == second and all(name == first for name in names)
