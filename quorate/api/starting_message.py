"""The first line of a command that loads torch, which takes seconds, and half a minute from a cold disk.

Never imports torch. Reads only what this line needs; `experiment.loader` checks the experiment.
"""

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from difflib import get_close_matches
from pathlib import Path
from typing import Any

import click
from rich.live import Live
from rich.text import Text

from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.terminal.formatting import plain, stderr
from quorate.infra.terminal.status_line import in_notebook
from quorate.orchestrator.experiment.shipped import shipped_files
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError


def print_starting(path: Path | None, overrides: Iterable[str] = (), *, quiet: bool = False) -> None:
    """Print what starts, unless torch is loaded. Raises ConfigError if the experiment file cannot be read."""
    document = {} if path is None else _read(path)
    if not quiet and "torch" not in sys.modules:
        click.echo(f"starting{_summary(document, overrides)} ...", err=True)


@contextmanager
def starting(path: Path | None, overrides: Iterable[str] = (), *, quiet: bool = False) -> Iterator[None]:
    """As `print_starting`, but a terminal shows the line only while the block runs."""
    console = stderr()
    if quiet or not console.is_interactive or in_notebook():
        print_starting(path, overrides, quiet=quiet)
        yield
        return
    line = Text(f"starting{_summary({} if path is None else _read(path), overrides)} ...")
    with Live(line, console=console, transient=True, auto_refresh=False, redirect_stdout=False, redirect_stderr=False):
        yield


def _read(path: Path) -> dict[str, Any]:
    """The document. Raises ConfigError, with a hint at the right file if there is none."""
    if os.path.exists(path) and not (os.path.isfile(path) or os.path.isdir(path)):
        return {}  # a pipe such as /dev/stdin can be read only once
    try:
        return read_mapping(path)
    except ConfigError as e:
        if os.path.isfile(path):  # it accepts any name
            raise
        raise ConfigError(e.message, hint=_suggestion(path)) from None


def _suggestion(path: Path) -> str:
    """A hint at the right file, for a folder or a missing file."""
    if os.path.isfile(f"{path}.yaml"):
        return f"did you mean {path}.yaml?"
    folder = path if os.path.isdir(path) else path.parent
    patterns = ("experiments/*.yaml", "*.yaml") if os.path.isdir(folder) else ()
    files = {file.stem: file for pattern in patterns for file in folder.glob(pattern)}
    if similar := get_close_matches(path.stem, files, n=1):
        return f"did you mean {files[similar[0]]}?"
    if similar := get_close_matches(str(path), shipped_files(), n=1):
        return f"did you mean {similar[0]}, which comes with Quorate?"
    return advise(
        "give the path of an experiment's YAML file, e.g. mine.yaml; {} writes one for a folder of images",
        Command("init"),
    )


def _summary(document: dict[str, Any], overrides: Iterable[str]) -> str:
    """The method, the backbone and the sites; empty if an override may have changed them."""
    changed = {override.partition("=")[0].partition(".")[0] for override in overrides}
    model = document.get("model") or {}
    method = _plugin_name(document.get("method"))
    backbone = _plugin_name(model.get("backbone") if isinstance(model, dict) else model)
    if not method or changed & {"method", "model", "sites"}:
        return ""
    sites = document.get("sites")
    names = ", ".join(map(_plugin_name, sites if isinstance(sites, list) else [sites]))[:200] if sites else ""
    return f" {method}{backbone and f' on {backbone}'}{names and f' with the sites {names}'}"


def _plugin_name(choice: Any) -> str:
    """The name in `name`, or in `{name: ..., params: ...}`."""
    name = choice.get("name") if isinstance(choice, dict) else choice
    return plain(name).partition("@")[0][:80] if isinstance(name, str) else ""
