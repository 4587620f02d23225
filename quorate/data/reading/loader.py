"""Builds the `Images` of a recipe: renames classes, checks the files, and completes the groups and the split."""

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.findings import Finding, examples, left_out, note
from quorate.data.images import (
    Images,
    ListedImage,
    OnUnreadable,
    build_images,
    check_files,
    listing_order,
    without_garbage_collection,
)
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import CHOICES, id_key
from quorate.data.reading.class_folders import refuse_split_as_classes, refuse_unexpected
from quorate.data.reading.dicom_files import without_extras
from quorate.data.reading.fields import MAIN, columns_in, field_text
from quorate.data.reading.group_ids import check_ids
from quorate.data.reading.group_rules import with_groups
from quorate.data.reading.image_texts import build_with_texts
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.label_log import check_logs
from quorate.data.reading.layouts import with_split
from quorate.data.reading.neighbours import NeighbourRule
from quorate.data.reading.patients import with_patients
from quorate.data.reading.recipe import OBJECTIVES, Recipe
from quorate.data.reading.rows import ImageRows
from quorate.data.reading.selection_column import can_test_note, new_label_notes
from quorate.data.reading.stored_hashes import BOOKKEEPING
from quorate.data.reading.tables import TableFile, is_group_name, plain
from quorate.data.selection import SELECTION_COLUMN
from quorate.data.train_test_split import PARTS, complete_split
from quorate.infra.formats.json_tables import ALL_CHOICES
from quorate.schemas.advice import Flag, Wording
from quorate.schemas.collected_errors import is_skipping, skippable
from quorate.schemas.names import reading


@without_garbage_collection()
def load_images(recipe: Recipe) -> Images:
    """The images of a recipe, sorted by domain, class and path (ImageFolder's order). Raises DataError."""
    rows = ImageRows(recipe)
    recipe = rows.recipe
    if not recipe.lenient:
        check_logs(rows)
    listed = _listed(rows)
    images = replace(_checked(listed, rows), ignored=rows.found.ignored, splits=rows.found.splits)
    ids = images.groups
    folder = rows.main.files[0].text.file.parent if rows.main and not recipe.root else rows.fields.index.root
    images = _with_group_spellings(with_patients(with_groups(images, recipe.groups, folder)), rows)
    if ids and len(recipe.roles.get("group", ())) < 2:
        images = images.with_findings(*check_ids(ids, images.groups, _fix_for_ids(recipe)))
    images = _with_selection(_without_lost_groups(images, recipe), rows)
    if rows.main:
        images = images.with_findings(*_unused_parts(rows, rows.main))
    return _with_whole_split(images.with_findings(*_ungrouped(images, recipe, rows.main)), rows)


def read_folder(root: Path, on_unreadable: OnUnreadable = "fail") -> Images:
    """The images of `<root>/<domain>/<class>/<file>`. Raises DataError."""
    return load_images(Recipe(root=root, on_unreadable=on_unreadable))


def _listed(rows: ImageRows) -> list[ListedImage]:
    """An entry for each label of each image that is used."""
    labels = {label for row in rows.used.values() for label in row.labels}
    names = {} if rows.label_columns else rows.recipe.new_names(labels)
    listed = []
    for row in rows.used.values():
        path = rows.fields.index.root / row.path
        at = rows.main.rows[row.path][0].at if rows.main else ""
        for label in row.labels or [""]:
            name = names.get(label, label)
            listed.append(ListedImage(row.domain, name, path, row.owner or None, row.split, at, group=row.group))
    return listed


def _checked(listed: list[ListedImage], rows: ImageRows) -> Images:
    """The images whose files can be read. Raises DataError."""
    recipe = rows.recipe
    source = recipe.file or rows.fields.index.root
    if not recipe.file:
        listed.sort(key=listing_order if os.name == "posix" else lambda image: image[:3])  # Windows ignores case
        refuse_split_as_classes(listed)
    if recipe.expect:
        with skippable():
            refuse_unexpected(source, listed, recipe.expect)
    listed, extras = without_extras(listed)
    if recipe.target == "class":
        readable, skipped = check_files(listed, source, recipe.on_unreadable)
        if recipe.file:
            readable, skipped = sorted(readable, key=listing_order), sorted(skipped)
        images = build_images(readable, skipped)
    else:
        images = build_with_texts(listed, OBJECTIVES[recipe.target], source, recipe.on_unreadable)
    return _with_unknown_labels(images, rows).with_findings(*rows.findings, *extras, *_lists_as_classes(images, rows))


def _with_unknown_labels(images: Images, rows: ImageRows) -> Images:
    if not rows.label_columns:
        return images
    by_path = {rows.fields.index.root / row.path: row.unknown for row in rows.used.values() if row.unknown}
    unknown = tuple(by_path.get(path, ()) for path in images.paths) if by_path else ()
    return replace(images, unknown=unknown if any(unknown) else (), recorded=rows.label_columns.recorded)


def _without_lost_groups(images: Images, recipe: Recipe) -> Images:
    """Where errors are skipped, an image that a table in `groups` lacks may have had a row that is damaged."""
    if not is_skipping() or all(isinstance(rule, str | NeighbourRule) for rule in recipe.groups):
        return images
    lost = [str(path) for path, group in zip(images.paths, images.groups, strict=True) if not group]
    return images.keeping(np.flatnonzero(images.groups)).with_findings(*left_out(lost, "a damaged or missing row"))


