"""`quorate init`: writes an experiment, or a site's file, for your own images."""

import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli import choosing
from quorate.cli._reading_options import READING, take_choices
from quorate.cli.options import FILE, PROTECTION, promise
from quorate.infra.disk.file_status import exists, is_dir
from quorate.schemas.errors import ConfigError

if TYPE_CHECKING:
    from quorate.discovery.show.new_experiment import Training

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
@click.option("--force", is_flag=True, help="Replace the file, and keep a copy. With --site, keep your other keys.")
@click.option("--site", is_flag=True, help="Write site.yaml, for an owner who joins the runs of others.")
@PROTECTION
@click.option("--choose", is_flag=True, help="Ask which field has which role.")
@click.option("--fields", is_flag=True, help="List the fields that --role can name.")
@READING
@click.option("--method", metavar="NAME", help="For example fedclip; `quorate list method` shows all.")
@click.option(
    "--backbone",
    metavar="NAME",
    help="OWNER/NAME on the hub, open_clip's MODEL:TAG, FOLDER, timm's MODEL:FILE, or small for icons.",
)
@click.option("--epsilon", type=float, help="Write a run with differential privacy per patient or image, such as 3.")
@click.option("--public", type=FILE, metavar="FOLDER", help="Unlabelled images of no owner, for methods that distil.")
@click.option("--test", type=FILE, metavar="IMAGES", help="One central test set for all owners: a folder or a table.")
def init(
    images: Path | None, to: Path | None, *, force: bool, site: bool, choose: bool, fields: bool, **options: Any
) -> None:
    """Write an experiment for IMAGES: a folder in any layout, or a table of labels.

    It prints how it has read them, and writes a page with their pictures. --role corrects the reading. The roles
    that you do not name stay as they are. DICOM files stay grouped by patient even with `--role group=`.

    Each key that the file leaves out gets the best value for its method.

    In the folder of a coordinator, leave out IMAGES: joint.yaml is then written for the sites that have joined.
    """
    level = options.pop("protection")
    if level and not site:
        raise ConfigError("only a site has a protection", hint="add --site, or give a run --epsilon")
    named = {name: options.pop(name) for name in ("method", "backbone", "epsilon", "public", "test")}
    if images is None and any((site, choose, fields, named["test"], *options.values())):
        raise ConfigError("IMAGES is missing", hint="name a folder of images, or a table of labels")
    training = _training(**named, site=site, choose=choose)
    if images is None:
        from quorate.cli._init_for_sites import write_experiment  # noqa: PLC0415

        _check_target(target := to or Path("joint.yaml"), force=force)
        promise(target)
        write_experiment(target, training)
        return
    from quorate.cli.init_for_images import NewFile  # noqa: PLC0415
    from quorate.discovery.show.new_experiment import run_name  # noqa: PLC0415

    choices, target = take_choices(options), to or Path("site.yaml" if site else f"{run_name(images)}.yaml")
    only_lists = fields and exists(target) and not force
    _check_target(target, force=force or only_lists, is_site=site)
    if not only_lists:
        promise(target)
    file = NewFile(images, target, training, is_site=site, level=level)
    proposal = file.propose(choices, choose=choose, fields=fields)
    if only_lists:
        choosing.echo(f"{target} stays as it is; to replace it, add --force")
    else:
        file.write(proposal)


def _training(
    method: str | None, backbone: str | None, epsilon: float | None, public: Path | None, test: Path | None,
    *, site: bool, choose: bool,
) -> "Training":  # fmt: skip
    """Refuse options that do not go together, before the slow imports."""
    if site and (method or backbone):
        raise ConfigError("the coordinator chooses the method and the backbone", hint="leave them out with --site")
    if site and public:
        raise ConfigError("the coordinator has the public images", hint="leave out --public with --site")
    if site and test:
        raise ConfigError("only a simulation has a central test set", hint="leave out --test with --site")
    if site and epsilon is not None:
        hint = f"for the budget of all runs, add `epsilon: {epsilon:g}` to the `policy` in site.yaml"
        raise ConfigError("the coordinator chooses the epsilon of a run", hint=hint)
    if choose and not choosing.is_terminal():
        raise ConfigError("--choose needs a terminal", hint="give the roles with --role ROLE=FIELD")
    print_starting(None)
    from quorate.discovery.show.central_test import CentralSource  # noqa: PLC0415
    from quorate.discovery.show.new_experiment import Training  # noqa: PLC0415

    central = CentralSource(Path(os.path.expanduser(test))) if test else None
    return Training(method, backbone, epsilon, public and Path(os.path.expanduser(public)), central)


def _check_target(target: Path, *, force: bool, is_site: bool = False) -> None:
    if is_dir(target) or (exists(target) and not force):
        hint = f"replace {'its `data`' if is_site else 'it'} with --force, or name another file with --to"
        raise ConfigError(f"{target} exists already", hint=hint)
    if not is_dir(target.absolute().parent):
        raise ConfigError(f"there is no folder {target.parent}", hint="create it, or name another file with --to")
