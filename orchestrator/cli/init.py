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
    from quorate.orchestrator.api.new_experiment import Proposal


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
) -> None:
    """Write an experiment for IMAGES: a folder in any layout, or a table of labels.

    In the folder of a coordinator, leave out IMAGES: joint.yaml is then written for the sites that have joined.
    """
    if images is None and any((site, layout, exclude, columns, root, encoding)):
        raise ConfigError("IMAGES is missing", hint="name a folder of images, or a table of labels")
    if images is not None and backbone:
        raise ConfigError("--backbone works only without IMAGES", hint="change model.backbone in the new file")
    print_starting(None)
    if images is None:
        return _for_sites(to or Path("joint.yaml"), backbone, force=force)
    from quorate.orchestrator.api.discovery.reading import Choices  # noqa: PLC0415
    from quorate.orchestrator.api.new_experiment import propose, propose_site, run_name  # noqa: PLC0415

    choices = Choices.checked(layout, exclude, dict(map(_column, columns)), root, encoding)
    name, cache = run_name(images), settings.read().cache
    target = to or Path("site.yaml" if site else f"{name}.yaml")
    _check_target(target, force=force)
    path = _relative(images, target.absolute().parent)
    try:
        proposal = propose_site(images, path, cache, choices) if site else propose(images, path, name, cache, choices)
    except DataError as e:
        *first, last = e, *e.others  # there is no experiment that `quorate check` could list them for
        for error in first:
            print_error(error)
        raise last from None
    target.write_text(proposal.text, encoding="utf-8")
    _print(proposal, target, site=site)


def _for_sites(target: Path, backbone: str | None, *, force: bool) -> None:
    from quorate.orchestrator.cli._init_for_sites import write_experiment  # noqa: PLC0415

    _check_target(target, force=force)
    write_experiment(target, backbone)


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
    width = shutil.get_terminal_size().columns if sys.stdout.isatty() else sys.maxsize
    for line in proposal.found:
        click.echo(textwrap.fill(line, width, subsequent_indent="  ", break_long_words=False, break_on_hyphens=False))
    owners, classes = counted(len(proposal.owners.clients), "owner"), counted(len(proposal.owners.classes), "class")
    file = plain(shlex.quote(str(target)))
    click.echo(f"\nwrote {plain(str(target))}: {owners}, {classes}")
    if site:
        click.echo(f"next: quorate check {file}")
    else:
        click.echo(f"{proposal.backbone}\nnext: quorate check {file}, then quorate run {file}")
