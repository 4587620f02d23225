"""Shows the fields of a user's images, and asks in a terminal how to read them."""

import os
import re
import shutil
import sys
import textwrap
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.orchestrator.formatting import plain
from quorate.schemas.errors import DataError

if TYPE_CHECKING:
    from quorate.orchestrator.discovery.field_list import Row
    from quorate.orchestrator.discovery.files import Files
    from quorate.orchestrator.discovery.options import Answer, Option
    from quorate.orchestrator.discovery.reading import Choices

ROLES = ("class", "owner", "group", "split")
NONE = "none"


def is_terminal() -> bool:
    """Whether somebody can answer."""
    return bool(sys.stdin and sys.stdin.isatty() and sys.stderr.isatty())


def echo(line: str, *, err: bool = False, indent: str = "  ") -> None:
    """Print a line without control characters and the current folder. A terminal gets it wrapped."""
    width = shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize
    text = textwrap.fill(_shown(line), width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    click.echo(text, err=err)


def answer_to(error: DataError, images: Path, choices: "Choices", *, is_wanted: bool) -> "Option":
    """The option that the user chooses after a question, or after an error if the user wants to be asked.

    Without a terminal it prints what there is to choose. Raises DataError then, and if choosing cannot help.
    """
    from quorate.orchestrator.discovery.field_list import list_of  # noqa: PLC0415
    from quorate.orchestrator.discovery.options import Option, Question  # noqa: PLC0415

    is_question = isinstance(error, Question)
    if choices.names_classes and not is_question:
        raise error
    lines, rows, files = _what_is_known(error, images, choices)
    for line in lines:
        echo(line, err=True)
    if not (is_terminal() and (is_question or (is_wanted and rows))):
        for line in list_of(rows, files) if files and rows else ():
            echo(line, err=True)
        error.message = error.message.replace(f"{os.getcwd()}{os.sep}", "")
        raise error
    echo(error.message, err=True)
    option = _ask(error.answers, can_choose=bool(rows)) if isinstance(error, Question) else None
    return ask_roles(rows, files) if option is None and files else option or Option()


def ask_roles(rows: Sequence["Row"], files: "Files") -> "Option":
    """Ask for the field of each role, and print the options that say the same. Raises DataError without fields."""
    from quorate.orchestrator.discovery.field_list import list_of  # noqa: PLC0415
    from quorate.orchestrator.discovery.options import Option  # noqa: PLC0415

    if not rows:
        raise DataError(f"{files.source} has no fields to list", hint="leave out --choose; --role can name a column")
    for line in list_of(rows, files, are_numbered=True):
        echo(line, err=True)
    echo(f"Give each role a field by its number or name, or type {NONE}. Enter leaves the role as it is.", err=True)
    answers = {role: _ask_role(role, rows) for role in ROLES}
    option = Option(roles={role: () if name == NONE else (name,) for role, name in answers.items() if name})
    if option.roles:
        click.echo(_shown(f"in a script: {option}"), err=True)
    return option


def _ask_role(role: str, rows: Sequence["Row"]) -> str:
    while True:
        name: str = click.prompt(role, default="", show_default=False, err=True).strip()
        if name.isdecimal() and 1 <= int(name) <= len(rows):
            name = rows[int(name) - 1].name
        if name == "neighbours:N":
            name = f"neighbours:{click.prompt('N', type=click.IntRange(2), err=True)}"
        is_known = name.lower() in (row.name.lower() for row in rows) or re.search(r"[:+]|^(folder-?\d+|name|)$", name)
        if is_known or (name == NONE and role != "class"):
            return name
        echo(f"type a number from 1 to {len(rows)}, or the name of a field", err=True)


def _ask(answers: Sequence["Answer"], *, can_choose: bool) -> "Option | None":
    """The answer that the user picks; None for giving the fields their roles."""
    for number, (option, gives) in enumerate(answers, start=1):
        click.echo(_shown(f"{number}. {option}"), err=True)  # not wrapped, so that it can be copied
        if gives:
            echo(f"   {gives}", err=True, indent="   ")
    if can_choose:
        click.echo(f"{len(answers) + 1}. give the fields their roles", err=True)
    chosen: int = click.prompt("Which one is right?", type=click.IntRange(1, len(answers) + can_choose), err=True)
    return answers[chosen - 1][0] if chosen <= len(answers) else None


def _what_is_known(
    error: DataError, images: Path, choices: "Choices"
) -> tuple[Sequence[str], Sequence["Row"], "Files | None"]:
    """The lines of the reading that is in doubt, if there is one; the fields; and the files."""
    from quorate.orchestrator.discovery.confirmation import Confirmation  # noqa: PLC0415
    from quorate.orchestrator.discovery.decision import DoubtfulReading  # noqa: PLC0415
    from quorate.orchestrator.discovery.field_list import folders_of, rows_of  # noqa: PLC0415
    from quorate.orchestrator.discovery.files import Files  # noqa: PLC0415

    if isinstance(error, DoubtfulReading):
        confirmation = Confirmation(error.decision)
        return confirmation.lines, confirmation.rows, confirmation.files
    files = None
    with suppress(DataError):
        files = Files(Path(os.path.abspath(images)), choices)
        return folders_of(files), rows_of(files) if files.fields else (), files
    return (), (), files


def _shown(line: str) -> str:
    return plain(line.replace(f"{os.getcwd()}{os.sep}", ""))
