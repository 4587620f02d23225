"""`quorate predict`: the likeliest classes of image files, by the result of a run."""

import sys
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli._prediction_output import print_csv, print_group_text, print_json, print_text
from quorate.cli.options import FILE
from quorate.cli.result_options import MODEL, MODEL_NAME, check_page, opened_model
from quorate.infra import logs
from quorate.infra.formats.text_encoding import text_encoding
from quorate.infra.terminal import pipes
from quorate.orchestrator.storage.model_lookup import Wanted, with_own_model
from quorate.use.predicting.given_images import MAX_NAMED, WIDEST_PATH, GivenImages

__all__ = ["MAX_NAMED", "WIDEST_PATH", "predict"]

_EPILOG = """\
With --per, thresholds apply to a group's mean probabilities. --per folder keeps cat/p7 and dog/p7 apart, while
--per '{group}/*' treats them as one patient. --table can be the table that you trained with, even if you classify
only some of its images."""


def _check_options(*, as_json: bool, as_csv: bool, per: str | None, table: Path | None, maps: Path | None) -> None:
    if as_json and as_csv:
        raise click.UsageError("choose either --json or --csv")
    if table and not per:
        raise click.UsageError("--table needs --per with the name of a column")
    if maps:
        check_page(maps, "--maps")
    else:
        pipes.end_with_reader(pipes.STDOUT)


@click.command(epilog=_EPILOG)
@click.argument("adapter", type=MODEL_NAME)
@click.argument("images", type=FILE, nargs=-1, required=True)
@click.option("--top", default=3, show_default=True, type=click.IntRange(1), help="Classes per image.")
@click.option("--text", "texts", multiple=True, help="A text to choose from, after training on captions. Repeat it.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON document.")
@click.option("--csv", "as_csv", is_flag=True, help="Print a table for a spreadsheet.")
@click.option(
    "--per",
    metavar="WHAT",
    help="Give one answer per group: 'patient' (DICOM), 'folder', a pattern such as '{group}_*', or a column "
    "of --table.",
)
@click.option("--table", type=FILE, help="A table with the column that --per names.")
@click.option("--path-column", default="path", show_default=True, metavar="NAME", help="Its column of file names.")
@click.option("--encoding", type=text_encoding, metavar="NAME", help="Of a table that is not UTF-8: cp1252.")
@click.option("--maps", type=FILE, metavar="PAGE.html", help="Also write a page that shows where the model looks.")
@click.option("-v", "--verbose", is_flag=True, help="Print the notes on the model in full.")
@MODEL
def predict(
    adapter: str, images: tuple[Path, ...], top: int, texts: tuple[str, ...], as_json: bool, *,
    as_csv: bool = False, per: str | None = None, table: Path | None = None, path_column: str = "path",
    encoding: str | None = None, maps: Path | None = None, verbose: bool = False, **choice: Any,
) -> None:  # fmt: skip
    """Print the likeliest classes of IMAGES (files or folders) by an ADAPTER (a run, an export or a file).

    A multi-label model prints all labels above their thresholds (or else 50 %), also beyond --top.
    With one class and evaluate.thresholds, each line also has the classes that are above theirs.
    A line ends with [unfamiliar] or [unsure] if the model flags the image.
    After a private run, a site uses its personal model; --variant all takes the joint one.
    The exit code is 1 if an image cannot be read.
    """
    _check_options(as_json=as_json, as_csv=as_csv, per=per, table=table, maps=maps)
    print_starting(None, quiet=as_json or as_csv)
    logs.setup("error")
    from quorate.use.predicting.grouping import grouping  # noqa: PLC0415

    files = GivenImages(images)
    width = files.width()
    group_of = grouping(files, per, table, path_column, encoding) if per else None
    with opened_model(with_own_model(Wanted(adapter, **choice)), verbose=verbose) as opened:
        model = opened.classifier.among(texts)
    from quorate.use.predicting.maps_page import writing_maps  # noqa: PLC0415
    from quorate.use.predicting.ranking import has_labels  # noqa: PLC0415
    from quorate.use.predicting.rows import group_rows, image_rows  # noqa: PLC0415

    with writing_maps(model, files, maps) if maps else nullcontext():
        rows = group_rows(model, files, group_of, top) if group_of else image_rows(model, files, top)
        if as_json:
            print_json(rows, model.facts, files.left_out, is_grouped=bool(per))
        elif as_csv:
            print_csv(rows, top=min(top, len(model.facts.classes)), has_labels=has_labels(model), is_grouped=bool(per))
        elif per:
            print_group_text(rows, model.facts)
        else:
            print_text(rows, model.facts, width)
        files.print_left_out()
    if files.unreadable:
        sys.exit(1)
