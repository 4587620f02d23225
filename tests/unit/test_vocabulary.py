"""One word for one thing: what users read says owner, not client."""

import re
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from quorate.cli.app import quorate
from quorate.orchestrator.experiment.shipped import shipped_files

ROOT = Path(__file__).parents[2]

PAGES = sorted({page.relative_to(ROOT).as_posix() for page in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]})

NOT_PROSE = re.compile(r"(?ms)^ *```.*?^ *```$|`[^`]*`|\]\([^)]*\)|<!--.*?-->|--[\w-]+")
"""Code, targets of links, comments and options."""

OTHER_MEANINGS = re.compile(
    r"(?:HTTP|S3|Redis|Triton|Python|KServe)(?:'s)?\s+clients?"
    r"|\(the clients of federated learning\)"  # the README says once that an owner is a client
    r"|Client certificates"  # of TLS
    r"|Client-Specific Adaptive"  # the title of a paper
    r"|\| (?:client, image, group|server, clients) \|"  # the values of two keys, in a generated table
)


def clients_in(text: str) -> list[str]:
    """Each place where the prose says client for an owner."""
    prose = OTHER_MEANINGS.sub("", NOT_PROSE.sub("", text))
    return re.findall(r"(?i).{0,30}\bclients?\b.{0,30}", prose)


def helps(command: click.Command, parent: click.Context | None = None) -> Iterator[str]:
    """The help of a command, and of all below it."""
    context = click.Context(command, parent, command.name, terminal_width=1000)
    yield command.get_help(context)
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            inner = command.get_command(context, name)
            assert inner is not None
            yield from helps(inner, context)


def test_only_prose_about_owners_is_found() -> None:
    assert clients_in("Each Client's update") and clients_in("`a` two clients `b`")
    assert not clients_in("`client`, --client, an HTTP\nclient, [a](b.md#clients)\n```yaml\nclients: 3\n```\n")


@pytest.mark.parametrize("page", PAGES)
def test_the_manual_says_owner(page: str) -> None:
    assert clients_in((ROOT / page).read_text(encoding="utf-8")) == []


def test_the_help_says_owner() -> None:
    assert [place for text in helps(quorate) for place in clients_in(text)] == []


def test_the_comments_of_the_shipped_experiments_say_owner() -> None:
    texts = [file.read_text(encoding="utf-8") for file in shipped_files().values()]
    assert clients_in("\n".join(comment for text in texts for comment in re.findall(r"#.*", text))) == []
