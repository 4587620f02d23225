"""What the option `--per` of `quorate predict` means."""

from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path

from quorate.data.reading.patients import PatientFinder
from quorate.infra.terminal.formatting import counted, path_text, print_note
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.validation_errors import shorten
from quorate.use.predicting.given_images import GivenImages
from quorate.use.predicting.group_names import GroupOf, Rule, TableGroups, by_folder, by_pattern

_TOP_FOLDERS = "use '{group}/**' for the folders in the given one"
_OTHER_SOURCES = "use --per folder, a pattern or --table"


def grouping(files: GivenImages, per: str, table: Path | None, path_column: str, encoding: str | None) -> GroupOf:
    """The group of each image. Warns if one may hold several patients. Raises ConfigError, and DataError."""
    group_of: GroupOf
    if table:
        groups = TableGroups(table, per, path_column, files.walk(), encoding)
        group_of, doubts = groups.name, _doubts_of_table(groups)
        hint = f"no row of {table} names one of the images in its column {groups.path_column!r}: see --path-column"
    elif "{group}" in per or "{group:" in per:
        group_of = by_pattern(per, files.given)
        doubts = _doubts_of_pattern(group_of, files)
        hint = "the pattern must match the path below the given folder, or the name of the file"
        if isinstance(group_of, Rule):
            doubts = chain(doubts, _doubts_of_rule(group_of, files))
            hint = "the pattern must match the end of a path, with the file's extension"
    elif per == "patient":
        patients = PatientFinder(files.walk())
        group_of, doubts = patients.name, _doubts_of_patients(patients, files)
        hint = f"only DICOM files have a patient id or a study; {_OTHER_SOURCES}"
    elif per == "folder":
        return by_folder
    else:
        raise ConfigError("--per takes patient, folder, a pattern with {group}, or a column of --table")
    if not any(map(group_of.matches if isinstance(group_of, Rule) else group_of, files.walk())):
        raise DataError(f"--per {per} finds no group for any image", hint=hint)
    for doubt in doubts:
        print_note(doubt)
    return group_of


def _doubts_of_pattern(group_of: GroupOf, files: GivenImages) -> Iterator[str]:
    if name := _only_group(files.walk(), group_of):
        yield (
            f"the pattern finds only the group {shorten(name)!r}: if these are several patients, write out what stands "
            f"before the id, as in 'patient_{{group}}_*', or {_TOP_FOLDERS}"
        )


def _doubts_of_rule(rule: Rule, files: GivenImages) -> Iterator[str]:
    if folders := rule.nested_folders(files.walk()):
        inner, outer = map(path_text, folders)
        yield f"{inner} lies in {outer}, and both name a group, so a group may hold several patients: {_TOP_FOLDERS}"
    elif folders := rule.joined_folders(files.walk()):
        one, other = map(path_text, folders)
        yield f"{one} and {other} are one group by their names: if they are of different patients, {_TOP_FOLDERS}"
    if images := rule.unmatched_namesakes(files.walk()):
        one, other = map(path_text, images)
        yield (
            f"{one} and {other} do not match the pattern, and are one group by their names: "
            "begin the pattern with '**/' to keep such images apart"
        )


def _doubts_of_patients(patients: PatientFinder, files: GivenImages) -> Iterator[str]:
    cure, studies = f"if an anonymiser wrote it, {_OTHER_SOURCES}", patients.studies_of
    busiest = max(studies, key=lambda patient: len(studies[patient]), default="")
    if patients.lone_studies:
        count = len(patients.lone_studies)
        yield f"each DICOM study without a usable patient id is a group ({count:,}); to name patients, {_OTHER_SOURCES}"
    if busiest and len(studies[busiest]) > 1:
        yield f"the patient id {shorten(busiest)!r} joins {len(studies[busiest]):,} studies: {cure}"
    elif name := _only_group(files.walk(), patients.name):
        yield f"the DICOM files have only the id {shorten(name)!r}: {cure}"
    if len(studies) > 1 and len(set[str]().union(*studies.values())) == 1:
        yield f"one study has {len(studies):,} patient ids, and each is a group: if it is one patient, use --per folder"


def _doubts_of_table(groups: TableGroups) -> Iterator[str]:
    yield from map(str, groups.table.findings())
    if groups.table.is_loose:
        yield "no row names an image exactly, so separators, leading zeros and extensions are ignored in file names"
    if pairs := groups.joined_ids():
        one, other = map(shorten, pairs[0])
        yield (
            f"{one!r} and {other!r} are one group ({counted(len(pairs), 'such pair')}): "
            "if they are two patients, give them ids that differ in more than separators and leading zeros"
        )


def _only_group(images: Iterable[Path], group_of: GroupOf) -> str:
    """The group of several images if no image has another; else empty."""
    names = filter(None, map(group_of, images))
    first, second = next(names, ""), next(names, None)
    return first if first == second and all(name == first for name in names) else ""
