"""Writes the page on which a user confirms how `quorate init` has read the images."""

from collections.abc import Sequence
from pathlib import Path

from quorate.discovery.options import Question
from quorate.discovery.propose.fields import class_candidates
from quorate.discovery.propose.files import Files
from quorate.discovery.reading import Choices
from quorate.discovery.show.confirmation import Confirmation
from quorate.discovery.show.field_list import Row
from quorate.discovery.show.new_experiment import Proposal, Training, propose, run_name
from quorate.discovery.show.open_question import OpenQuestion, open_question
from quorate.infra import settings
from quorate.reports.html.field_pictures import FieldPictures, field_pictures
from quorate.reports.html.reading_page import Asked, question_page, reading_page
from quorate.reports.html.templates import save_page
from quorate.schemas.advice import advise
from quorate.schemas.errors import DataError

LONGEST = 160
"""Characters in the description of a field."""


def page_beside(file: Path) -> Path:
    """The page that belongs to an experiment or a site's file."""
    return file.with_name(f"{file.stem}.preview.html")


def propose_with_page(source: Path, choices: Choices, page: Path | None, training: Training | None = None) -> Proposal:
    """An experiment with absolute paths. The page is also written for a question. Raises DataError, ConfigError."""
    name, cache = run_name(source), settings.read().cache
    try:
        proposal = propose(source, str(source), name, cache, choices, training=training)
    except DataError as error:
        question = open_question(error, source, choices, cache) if page or isinstance(error, Question) else None
        if page and question and question.needs_page:
            write_question(question, name, page)
        for later in question.later if question else ():
            error.hint += advise("; also open: {}, with {}", later.message, later.hint)
        raise
    if page and proposal.confirmation:
        write_confirmation(proposal.confirmation, name, page)
    return proposal


def write_confirmation(confirmation: Confirmation, name: str, path: Path) -> None:
    """Write the page for the images with this name. Raises ConfigError."""
    save_page(path, _page(confirmation, name, confirmation.lines))


def write_question(question: OpenQuestion, name: str, path: Path) -> None:
    """The same if no experiment is written. Raises ConfigError."""
    error, rows = question.error, question.rows
    answers = [(str(option), gives) for option, gives in error.answers] if isinstance(error, Question) else []
    asked = Asked(error.message if answers else str(error), answers)
    if question.confirmation:
        text = _page(question.confirmation, name, question.lines, asked)
    else:
        text = question_page(name, asked, question.lines, _described(rows), _pictures(rows, question.files))
    save_page(path, text)


def _page(confirmation: Confirmation, name: str, lines: Sequence[str], asked: Asked | None = None) -> str:
    return reading_page(
        name,
        confirmation.trial.images,
        confirmation.trial.owners.for_display(confirmation.trial.data),
        lines=lines,
        left_out=confirmation.left_out(),
        fields=_described(confirmation.rows),
        pairs=confirmation.pairs,
        unused=_pictures(confirmation.rows, confirmation.files),
        asked=asked,
    )


def _described(rows: Sequence[Row]) -> list[tuple[str, str, str]]:
    return [(row.name, row.role, row.description(LONGEST)) for row in rows]


def _pictures(rows: Sequence[Row], files: Files) -> list[FieldPictures]:
    """The fields without a role, first those that could hold classes."""
    fields = [row.field for row in rows if row.field and not row.role]
    values = {field.name: field.values for field in (*class_candidates(fields), *fields)}
    return field_pictures(files.tree.root, files.tree.images, values)
