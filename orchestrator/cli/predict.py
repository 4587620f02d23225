"""`quorate predict`: the likeliest classes of image files, by the result of a run."""

import json
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from quorate.infra import logs, settings
from quorate.orchestrator.api.starting_message import print_starting
from quorate.orchestrator.cli.options import FILE
from quorate.orchestrator.cli.result_options import MODEL, result_folder
from quorate.orchestrator.export.result_lookup import Wanted
from quorate.orchestrator.formatting import path_text, percent, print_error
from quorate.orchestrator.storage.run_folder import find_best
from quorate.schemas.errors import DataError

if TYPE_CHECKING:
    from quorate.workers.inference.classifier import Classifier

WIDEST_PATH = 48
"""Paths are padded up to this length, so that the classes after them form a column."""

MAX_NAMED = 10
"""How many of the files left out are named. With --json all are."""


@click.command()
@click.argument("adapter", type=FILE)
@click.argument("images", type=FILE, nargs=-1, required=True)
@click.option("--top", default=3, show_default=True, type=click.IntRange(1), help="Classes per image.")
@click.option("--text", "texts", multiple=True, help="A text to choose from, after training on captions. Repeat it.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON document.")
@MODEL
def predict(
    adapter: Path, images: tuple[Path, ...], top: int, texts: tuple[str, ...], as_json: bool, **choice: Any
) -> None:
    """Print the likeliest classes of IMAGES (files or folders) by an ADAPTER (a file or a run).

    With several labels per image, all above 50 % are printed, also beyond --top.
    After a run with evaluate.thresholds, each line ends with the classes that are above theirs.
    The exit code is 1 if an image cannot be read.
    """
    print_starting(None, quiet=as_json)
    from quorate.workers.pixels.decoding import FORMAT_NAMES, find_images  # noqa: PLC0415

    logs.setup("error")
    paths, others = find_images(images)
    if not paths:
        raise DataError(f"there is no image in {images[0]}", hint=FORMAT_NAMES)
    model = _load(adapter, **choice).among(texts)
    unreadable = _print_json(model, paths, others, top) if as_json else _print_text(model, paths, top)
    if others:
        names = ", ".join(map(path_text, others[:MAX_NAMED])) + (", ..." if len(others) > MAX_NAMED else "")
        print_error(f"left out {len(others)} of {len(paths) + len(others)} files (not images): {names}")
    if unreadable:
        sys.exit(1)


def _load(
    adapter: Path, group: str | None, weights: Path | None, plugins: tuple[str, ...], **choice: Any
) -> "Classifier":
    from quorate.orchestrator.export.client_model import chosen, has_personal_models  # noqa: PLC0415
    from quorate.workers.device import use_exact_arithmetic  # noqa: PLC0415
    from quorate.workers.inference.adapter_file import with_weights  # noqa: PLC0415
    from quorate.workers.inference.classifier import classifier  # noqa: PLC0415

    with result_folder(wanted := Wanted(str(adapter), **choice)) as found:
        path = find_best(Path(found.run)) if found.best else Path(found.run)
        read = with_weights(chosen(path, group, wanted.client, plugins, wanted.site), weights)
    if read.facts.client is None and has_personal_models(read.facts.method.name, plugins):
        print_error(f"this is the shared model, but {read.facts.method.name} trains personal ones: --client takes one")
    if read.facts.inner_blocks and read.facts.client is None:
        print_error("this model is for the owners that trained it; for images of another site, add --group visitors")
    use_exact_arithmetic()
    return classifier(read, settings.read().cache, plugins)


class _Prediction(NamedTuple):
    """top: the likeliest classes with their probabilities. labels: those above their thresholds, in the same order."""

    top: list[tuple[str, float]]
    labels: list[str]


def _predictions(model: "Classifier", paths: Sequence[Path], top: int) -> Iterator[_Prediction | str]:
    """For each image its prediction, or the reason why it cannot be read."""
    from quorate.workers.inference.classifier import Unreadable  # noqa: PLC0415

    for prediction in model.classify(paths):
        if isinstance(prediction, Unreadable):
            yield prediction.why
        else:
            labels = model.labels(prediction.tolist())
            ranked = sorted(zip(model.facts.classes, prediction.tolist(), strict=True), key=lambda pair: -pair[1])
            shown = ranked[:top] + [(name, p) for name, p in ranked[top:] if name in labels]
            yield _Prediction(shown, [name for name, _ in shown if name in labels])


def _print_text(model: "Classifier", paths: Sequence[Path], top: int) -> int:
    """Print a line per image; the number of unreadable ones."""
    width, unreadable = min(WIDEST_PATH, max(len(str(p)) for p in paths)), 0
    for path, prediction in zip(paths, _predictions(model, paths, top), strict=True):
        if isinstance(prediction, str):
            unreadable += 1
            print_error(prediction)
        else:
            cells = [f"{name} {percent(p)}" for name, p in prediction.top]
            if model.facts.thresholds:
                cells.append(f"labels: {', '.join(prediction.labels) or 'none'}")
            click.echo("  ".join([f"{path_text(path):<{width}}", *cells]))
    return unreadable


def _print_json(model: "Classifier", paths: Sequence[Path], others: Sequence[Path], top: int) -> int:
    """Print one document; the number of unreadable images."""
    images, unreadable = list[dict[str, Any]](), list[dict[str, str]]()
    for path, prediction in zip(map(path_text, paths), _predictions(model, paths, top), strict=True):
        if isinstance(prediction, str):
            unreadable.append({"image": path, "why": prediction})
        else:
            images.append({"image": path, "top": [{"class": name, "probability": p} for name, p in prediction.top]})
            if model.facts.objective == "multi_label" or model.facts.thresholds:
                images[-1]["labels"] = prediction.labels
    document = {
        **model.facts.model_dump(mode="json", include={"run", "version", "sha256", "classes", "thresholds"}),
        "images": images,
        "unreadable": unreadable,
        "left_out": [path_text(path) for path in others],
    }
    click.echo(json.dumps(document, indent=2, ensure_ascii=False))
    return len(unreadable)
