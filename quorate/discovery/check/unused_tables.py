"""Names the tables that a recipe does not read."""

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.fields import MAIN
from quorate.data.reading.file_tree import FileTree, folder_entries
from quorate.data.reading.label_log import check_unused
from quorate.data.reading.layouts import matching_files
from quorate.data.reading.name_words import words
from quorate.data.reading.old_keys import TableRule
from quorate.data.reading.part_names import part_named
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import table_files
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.sheets import shape
from quorate.discovery.propose.split_lists import unused_lists
from quorate.discovery.propose.tables import TABLE_NAME, without_side_files
from quorate.discovery.propose.titles import label_rank
from quorate.infra.disk.file_status import is_file
from quorate.infra.disk.files import open_regular
from quorate.infra.formats.tables import WrongEncoding
from quorate.infra.terminal.formatting import listed, path_text
from quorate.schemas.errors import DataError

SYSTEM_PREFIXES = (".", "~$")
"""How the names of the files begin that macOS, Excel and `quorate label` put beside a table."""

FEW_ALIKE, MOST_NAMED = 3, 30
"""Of more tables whose names differ only in numbers, one is named. A line has at most so many names."""

SEARCHED_BYTES = 2**16
"""How much of a table that cannot be read is searched for the names of images."""


def table_findings(recipe: Recipe, files: Files) -> Iterator[Finding]:
    """Name the tables and lists in and beside a folder that give no role."""
    if files.is_huggingface:
        return
    used = _used_tables(recipe)
    joined = (field.table for field in files.columns if field.column and is_file(field.table))
    long = (sheet.file for family in files.families for sheet in family.sheets if len(sheet.rows) > 5)
    yield from _unused({*_tables_in(files.tree), *files.side_tables, *joined, *long}, used)
    yield from unused_lists(files.tree, used)


def check_unused_logs(recipe: Recipe, files: Files) -> None:
    """Raise DataError if a table of `quorate label` is not read because it was cut off."""
    if files.is_huggingface or files.is_table or files.choices.names_classes:
        return
    used = set(map(os.path.realpath, _used_tables(recipe)))
    for file in dict.fromkeys([*_tables_in(files.tree), *files.side_tables]):
        if os.path.realpath(file) not in used:
            check_unused(file)


def broken_tables(files: Files, images: Images) -> Iterator[DataError]:
    """Yield the problem of each table that cannot be read, but names several of the images or of their folders.

    Any table may name classes, owners or parts of the split. Their folders only count beside a column of labels.
    """
    for file, problem in files.tables.broken.items():
        if isinstance(problem, WrongEncoding) and _is_read_without_labels(file, files):
            continue
        text = _beginning(file)
        folders = {name for path in files.tree.images for name in path.split("/")[:-1]}
        if not _has_label_column(text):
            folders = _without_roles(folders, images)
        cells = {cell.strip() for cell in re.split(r'[,;|"\t\r\n]', text)} - {""}
        if sum(bool(Path(cell).name in folders or files.tables.all_images.named(cell)) for cell in cells) > 1:
            yield problem


def _is_read_without_labels(file: Path, files: Files) -> bool:
    """Whether a table gives fields in spite of its encoding, and none has a title for labels."""
    titles = [own.title for own in files.columns if own.table == file]
    return bool(titles) and not any(map(label_rank, titles))


def _without_roles(folders: set[str], images: Images) -> set[str]:
    """Return the names that are no class, owner or part of the split, such as those of patients and studies."""
    taken = set(map(words, {*images.classes, *images.clients, *images.domains}))
    return {name for name in folders if not (words(name) in taken or part_named(name))}


def _has_label_column(text: str) -> bool:
    """Whether a column has a title for labels, and repeats a cell. A list of the classes names each once."""
    header, *rows = (re.split(r"[,;|\t]", line) for line in re.split(r"[\r\n]+", text.replace('"', "")))
    places = (place for place, title in enumerate(header) if label_rank(title))
    columns = ([row[place] for row in rows if place < len(row) and row[place]] for place in places)
    return any(len(set(cells)) < len(cells) for cells in columns)


def _beginning(file: Path) -> str:
    """Return the first text of a file, whatever the encoding is."""
    try:
        with open_regular(file) as opened:
            return opened.read(SEARCHED_BYTES).replace(b"\0", b"").decode(errors="replace")
    except OSError:
        return ""


def unused_tables_nearby(recipe: Recipe) -> Iterator[Finding]:
    """Name the unused tables of an experiment or a site. It looks only into the root and beside the used ones."""
    with suppress(DataError):  # an entry of `tables` that no role needs may match nothing
        used, found = _used_tables(recipe), list[Path]()
        for folder in filter(None, {recipe.root, *(table.parent for table in used)}):
            names = [entry.name for entry in folder_entries(folder)]
            images = [name for name in names if "." in name and not TABLE_NAME.fullmatch(name)]
            found += _tables_in(FileTree(folder, images, others=names))
        yield from _unused(found, used)


def _tables_in(tree: FileTree) -> list[Path]:
    named = [path for path in (*tree.others, *tree.excluded) if TABLE_NAME.fullmatch(path)]
    return [tree.root / path for path in without_side_files(named, tree) if not path.lower().endswith(".txt")]


def _used_tables(recipe: Recipe) -> set[Path]:
    main = list(table_files(recipe.file, recipe.tables[MAIN].skip_tables)) if recipe.file else []
    root = recipe.root or next(iter(main), Path()).parent
    patterns = [recipe.split_lists, *(rule.table for rule in recipe.groups if isinstance(rule, TableRule))]
    files = [matching_files(root / pattern, reads_json=True) for pattern in patterns if pattern]
    files += [join.files(root, name) for name, join in recipe.tables.items() if name != MAIN]
    return {Path(os.path.abspath(file)) for file in chain(main, *files)}


def _unused(found: Iterable[Path], used: set[Path]) -> Iterator[Finding]:
    read = set(map(os.path.realpath, used))
    tables = {os.path.abspath(file) for file in found if not file.name.startswith(SYSTEM_PREFIXES)}
    unread = sorted(file for file in tables if os.path.realpath(file) not in read)
    alike = lists_by_key((shape(name), name) for name in map(short_path, unread))
    names = [
        ", ".join(own) if len(own) <= FEW_ALIKE else f"{own[0]} and {len(own) - 1:,} like it" for own in alike.values()
    ]
    if names:
        text = f"tables that were not used: {listed(names, MOST_NAMED)}"
        yield Finding("unused tables", text, level="note", paths=unread)


def short_path(path: Path | str) -> str:
    """Return a path without the current folder, so that a line of a terminal holds it."""
    return path_text(Path(os.path.abspath(path))).removeprefix(f"{os.getcwd()}{os.sep}")