def _with_selection(images: Images, rows: ImageRows) -> Images:
    if not rows.selection:
        return images
    by_path = {rows.fields.index.root / row.path: row.selection for row in rows.used.values()}
    images = replace(images, selection=tuple(by_path[path] for path in images.paths))
    return images.with_findings(can_test_note(images), *new_label_notes(images))


def _with_whole_split(images: Images, rows: ImageRows) -> Images:
    recipe, names = rows.recipe, rows.split_names
    if not names or (recipe.old and recipe.old.keeps_split):
        return images
    if recipe.has_usual_folders and not recipe.split_lists:
        return complete_split(images, names)
    present = set(images.parts if recipe.file else PARTS)
    return with_split(images, {name: part for name, part in names.items() if part in present})


def _with_group_spellings(images: Images, rows: ImageRows) -> Images:
    """The images with the names that both `columns` and `roles` give their groups, so that runs can mix the two."""
    if rows.recipe.old_groups and "group" not in rows.recipe.roles:
        return replace(images, group_spellings={group: [id_key(group)] for group in set(images.groups)})
    if not (images.groups and (columns := columns_in(*rows.recipe.roles.get("group", ())))):
        return images
    cells = set(map(reading, {cell for column in columns for own in rows.fields.all_of(column) for cell in own}))
    cells |= {cell.removesuffix(".0") for cell in cells}
    spellings = lists_by_key((id_key(cell), cell) for cell in sorted(cells))
    return replace(images, group_spellings=dict(spellings))


def _fix_for_ids(recipe: Recipe) -> str:
    if recipe.old and recipe.old.group:
        return f"for new runs, move `group: {field_text(recipe.old.group, recipe.tables)}` from `columns` to `roles`"
    return "write each id in one way, and none for an unknown patient"


def _lists_as_classes(images: Images, rows: ImageRows) -> Iterator[Finding]:
    """Warnings if Label Studio's several choices are not read as several labels."""
    for column in columns_in(*rows.recipe.roles.get("class", ())):
        if (title := column.title.removesuffix(".choices") + ALL_CHOICES) in rows.fields.table(column.table).header:
            text = f"some images have several choices, which {column} does not give as labels"
            option = "add " + Flag("role", {"class": title})
            yield Finding("lists as classes", text, f"give the column {title} the role `labels`", option)
    if lists := list(filter(CHOICES.fullmatch, images.classes)):
        text = f"lists of several choices are read as one class each: {examples(lists)}"
        option = Wording("add " + Flag("column", {"labels": "NAME"}), datasets="pass a list of labels")
        yield Finding("lists as classes", text, "give that column the role `labels`", option)


def unused_columns(file: TableFile, recipe: Recipe) -> list[str]:
    """The titles of the main table's columns that have no role."""
    used = [column.title for column in recipe.columns if column.table == MAIN]
    return file.unused_columns([*recipe.tables[MAIN].key, *used, *BOOKKEEPING])


def _unused_parts(rows: ImageRows, main: JoinedTable) -> Iterator[Finding]:
    """Notes on the columns and rows of the main table that add nothing."""
    for file in main.files:
        is_read = rows.selection and file in rows.selection.files
        if titles := [
            own for own in unused_columns(file, rows.recipe) if not is_read or plain(own) != SELECTION_COLUMN
        ]:
            yield note("ignored columns", f"ignored columns of {file.text.file}: {', '.join(titles)}")
        lacking = [title for title in rows.recipe.flags if plain(title) not in file.columns]
        if lacking and rows.recipe.target == "class":
            yield note("lacking labels", f"{file.text.file} has no column, and so no image, for {', '.join(lacking)}")
    further = ((path, row) for path in rows.used for row in main.rows[path][1:])
    repeated = [path for path, row in further if row.table is main.rows[path][0].table]
    if repeated and rows.recipe.target == "class":
        yield note("repeated rows", f"left out (a repeated row): {examples(repeated)}")


def _ungrouped(images: Images, recipe: Recipe, main: JoinedTable | None) -> Iterator[Finding]:
    """A warning if the column of the groups has gaps, or seems to be overlooked."""
    if columns_in(*recipe.roles.get("group", ())) or recipe.old_groups:
        if alone := images.groups.count("") if images.groups else len(images):
            text = f"{alone:,} of the images have no group, so each is split on its own"
            yield Finding("no group", text, "give them ids; words such as NA, ND and unknown count as none")
    elif main and not images.groups:
        yield from _unused_groups(main.files[0], recipe)


def _unused_groups(file: TableFile, recipe: Recipe) -> Iterator[Finding]:
    for title in filter(is_group_name, unused_columns(file, recipe)):
        name = plain(title)
        ids = list(filter(None, (id_key(row.cell(name)) for row in file.rows())))
        if len(set(ids)) < len(ids):
            text = f"the column {title!r} seems to name a patient, part or video"
            fix = f"keep them together with `roles: {{group: {title}}}`"
            option = "keep them together with " + Flag("role", {"group": title})
            text += ", whose images may now be both trained and tested on"
            yield Finding("unused groups", text, fix, option, role="group")
            return
