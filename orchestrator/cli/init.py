"""`quorate init`: writes an experiment, or a site's file, for your own images."""

import os
import shlex
import shutil
import sys
import textwrap
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.infra import settings
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli.options import FILE
from quorate.orchestrator.formatting import counted, plain, print_error
from quorate.schemas.errors import ConfigError, DataError

if TYPE_CHECKING:
    from quorate.orchestrator.discovery.new_experiment import Proposal
    from quorate.orchestrator.discovery.options import Option, Question
    from quorate.orchestrator.discovery.reading import Choices

_MOST_ERRORS = 10


@click.command()
@click.argument("images", type=FILE, required=False)
@click.option("--to", type=FILE, metavar="FILE.yaml", help="The new file, instead of one called like IMAGES.")
@click.option("--force", is_flag=True, help="Replace the file if it exists.")
@click.option("--site", is_flag=True, help="Write site.yaml, for an owner who joins the runs of others.")
@click.option("--layout", multiple=True, metavar="PATTERN", help="What the paths mean: '{owner}/{class}/{group}/*'.")
@click.option("--exclude", multiple=True, metavar="PATTERN", help="Files or folders to leave out: '*_mask.png'.")
@click.option("--column", "columns", multiple=True, metavar="ROLE=NAME", help="A table's column: group=patient_id.")
@click.option("--root", type=FILE, metavar="FOLDER", help="Where the images of a table are.")
@click.option("--encoding", metavar="NAME", help="Of a table that is not UTF-8: cp1252.")
@click.option("--backbone", metavar="NAME", help="Without IMAGES: small for icons, or OWNER/NAME instead of SigLIP.")
@click.option("--rename", "renames", multiple=True, metavar="OLD=NEW", help="Another name for a class: cats=cat.")
def init(  # noqa: PLR0917
    images: Path | None,
    to: Path | None,
    force: bool = False,
    site: bool = False,
    layout: tuple[str, ...] = (),
    exclude: tuple[str, ...] = (),
    columns: tuple[str, ...] = (),
    root: Path | None = None,
    encoding: str | None = None,
    backbone: str | None = None,
    renames: tuple[str, ...] = (),
) -> None:
    """Write an experiment for IMAGES: a folder in any layout, or a table of labels.

    In the folder of a coordinator, leave out IMAGES: joint.yaml is then written for the sites that have joined.
    """
    if images is None and any((site, layout, exclude, columns, root, encoding, renames)):
        raise ConfigError("IMAGES is missing", hint="name a folder of images, or a table of labels")
    if images is not None and backbone:
        raise ConfigError("--backbone works only without IMAGES", hint="change model.backbone in the new file")
    print_starting(None)
    if images is None:
        return _for_sites(to or Path("joint.yaml"), backbone, force=force)
    from quorate.orchestrator.discovery.new_experiment import run_name  # noqa: PLC0415
    from quorate.orchestrator.discovery.reading import Choices  # noqa: PLC0415

    choices = Choices.checked(
        layout, exclude, dict(map(_column, columns)), root, encoding, classes=dict(map(_rename, renames))
    )
    name = run_name(images)
    target = to or Path("site.yaml" if site else f"{name}.yaml")
    _check_target(target, force=force)
    try:
        proposal = _propose(images, target, None if site else name, choices)
    except DataError as e:
        raise _last_of(e) from None
    target.write_text(proposal.text, encoding="utf-8")
    _print(proposal, target, site=site)


def _for_sites(target: Path, backbone: str | None, *, force: bool) -> None:
    from quorate.orchestrator.cli._init_for_sites import write_experiment  # noqa: PLC0415

    _check_target(target, force=force)
    write_experiment(target, backbone)


def _last_of(error: DataError) -> DataError:
    """Print all problems but the last, because there is no experiment for which `quorate check` could list them."""
    *first, last = error, *error.others
    for other in first[:_MOST_ERRORS]:
        print_error(other)
    if len(first) > _MOST_ERRORS:
        print_error(f"{len(first) - _MOST_ERRORS} further problems are not shown")
    return last


def _propose(images: Path, target: Path, name: str | None, choices: "Choices") -> "Proposal":
    """The proposal for an experiment of this name, or else for a site. In a terminal, questions are asked."""
    from quorate.orchestrator.discovery.new_experiment import propose, propose_site  # noqa: PLC0415
    from quorate.orchestrator.discovery.options import Question  # noqa: PLC0415

    path, cache = _relative(images, target.absolute().parent), settings.read().cache
    try:
        return propose(images, path, name, cache, choices) if name else propose_site(images, path, cache, choices)
    except Question as question:
        option = _ask(question, images)
    return _propose(option.table or images, target, name, option.added_to(choices))


def _ask(question: "Question", images: Path) -> "Option":
    """The option that the user chooses. Raises DataError if there is no terminal."""
    if not (_is_terminal() or question.doubts):
        raise question
    for line in [f"warning: {doubt}" for doubt in question.doubts] or [question.message]:
        _echo(line, err=True)
    for number, (option, gives) in enumerate(question.answers, start=1):
        click.echo(_shown(f"{number}. {option}"), err=True)  # not wrapped, so that it can be copied
        if gives:
            _echo(f"   {gives}", err=True, indent="   ")
    if not _is_terminal():
        raise DataError(f"it is not clear how to read {images}", hint="run init again with one of the choices above")
    number = click.prompt("Which one is right?", type=click.IntRange(1, len(question.answers)), err=True)
    chosen: Option = question.answers[number - 1][0]
    return chosen


def _is_terminal() -> bool:
    return bool(sys.stdin and sys.stdin.isatty() and sys.stderr.isatty())


def _shown(line: str) -> str:
    return plain(line.replace(f"{os.getcwd()}{os.sep}", ""))


def _echo(line: str, *, err: bool = False, indent: str = "  ") -> None:
    width = shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize
    text = textwrap.fill(_shown(line), width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
    click.echo(text, err=err)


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


def _check_target(target: Path, *, force: bool) -> None:
    if target.is_dir() or (target.exists() and not force):
        raise ConfigError(f"{target} exists already", hint="replace it with --force, or name another file with --to")
    if not target.absolute().parent.is_dir():
        raise ConfigError(f"there is no folder {target.parent}", hint="create it, or name another file with --to")


def _relative(path: Path, folder: Path) -> str:
    try:
        return os.path.relpath(path, folder)
    except ValueError:  # on another drive of Windows
        return str(path.absolute())


def _print(proposal: "Proposal", target: Path, *, site: bool) -> None:
    for line in proposal.found:
        _echo(line)
    owners, classes = counted(len(proposal.owners.clients), "owner"), counted(len(proposal.owners.classes), "class")
    file = plain(shlex.quote(str(target)))
    click.echo(f"\nwrote {plain(str(target))}: {owners}, {classes}")
    if site:
        click.echo(f"next: quorate check {file}")
    else:
        click.echo(f"{proposal.backbone}\nnext: quorate check {file}, then quorate run {file}")
