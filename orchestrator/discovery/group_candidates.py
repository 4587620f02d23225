"""Collects everything that might tie images together: parts of their names, their folders, and columns of tables."""

import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice, permutations
from pathlib import Path

from quorate.infra.formats.tables import open_table
from quorate.orchestrator.discovery.columns import label_rank
from quorate.orchestrator.discovery.sheets import Sheet
from quorate.schemas.errors import DataError
from quorate.workers.data._group_rules import NamePattern, RowIndex, TableRule, cell_of, stem, words
from quorate.workers.data.path_patterns import literal
from quorate.workers.data.table_columns import is_group_name, plain

SAMPLE = 300
"""Names from which patterns are made, and with which a table is tried."""

MOST_WORDS, MOST_MARKERS, MOST_LEVELS, MOST_KEYS = 5, 4, 4, 3
"""Leading words of a name, common inner words, levels of folders, and ways to join a table that are tried."""

UNIQUE = 0.98
"""Texts are as good as unique if this share of them differ."""

MARKER = re.compile(r"[ _.-][^\W\d_]+")
PIECE = re.compile(r"[ _.-](frame|slice|tile|patch|crop|aug|rf)\*|\{letter\}", re.IGNORECASE)
"""In a pattern: what stands before this is the video, scan or picture that a file was made from, or the 7 of 7a."""

SUBJECT = re.compile(r"(.*[ /])?(patient|pat|pt|case|subject|subj|sub|video|vid|clip|slide|specimen|lesion)( id)? \d+")
"""The key of a group that says what it is."""


@dataclass(frozen=True)
class Candidate:
    """A rule, and the key that it gives each image. is_named: its words say that it means patients or the like.

    values: how many different texts the column, or the part of the names, has.
    """

    rule: str | TableRule
    keys: Sequence[str]
    is_named: bool
    values: int

    def __str__(self) -> str:
        rule = self.rule
        return f"the names {rule}" if isinstance(rule, str) else f"column {rule.column} of {rule.table}"


def path_candidates(paths: Sequence[str]) -> Iterator[Candidate]:
    """The candidates in the names of files and folders, the plainest first. paths: with forward slashes."""
    top = Path(os.path.commonpath([min(paths), max(paths)])).as_posix().rstrip("/").count("/") + 1
    depth = min(MOST_LEVELS, Counter(path.count("/") - top for path in paths).most_common(1)[0][0])
    folders, names = zip(*(path.rpartition("/")[::2] for path in paths), strict=True)
    for level in range(depth):
        for count in dict.fromkeys((1, depth - level)):
            text = "{group}/" * count + "*/" * level
            yield _candidate(f"{text}*", _folder_keys(text, folders), _folder_keys("{group}/" + "*/" * level, folders))
    scopes = {text: _folder_keys(text, folders) if text else None for text in ("", *_scopes(depth))}
    whole = [words(stem(name)) for name in names]
    are_unique = {scope: len(set(_within(above, whole))) >= UNIQUE * len(whole) for scope, above in scopes.items()}
    for text in _name_patterns([stem(name) for name in _sample(names)]):
        keys = list(map(NamePattern(text).key, names))
        for scope, above in scopes.items() if len(set(keys)) < len(keys) else ():
            candidate = _candidate(scope + text, _within(above, keys), keys)
            are_pieces = PIECE.search(text) and are_unique[scope] and len(set(keys)) < UNIQUE * len(set(whole))
            yield replace(candidate, is_named=True) if are_pieces else candidate


def table_candidates(file: Path, root: Path, paths: Sequence[str], encoding: str | None) -> Iterator[Candidate]:
    """A candidate for each column of a table, if one or two of its columns spell the names of the images."""
    if (sheet := _sheet(file, encoding)) is None and encoding is None:
        sheet = _sheet(file, encoding := "latin-1")  # any encoding keeps different groups apart
    if sheet is None:
        return
    table = Path(os.path.relpath(file, root)).as_posix()
    for key, index in islice(_joins(sheet, _sample(paths)), MOST_KEYS):
        rows, image = list(map(index.rows, paths)), tuple(sheet.header[i] for i in key)
        is_sure = not all(sheet.values(i)[0].isdecimal() for i in key)  # any column of numbers fits `1.png`
        for column, name in enumerate(sheet.header):
            if name and column not in key and not label_rank(name):
                cells, rule = sheet.values(column), TableRule(table=table, image=image, column=name, encoding=encoding)
                keys = [cell_of(own, cells) for own in rows]
                yield Candidate(rule, keys, is_sure and is_group_name(name), len(set(keys)))


