"""Writes the experiment that `quorate init` proposes, and downloads its model before any deadline runs."""

import contextlib
import io
import json
import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click

from quorate.cli.compose.host_user import command_to_allow
from quorate.infra import logs, settings
from quorate.infra.terminal.host_commands import spelled
from quorate.schemas.advice import has_flag
from quorate.schemas.errors import ConfigError, DataError

if TYPE_CHECKING:
    from quorate.discovery.show.new_experiment import Training

TRAINING = ("--method", "--backbone", "--epsilon")
"""The options of `quorate init` that are the coordinator's. The others say how images are read."""

_NOT_IN_COMPOSE = re.compile(r"(?m)^(next: .*|look at .*|backbone \S+\s+each\s+site[^`]*`[^`]*weights`)\n")
"""Compose takes the next step and downloads the backbone, and the host cannot see the page."""


def words_of(options: str) -> list[str]:
    """The words of INIT_OPTIONS. Raises ConfigError."""
    try:
        return shlex.split(options)
    except ValueError as e:
        raise ConfigError(f"INIT_OPTIONS: {e}", hint="write the options as for a shell") from None


def split_options(options: str) -> tuple[dict[str, str], list[str]]:
    """The values of the options for the training, and the words of the others. Raises ConfigError."""
    training, reading, words = {}, [], iter(words_of(options))
    for word in words:
        name, equals, value = word.partition("=")
        if name == "--public":
            raise ConfigError("INIT_OPTIONS: a stack of sites has no pool to distil", hint="choose another method")
        if name == "--test":
            raise ConfigError("INIT_OPTIONS: a stack of sites has no central test set", hint="leave out --test")
        if name not in TRAINING:
            reading.append(word)
        elif value := value if equals else next(words, ""):
            training[name] = value
        else:
            raise ConfigError(f"INIT_OPTIONS: {name} needs a value", hint=f"write {name} NAME")
    return training, reading


def training_of(options: dict[str, str]) -> "Training":
    """What the options for the training say. Raises ConfigError."""
    from quorate.discovery.show.new_experiment import Training  # noqa: PLC0415

    try:
        epsilon = float(options["--epsilon"]) if "--epsilon" in options else None
    except ValueError:
        raise ConfigError("INIT_OPTIONS: --epsilon needs a number", hint="write --epsilon 3") from None
    return Training(options.get("--method"), options.get("--backbone"), epsilon)


def require_readable(folder: Path, on_host: str) -> None:
    """Raise DataError unless this user may read the folder."""
    if not os.access(folder, os.R_OK | os.X_OK):
        hint = f"allow it with: {command_to_allow(os.getuid(), on_host)}"
        raise DataError(f"the containers' user {os.getuid()} may not read {on_host}", hint=hint)


def init(*words: str) -> str:
    """Run `quorate init`, and return what it has found. Raises what it raises."""
    from quorate.cli.init import init as command  # noqa: PLC0415

    said, noted = io.StringIO(), io.StringIO()
    try:
        with contextlib.redirect_stdout(said), contextlib.redirect_stderr(noted):
            command.main([*words, "--force"], "quorate init", standalone_mode=False)
    except DataError as e:
        if has_flag(e.hint):
            e.hint += "; put such options into INIT_OPTIONS"
        raise
    finally:
        click.echo(noted.getvalue().removeprefix("starting ...\n"), err=True, nl=False)
    return said.getvalue()


@contextlib.contextmanager
def proposing(experiment: Path, host_folder: Path) -> Iterator[None]:
    """Around a block that writes an experiment: print what it says, and name the run after the host's folder."""
    from quorate.discovery.show.new_experiment import run_name  # noqa: PLC0415

    experiment.unlink(missing_ok=True)  # that of the last start, which nobody edits and which needs no copy
    with contextlib.redirect_stdout(io.StringIO()) as said:
        yield
    found = _NOT_IN_COMPOSE.sub("", said.getvalue())
    click.echo(spelled(found).replace("repeat with --force --role", "put --role into INIT_OPTIONS"), nl=False)
    name, text = json.dumps(run_name(host_folder)), experiment.read_text(encoding="utf-8")
    experiment.write_text(re.sub(r"(?m)^name: .*$", f"name: {name}", text, count=1), encoding="utf-8")


def download_model(experiment: Path) -> None:
    """Put the experiment's backbone into the workers' cache."""
    from quorate.orchestrator.experiment.loader import read_experiment  # noqa: PLC0415
    from quorate.orchestrator.experiment.preflight import backbone_fingerprint  # noqa: PLC0415

    logs.setup("error")
    backbone_fingerprint(read_experiment(experiment), settings.read())
