"""Reads tables as users save them: CSV with commas, semicolons or tabs in any encoding, a workbook, or JSON.

The separator is the one that gives the wanted columns. `csv.Sniffer` cannot choose it: it cuts `a.png;0,5` at the
comma, and finds none below a title. Python's `csv` limits a cell to 131,072 characters.
"""

import _csv
import csv
import io
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from itertools import chain, islice
from pathlib import Path

from quorate.infra.disk.files import read_whole
from quorate.infra.formats import json_tables
from quorate.infra.formats.headers import Header, Span
from quorate.infra.formats.text_encoding import decode, text_before
from quorate.infra.formats.workbooks import BEGINNINGS, Formatting, read_workbook
from quorate.schemas.advice import Flag, advise
from quorate.schemas.base import digest
from quorate.schemas.collected_errors import is_skipping, raise_or_skip
from quorate.schemas.errors import DataError

LARGEST = 128 * 2**20
"""Bytes of the largest file."""

LONGEST = 2**20
"""Characters of the longest line."""

TOP = 50
"""Rows in which to look for the header: there may be titles and remarks above it."""

SEPARATORS = (",", ";", "\t")
WITH_SPACES = (*SEPARATORS, " ")
"""The separators of a list without a header, which often has lines of `path label`."""

EVERY_SPACE = "  "
"""Unlike a single space, this separator also cuts what stands before a file's name, as in lines of `label path`."""
ALL_SEPARATORS = (*SEPARATORS, "|", " ", EVERY_SPACE)

GARBLED = "\N{REPLACEMENT CHARACTER}"
"""Stands for bytes that the encoding does not allow, if their error is skipped."""

_FILE_NAME = re.compile(r".*\.[a-zA-Z][a-zA-Z0-9]{2,4}")
_CAPTIONS = re.compile(rb"(?i)(?!.*(label|class))(.*\t)?(title|caption)[\t\r\n]")
_FLICKR30K = re.compile(rb"image_name\| ?comment_number\|")
_BARE_QUOTE = re.compile(rb'[\t\n]"(?!(?:[^"\r\n]|"")*+"(?:[\t\r\n]|$))')

Row = tuple[int, list[str]]
"""The number of a row, as a spreadsheet counts, and its cells without surrounding blanks."""

Fit = Callable[[Sequence[str]], int]
"""A function that scores how well the cells of a row match the wanted columns. 0: not at all."""


class WrongEncoding(DataError):
    """A table has bytes that its encoding does not allow."""