def _candidate(text: str, keys: Sequence[str], values: Sequence[str]) -> Candidate:
    """values: the keys without the folders above."""
    sample = _sample(keys)
    are_subjects = 2 * sum(bool(SUBJECT.fullmatch(key)) for key in sample) > len(sample)
    return Candidate(text, keys, are_subjects, len(set(values)))


def _within(folders: Sequence[str] | None, keys: Sequence[str]) -> Sequence[str]:
    return list(map("/".join, zip(folders, keys, strict=True))) if folders else keys


def _folder_keys(pattern: str, folders: Sequence[str]) -> list[str]:
    compiled = NamePattern(f"{pattern}*")
    keys = {folder: compiled.key(f"{folder}/") for folder in set(folders)}
    return [keys[folder] for folder in folders]


def _scopes(depth: int) -> list[str]:
    """Numbers may begin anew in each folder. So a name also counts with all its folders, and with all but one."""
    levels = (["*/" if i == skipped else "{group}/" for i in range(depth)] for skipped in range(-1, depth))
    return [text for text in ("".join(own).removeprefix("*/") for own in levels) if text]


def _name_patterns(stems: Sequence[str]) -> list[str]:
    """Patterns for what stands before a common word, before the last number, in the first words, and in the last."""
    markers = Counter(marker for name in stems for marker in dict.fromkeys(MARKER.findall(name.lower())))
    common = [marker for marker, count in markers.most_common(MOST_MARKERS) if 10 * count >= len(stems)]
    patterns = [f"{{group}}{literal(marker)}*" for marker in sorted(common, key=lambda m: not PIECE.match(f"{m}*"))]
    patterns += ["{group}.*", "{group}{letter}.*", "{group}{number}.*", "{group}({number}).*"]
    for mark in "_- .":
        counts = sorted(name.count(mark) for name in stems)
        if most := min(MOST_WORDS, counts[len(counts) * 9 // 10]):
            patterns += [f"{{group}}{mark}" * count + "*" for count in range(1, most + 1)]
            patterns += [f"{{group}}{mark}{{number}}.*", f"*{mark}{{group}}.*"]
        if most > 1:
            patterns += [f"*{mark}{{group}}{mark}*", f"{{group}}{mark}*{mark}{{group}}.*"]
    return patterns


def _sheet(file: Path, encoding: str | None) -> Sheet | None:
    """A table with a header, whose first cell may be empty, as pandas writes it; None for anything else."""
    with suppress(DataError):
        table = open_table(file, lambda cells: min(3, any(cells) + sum(map(bool, cells[1:]))), encoding)
        header, *rows = [cells for _, cells in table.rows(table.top)] or [[]]
        names = [plain(name) for name in header]
        unique = [name if names.count(plain(name)) == 1 else "" for name in header]
        return Sheet(file, unique, rows) if rows and len(header) > 1 else None
    return None


def _joins(sheet: Sheet, paths: Sequence[str]) -> Iterator[tuple[tuple[int, ...], RowIndex]]:
    """The columns, or else the pairs of columns, that name at least a third of these images."""
    known = {word for path in paths for word in words(path.rpartition("/")[2]).split()}

    def has_words(column: int) -> bool:
        return any(known.intersection(words(cell).split()) for cell in _sample(sheet.values(column)))

    def joins(keys: Sequence[tuple[int, ...]]) -> Iterator[tuple[tuple[int, ...], RowIndex]]:
        for key in keys:
            index = RowIndex(list(map(" ".join, zip(*map(sheet.values, key), strict=True))))
            if 3 * sum(bool(index.rows(path)) for path in paths) >= len(paths):
                yield key, index

    columns = [i for i, name in enumerate(sheet.header) if name and has_words(i)]
    singles = list(joins([(i,) for i in columns]))
    yield from singles or joins(_likely_pairs(sheet, columns, paths))


def _likely_pairs(sheet: Sheet, columns: Sequence[int], paths: Sequence[str]) -> list[tuple[int, ...]]:
    """Pairs of columns of which one has the beginnings of the names, and the other their ends."""
    names = [words(stem(path.rpartition("/")[2])).split() for path in paths]
    cells = {i: set(map(words, set(sheet.values(i)))) for i in columns}

    def fits(column: int, *, at_end: bool) -> bool:
        pieces = ({" ".join(name[i:] if at_end else name[:i]) for i in range(1, len(name))} for name in names)
        return 3 * sum(not cells[column].isdisjoint(own) for own in pieces) >= len(names)

    first, last = ({i for i in columns if fits(i, at_end=at_end)} for at_end in (False, True))
    return [(i, j) for i, j in permutations(columns, 2) if i in first and j in last]


def _sample(texts: Sequence[str]) -> Sequence[str]:
    return texts[:: len(texts) // SAMPLE + 1]
