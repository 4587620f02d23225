"""`quorate init`: writes an experiment, or a site's file, for your own images."""

import os
import shlex
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.api.starting_message import print_starting
from quorate.cli import choosing
from quorate.cli._reading_options import READING, take_choices
from quorate.cli.options import FILE
from quorate.infra import settings
from quorate.infra.disk.file_status import exists, is_dir, path_from
from quorate.infra.terminal.formatting import counted, plain, print_error
from quorate.schemas.errors import ConfigError, DataError

if TYPE_CHECKING:
    from quorate.discovery.options import Option
    from quorate.discovery.reading import Choices
    from quorate.discovery.show.new_experiment import Proposal, Training

_MOST_ERRORS = 10

EXAMPLES = """\b
--role class=folder2           the second level of folders has the classes
--role class=folder-1          or the folder that holds the file
--role class=folder1+name:1    two fields together, or columns with marks
--role class=edema+mass        multi-label: the main table's 0/1 columns
--role class=A --role class=B  the first field that an image has
--role class=test/name:1       a field only of the images in that folder
--role 'class={class}.txt'     there is a list or table for each class
--role class=name:number1      the first number in a name; also name:word1
--role caption=report          train on the texts in a column, not on classes
--role 'caption=*.txt'         or on those in a file beside each image
--role group=name:1..2         the first two parts of a name are the patient
--role group=name:chars1..4    or its first four characters
--role group=name:1..-2        or all parts but the last
--role group=neighbours:20     blocks of 20 running numbers are one scene
--role group=a/name:1 --role group=b/name:2    each folder has its own names
--role group=id --role group=slide             group images that share either
--role domain=scanner          a source of images that you can hold out
--role owner=                  there are no owners; also for group and split
--role test=fold=1,2           test on these values, and train on the rest
--role val=folder1=check       the same for the validation images
--role 'val=folder1=*_dev'     a value may have wildcards
--role test=held.txt           test on the images in this list
--role skip=label=N/A          leave out the images with these values
--rename '*_bad=defect' --rename '*=good'      join the classes that fit"""

_LIMITS = """\
If init misses a role, name it with --role. It detects groups only if there are at least eight. It searches up to 200
tables for the labels, and tries to join up to 30 more. Each of those may have 500 kB, plus 500 bytes per image. It
reads up to 500 MB to find identical files, whereas `quorate check` compares all files. With --epsilon, it finds all
identical files, and among up to 3,000 images or 200 MB also pictures that were saved again."""


@click.command(epilog=f"{EXAMPLES}\n\n{_LIMITS}")
@click.argument("images", type=FILE, required=False)
@click.option("--to", type=FILE, metavar="FILE.yaml", help="The new file, instead of one called like IMAGES.")
@click.option("--force", is_flag=True, help="Replace the file if it exists.")
@click.option("--site", is_flag=True, help="Write site.yaml, for an owner who joins the runs of others.")
@click.option("--choose", is_flag=True, help="Ask which field has which role.")
@click.option("--fields", is_flag=True, help="List the fields that --role can name.")
@READING
@click.option("--method", metavar="NAME", help="For example fedclip; `quorate list method` shows all.")
@click.option("--backbone", metavar="NAME", help="OWNER/NAME on the hub, open_clip's MODEL:TAG, or small for icons.")
@click.option("--epsilon", type=float, help="Write a run with differential privacy per patient or image, such as 3.")
@click.option("--public", type=FILE, metavar="FOLDER", help="Unlabelled images of no owner, for methods that distil.")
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
    roles: tuple[str, ...] = (),
    choose: bool = False,
    fields: bool = False,
    method: str | None = None,
    unknown: tuple[str, ...] = (),
    epsilon: float | None = None,
    public: Path | None = None,
) -> None:
    """Write an experiment for IMAGES: a folder in any layout, or a table of labels.

    It prints how it has read them, and writes a page with their pictures. --role corrects the reading. The roles
    that you do not name stay as they are. DICOM files stay grouped by patient even with `--role group=`.

    Each key that the file leaves out gets the best value for its method.

    In the folder of a coordinator, leave out IMAGES: joint.yaml is then written for the sites that have joined.
    """
    options = {"layout": layout, "exclude": exclude, "columns": columns, "root": root, "encoding": encoding}
    options |= {"renames": renames, "roles": roles, "unknown": unknown}
    if images is None and any((site, choose, fields, *options.values())):
        raise ConfigError("IMAGES is missing", hint="name a folder of images, or a table of labels")
    training = _training(method, backbone, epsilon, public, site=site, choose=choose)
    if images is None:
        return _for_sites(to or Path("joint.yaml"), training, force=force)
    choices = take_choices(options)
    return _for_images(images, to, choices, training, force=force, site=site, choose=choose, fields=fields)


def _training(
    method: str | None, backbone: str | None, epsilon: float | None, public: Path | None, *, site: bool, choose: bool
) -> "Training":
    """Refuse options that do not go together, before the slow imports."""
    if site and (method or backbone):
        raise ConfigError("the coordinator chooses the method and the backbone", hint="leave them out with --site")
    if site and public:
        raise ConfigError("the coordinator has the public images", hint="leave out --public with --site")
    if site and epsilon is not None:
        hint = f"for the budget of all runs, add `policy: {{epsilon: {epsilon:g}, accounting: exact}}` to site.yaml"
        raise ConfigError("the coordinator chooses the epsilon of a run", hint=hint)
    if choose and not choosing.is_terminal():
        raise ConfigError("--choose needs a terminal", hint="give the roles with --role ROLE=FIELD")
    print_starting(None)
    from quorate.discovery.show.new_experiment import Training  # noqa: PLC0415

    return Training(method, backbone, epsilon, public and Path(os.path.expanduser(public)))


