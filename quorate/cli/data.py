"""`quorate data`: plots the data of an experiment, and writes example images."""

from pathlib import Path

import click

from quorate.cli.options import EXPERIMENT, FILE, SET, promise
from quorate.infra import settings
from quorate.infra.disk.file_status import exists, is_dir
from quorate.infra.disk.files import write_whole
from quorate.schemas.advice import Command
from quorate.schemas.errors import ConfigError

PICTURES = (".png", ".svg", ".pdf")


@click.group()
def data() -> None:
    """Plot the data of an experiment, or write example images."""


@data.command()
@click.argument("experiment", type=EXPERIMENT)
@click.option("--out", type=FILE, metavar="FILE.png", help="The picture (png, svg, pdf) instead of NAME-data.png.")
@SET
def plot(experiment: Path, out: Path | None, overrides: tuple[str, ...]) -> None:
    """Plot how many images of each class each owner of EXPERIMENT has."""
    from quorate.orchestrator.experiment import loader, preflight  # noqa: PLC0415

    read = loader.read_experiment(experiment, overrides)
    promise(out := out or Path(f"{read.name}-data.png"))
    if out.suffix.lower() not in PICTURES or not is_dir(out.absolute().parent):
        raise ConfigError(f"cannot write a picture to {out}", hint=f"a file in a folder, {', '.join(PICTURES)}")
    try:
        from quorate.reports import label_skew  # noqa: PLC0415
    except ImportError as e:
        raise ConfigError(f"a picture needs matplotlib: {e}", hint="pip install matplotlib scipy") from None
    loader.plan(read)
    owners = preflight.read_owners(read, settings.read()).for_display(read.data)
    if not owners.classes:
        hint = Command("check", "FILE") + " counts them"
        raise ConfigError("images with captions have no classes to plot", hint=hint)
    write_whole(out, label_skew.draw(owners, read.name, out.suffix.lower().removeprefix(".")))
    click.echo(f"wrote {out}: {len(owners.clients)} owners, {len(owners.classes)} classes", err=True)
    if missing := label_skew.missing_letters(owners, read.name):
        cure = "install one for their script, e.g. Noto Sans CJK, and plot again"
        click.echo(f"no font on this machine has {missing[:40]!r}, which are boxes in the picture: {cure}", err=True)


@data.command()
@click.argument("out", type=FILE)
@click.option("--owners", default=2, show_default=True, type=click.IntRange(1, 12), help="Deal the teams out to them.")
def icons(out: Path, owners: int) -> None:
    """Write the icons of the demo into OUT/owner-1/<part>/<class>/*.png and so on (12 design teams, 77 classes)."""
    from quorate.data.datasets.icons import write_for_owners  # noqa: PLC0415

    _require_new(out)
    click.echo(f"wrote {write_for_owners(out, owners)} images to {out}", err=True)


@data.command()
@click.argument("out", type=FILE)
@click.option("--per-class", default=40, show_default=True, type=click.IntRange(1, 9999), help="Images per class.")
@click.option("--seed", default=0, show_default=True, type=click.IntRange(0))
def shapes(out: Path, per_class: int, seed: int) -> None:
    """Draw the shapes data set into OUT/<style>/<class>/*.png (12 classes, 4 styles)."""
    from quorate.data.shapes import generator  # noqa: PLC0415

    _require_new(out)
    click.echo(f"wrote {generator.write(out, per_class, seed)} images to {out}", err=True)


def _require_new(folder: Path) -> None:
    if exists(folder) and not (is_dir(folder) and not any(folder.iterdir())):
        raise ConfigError(f"{folder} is not an empty folder", hint="name a new folder")
