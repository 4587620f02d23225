"""`quorate predict`: the likeliest classes of image files, by the result of a run."""

import os
import sys
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import chain, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from quorate.infra import logs
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli._prediction_output import Row, print_csv, print_json, print_text
from quorate.orchestrator.cli.options import FILE
from quorate.orchestrator.cli.result_options import MODEL, MODEL_NAME, opened_model
from quorate.orchestrator.formatting import counted, path_text, plain, print_error
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.schemas.errors import DataError

if TYPE_CHECKING:
    from quorate.workers.inference._answer import Answer
    from quorate.workers.inference.classifier import Classifier

WIDEST_PATH = 48
"""Paths are padded up to this length, so that the classes after them form a column."""

MAX_NAMED = 10
"""How many of the files left out are named. With --json all are."""

_AHEAD = 1024
"""Paths that are in memory at the same time. The first so many set the width of the column."""

_GroupOf = Callable[[Path], str]


@click.command()
@click.argument("adapter", type=MODEL_NAME)
@click.argument("images", type=FILE, nargs=-1, required=True)
@click.option("--top", default=3, show_default=True, type=click.IntRange(1), help="Classes per image.")
@click.option("--text", "texts", multiple=True, help="A text to choose from, after training on captions. Repeat it.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON document.")
@click.option("--csv", "as_csv", is_flag=True, help="Print a table for a spreadsheet.")
@click.option(
    "--per",
    metavar="WHAT",
    help="Give one answer per group: 'patient' (DICOM), 'folder', a pattern such as '{group}_*.png', or a column "
    "of --table.",
)
@click.option("--table", type=FILE, help="A table with the column that --per names.")
@click.option("--path-column", default="path", show_default=True, metavar="NAME", help="Its column of file names.")
@MODEL
def predict(
    adapter: str, images: tuple[Path, ...], top: int, texts: tuple[str, ...], as_json: bool, *,
    as_csv: bool = False, per: str | None = None, table: Path | None = None, path_column: str = "path", **choice: Any,
) -> None:  # fmt: skip
    """Print the likeliest classes of IMAGES (files or folders) by an ADAPTER (a run, an export or a file).

    With several labels per image, all above 50 % are printed, also beyond --top.
    After a run with evaluate.thresholds, each line also has the classes that are above theirs.
    A line ends with [unfamiliar] or [unsure] if the model flags the image.
    The exit code is 1 if an image cannot be read.
    """
    if as_json and as_csv:
        raise click.UsageError("choose either --json or --csv")
    if table and not per:
        raise click.UsageError("--table needs --per with the name of a column")
    print_starting(None, quiet=as_json or as_csv)
    logs.setup("error")
    files = _Files(images)
    width = files.width()
    group_of = _grouping(files, per, table, path_column) if per else None
    with opened_model(Wanted(adapter, **choice)) as opened:
        model = opened.classifier.among(texts)
    from quorate.orchestrator.use.predicting.ranking import has_labels  # noqa: PLC0415

    rows: Iterable[Row] = _group_rows(model, files, group_of, top) if group_of else _image_rows(model, files, top)
    if as_json:
        print_json(rows, model.facts, files.left_out, is_grouped=bool(per))
    elif as_csv:
        print_csv(rows, top=min(top, len(model.facts.classes)), has_labels=has_labels(model), is_grouped=bool(per))
    elif per:
        first = list(islice(rows, _AHEAD))
        print_text(chain(first, rows), model.facts, _width(n for n, result in first if not isinstance(result, str)))
    else:
        print_text(rows, model.facts, width)
    files.print_left_out()
    if files.unreadable:
        sys.exit(1)


