"""These tests leave out no command, and no snapshot outlives its test."""

from pathlib import Path

import click

from tests.support.product import quorate

HERE = Path(__file__).parent


def source(*patterns):
    return "".join(file.read_text(encoding="utf-8") for pattern in patterns for file in HERE.glob(pattern))


def commands(command, line):
    """Return how each command and subcommand begins, such as `quorate site add`."""
    if not isinstance(command, click.Group):
        return [line]
    context = click.Context(command)
    names = command.list_commands(context)
    return [found for name in names for found in commands(command.get_command(context, name), f"{line} {name}")]


def test_every_command_is_typed():
    typed = source("conftest.py", "test_commands*.py")
    lines = commands(quorate, "quorate")
    assert "quorate site add" in lines
    assert [line for line in lines if f'"{line} ' not in typed and f'"{line}"' not in typed] == []


def test_every_snapshot_has_a_test():
    named = source("test_*.py")
    assert [file.name for file in HERE.glob("snapshots/*") if f'"{file.stem}"' not in named] == []
