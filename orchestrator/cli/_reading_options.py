"""The options with which `evaluate` and `review` are told how to read images. They are those of `init`."""

from typing import TYPE_CHECKING, Any

import click

from quorate.orchestrator.cli.init import _column, _rename
from quorate.orchestrator.cli.options import FILE, together

if TYPE_CHECKING:
    from quorate.orchestrator.discovery.reading import Choices

READING = together(
    click.option("--layout", multiple=True, metavar="PATTERN", help="What the paths mean: '{class}/{group}/*'."),
    click.option("--exclude", multiple=True, metavar="PATTERN", help="Files or folders to leave out: '*_mask.png'."),
    click.option("--column", "columns", multiple=True, metavar="ROLE=NAME", help="A table's column: group=patient_id."),
    click.option("--root", type=FILE, metavar="FOLDER", help="Where the images of a table are."),
    click.option("--encoding", metavar="NAME", help="Of a table that is not UTF-8: cp1252."),
    click.option("--rename", "renames", multiple=True, metavar="OLD=NEW", help="Another name for a class: cats=cat."),
)


def take_choices(options: dict[str, Any]) -> "Choices":
    """Remove these options from those of a command, and return what they say. Raises ConfigError."""
    from quorate.orchestrator.discovery.reading import Choices  # noqa: PLC0415

    layout, exclude, columns, root, encoding = map(options.pop, ("layout", "exclude", "columns", "root", "encoding"))
    classes = dict(map(_rename, options.pop("renames")))
    return Choices.checked(layout, exclude, dict(map(_column, columns)), root, encoding, classes=classes)
