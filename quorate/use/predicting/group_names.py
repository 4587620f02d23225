"""Finds the patient or group of an image to classify in its path or in a table, by the rules of training data."""

import os
import re
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from unicodedata import normalize

from quorate.data.reading.cells import id_key, parse_cell
from quorate.data.reading.group_rules import NamePattern
from quorate.data.reading.partial_join import PartialJoin
from quorate.data.reading.path_patterns import PathPattern, has_fields
from quorate.data.reading.tables import Join, TableRow, open_by_columns, plain
from quorate.discovery.propose.sheets import PATH_NAMES, read_sheet
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.names import reading
from quorate.schemas.validation_errors import shorten, suggestion

GroupOf = Callable[[Path], str]
"""The name of an image's group; empty if it has none."""

_PATH_TITLE = re.compile(rf"({PATH_NAMES[0].pattern})[ _-]?(path|file|name|id)?")
"""Titles that stand in for `path`. The cells cannot decide as in `init`, because few rows may be of these images."""


class Rule:
    """A rule of `groups`, except that an image has no group unless the names without `{group}` match too."""

    def __init__(self, text: str) -> None:
        self._as_written, self._composed = NamePattern(text), NamePattern(normalize("NFC", text))
        self._level = text.rpartition("{group")[2].count("/")
        self._spellings = dict[str, str]()

    def __call__(self, image: Path) -> str:
        """The name of the image's group; empty if it has none."""
        pattern, path = self._best_form(image)
        key = pattern.key(path) if pattern.fits(path) else ""
        return self._spellings.setdefault(key, pattern.spelling(path)) if key else ""

    def matches(self, image: Path) -> bool:
        """Whether all names match, so that none counts as a whole."""
        pattern, path = self._best_form(image)
        return pattern.fits(path) and pattern.matches(path)

    def nested_folders(self, images: Iterable[Path]) -> tuple[Path, Path] | None:
        """Two folders that name groups, of which the first lies in the second."""
        if not self._level:
            return None
        folders = {_absolute(image).parents[self._level - 1] for image in images if self(image)}
        return next(((inner, outer) for inner in sorted(folders) for outer in inner.parents if outer in folders), None)

    def joined_folders(self, images: Iterable[Path]) -> tuple[Path, Path] | None:
        """Two folders in different places that name the same group."""
        first = dict[str, Path]()
        for image in filter(self, images if self._level else ()):
            name, folder = self(image), _absolute(image).parents[self._level - 1]
            if first.setdefault(name, folder).parent != folder.parent:
                return first[name], folder
        return None

    def unmatched_namesakes(self, images: Iterable[Path]) -> tuple[Path, Path] | None:
        """Two images in different folders that are one group only because their names count as a whole."""
        first = dict[str, Path]()
        for image in images:
            name = "" if self._level or self.matches(image) else self(image)
            if name and first.setdefault(name, image).parent != image.parent:
                return first[name], image
        return None

    def _best_form(self, image: Path) -> tuple[NamePattern, str]:
        """The pattern and the path as training compares them, or with composed accents if they match better so."""
        path = _absolute(image).as_posix()
        if path.isascii():
            return self._as_written, path
        forms = (self._as_written, path), (self._composed, normalize("NFC", path))
        return max(forms, key=lambda form: (form[0].fits(form[1]), form[0].matches(form[1])))


def by_folder(image: Path) -> str:
    """The folder that holds the image."""
    return str(image.parent)


def by_pattern(text: str, roots: Sequence[Path]) -> GroupOf:
    """What the pattern gives in training: as a Rule, or else as a layout of the images below the roots.

    Raises ConfigError for a text that is no pattern.
    """
    try:
        return _by_layout(PathPattern(text), roots) if _is_layout(text) else Rule(text)
    except ValueError as e:
        raise ConfigError(str(e)) from None