def _for_images(
    images: Path,
    to: Path | None,
    choices: "Choices",
    training: "Training",
    *,
    force: bool,
    site: bool,
    choose: bool,
    fields: bool,
) -> None:
    from quorate.api.confirmation_page import page_beside, write_confirmation  # noqa: PLC0415
    from quorate.discovery.show.new_experiment import run_name  # noqa: PLC0415

    name = run_name(images)
    target = to or Path("site.yaml" if site else f"{name}.yaml")
    only_lists = fields and exists(target) and not force
    _check_target(target, force=force or only_lists)
    public = training.read_public()
    try:
        proposal = _propose(images, target, None if site else name, choices, training, choose=choose)
    except DataError as e:
        raise _last_of(e) from None
    proposal = _with_unused_corrections(replace(proposal, found=proposal.lines(fields=fields)), images)
    for line in (*proposal.found, *public):
        choosing.echo(line)
    if only_lists:
        choosing.echo(f"{target} stays as it is; to replace it, add --force")
        return
    if proposal.confirmation:
        write_confirmation(proposal.confirmation, name, page_beside(target))
    target.write_text(proposal.text, encoding="utf-8")
    _print(proposal, target, page_beside(target), site=site)


def _with_unused_corrections(proposal: "Proposal", images: Path) -> "Proposal":
    from quorate.use.labelled.source import Labelled  # noqa: PLC0415
    from quorate.use.review.checked import unused_corrections  # noqa: PLC0415

    if not (proposal.confirmation and proposal.owners.classes):
        return proposal
    trial = proposal.confirmation.trial
    warnings = unused_corrections(Labelled(trial.images, trial.data), images)
    return replace(proposal, found=(*proposal.found, *warnings))


def _for_sites(target: Path, training: "Training", *, force: bool) -> None:
    from quorate.cli._init_for_sites import write_experiment  # noqa: PLC0415

    _check_target(target, force=force)
    write_experiment(target, training.backbone, training.method, epsilon=training.epsilon, public=training.public)


def _last_of(error: DataError) -> DataError:
    """Print all problems but the last, because there is no experiment for which `quorate check` could list them."""
    *first, last = error, *error.others
    for other in first[:_MOST_ERRORS]:
        print_error(other)
    if len(first) > _MOST_ERRORS:
        print_error(f"{len(first) - _MOST_ERRORS} further problems are not shown")
    return last


def _propose(
    images: Path, target: Path, name: str | None, choices: "Choices", training: "Training", *, choose: bool = False
) -> "Proposal":
    """The proposal for an experiment of this name, or else for a site. In a terminal, questions are asked."""
    from quorate.data._opened_once import remembering_files  # noqa: PLC0415
    from quorate.discovery.show.new_experiment import propose, propose_site  # noqa: PLC0415

    path, cache = path_from(target.absolute().parent, images), settings.read().cache
    with remembering_files():
        try:
            if name:
                found = propose(images, path, name, cache, choices, training=training)
            else:
                found = propose_site(images, path, cache, choices)
        except DataError as error:
            option = _answer(error, images, target, choices, site=not name, choose=choose)
        else:
            if not (choose and found.confirmation):
                return found
            option = choosing.ask_roles(found.confirmation.rows, found.confirmation.files)
    return _propose(images, target, name, option.added_to(choices), training)


def _answer(error: DataError, images: Path, target: Path, choices: "Choices", *, site: bool, choose: bool) -> "Option":
    """Show what is known, also on the page, and ask. Raises that error if nobody can answer."""
    from quorate.api.confirmation_page import page_beside, write_question  # noqa: PLC0415
    from quorate.discovery.show.new_experiment import run_name  # noqa: PLC0415
    from quorate.discovery.show.open_question import open_question  # noqa: PLC0415

    error.message = error.message.replace(f"{os.getcwd()}{os.sep}", "")
    question = open_question(error, images, choices, settings.read().cache, is_site=site)
    if question is None:
        raise error
    page = page_beside(target) if question.needs_page else None
    try:
        if page:
            write_question(question, run_name(images), page)
    except ConfigError as problem:
        print_error(problem)
        page = None
    return choosing.answer_to(question, page, is_wanted=choose)


def _check_target(target: Path, *, force: bool) -> None:
    if is_dir(target) or (exists(target) and not force):
        raise ConfigError(f"{target} exists already", hint="replace it with --force, or name another file with --to")
    if not is_dir(target.absolute().parent):
        raise ConfigError(f"there is no folder {target.parent}", hint="create it, or name another file with --to")


def _print(proposal: "Proposal", target: Path, page: Path, *, site: bool) -> None:
    owners, classes = counted(len(proposal.owners.clients), "owner"), counted(len(proposal.owners.classes), "class")
    file = plain(shlex.quote(str(target)))
    click.echo(f"\nwrote {plain(str(target))}: {owners}, {classes if proposal.owners.classes else 'captions'}")
    choosing.echo(f"look at {page}")
    choosing.echo("to correct it, repeat with --force --role; --fields lists the choices")
    if site:
        click.echo(f"next: quorate check {file}")
    else:
        for line in (*proposal.backbone.splitlines(), *proposal.privacy):
            choosing.echo(line)
        click.echo(f"next: quorate check {file}, then quorate run {file}")
