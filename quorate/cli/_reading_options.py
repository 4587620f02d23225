"""The options that say how images are read. `init`, `evaluate`, `review` and `adapt` have them."""

from typing import TYPE_CHECKING, Any

import click

from quorate.cli.options import FILE, together
from quorate.schemas.errors import ConfigError

if TYPE_CHECKING:
    from quorate.discovery.reading import Choices

DOUBTS = together(
    click.option(
        "--match", type=click.Choice(["path", "name"]), help="Whether a row may name its image by name alone."
    ),
    click.option("--keep", multiple=True, metavar="NAME", help="Take doubtful labels: hidden, status=rejected, NA."),
    click.option("--drop", multiple=True, metavar="NAME", help="Leave such labels out, or any class."),
)
"""The answers to what the reader asks."""

READING = together(
    click.option("--role", "roles", multiple=True, metavar="ROLE=FIELD", help="A field's role: class=folder2."),
    click.option("--layout", multiple=True, metavar="PATTERN", help="What the paths mean: '{class}/{group}/*'."),
    click.option("--exclude", multiple=True, metavar="PATTERN", help="Files or folders to leave out: '*_mask.png'."),
    click.option("--column", "columns", multiple=True, metavar="ROLE=NAME", help="A table's column: group=patient_id."),
    click.option("--root", type=FILE, metavar="FOLDER", help="Where the images of a table are."),
    click.option("--encoding", metavar="NAME", help="Of a table that is not UTF-8: cp1252."),
    click.option("--rename", "renames", multiple=True, metavar="OLD=NEW", help="Another name for a class: cats=cat."),
    click.option(
        "--unknown",
        multiple=True,
        metavar="[KIND=]MEANING",
        help="Count unknown labels as absent or present: all, or those that are empty, uncertain (-1) or no_column.",
    ),
    DOUBTS,
)


def take_choices(options: dict[str, Any]) -> "Choices":
    """Remove these options from those of a command, and return what they say. Raises ConfigError."""
    from quorate.discovery.reading import Choices  # noqa: PLC0415

    layout, exclude, columns, root, encoding = map(options.pop, ("layout", "exclude", "columns", "root", "encoding"))
    classes, roles = dict(map(_rename, options.pop("renames"))), _roles(options.pop("roles"))
    titles, meanings = dict(map(_column, columns)), _meanings(options.pop("unknown"))
    answers = {name: options.pop(name) for name in ("match", "keep", "drop")}
    return Choices.checked(
        layout, exclude, titles, root, encoding, classes=classes, roles=roles, unknown=meanings, **answers
    )


def _meanings(texts: tuple[str, ...]) -> dict[str, str]:
    """The meaning of each kind of unknown label. One for a single kind wins over one for all."""
    from quorate.data.reading.unknown_labels import KINDS  # noqa: PLC0415

    for_all: dict[str, str] = {kind: text for text in texts if "=" not in text for kind in KINDS}
    return for_all | dict(text.split("=", 1) for text in texts if "=" in text)


def _roles(texts: tuple[str, ...]) -> dict[str, list[str]]:
    roles: dict[str, list[str]] = {}
    for text in texts:
        role, equals, name = text.partition("=")
        if not equals:
            raise ConfigError(f"--role {text} needs a role and a field", hint="write --role class=folder1, for example")
        roles.setdefault(role, []).append(name)
    return roles


def _rename(text: str) -> tuple[str, str]:
    old, _, new = text.partition("=")
    if not (old and new):
        raise ConfigError(f"--rename {text} needs two names", hint="write --rename cats=cat, for example")
    return old, new


def _column(text: str) -> tuple[str, str | None]:
    role, equals, name = text.partition("=")
    if not equals:
        raise ConfigError(f"--column {text} names no role", hint=f"write --column label={text}, for example")
    return role, name or None