@dataclass(frozen=True)
class Table:
    """The text of a table, parsed each time when its rows are read.

    data: in UTF-8. is_recoded: whether the file has a byte-order mark or another encoding. top: the number of the first
    row that fits best. ended: whether the last row has a line end; if not, the file may be incomplete. formatting: None
    unless it is a sheet of a workbook. header: joins titles that take several rows.
    """

    file: Path
    data: bytes
    is_recoded: bool = False
    separator: str = ","
    top: int = 1
    ended: bool = True
    formatting: Formatting | None = None
    header: Header = field(default_factory=Header)

    def rows(self, first: int = 1) -> Iterator[Row]:
        """The rows from number `first` on, without empty ones. Raises DataError that names the row."""
        number = line = 0
        reader = self._reader(self._lines())
        try:
            for number, cells in enumerate(reader, start=1):
                line = reader.line_num
                row = _words(cells) if self.separator == " " else [cell.strip() for cell in cells]
                row = self.header.rows.get(number, row)
                if number >= first and any(row) and (number, row[0].lower()) != (1, "sep="):  # for Excel only
                    yield number, row
        except csv.Error as e:
            unclosed = reader.line_num > line + 1 or "end of data" in str(e)
            reason = "a quotation mark opens a cell here, and none closes it" if unclosed else f"this is not CSV: {e}"
            hint = "a quotation mark within a cell is written twice"
            raise DataError(f"{self.file}: row {number + 1}: {reason}", hint=hint) from None

    def without_broken_lines(self) -> "Table":
        """The table with a blank for each line that `rows` would stop at, or that is not text. See `raise_or_skip`."""
        lines = io.StringIO(self.data.decode(), newline="").readlines()
        unreadable = (i for i, line in enumerate(lines) if len(line) > LONGEST or "\0" in line)
        for place in chain(unreadable, self._broken_rows(lines)):
            raise_or_skip(DataError(f"{self.file}: line {place + 1} cannot be read as a row"))
            lines[place] = "\n"
        return replace(self, data="".join(lines).encode())

    def _broken_rows(self, lines: Sequence[str]) -> Iterator[int]:
        """Yield the place of each line that begins a row that is not CSV, and go on at the next line.

        A cell that holds a whole line with as many separators as the header was opened by a stray quotation mark.
        """
        start = 0
        width = max(1, "".join(lines[self.top - 1 : self.top]).count(self.separator[0]))
        while start < len(lines):
            reader = self._reader(lines[i] for i in range(start, len(lines)))
            done = 0
            with suppress(csv.Error):
                for cells in reader:
                    further = (line for cell in cells for line in cell.split("\n")[1:])
                    if any(line.count(self.separator[0]) >= width for line in further):
                        break
                    done = reader.line_num
                else:
                    return
            yield start + done
            start += done + 1

    def _reader(self, lines: Iterable[str]) -> "_csv.Reader":
        quote = None if self._has_bare_quotes or _FLICKR30K.match(self.data) else '"'
        return csv.reader(lines, delimiter=self.separator[0], quotechar=quote, skipinitialspace=True, strict=True)

    def short_titles(self, header: Sequence[str]) -> Sequence[str]:
        """The titles without the groups above them. These name the columns too."""
        short = self.header.short_titles
        return [short.get(title, title) for title in header] if short else header

    @cached_property
    def _has_bare_quotes(self) -> bool:
        """Whether this is a table of captions with tabs, whose writer has not escaped quotation marks."""
        if self.separator != "\t" or not _CAPTIONS.match(self.data) or not _BARE_QUOTE.search(self.data):
            return False
        return len({line.count(b"\t") for line in self.data.splitlines() if line}) == 1

    def _lines(self) -> Iterator[str]:
        for number, line in enumerate(io.TextIOWrapper(io.BytesIO(self.data), "utf-8", newline=""), start=1):
            if len(line) > LONGEST:
                raise DataError(f"{self.file}: row {number}: longer than {LONGEST} characters")
            yield line


def _words(cells: list[str]) -> list[str]:
    """The cells of a row that spaces separate. The path at its beginning may contain spaces up to its extension."""
    words = [word for cell in cells if (word := cell.strip())]
    end = next((i + 1 for i, word in enumerate(words) if _FILE_NAME.fullmatch(word)), 1)
    return [" ".join(words[:end]), *words[end:]]


def open_table(
    file: Path, fit: Fit, encoding: str | None = None, enough: int = 1, separators: Sequence[str] = SEPARATORS
) -> Table:
    """The table in a file, with the separator, or the sheet, that has the row that fits best. Raises DataError.

    encoding: for a text without a byte-order mark; None is UTF-8. enough: the lowest score of a sheet that counts
    as such a table.
    """
    try:
        data = read_whole(file, LARGEST)
    except OSError as e:
        raise DataError(f"cannot read {file}: {e.strerror or e}") from None
    except ValueError as e:  # a path with a zero byte
        raise DataError(f"cannot read {str(file)!r}: {e}") from None
    if data.startswith(BEGINNINGS):
        return _sheet(file, _sheets(file, digest(data)), fit, enough)
    if file.suffix.lower() in json_tables.SUFFIXES:
        return Table(file, json_tables.as_csv(file, data))
    text = _decoded(file, data, encoding or "utf-8")
    separators = ["|"] if _FLICKR30K.match(text.data) else separators
    choices = [_best_header(replace(text, separator=s), fit) for s in separators]
    if not is_skipping():
        return max(choices, key=lambda pair: pair[0])[1]
    return max(choices, key=lambda pair: (pair[0], _fitting_rows(pair[0], pair[1], fit)))[1].without_broken_lines()


def _fitting_rows(score: int, table: Table, fit: Fit) -> int:
    """How many of the first rows have the best score. Without a header, a single one must not choose the separator."""
    count = 0
    with suppress(DataError):
        for _, cells in islice(table.rows(), TOP):
            count += fit(cells) == score
    return count


