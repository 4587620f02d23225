"""Matches the rows of a table to images. A row names an image, or a value of a field, such as a patient's folder."""

import os
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Literal, Self

from quorate.data.findings import Finding
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import parse_cell
from quorate.data.reading.formats import NamedTable
from quorate.data.reading.image_index import ImageIndex, ambiguous_name, shared_folders
from quorate.data.reading.name_words import stem, words
from quorate.data.reading.other_sources import refuse_url
from quorate.data.reading.path_fields import PATH_FIELD
from quorate.data.reading.path_patterns import Fields
from quorate.data.reading.row_images import ByPath, Matching, by_hash, has_folders, without_namesakes
from quorate.data.reading.sheet_findings import sheet_findings
from quorate.data.reading.stored_hashes import HASH_COLUMN, SIZE_COLUMN
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.table_scope import ImagesByKey, lies_in_and_outside, of_own_folder, of_own_part
from quorate.data.reading.tables import (
    Join,
    RowErrors,
    TableFile,
    TableRow,
    check_column,
    check_last_name,
    open_by_key,
    plain,
    raise_row_errors,
)
from quorate.data.reading.unsure import FOREIGN_PATHS, Unsure
from quorate.schemas.collected_errors import is_skipping, raise_or_skip
from quorate.schemas.errors import DataError

Kind = Literal["side", "list", "main"]
"""What a table is for.

A side table may be about other images too, so its doubtful rows only give warnings. A split list and the main table
are about these images, so an ambiguous row is an error. Each row of the main table also adds an image.
"""

Keyed = Sequence[tuple[TableFile, Mapping[str, list[TableRow]]]]
"""Some tables, each with its rows by their keys."""

DOUBTS = {
    "ambiguous rows": "may mean several images and are not used",
    "rows for other folders": "fit only other folders and are not used",
    "rows for one folder": "fit several folders, but count only for the one that its path names",
    "rows for two folders": "fit images in its own folder and in another, and count for both",
    "rows by name alone": "name other folders than their images have, and are matched by the file name alone",
    "rows without their content": "are not used, because no image has the hash in their column sha256",
    "other extensions": "have another extension than their images, and need `any_extension: true`",
}