@dataclass
class _Files:
    """The images in the given files and folders, which are never listed all at once. `answers` fills in the rest."""

    given: tuple[Path, ...]
    left_out: list[str] = field(default_factory=list)
    images: int = 0
    unreadable: int = 0

    def walk(self, leave_out: Callable[[Path], object] = lambda _: None) -> Iterator[Path]:
        from quorate.workers.pixels.decoding import _walk_images  # noqa: PLC0415

        return (image for path in self.given for image in _walk_images(path, leave_out))

    def width(self) -> int:
        """The width of the column of paths. Raises DataError if there is no image."""
        from quorate.workers.pixels.decoding import FORMAT_NAMES  # noqa: PLC0415

        if not (width := _width(map(str, islice(self.walk(), _AHEAD)))):
            raise DataError(f"there is no image in {self.given[0]}", hint=FORMAT_NAMES)
        return width

    def answers(self, model: "Classifier") -> Iterator[tuple[Path, "Answer | str"]]:
        """Each image with its answer, or with the reason why it cannot be read."""
        from quorate.workers.inference.classifier import Unreadable  # noqa: PLC0415

        paths = self.walk(lambda other: self.left_out.append(path_text(other)))
        while some := list(islice(paths, _AHEAD)):
            for path, answer in zip(some, model._answers(some), strict=True):
                self.images += 1
                self.unreadable += isinstance(answer, Unreadable)
                yield path, answer.why if isinstance(answer, Unreadable) else answer

    def print_left_out(self) -> None:
        if others := len(self.left_out):
            names = ", ".join(self.left_out[:MAX_NAMED]) + (", ..." if others > MAX_NAMED else "")
            print_error(f"left out {others} of {self.images + others} files (not images): {names}")


def _width(names: Iterable[str]) -> int:
    return min(WIDEST_PATH, max(map(len, names), default=0))


def _grouping(files: _Files, per: str, table: Path | None, path_column: str) -> _GroupOf:
    """What --per means. Raises DataError if it gives no image a group."""
    from quorate.orchestrator.use.predicting import group_names  # noqa: PLC0415

    if table:
        group_of = group_names.by_column(table, per, path_column, files.walk())
        hint = f"no row of {table} names one of the images in its column {path_column!r}: see --path-column"
    elif "{group}" in per:
        group_of = group_names.by_pattern(per, files.given)
        hint = "the pattern must match the path below the given folder, or the name of the file"
    elif per in ("patient", "folder"):
        group_of = group_names.by_patient(files.walk()) if per == "patient" else group_names.by_folder
        hint = "only DICOM files have a patient id; use --per folder, a pattern or --table"
    else:
        raise click.UsageError("--per takes patient, folder, a pattern with {group}, or a column of --table")
    if not any(map(group_of, files.walk())):
        raise DataError(f"--per {per} finds no group for any image", hint=hint)
    if per == "patient" and not table and _share_one_group(files.walk(), group_of):
        print_error("all DICOM files have one patient id: if an anonymiser wrote it, use --per folder or a pattern")
    return group_of


def _share_one_group(images: Iterable[Path], group_of: _GroupOf) -> bool:
    """Whether several images have a group, and all the same one."""
    names = filter(None, map(group_of, images))
    first, second = next(names, ""), next(names, None)
    return first == second and all(name == first for name in names)


def _image_rows(model: "Classifier", files: _Files, top: int) -> Iterator[Row]:
    from quorate.orchestrator.use.predicting.ranking import ranked  # noqa: PLC0415

    for path, answer in files.answers(model):
        yield Row(path_text(path), answer if isinstance(answer, str) else ranked(model, answer, top))


def _group_rows(model: "Classifier", files: _Files, group_of: _GroupOf, top: int) -> Iterator[Row]:
    """The unreadable images, and then the groups. An image without a group is one of its own, named by its path."""
    from quorate.orchestrator.use.predicting.group_answer import GroupAnswer  # noqa: PLC0415

    groups: dict[tuple[str, str], GroupAnswer] = {}
    for path, answer in files.answers(model):
        if isinstance(answer, str):
            yield Row(path_text(path), answer)
            continue
        key = (name, "") if (name := group_of(path)) else ("", str(path))
        groups.setdefault(key, GroupAnswer.empty(len(model.facts.classes))).add(answer)
    if alone := sum(not name for name, _ in groups):
        print_error(f"found no group for {counted(alone, 'image')}: each has an answer of its own")
    for (name, image), group in groups.items():
        yield Row(_shown(name or image), group.prediction(model, top))


def _shown(name: str) -> str:
    """A name on one line, like `path_text`, which would drop a slash at the end of a patient's id."""
    return plain(os.fsencode(name).decode(errors="backslashreplace"))
