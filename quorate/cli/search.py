"""`quorate search`: the images of a folder that match a text or an example best."""

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli.options import FILE, JSON
from quorate.cli.result_options import MODEL, MODEL_NAME, check_page, opened_model
from quorate.infra import logs
from quorate.infra.terminal.formatting import path_text, plain
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.use.predicting.given_images import GivenImages

if TYPE_CHECKING:
    from quorate.api.archive import Archive, Match

SIDE = 384
"""The longer side of a picture on the page, in pixels at most."""


@click.command()
@click.argument("model", type=MODEL_NAME)
@click.argument("folder", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.argument("text", default="")
@click.option("--like", type=FILE, metavar="IMAGE", help="Find images like this one, in place of a TEXT.")
@click.option("--top", default=10, show_default=True, type=click.IntRange(1), help="How many images to find.")
@click.option("--html", type=FILE, metavar="PAGE.html", help="Also write a page that shows them.")
@JSON
@MODEL
def search(
    model: str, folder: Path, text: str, *, like: Path | None, top: int, html: Path | None, as_json: bool, **choice: Any
) -> None:
    """Print the images below FOLDER that match a TEXT best, by a MODEL (a run, an export or a file).

    Put the TEXT in quotes. If it is the path of an image, it counts as --like. A model that was trained on classes
    searches with its untuned backbone.
    Images that cannot be read are skipped, and the exit code is then 1.
    """
    from quorate.use.predicting.queries import image_meant_by  # noqa: PLC0415

    if not like and (like := image_meant_by(text)):
        text = ""
    _check_options(text, like, html)
    print_starting(None, quiet=as_json)
    logs.setup("error")
    with opened_model(Wanted(model, **choice), classifies=False) as opened:
        from quorate.api.archive import Archive  # noqa: PLC0415
        from quorate.learning.inference.embedder import Embedder  # noqa: PLC0415

    embedder, files = Embedder(opened.classifier), GivenImages((folder,))
    archive = Archive(embedder, files)
    files.print_left_out()
    matches = archive.like(like, top=top) if like else archive.search(text, top=top)
    if html:
        name = f"the untuned backbone of {opened.name}" if embedder.is_zero_shot else opened.name
        _write_page(html, archive=archive, matches=matches, folder=folder, text=text, like=like, model=name)
    if as_json:
        about = opened.adapter.facts.model_dump(mode="json", include={"run", "version", "sha256"})
        about |= {"zero_shot": embedder.is_zero_shot, "text": text or None, "like": like and path_text(like)}
        click.echo(json.dumps(about | _as_json(archive, matches) | {"left_out": files.left_out}, indent=2))
    else:
        click.echo("\n".join(f"{score:7.4f}  {path_text(image)}" for image, score in matches))
    if archive.unreadable:
        sys.exit(1)


def _check_options(text: str, like: Path | None, html: Path | None) -> None:
    """Refuse at once what would fail after the last image. Raises ConfigError, DataError."""
    from quorate.pixels.image_files import verify  # noqa: PLC0415

    if html:
        check_page(html, "--html")
    if bool(text.strip()) == bool(like):
        raise click.UsageError('give either a TEXT, such as "two planes on a runway", or --like IMAGE')
    if like:
        verify(like)


def _as_json(archive: "Archive", matches: "list[Match]") -> dict[str, object]:
    return {
        "searched": len(archive.paths),
        "images": [{"image": path_text(image), "score": score} for image, score in matches],
        "unreadable": [{"image": path_text(image), "why": plain(why)} for image, why in archive.unreadable.items()],
    }


def _write_page(file: Path, **content: object) -> None:
    from quorate.reports.html.pictures import _thumbnail_or_none  # noqa: PLC0415
    from quorate.reports.html.templates import save_page, template  # noqa: PLC0415

    page = template("search.html", path_text=path_text, jpeg=lambda image: _thumbnail_or_none(image, SIDE) or "")
    save_page(file, page.render(content))
    click.echo(f"wrote {path_text(file)}", err=True)