def with_joined_header(table: Table, fit: Fit) -> Table:
    """The table with one row for titles that take several, even without merged cells, unless it then fits worse."""
    if table.separator not in SEPARATORS:
        return table
    with suppress(DataError):  # raised again when the rows are read
        rows = dict(islice(table.rows(), table.top + TOP))
        header = table.header.with_other_groups(rows, _spans(table), last=table.top)
        if header != table.header:
            choices = (_best_header(own, fit) for own in (replace(table, header=header), table))
            return max(choices, key=lambda pair: pair[0])[1]
    return table


@lru_cache(maxsize=2)
def _sheets(file: Path, _content: str) -> dict[str, Table]:
    """The sheets of a workbook with this hash. One command opens a table many times."""
    sheets = read_workbook(file).items()
    return {name: _with_merged_groups(Table(file, data, formatting=own)) for name, (data, own) in sheets}


def _with_merged_groups(table: Table) -> Table:
    with suppress(DataError):  # raised again when the rows are read
        if spans := _spans(table):
            return replace(table, header=Header().with_merged_groups(dict(table.rows()), spans))
    return table


def _spans(table: Table) -> dict[int, list[Span]]:
    """The merged cells of each row that may have groups."""
    spans = dict[int, list[Span]]()
    for number, *span in table.formatting.spans if table.formatting else ():
        spans.setdefault(number, []).append(span)
    return spans


def _sheet(file: Path, sheets: dict[str, Table], fit: Fit, enough: int) -> Table:
    """The sheet with the table. Raises DataError if several sheets have one."""
    candidates = {name: _best_header(table, fit) for name, table in sheets.items()}
    most = max((score for score, _ in candidates.values()), default=0)
    best = {name: table for name, (score, table) in candidates.items() if score >= min(most, enough)}
    if most > 0 and len(best) > 1:
        hint = "put them into one sheet, or hide the others"
        raise DataError(f"{file}: the sheets {', '.join(map(repr, best))} each have such a table", hint=hint)
    return next(iter(best.values()), Table(file, b""))


def _best_header(table: Table, fit: Fit) -> tuple[int, Table]:
    """The score of the row that fits best, and the table with that row as the top."""
    best, top = 0, 0
    try:
        for number, cells in islice(table.rows(), TOP):
            short = table.short_titles(cells)
            if (score := fit(cells) if short == cells else max(fit(cells), fit(short))) > best or not top:
                best, top = score, number
    except DataError:  # raised again when the rows are read
        pass
    return best, replace(table, top=top or 1)


def _decoded(file: Path, data: bytes, encoding: str) -> Table:
    """The table in a text file. Raises DataError if it is not text of that encoding."""
    try:
        text, used = decode(data, encoding)
    except UnicodeDecodeError as e:
        text, used = decode(data, encoding, "replace")
        raise_or_skip(_wrong_encoding(file, e, used))
    if "\0" in text and not is_skipping():
        row = _last_row(text[: text.index("\0")])
        hint = "save it as UTF-8; or, for UTF-16, set `encoding: utf-16-le` or add " + Flag("encoding", "utf-16-le")
        raise DataError(f"{file}: row {row}: a zero byte is not text", hint=hint)
    utf8 = text.encode(errors="backslashreplace")
    return Table(file, utf8, is_recoded=used != "utf-8" or utf8 != data, ended=text[-1:] in ("", "\n", "\r"))


def _wrong_encoding(file: Path, error: UnicodeDecodeError, encoding: str) -> WrongEncoding:
    """An error that shows which bytes are not in the encoding, and where they are."""
    data, start = error.object, error.start
    before = re.split(rb'[,;\t\r\n"]', data[max(0, start - 40) : start])[-1]
    after = re.split(rb'[,;\t\r\n"]', data[start : start + 40])[0]
    return WrongEncoding(
        f"{file}: row {_last_row(text_before(error))}: not {encoding.upper()} text: {before + after!r}",
        hint=advise(
            "save it as UTF-8; or, for Windows in Western Europe, set `encoding: cp1252` or {}",
            Flag("encoding", "cp1252"),
        ),
    )


def _last_row(text: str) -> int:
    return 1 + (text.count("\n") or text.count("\r"))
