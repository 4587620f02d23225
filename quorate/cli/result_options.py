"""How the commands that use a model choose it."""

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

import click

from quorate.cli.options import BEST, CLIENT, GROUP, PLUGIN, SITE, WEIGHTS, promise, together
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal.formatting import print_note
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.schemas.background import Background
from quorate.schemas.errors import ConfigError, ModelNotChosen
from quorate.use.result_lookup import Found, find_result

if TYPE_CHECKING:
    from quorate.use.open_model import Opened

VERSION = click.option(
    "--version", type=click.IntRange(0), metavar="N", help="Use this stored version, also while the run goes on."
)
_ERROR_RATE = click.option(
    "--error-rate", type=float, metavar="SHARE", help="Keep this one, e.g. 0.02, in place of evaluate.error_rate."
)

MODEL = together(BEST, VERSION, GROUP, CLIENT, SITE, WEIGHTS, PLUGIN, _ERROR_RATE)
"""The options that choose a model. Each is a field of `Wanted`."""
MODEL_NAME = click.Path(readable=False)
"""The type of a model's name. It stays text, because a Path would drop the `./` that tells a folder from a run."""


def check_page(file: Path, option: str) -> None:
    """Promise the page, unless that would fail after the last image, or replace an image. Raises ConfigError."""
    if file.suffix.lower() not in (".html", ".htm"):
        raise ConfigError(f"{option} writes a page, but {file} does not end with .html", hint=f"{option} page.html")
    if os.path.isdir(file) or not (os.path.isdir(file.parent) and os.access(file.parent, os.W_OK)):
        raise ConfigError(f"cannot write {file}", hint="name a file in a folder that exists and that you may write to")
    promise(file)


@contextmanager
def result_folder(wanted: Wanted) -> Iterator[Found]:
    """The result, in a temporary folder unless it has one. Says on stderr which version that is."""
    with TemporaryDirectory(prefix="quorate-") as folder:
        found = find_result(wanted, Path(folder))
        if found.note:
            print_note(found.note)
        yield found


@contextmanager
def opened_model(
    wanted: Wanted, *, against: "Opened | None" = None, classifies: bool = True, verbose: bool = True,
    is_served: bool = False,
) -> Iterator["Opened"]:  # fmt: skip
    """The model that the options of MODEL choose. Prints its notes on stderr.

    against: the first model, if this is that of --against. The notes then name its options, and omit advice on its use.
    classifies: if false, they omit that advice too. verbose: if false, all background shares one short line.
    is_served: others get its answers, so a site must choose between the joint model and a personal one.
    """
    with loading_torch():
        from quorate.compute.device import use_exact_arithmetic  # noqa: PLC0415
        from quorate.use.description import require_choice_to_serve  # noqa: PLC0415
        from quorate.use.open_model import open_model, open_other  # noqa: PLC0415

    use_exact_arithmetic()
    with open_other(wanted, against) if against else open_model(wanted) as opened:
        uses_model = classifies or opened.adapter.facts.objective == "captions"  # other searches use only the backbone
        if uses_model and (error := opened.missing_choice):
            for note in opened.notes_on_state:
                print_note(note)
            raise ModelNotChosen(error.message, hint=_for_second_model(error.hint)) if against else error
        if is_served:
            require_choice_to_serve(wanted, opened.adapter.facts, opened.file.parent)
        notes = opened.notes_on_choice if against or not classifies else opened.notes
        for note in notes if verbose else _in_brief(notes):
            print_note("--against: " + _for_second_model(note) if against else note)
        yield opened


def _for_second_model(text: str) -> str:
    return re.sub(r"--(owner|variant)\b", r"--against-\1", text)


def _in_brief(notes: Sequence[str]) -> Iterator[str]:
    yield from (note for note in notes if not isinstance(note, Background))
    if gists := [note.gist for note in notes if isinstance(note, Background)]:
        yield f"{'; '.join(gists)} (--verbose says more)"