def _is_layout(text: str) -> bool:
    """Whether a pattern has what only a layout has: `**`, a backslash, `./`, a folder at its end or another field."""
    ends_with_folder = text.rpartition("/")[2] in ("", "{group}")
    has_marks = "**" in text or "\\" in text or text.startswith("./")
    return ends_with_folder or has_marks or has_fields(text.replace("{group", ""))


def _by_layout(pattern: PathPattern, roots: Sequence[Path]) -> GroupOf:
    """The field `{group}` in the path below one of the roots, or in the file's name.

    As in training, names that differ only in case, spaces or Unicode form are one group. The first one names it.
    """
    folders = [root for root in roots if os.path.isdir(root)]
    spellings = dict[str, str]()

    def group_of(image: Path) -> str:
        below = next((image.relative_to(root) for root in folders if image.is_relative_to(root)), image)
        name = (pattern.match(below.as_posix()) or pattern.match(image.name) or {}).get("group", "")
        key = reading(name)
        return spellings.setdefault(key, name) if key else ""

    return group_of


def _absolute(image: Path) -> Path:
    return Path(os.path.abspath(image))


class TableGroups:
    """The groups that a column gives some images. Raises DataError, also if two rows disagree about an image."""

    def __init__(self, file: Path, column: str, path_column: str, images: Iterable[Path], encoding: str | None) -> None:
        self._images, self._column = list(map(_absolute_text, images)), plain(column)
        self._file = open_by_columns(file, {}, Join(key=(path_column,), encoding=encoding), [[path_column], [column]])
        titles = [title for title in self._file.header if _PATH_TITLE.fullmatch(plain(title))]
        self.path_column = path_column = titles[0] if path_column == "path" and len(titles) == 1 else path_column
        for option, title in (("--path-column", path_column), ("--per", column)):
            if plain(title) not in self._file.columns:
                message = f"{file} has no column {shorten(title)!r} for {option}"
                raise DataError(message, hint=suggestion(title, self._file.header))
        try:
            self._read(path_column)
        except DataError:  # if names repeat, other cells may name their folders
            self._cells: dict[str, str] = {}
            with suppress(DataError):
                sheet = read_sheet(file, self.table.index, encoding, path_column)
                self._read(*(sheet.folders if sheet and sheet.folders else [column]), path_column)
            if not self._cells:
                raise
        self._names = {id_key(cell): cell for cell in reversed(self._cells.values())}

    def name(self, image: Path) -> str:
        """The group of an image, as the row of its first image spells it; empty if it has none."""
        return self._names.get(id_key(self._cells.get(_absolute_text(image), "")), "")

    def joined_ids(self) -> list[tuple[str, str]]:
        """Pairs of cells that are one group, although they differ in more than case, spaces and a `.0`."""
        pairs = dict.fromkeys((self._names[id_key(cell)], cell) for cell in self._cells.values())
        return [pair for pair in pairs if len({reading(cell.removesuffix(".0")) for cell in pair}) > 1]

    def _read(self, *key: str) -> None:
        self.table = PartialJoin(key, self._images, self._file.text.file.parent)
        self.table.add([self._file])
        for row, error in self.table.errors:
            if id_key(row.cell(self._column)):
                raise DataError(f"{row.at}{error.message}", hint="write its folders before the name")
        self._cells = {path: cell for path in self._images if (cell := self._cell(path, self.table.rows_of(path)))}

    def _cell(self, image: str, rows: Sequence[TableRow]) -> str:
        """The cell that names the group of an image. Raises DataError."""
        first = ""
        for row in rows:
            if id_key(cell := parse_cell("group", row.cell(self._column), row.at)):
                first = first or cell
                if id_key(cell) != id_key(first):
                    both = f"{shorten(cell)!r} here, and in {shorten(first)!r} above"
                    raise DataError(f"{row.at}{image} is in the group {both}", hint="correct one of the rows")
        return first


def _absolute_text(image: Path) -> str:
    return _absolute(image).as_posix()
