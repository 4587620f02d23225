"""Shows the fields of a user's images, and asks in a terminal how to read them."""

import os
import re
import shutil
import sys
import textwrap
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.infra.terminal.formatting import plain
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.advice import Command
from quorate.schemas.errors import DataError

if TYPE_CHECKING:
    from quorate.discovery.options import Answer, Option, Question
    from quorate.discovery.propose.files import Files
    from quorate.discovery.show.field_list import Row
    from quorate.discovery.show.open_question import OpenQuestion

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


def answer_to(question: "OpenQuestion", page: Path | None, *, is_wanted: bool) -> "Option":
    """The option that the user chooses after a question, or after an error if the user wants to be asked.

    Without a terminal it prints what there is to choose, and raises that DataError.
    """
    from quorate.discovery.options import Question  # noqa: PLC0415
    from quorate.discovery.show.field_list import list_of  # noqa: PLC0415

    error, rows, files = question.error, question.rows, question.files
    can_ask = is_terminal() and (isinstance(error, Question) or (is_wanted and rows))
    for line in (*question.lines, *(list_of(rows, files) if rows and not can_ask else ())):
        echo(line, err=True)
    if page:
        echo(f"look at {page}", err=True)
    if isinstance(error, Question) and question.later:
        _show_questions([error, *question.later])
    elif isinstance(error, Question) and not can_ask:
        _show_commands(error.answers)
    if not can_ask:
        raise error
    echo(error.message, err=True)
    option = _ask(error.answers, can_choose=bool(rows)) if isinstance(error, Question) else None
    return option or ask_roles(rows, files, question.assumed)


def _show_questions(questions: Sequence["Question"]) -> None:
    """Print several questions with their answers, so that one more command can settle them all."""
    click.echo(f"{len(questions)} questions are open; choose an answer to each:", err=True)
    for question in questions:
        echo(f"- {question.message}", err=True)
        for option, gives in question.answers:
            click.echo(_shown(f"    {option}" + (f"  ({gives})" if gives else "")), err=True)


def _show_commands(answers: Sequence["Answer"]) -> None:
    """Print the user's command with each answer, ready to copy."""
    if answers and sys.argv[1:2] == ["init"]:
        click.echo("choose one:", err=True)
        for option, _ in answers:
            click.echo(_shown("  " + Command("init", *sys.argv[2:], option.advice)), err=True)


def ask_roles(rows: Sequence["Row"], files: "Files", shown: "Option | None" = None) -> "Option":
    """Ask for the field of each role, and print the options that say the same. Raises DataError without fields.

    shown: the answer whose reading the user has seen. It counts unless the user names other classes.
    """
    from quorate.discovery.options import Option  # noqa: PLC0415
    from quorate.discovery.show.field_list import list_of  # noqa: PLC0415

    if not rows:
        raise DataError(f"{files.source} has no fields to list", hint="leave out --choose; --role can name a column")
    for line in list_of(rows, files, are_numbered=True):
        echo(line, err=True)
    echo(f"Give each role a field by its number or name, or type {NONE}. Enter leaves the role as it is.", err=True)
    answers = {role: _ask_role(role, rows) for role in ROLES}
    option = Option(roles={role: () if name == NONE else (name,) for role, name in answers.items() if name})
    option = shown.then(option) if shown and not answers["class"] else option
    if str(option):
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


def _shown(line: str) -> str:
    return plain(spelled(line).replace(f"{os.getcwd()}{os.sep}", ""))