class JoinedTable:
    """The rows of each image, from one table or from all that match a pattern.

    index: the images; without any, the keys of a main table are paths. values: those of the field `join.matches`.
    matching: whether a key must be a path. all_rows: in the order of the files.
    errors: the rows that are broken. doubts: the keys for each kind in DOUBTS.
    unsettled: warnings that the user should answer.
    """

    def __init__(
        self,
        join: Join,
        index: ImageIndex,
        kind: Kind = "side",
        values: Sequence[str] = (),
        matching: Matching = "name",
    ) -> None:
        self.join, self._index, self._kind = join, index, kind
        self._matching = matching
        self._unmatched: list[TableRow] = []
        self.files: list[TableFile] = []
        self.rows: dict[str, list[TableRow]] = {}
        self.all_rows: list[TableRow] = []
        self.errors: RowErrors = []
        self.doubts = defaultdict[str, list[str]](list)
        self.unsettled: list[Finding] = []
        self._pattern = ""
        self._key_names = list(map(plain, join.key))
        self._images_by_value = lists_by_key(zip(map(key_of, values), index.images, strict=False))

    def read(self, pattern: str) -> Self:
        """Open and add the tables with this path from the root. Raises DataError."""
        self._pattern = pattern
        files = self.join.files(self._index.root, pattern)
        opened = partial(open_by_key, join=self.join, is_known=self._is_known, is_lenient=self._matching == "lenient")
        self.add([opened(file, fields) for file, fields in files.items()])
        raise_row_errors(self.errors)
        return self

    def add(self, files: Sequence[TableFile]) -> Self:
        """Match the rows of some tables. Raises DataError, and Unsure if only a search by name finds some images."""
        self.files += files
        keyed = [(file, self._rows_by_key(file)) for file in files]
        searched = [(file, rows) for file, rows in keyed if self._searches(file)]
        has_exact = any(self._candidates(key, file.fields) for file, rows in searched for key in rows)
        has_exact = has_exact and not is_skipping()  # one converted file would lose all the others
        any_extension = self.join.any_extension or not (has_exact or self._kind == "side")
        for file, rows in keyed:
            found = self._by_name(file, rows, any_extension) if self._searches(file) else self._by_path(file, rows)
            for key, paths in found:
                for path in paths:  # the images of one key share their list
                    self.rows[path] = [*self.rows[path], *rows[key]] if path in self.rows else rows[key]
        if self._kind == "side" and not self.join.matches:
            self.rows |= {path: self._closest(rows, path) for path, rows in self.rows.items() if len(rows) > 1}
        if self._matching == "ask" and self._unmatched and self._index.images:
            self._ask_for_names()
        if self._matching == "bare" and self._index.images and not self.join.matches:
            self._require_bare_names(keyed)
        if self._matching == "warn" and not self.join.matches:
            self._warn_of_paths(keyed)
        return self

    def drop(self, rows: Iterable[TableRow]) -> list[str]:
        """Leave out some rows, and return the images that have no other."""
        unwanted = {(row.table, row.number) for row in rows}
        kept = {
            path: [row for row in own if (row.table, row.number) not in unwanted] for path, own in self.rows.items()
        }
        self.rows = {path: own for path, own in kept.items() if own}
        return [path for path, own in kept.items() if not own]

    def _searches(self, file: TableFile) -> bool:
        """Whether the keys of a table are looked up, and are not paths."""
        has_unique_names = isinstance(file.text, NamedTable) and file.text.export.has_unique_names
        is_allowed = has_unique_names if self._matching == "ask" else self._matching != "path"
        return bool(self.join.matches) or (is_allowed and bool(self._index.images))

    def _ask_for_names(self) -> None:
        """Raise Unsure if a row whose path leads nowhere has the name of an image."""
        search = JoinedTable(self.join.model_copy(update={"any_extension": True}), self._index).add(self.files)
        has_paths = any(path in self._index.images for path in self.rows)
        if unsure := search._about_names(self._unmatched, has_paths=has_paths):
            raise_or_skip(unsure)

    def _require_bare_names(self, keyed: Keyed) -> None:
        """Raise Unsure if a row has got an image by a search for more than a bare name."""
        searched = list[TableRow]()
        used = {id(row) for path, rows in self.rows.items() if path in self._index.images for row in rows}
        for file, rows in keyed:
            others = [key for key in rows if not self._is_bare_name(key, file)]
            found = ByPath(others, file.text.file.parent, self._index, any_extension=self.join.any_extension).found
            searched += [row for key in others if not found[key] for row in rows[key] if id(row) in used]
        if is_skipping():
            self._count_as_damaged(searched)
        elif searched and (unsure := self._about_names(searched, has_paths=False)):
            unsure.hint = "if the table means these images, delete `only_bare_names` in data.params; or else correct it"
            raise unsure

    def _is_bare_name(self, key: str, file: TableFile) -> bool:
        """Whether a key has no folder but the prefix of its format, and the extension of its image or none."""
        name = file.text.export.without_prefix(key) if isinstance(file.text, NamedTable) else key
        return not has_folders(name) and bool(self._index.with_copies(name, {}))

    def _count_as_damaged(self, rows: Iterable[TableRow]) -> None:
        self.errors += [(row, DataError(f"no image has the path {self._written_key(row)!r}")) for row in rows]

    def _warn_of_paths(self, keyed: Keyed) -> None:
        """Add a warning if a row has got an image by its name, although its path leads into other folders."""
        foreign = list[TableRow]()
        has_paths = False
        for file, rows in keyed:
            found = ByPath(rows, file.text.file.parent, self._index, any_extension=True).found
            missing = (key for key in rows if not found[key] and self._has_other_folders(key))
            foreign += [row for key in missing for row in rows[key]]
            has_paths |= any(found.values())
        if is_skipping():  # a warning would stop the run
            self._count_as_damaged(foreign if self._kind == "side" else ())  # a list gives no label and no patient
            return
        may_be_missing = has_paths and self._kind == "side"  # a split list has no entry that could say so
        if foreign and (unsure := self._about_names(foreign, has_paths=may_be_missing)):
            entry = f"the entry {self._pattern} in `tables`" if self._kind == "side" else "data.params"
            cure = "add `match: path` there" if may_be_missing else "correct its paths"
            fix = f"if it means these images, add `match: name` to {entry}; otherwise {cure}"
            self.unsettled.append(replace(unsure.as_warning(FOREIGN_PATHS), fix=fix, paths=[self._pattern]))

    def _has_other_folders(self, key: str) -> bool:
        """Whether a key is more than the end of an image's path."""
        folders = key.replace("\\", "/").removeprefix("./").split("/")[:-1]
        return bool(folders) and all(shared_folders(folders, path) < len(folders) for path in self._index.named(key))

    def _about_names(self, without_path: Sequence[TableRow], *, has_paths: bool) -> Unsure | None:
        """Return the doubt about those of these rows that have found an image. has_paths: other rows need no search."""
        namesakes = self._image_of_each_row()
        if not (rows := [row for row in without_path if (row.table, row.number) in namesakes]):
            return None
        row = rows[0]
        found = f"{namesakes[row.table, row.number]} has that name"
        others = f"; {len(rows):,} rows are like this" if rows[1:] else ""
        lost = next((own for own in without_path if (own.table, own.number) not in namesakes), None)
        if lost and not has_folders(self._written_key(row)):  # such as a row of totals
            others += f"; no image has the name {self._written_key(lost)!r}"
        message = f"{row.at}no image has the path {self._written_key(row)!r}, but {found}{others}"
        if not has_paths:
            return Unsure(message, [({"match": "name"}, "take such images; if it means others, correct the table")])
        return Unsure(message, [({"match": "name"}, "take such images"), ({"match": "path"}, "count these as missing")])

    def _written_key(self, row: TableRow) -> str:
        return "/".join(filter(None, map(row.cell, self._key_names)))

    def _image_of_each_row(self) -> dict[tuple[TableFile, int], str]:
        """By its table and its number. An ambiguous row gets the first of its images."""
        ambiguous = {key: self._index.named(key) or [key] for key in self.doubts.get("ambiguous rows", ())}
        keys = {(row.table, row.number): self._key_of_row(row) for row in self.all_rows if ambiguous}
        found = {(row.table, row.number): path for path, rows in self.rows.items() for row in rows}
        return found | {place: ambiguous[key][0] for place, key in keys.items() if key in ambiguous}

    @property
    def header(self) -> list[str]:
        """The titles of the columns, without those that a table has twice."""
        titles: dict[str, str] = {}
        for file in self.files:
            counts = Counter(map(plain, file.header))
            for title in file.header:
                titles.setdefault(plain(title), title if counts[plain(title)] == 1 else "")
        return list(filter(None, titles.values()))

    def findings(self, titles: Sequence[str] = (), filled: Sequence[str] = ()) -> Iterator[Finding]:
        """Warnings on the rows that may not have found the right images, and those of `sheet_findings`."""
        yield from sheet_findings(self.all_rows, [*self.join.key, *titles], filled)
        yield from self.unsettled
        name = self._pattern or self.files[0].text.file.name
        for kind, keys in self.doubts.items():
            yield Finding(kind, f"{name}: {len(keys):,} of its rows {DOUBTS[kind]}, such as {keys[0]}")

    def _rows_by_key(self, file: TableFile) -> dict[str, list[TableRow]]:
        rows = list(file.rows())
        self.all_rows += rows
        for title in self.join.key if file.header else ():
            if plain(title) not in file.columns or self._kind == "main":
                check_column([file], title)
        if self._kind == "side" and rows and not file.text.ended:
            names = [row.cells[-1] for row in rows]
            if plain(file.header[-1]) not in self._key_names and names[-1][-1:].isalpha():
                try:
                    check_last_name(rows[-1], names, fewest=2)
                except DataError as e:
                    raise_or_skip(e)
                    self.errors.append((rows[-1], e))
        found = defaultdict[str, list[TableRow]](list)
        followed = self._followed(file, rows)
        for place, row in enumerate(rows):
            key = self._key_of_row(row) if self.join.key else self._number_of_row(row, place)
            try:
                self._check(row, key)
            except DataError as e:
                self.errors.append((row, e))
                if self._kind == "main" or not is_skipping():  # otherwise its images must learn of the error
                    continue
            if present := followed.get(row.number, key):
                found[present].append(row)
            elif key:
                self.doubts["rows without their content"].append(key)
        return found

    def _followed(self, file: TableFile, rows: Sequence[TableRow]) -> dict[int, str]:
        """The present path of each row that has a stored hash, or an empty text."""
        if HASH_COLUMN not in file.columns or self.join.matches or self._matching == "lenient":
            return {}
        cells = {row.number: (self._key_of_row(row), row.cell(HASH_COLUMN), row.cell(SIZE_COLUMN)) for row in rows}
        return by_hash(cells, file.text.file.parent, self._index)

    def _number_of_row(self, row: TableRow, place: int) -> str:
        expected = place + 1 + (row.table.text.top if self.join.header else 0)
        if row.number != expected:
            hint = "its rows count by their order, so delete that one or fill it in"
            raise DataError(f"{row.table.text.file}: row {expected} is empty", hint=hint)
        return str(place + (self.join.rows_from or 0))

    def _key_of_row(self, row: TableRow) -> str:
        return self._key([row.cell(name) for name in self._key_names])

    def _key(self, cells: Sequence[str]) -> str:
        if self.join.matches or len(cells) == 1:
            return " ".join(cells).removeprefix(self.join.prefix)
        if self._matching in ("ask", "path"):
            return "/".join(filter(None, cells))
        return self._index.completed(cells[-1], cells[:-1])

    def _check(self, row: TableRow, key: str) -> None:
        """Raise DataError for a broken row. A note of several lines is allowed if at most one names an image."""
        if any(row.cells[len(row.table.header) :]):
            raise row.wrong_width()
        if self._kind == "main":
            parse_cell("path", key, "")
        table = row.table.text
        text = table.separator.join(row.cells)
        if self.join.key and not self.join.matches and ("\n" in text or "\r" in text):
            lines = (row._replace(cells=line.split(table.separator)) for line in text.splitlines())
            names = filter(None, (self._key_of_row(line).strip() for line in lines))
            if sum(os.path.isfile(TablePaths(table.file.parent).find(name)) for name in names) > 1:
                hint = "a quotation mark within a cell is written twice"
                raise DataError("a quotation mark opens a cell here that also contains the rows below", hint=hint)

    def _is_known(self, cells: Sequence[str]) -> bool:
        key = self._key(cells)
        return bool(self._candidates(key, {}) or self._candidates(stem(key), {}))

    def _candidates(self, key: str, fields: Fields) -> Sequence[str]:
        if self.join.matches:
            return self._images_by_value.get(value, ()) if (value := key_of(key)) else ()
        if not (key and self._index.images):
            return ()
        return self._index.candidates(key, fields) if fields and self._kind == "main" else self._index.named(key)

    def _by_path(self, file: TableFile, rows: Mapping[str, list[TableRow]]) -> Iterator[tuple[str, Sequence[str]]]:
        """Each key of a table with the image at that path. For the main table, that may be no file of the index."""
        if not self._index.images:
            yield from self._single_images(file, rows, dict.fromkeys(rows, ()))
            return
        paths = ByPath(rows, file.text.file.parent, self._index, any_extension=self.join.any_extension)
        self._unmatched += [row for key, own in paths.found.items() if not own for row in rows[key]]
        for key, named in paths.found.items():
            if named[1:]:
                self.errors.append((rows[key][0], ambiguous_name(key, named)))
            else:
                yield key, named or ([paths.place(key)] if self._kind == "main" else [])

    def _by_name(
        self, file: TableFile, rows: Mapping[str, list[TableRow]], any_extension: bool
    ) -> Iterable[tuple[str, Sequence[str]]]:
        """Each key of a table with the images that a search finds. A path that leads to an image means only that."""
        found = {key: self._candidates(key, file.fields) for key in rows}
        converted = {} if self.join.matches else dict(self._converted(found, file))
        if any_extension:
            found |= converted
        elif converted:
            self.doubts["other extensions"] += converted
        if not (self.join.matches or self._matching == "lenient"):
            exact = ByPath([key for key in rows if has_folders(key)], file.text.file.parent, self._index).found
            found = without_namesakes(found | {key: paths for key, paths in exact.items() if len(paths) == 1})
        if self._kind != "side":
            return self._single_images(file, rows, found)
        if self.join.matches and not PATH_FIELD.fullmatch(self.join.matches):
            return self._likely_images(file, found, found, found)
        in_folder = of_own_folder(found, file.text.file, self._index.root, file.fields)
        in_part = of_own_part(in_folder, file.text.file, self._index.root, file.fields)
        if self._matching == "bare" and not self.join.matches:
            several = {key: in_part[key] for key in rows if in_part[key][1:]}
            self.errors += [(rows[key][0], ambiguous_name(key, paths)) for key, paths in several.items()]
        return self._likely_images(file, found, in_folder, in_part)

    def _converted(self, found: ImagesByKey, file: TableFile) -> Iterator[tuple[str, list[str]]]:
        """The keys that name no file, each with the images that only differ in the extension and have no row."""
        taken = set(chain(*found.values()))
        for key in (key for key in found if not found[key]):
            paths = [path for path in self._candidates(stem(key), file.fields) if path not in taken]
            if paths and not os.path.lexists(self._index.root / key):
                yield key, paths

    def _likely_images(
        self, file: TableFile, found: ImagesByKey, in_folder: ImagesByKey, in_part: ImagesByKey
    ) -> Iterator[tuple[str, Sequence[str]]]:
        """Choose among the images that were found, by the table's own folder and its part of the split."""
        for key, named in found.items():
            near = named if len(named) == 1 and has_folders(key) else in_folder[key]
            paths = in_part[key] if self.join.matches or len(near) > 1 else near
            if near and len(paths) != 1 and not self.join.matches:
                self.doubts["ambiguous rows"].append(key)
                continue
            if named and not paths:
                self.doubts["rows for other folders"].append(key)
            if 0 < len(in_folder[key]) < len(named) and not file.fields:
                self.doubts["rows for one folder"].append(key)
            if lies_in_and_outside(paths, file.text.file, self._index.root):
                self.doubts["rows for two folders"].append(key)
            yield key, paths

    def _single_images(
        self, file: TableFile, rows: Mapping[str, list[TableRow]], found: ImagesByKey
    ) -> Iterator[tuple[str, Sequence[str]]]:
        """Require one image for each key. For the main table, that may be a file outside the index."""
        paths = TablePaths(file.text.file.parent)
        for key, named in found.items():
            try:
                if len(named) > 1:
                    raise ambiguous_name(key, named)
                yield key, named if named or self._kind == "list" else [self._as_path(key, paths)]
            except DataError as e:
                self.errors.append((rows[key][0], e))

    def _as_path(self, key: str, paths: TablePaths) -> str:
        if "://" in key:
            refuse_url(key)
        return Path(key).as_posix() if self._index.images else str(paths.find(key))

    def _closest(self, rows: list[TableRow], path: str) -> list[TableRow]:
        """The rows that have most of an image's folders. The others are about missing files with the same name."""
        keys = list(map(self._key_of_row, rows))
        shared = [shared_folders(key.replace("\\", "/").split("/")[:-1], path) for key in keys]
        if not any(shared):
            return rows
        return [row for row, key, count in zip(rows, keys, shared, strict=True) if count or not has_folders(key)]


def key_of(text: str) -> str:
    """A key without case, separators, leading zeros, and the folders and the extension of a file."""
    if (name := stem(text)) != text:
        return words(name.replace("\\", "/").rpartition("/")[2])
    return ("-" if text.startswith("-") else "") + words(text.removesuffix(".0"))
