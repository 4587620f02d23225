"""What `quorate init` can show when it cannot write a file, so that one more command can settle all roles."""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial, reduce
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.images import without_garbage_collection
from quorate.data.reading.recipe import Recipe
from quorate.discovery.check.unused_tables import table_findings
from quorate.discovery.decision import Decision, DoubtfulReading, decide
from quorate.discovery.options import Option, Question
from quorate.discovery.propose.files import Files
from quorate.discovery.reading import Choices
from quorate.discovery.show.confirmation import Confirmation
from quorate.discovery.show.field_list import Row, folders_of, rows_of
from quorate.schemas.errors import ConfigError, DataError

MOST_LATER = 6
"""Each further question costs a reading of the data."""


@dataclass(frozen=True)
class OpenQuestion:
    """An error, with the lines and the fields that help to answer it.

    confirmation: the reading that is in doubt, or else the one that the first answer to each question would give.
    assumed: the first answer to this one. later: the questions that would follow it.
    """

    error: DataError
    files: Files
    lines: Sequence[str]
    rows: Sequence[Row]
    confirmation: Confirmation | None = None
    assumed: Option | None = None
    later: Sequence[Question] = ()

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
    if choices.names_classes and not isinstance(error, Question):
        return None
    source = Path(os.path.abspath(source))
    questions, decision = _ahead(error, choices, partial(decide, source, cache=cache, is_site=is_site))
    later = questions[1:]
    if isinstance(error, DoubtfulReading):
        found = Confirmation(error.decision)
        return OpenQuestion(error, found.files, found.lines, found.rows, found, later=later)
    if decision:
        with suppress(ConfigError, DataError):
            found = Confirmation(decision)
            lines = (f"if you add {_first_answers(questions)}, init reads:", *found.lines)
            assumed = _first_answers(questions[:1])
            return OpenQuestion(error, found.files, lines, rows_of(found.files), found, assumed, later)
    with suppress(DataError):
        files = Files(source, choices)
        lines = (*map(str, table_findings(Recipe(), files)), *folders_of(files))
        return OpenQuestion(error, files, lines, rows_of(files) if files.fields else (), later=later)
    return None


def _ahead(
    error: DataError, choices: Choices, decided: Callable[[Choices], Decision]
) -> tuple[list[Question], Decision | None]:
    """Give each question its first answer. Return all that come up, and the reading at the end if there is one."""
    questions = list[Question]()
    while isinstance(error, Question) and error.answers and len(questions) <= MOST_LATER:
        if questions and error.answers == questions[-1].answers:
            break
        questions.append(error)
        try:
            return questions, decided(_first_answers(questions).added_to(choices))
        except DataError as e:
            error = e
        except ConfigError:
            break
    return questions, None


def _first_answers(questions: Sequence[Question]) -> Option:
    return reduce(Option.then, (question.answers[0][0] for question in questions))
