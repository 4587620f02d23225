"""What `quorate init` can show when it cannot write a file, so that one more command can settle all roles."""

import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.images import without_garbage_collection
from quorate.data.reading.recipe import Recipe
from quorate.discovery.check.unused_tables import table_findings
from quorate.discovery.decision import DoubtfulReading, decide
from quorate.discovery.options import Option, Question
from quorate.discovery.propose.files import Files
from quorate.discovery.reading import Choices
from quorate.discovery.show.confirmation import Confirmation
from quorate.discovery.show.field_list import Row, folders_of, rows_of
from quorate.schemas.errors import ConfigError, DataError


@dataclass(frozen=True)
class OpenQuestion:
    """An error, with the lines and the fields that help to answer it.

    confirmation: the reading that is in doubt, or else the one that the first answer would give.
    assumed: that answer.
    """

    error: DataError
    files: Files
    lines: Sequence[str]
    rows: Sequence[Row]
    confirmation: Confirmation | None = None
    assumed: Option | None = None

    @property
    def needs_page(self) -> bool:
        """Whether pictures may help. They do not after a slip in a role."""
        return isinstance(self.error, Question) or (bool(self.rows) and not self.files.choices.roles)


@remembering_files()
@without_garbage_collection()
def open_question(
    error: DataError, source: Path, choices: Choices, cache: Path, *, is_site: bool = False
) -> OpenQuestion | None:
    """What is known in spite of an error; None if choosing fields cannot help."""
    if isinstance(error, DoubtfulReading):
        found = Confirmation(error.decision)
        return OpenQuestion(error, found.files, found.lines, found.rows, found)
    source = Path(os.path.abspath(source))
    if choices.names_classes and not isinstance(error, Question):
        return None
    for option, _ in error.answers[:1] if isinstance(error, Question) else ():
        with suppress(ConfigError, DataError):
            found = Confirmation(decide(source, option.added_to(choices), cache, is_site=is_site))
            lines = (f"if you add {option}, init reads:", *found.lines)
            return OpenQuestion(error, found.files, lines, rows_of(found.files), found, option)
    with suppress(DataError):
        files = Files(source, choices)
        lines = (*map(str, table_findings(Recipe(), files)), *folders_of(files))
        return OpenQuestion(error, files, lines, rows_of(files) if files.fields else ())
    return None
