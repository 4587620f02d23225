"""Images that a table lists: their files and classes, and perhaps their domains, clients, groups and a split.

Each error is a DataError that names the row as a spreadsheet numbers it. `infra.formats.tables` reads the table.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice
from pathlib import Path
from typing import Any, get_args

from pydantic import TypeAdapter, ValidationError

from quorate.schemas.base import Label, Shown
from quorate.schemas.collected_errors import ErrorCollector
from quorate.schemas.errors import DataError
from quorate.schemas.names import matching_name
from quorate.schemas.objective import Objective
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.data.images import (
    NO_DOMAIN,
    Images,
    ListedImage,
    OnUnreadable,
    Part,
    build_images,
    check_files,
    listing_order,
    without_garbage_collection,
)
from quorate.workers.data.reading.dicom_files import without_extras
from quorate.workers.data.reading.field_roles import FieldRoles
from quorate.workers.data.reading.file_tree import left_out, list_files
from quorate.workers.data.reading.group_rules import Rules, with_groups
from quorate.workers.data.reading.image_index import ImageIndex
from quorate.workers.data.reading.image_texts import (
    build_with_texts,
    parse_caption,
    parse_flag,
    parse_list,
    split_labels,
)
from quorate.workers.data.reading.layouts import Listing, match_layout, matching_files, split_names, with_split
from quorate.workers.data.reading.part_names import part_named
from quorate.workers.data.reading.path_patterns import Fields, with_fields
from quorate.workers.data.reading.patients import with_patients
from quorate.workers.data.reading.table_columns import (
    COLUMNS,
    MISSING,
    NO_LABEL,
    REQUIRED,
    TARGETS,
    Column,
    ImageTable,
    is_group_name,
    open_image_table,
    whole_numbers,
)
from quorate.workers.data.reading.table_paths import TableFiles, TablePaths
from quorate.workers.data.reading.unused_rows import UnusedRows

__all__ = ["COLUMNS", "REQUIRED", "TARGETS", "Column", "ImageTable", "TablePaths", "open_image_table", "read_table"]

MAYBE_MISSING = {"NA", "na", "N/A", "n/a", "NULL", "Null", "null", "None", "NAN", "\\N", "?", "-", "."}
"""What R, databases and people write for one. These may also be real names."""

CHECKED_FIRST = 1000
"""Rows whose files are checked before the other rows are parsed."""

_TYPES: dict[str, tuple[TypeAdapter[Any], str]] = {
    "path": (TypeAdapter(Shown), "a file"),
    "label": (TypeAdapter(Label), "the name of a class"),
    "domain": (TypeAdapter(Label), "the name of a domain"),
    "client": (TypeAdapter(Label), "the name of an owner"),
    "group": (TypeAdapter(Label), "the name of a group"),
    "split": (TypeAdapter(Part), f"one of {', '.join(get_args(Part))}"),
}


@without_garbage_collection()
def read_table(
    file: Path,
    on_unreadable: OnUnreadable = "fail",
    columns: Mapping[Column, str | None] | None = None,
    encoding: str | None = None,
    classes: Mapping[str, str] | None = None,
    *,
    separator: str | None = None,
    label_columns: Sequence[str] = (),
    one_hot: bool = False,
    header: bool = True,
    index: ImageIndex | None = None,
    groups: Rules = (),
    has_labels: bool = True,
    roles: FieldRoles | None = None,
    skip_tables: Sequence[str] = (),
    folder_columns: Sequence[str] = (),
) -> Images:
    """The images of a table, or of all that match a path with fields, sorted by domain, class and path.

    The data set `csv` explains the parameters. index: the images to find by name; without it, relative paths start at
    the table's folder. Raises DataError, also for a file with one label that is listed twice in different ways.
    """
    files = table_files(file, skip_tables)
    options = {"header": header, "has_labels": has_labels, "may_lack_flags": len(files) > 1}
    tables = [open_image_table(path, columns or {}, encoding, label_columns, **options) for path in files]
    _refuse_unlike(tables, label_columns)
    tables = [table.with_folders(folder_columns) for table in tables]
    unused, needs_label = UnusedRows(), not (roles and "class" in roles.roles)
    rows = _rows(_with_finders(tables, files, index), separator, unused, one_hot=one_hot, needs_label=needs_label)
    listed = _listed(rows, file, classes if classes and needs_label else {}, on_unreadable)
    _refuse_truncated(listed, tables[-1])
    listed = _within_layout(listed, index) if index and index.outside else listed
    named = set(map(str, (*unused.unlabelled, *(image.path for image in listed)))) if index else set()
    listing = _with_roles(Listing(unused.settled(listed), notes=tuple(unused.notes())), roles, index, classes or {})
    images = _built(listing, "single_label" if one_hot else tables[0].objective, file, on_unreadable)
    images = with_groups(images, groups, index.root if index else next(iter(files)).parent)
    images = _with_notes(with_patients(images), tables, index, named)
    has_split = listing.parts or "split" in tables[0].places
    return with_split(images, listing.parts) if has_split else _with_split_of_paths(images, files, index)


def table_files(pattern: Path, skipped: Sequence[str]) -> dict[Path, Fields]:
    """The tables that a pattern matches, but for those whose paths end in one of these ways. Raises DataError."""
    endings = tuple(f"/{name}" for name in skipped)
    if found := {file: own for file, own in matching_files(pattern).items() if not file.as_posix().endswith(endings)}:
        return found
    raise DataError(f"skip_tables leaves no table of {pattern}")


def _with_finders(
    tables: Sequence[ImageTable], files: Mapping[Path, Fields], index: ImageIndex | None
) -> list[tuple[ImageTable, TableFiles]]:
    return [(table, TableFiles(file, files[file], index)) for table, file in zip(tables, files, strict=True)]


def _with_roles(
    listing: Listing, roles: FieldRoles | None, index: ImageIndex | None, classes: Mapping[str, str]
) -> Listing:
    if not (roles and index):
        return listing
    listing = roles.applied_to(listing, index.root)
    return (
        replace(listing, images=_renamed([*listing.images], classes, index.root)) if "class" in roles.roles else listing
    )


def _within_layout(listed: list[ListedImage], index: ImageIndex) -> list[ListedImage]:
    """Without the images that lack an owner or a part of the split, because the layout does not match them."""
    outside = {index.root / path for path in index.outside}
    has_owners, has_parts = any(image.client for image in listed), any(image.part for image in listed)
    return [
        image
        for image in listed
        if image.path not in outside or ((image.client or not has_owners) and (image.part or not has_parts))
    ]


def _with_split_of_paths(images: Images, files: Mapping[Path, Fields], index: ImageIndex | None) -> Images:
    """The images with the split that the paths of the tables give, or else their own."""
    names = split_names(list(files.values())) or split_names(list(index.images.values()) if index else [])
    return with_split(images, {name: part for name, part in names.items() if part in images.parts})


@without_garbage_collection()
def index_images(root: Path, layout: Sequence[str] = (), exclude: Sequence[str] = ()) -> ImageIndex:
    """The images under a root that match a layout, or all. Raises DataError."""
    tree = list_files(root, exclude)
    matched = match_layout(tree, layout)
    return ImageIndex(root, matched, outside=[path for path in tree.images if path not in matched])


def _built(listing: Listing, objective: Objective, file: Path, on_unreadable: OnUnreadable) -> Images:
    listed, extras = without_extras(listing.images)
    if objective == "single_label":
        readable, skipped = check_files(listed, file, on_unreadable)
        images = build_images(sorted(readable, key=listing_order), sorted(skipped))
    else:
        images = build_with_texts(listed, objective, file, on_unreadable)
    return replace(images, notes=(*listing.notes, *extras))


def _refuse_unlike(tables: Sequence[ImageTable], flags: Sequence[str]) -> None:
    if missing := [name for name in flags if not any(name in table.flags for table in tables)]:
        raise DataError(
            f"{tables[0].text.file}: no column {missing[0]!r}", hint=suggestion(missing[0], tables[0].ignored)
        )
    for table in tables[1:]:
        if differing := sorted(table.places.keys() ^ tables[0].places.keys()):
            message = f"only one of {tables[0].text.file} and {table.text.file} has a column {differing[0]!r}"
            raise DataError(message, hint=f"add it, or set `columns: {{{differing[0]}: null}}`")


def _listed(
    rows: Iterator[ListedImage], file: Path, classes: Mapping[str, str], on_unreadable: OnUnreadable
) -> list[ListedImage]:
    """All rows, with the given names for labels. Raises DataError."""
    first = list(islice(rows, CHECKED_FIRST))
    if first and on_unreadable == "fail":
        _refuse_without_files(first)
        check_files(first, file, on_unreadable)  # report paths that are all wrong before a million rows are parsed
    listed = _renamed([*first, *rows], classes, file)
    if not listed:
        raise DataError(f"{file} lists no images", hint=f"add a row for each, below the header {','.join(REQUIRED)}")
    return listed


def _refuse_without_files(listed: Sequence[ListedImage]) -> None:
    """Refuse rows of which none names a file, because they are probably ids or paths from another machine."""
    if len(listed) > 1 and not any(os.path.lexists(image.path) for image in listed):
        message = f"{listed[0].at}there is no {listed[0].path}, and the next rows name no files either"
        raise DataError(message, hint="set data.params.root to the folder with the images: they are then found by name")


def _with_notes(images: Images, tables: Sequence[ImageTable], index: ImageIndex | None, named: set[str]) -> Images:
    """The images with sentences on the columns and files that are not used. named: the files of all rows."""
    notes = [f"ignored columns of {table.text.file}: {', '.join(table.ignored)}" for table in tables if table.ignored]
    flags = dict.fromkeys(name for table in tables for name in table.flags)
    for table in tables:
        if lacking := [name for name in flags if name not in table.flags]:
            notes.append(f"{table.text.file} has no column {', '.join(lacking)}, so none of its images has that label")
    if index:
        notes += left_out([path for path, file in index.files.items() if str(file) not in named], "not in the table")
        notes += left_out([path for path in index.outside if str(index.root / path) not in named], "outside the layout")
    warnings = [
        f"the column {name!r} seems to name a patient, part or video, whose images may now be both trained and tested "
        f"on (keep them together with `columns: {{group: {name}}}`)"
        for name in tables[0].ignored
        if is_group_name(name) and not images.groups and _repeats(name, tables[0])
    ]
    if "group" in tables[0].places and (alone := images.groups.count("") if images.groups else len(images)):
        warnings = [f"{alone:,} of the images have no group, so each is split on its own (fill in the column)"]
    return replace(images, notes=(*notes, *images.notes), warnings=(*images.warnings, *warnings[:1]))


def _repeats(column: str, table: ImageTable) -> bool:
    """Whether a column has the same value in two rows."""
    rows = (cells for _, cells in table.text.rows(table.text.top))
    place = next(rows).index(column) if table.has_header else int(column) - 1
    values = [cells[place] for cells in rows if place < len(cells) and cells[place]]
    return len(set(values)) < len(values)


def _rows(
    tables: Sequence[tuple[ImageTable, TableFiles]],
    separator: str | None,
    unused: UnusedRows,
    *,
    one_hot: bool,
    needs_label: bool,
) -> Iterator[ListedImage]:
    """The rows below the headers. Adds those that give no image to `unused`. Raises DataError for all wrong rows.

    With several labels or captions, the rows of a file are joined later, and a row gives an image for each text.
    """
    seen, problems = dict[str, ListedImage](), ErrorCollector()
    for table, files in tables:
        known: dict[Column, dict[str, Any]] = {column: {} for column in table.places}
        for number, cells in table.text.rows(table.text.top + table.has_header):
            at = f"{table.text.file}: row {number}: "
            try:
                image = _image(cells, table, known, files, at)
                _refuse_swallowed_rows(cells, table, files.paths, at)
                if needs_label and table.objective == "single_label" and not image.label:
                    unused.unlabelled.append(image.path)
                    continue
                texts = None if table.objective == "single_label" else _texts(cells, table, separator, at)
                if texts is not None and one_hot:
                    image, texts = image._replace(label=_only_label(texts, at)), None
                if texts is None and (earlier := seen.get(str(image.path))):
                    unused.add_second_row(earlier, image, parts_may_differ="split" not in table.places)
                    continue
            except DataError:
                with problems.collecting():
                    raise
                continue
            seen[str(image.path)] = image
            yield from [image] if texts is None else (image._replace(label=text) for text in texts or [""])
    unused.refuse_many_disputes(len(seen), problems)
    problems.raise_errors()
    if unused.unlabelled and not seen:
        raise DataError(f"{tables[0][0].text.file}: no row has a label", hint="fill them in, or name another column")


def _only_label(labels: Sequence[str], at: str) -> str:
    """The label of a row with one_hot. Raises DataError."""
    if len(labels) != 1:
        hint = "with one_hot, each row needs exactly one"
        raise DataError(f"{at}{len(labels)} of the label_columns have a 1", hint=hint)
    return labels[0]


def _texts(cells: Sequence[str], table: ImageTable, separator: str | None, at: str) -> list[str]:
    """The labels or captions in one row. Raises DataError."""
    if table.flags:
        return [name for name, i in table.flags.items() if parse_flag("".join(cells[i : i + 1]), name, at)]
    if table.objective == "multi_label":
        return [parse_cell("label", name, at) for name in split_labels(cells[table.places["labels"]], separator, at)]
    cell = cells[table.places["caption"]]
    captions = parse_list(cell)
    return [parse_cell("caption", text, at) for text in ([cell] if captions is None else captions or [""])]


def _image(
    cells: list[str], table: ImageTable, known: Mapping[Column, dict[str, Any]], files: TableFiles, at: str
) -> ListedImage:
    """The image in one row. known: checked cells of each column, because all but paths occur many times."""
    if len(cells) != table.width and (any(cells[table.width :]) or len(cells) <= max(table.places.values())):
        hint = f"a cell that contains {table.text.separator!r} needs quotation marks"
        raise DataError(f"{at}{len(cells)} cells for {table.width} columns", hint=hint)
    values: dict[str, Any] = {}
    is_labelled = "label" not in table.places or cells[table.places["label"]] not in NO_LABEL
    for column, i in table.places.items():
        text = cells[i]
        if column == "path":
            path, fields = files.find(parse_cell(column, text, at), at, table.folders_in(cells))
        elif is_labelled and column not in ("labels", "caption"):
            values[column] = known[column].get(text) or known[column].setdefault(text, parse_cell(column, text, at))
    domain, label, group = values.get("domain", NO_DOMAIN), values.get("label", ""), values.get("group", "")
    image = ListedImage(domain, label, path, values.get("client"), values.get("split"), at, group=group)
    return with_fields(image, fields) if fields else image


def _refuse_swallowed_rows(cells: Sequence[str], table: ImageTable, paths: TablePaths, at: str) -> None:
    """Refuse a cell that contains the rows below it, between one stray quotation mark and the next. Raises DataError.

    A note of several lines is allowed: at most one of its lines names an image.
    """
    text, place = table.text.separator.join(cells), table.places["path"]
    if "\n" not in text and "\r" not in text:
        return
    lines = [line.split(table.text.separator) for line in text.splitlines()]
    named = [path for line in lines if (path := "".join(line[place : place + 1]).strip())]
    if sum(os.path.isfile(paths.find(path)) for path in named) > 1:
        hint = "a quotation mark within a cell is written twice"
        raise DataError(f"{at}a quotation mark opens a cell here that also contains the rows below", hint=hint)


def _refuse_truncated(listed: Sequence[ListedImage], table: ImageTable) -> None:
    """Refuse a last row that seems to end within a name: it is the beginning of another, and occurs only here."""
    last = next((column for column, i in table.places.items() if i == table.width - 1), None)
    last = "label" if last == "labels" else last
    if table.text.ended or last not in ("label", "domain", "client"):
        return
    *others, name = (getattr(image, last) for image in listed)
    if name and name not in others and (longer := next((other for other in others if other.startswith(name)), None)):
        hint = f"if the file is complete, end the row with a line end; else the name may have been {shorten(longer)!r}"
        raise DataError(f"{listed[-1].at}the file ends in {shorten(name)!r}, which no other row has", hint=hint)


def parse_cell(column: str, text: str, at: str) -> Any:
    """The checked value of a cell in one of the COLUMNS. at: the beginning of an error message. Raises DataError."""
    if column == "group" and (not text or text in MISSING):
        return ""
    if not text:
        raise DataError(f"{at}no {column}", hint="fill it in, or leave the row out")
    if text in MISSING and column != "path":
        raise DataError(f"{at}no {column}: {text} stands for a missing value", hint="fill it in, or leave the row out")
    if column == "path" and len(text) <= 256 and text.isprintable():
        return text  # nearly all paths: the validation below takes most of the time for a long table
    if column == "caption":
        return parse_caption(text, at)
    kind, needed = _TYPES[column]
    try:
        return kind.validate_python(part_named(text) if column == "split" else text)
    except ValidationError:
        broken = "; a quotation mark that opens a cell here ends it in another row" if "\n" in text else ""
        raise DataError(f"{at}{column} {shorten(text)!r} is not {needed}{broken}") from None


def _renamed(listed: list[ListedImage], classes: Mapping[str, str], file: Path) -> list[ListedImage]:
    """The images with the given names for labels. Raises DataError for a name that is not a label."""
    labels = {image.label for image in listed}
    names, renamed = whole_numbers(labels), dict[str, str]()
    for key, name in classes.items():
        label = matching_name(key, labels) or matching_name(f"{key}.0", labels)
        if label is not None:
            renamed[names.get(label, label)] = name
        elif not matching_name(name, labels):  # else the labels have the right names already
            raise DataError(f"{file}: classes: {key!r} is not a label", hint=suggestion(key, sorted(labels)))
    names |= {label: renamed[whole] for label in labels if (whole := names.get(label, label)) in renamed}
    domains = whole_numbers({image.domain for image in listed})
    clients = whole_numbers({image.client for image in listed if image.client is not None})
    groups = whole_numbers({image.group for image in listed})
    if not (names or domains or clients or groups):
        return listed
    return [
        image._replace(
            label=names.get(image.label, image.label),
            domain=domains.get(image.domain, image.domain),
            client=clients.get(image.client, image.client) if image.client is not None else None,
            group=groups.get(image.group, image.group),
        )
        for image in listed
    ]
