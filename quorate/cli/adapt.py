"""`quorate adapt`: an owner's own model from a finished one and a few labelled images."""

import shlex
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import click

from quorate.api.starting_message import print_starting
from quorate.cli._reading_options import READING, take_choices
from quorate.cli.options import FILE
from quorate.cli.result_options import MODEL, MODEL_NAME
from quorate.infra import logs
from quorate.infra.disk.file_status import exists
from quorate.infra.libraries import loading_torch
from quorate.infra.terminal import formatting
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.orchestrator.storage.run_folder import FOLDER
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError


@click.command()
@click.argument("model", type=MODEL_NAME)
@click.argument("images", type=FILE)
@click.option("--to", required=True, type=FILE, metavar="DIR", help="The new folder, which is an export.")
@click.option("--keep-shares", is_flag=True, help="Expect uneven classes: as in IMAGES, or else as in the model's run.")
@click.option("--share", "shares", multiple=True, metavar="CLASS=SHARE", help="Expect a class this often: rare=0.05.")
@READING
@MODEL
def adapt(model: str, images: Path, to: Path, keep_shares: bool, shares: tuple[str, ...], **options: Any) -> None:
    """Adapt a MODEL (a run, an export or an adapter) to a few labelled IMAGES. Nothing leaves this machine.

    IMAGES is a folder or a table that `quorate init` reads, an experiment, or a site.yaml. Five of each class are a
    good start. They may lack classes of the model, and may have new ones. All classes count as equally common, unless
    you use --keep-shares or --share. You can repeat --share; the other classes divide the rest by their numbers of
    images.

    The result is compared with the original by ten-fold cross-validation, which keeps patients together. It is called
    better or worse only if the 95 % interval of the difference excludes zero. The saved model learns from all IMAGES,
    and its config.json has the comparison under `adaptations`.

    Usually leave out --variant: adapt the main model, not the one for visitors.
    """
    named = _shares(shares)
    print_starting(None)
    with loading_torch():
        from quorate.api import adapting  # noqa: PLC0415
        from quorate.compute.device import use_exact_arithmetic  # noqa: PLC0415
        from quorate.orchestrator.monitoring._encoding_status import showing_encoding  # noqa: PLC0415
        from quorate.use.adapting.adaptation import check_objective  # noqa: PLC0415
        from quorate.use.open_model import open_model  # noqa: PLC0415

    logs.setup("error")
    use_exact_arithmetic()
    choices, keep = take_choices(options), adapting.shares_to_keep(keep_shares, named)
    adapting.check_target(to)
    with open_model(Wanted(model, **options), check_objective) as parent, showing_encoding() as status:
        adapted = adapting.adapt_and_export(parent, images, choices, to, partial(setattr, status, "text"), keep=keep)
    for note in adapted.notes:
        formatting.print_note(note)
    is_also_run = not to.is_absolute() and exists(FOLDER / to)
    path = f"{'./' if is_also_run else ''}{formatting.path_text(to)}"
    folder = shlex.quote(path)
    formatting.print_lines(formatting.stdout(), "\n".join([*adapting.summary(adapted), f"wrote {folder}"]), wrap=True)
    evaluate = Command("evaluate", path, "OTHER_LABELLED_IMAGES") + f" {formatting.plain(adapted.options)}".rstrip()
    formatting.print_lines(formatting.stdout(), advise("next: {}\nthen: {}", evaluate, Command("serve", path)))


def _shares(texts: tuple[str, ...]) -> dict[str, float]:
    named: dict[str, float] = {}
    for name, share in map(_share, texts):
        if name in named:
            raise ConfigError(f"the class {name!r} has two shares", hint="name each class once")
        named[name] = share
    return named


def _share(text: str) -> tuple[str, float]:
    name, equals, share = text.rpartition("=")
    with suppress(ValueError):
        if equals:
            return name, float(share)
    raise ConfigError(f"--share {text} needs a class and a number", hint="write --share rare=0.05 for 5 %")
