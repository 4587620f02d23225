"""Patterns for tables that belong together: one for each part of the split, or for each owner."""

import re
from collections.abc import Collection, Iterator

from quorate.workers.data.reading.part_names import PART_NAME, PART_WORD, part_named
from quorate.workers.data.reading.path_patterns import has_fields, literal

_word = r"(?i)(?<![^\W_])(?:{})(?![^\W_])".format


def table_patterns(table: str, folders: Collection[str]) -> Iterator[str]:
    """The path of a table with `{split}` for a part's name in it, with `{owner}` for a folder's name, or both."""
    with_split = re.sub(_word(PART_NAME), "{split}", literal(table))
    yield with_split
    folder, slash, name = literal(table).rpartition("/")
    yield folder + slash + re.sub(_word(PART_NAME), "{split}", name)
    for name in sorted(name for name in folders if name.lower() in table.lower() and not part_named(name)):
        yield from (re.sub(_word(re.escape(name)), "{owner}", text) for text in (literal(table), with_split))


def split_patterns(table: str) -> list[str]:
    """The path with `{split}` for each word such as `train` in turn, and for all. It may be part of a longer name."""
    if has_fields(table):
        return [table] if "{split}" in table else []
    text = literal(table)
    single = [f"{text[: word.start()]}{{split}}{text[word.end() :]}" for word in PART_WORD.finditer(text)]
    return [*single, PART_WORD.sub("{split}", text)] if single else []
