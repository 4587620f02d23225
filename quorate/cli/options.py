"""Types and options that several commands share, and what they do with their values."""

import os
from collections.abc import Callable, Container
from functools import reduce
from pathlib import Path
from typing import Any, TypeVar, get_args

import click
from pydantic import TypeAdapter, ValidationError

from quorate.infra import settings
from quorate.infra.terminal.formatting import path_text, print_warning
from quorate.orchestrator.experiment.shipped import shipped
from quorate.schemas.base import TypedName
from quorate.schemas.experiment import LookAlikeAnswer
from quorate.schemas.policy import Level

F = TypeVar("F", bound=Callable[..., Any])


class SiteName(click.ParamType[str]):
    """The name of a site, as an experiment can give it."""

    name = "name"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """The name as experiments spell it."""
        try:
            return TypeAdapter(TypedName).validate_python(value)
        except ValidationError:
            self.fail(f"{value!r} cannot name a site: use letters, digits, _ . and -, 64 at most", param, ctx)


class ChoiceOrBlank(click.Choice[str]):
    """One of some words. Compose passes an empty word for a variable that is not set."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """The word, or None."""
        return super().convert(value, param, ctx) if value else None


class ExperimentFile(click.Path):
    """A file, or the name of an experiment that comes with Quorate."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """The path of the file."""
        return shipped(str(value)) or super().convert(value, param, ctx)


def together(*options: Callable[[Any], Any]) -> Callable[[F], F]:
    """One decorator that adds these options to a command, in this order."""
    return lambda command: reduce(lambda inner, option: option(inner), reversed(options), command)


def as_typed(names: Container[str], show: Callable[[object], str] = str) -> list[str]:
    """These parameters of the running command, as words for another one. show: makes a word of a value."""
    context, words = click.get_current_context(), list[str]()
    for parameter in context.command.params:
        value = context.params[parameter.name] if parameter.name in names else None
        flag = parameter.opts[:1] if isinstance(parameter, click.Option) else []
        for one in value if isinstance(value, tuple) else [value]:
            words += [] if one is None or one is False else flag if one is True else [*flag, show(one)]
    return words


def promise(*files: Path | None) -> None:
    """The running command is to write these files. However it ends, it names each old one that is still there."""
    before = {file: stamp for file in files if file and (stamp := _stamp(file))}

    def name_old_files() -> None:
        for file, stamp in before.items():
            if _stamp(file) == stamp:
                print_warning(f"{path_text(file)} was not written, so it is still the old file")

    click.get_current_context().call_on_close(name_old_files)


def _stamp(file: Path) -> tuple[int, int] | None:
    """What changes when a file is written or replaced; None if there is no file."""
    if not os.path.isfile(file):
        return None
    status = os.stat(file)
    return status.st_ino, status.st_mtime_ns


def _with_weights_beside(ctx: click.Context, _: click.Parameter | None, site: Path | None) -> Path | None:
    """Until the command ends, it and its child processes look for `weights` beside this site.yaml by default."""
    ctx.find_root().with_resource(settings.weights_beside(site))
    return site


FILE = click.Path(path_type=Path)
EXPERIMENT = ExperimentFile(path_type=Path)
JSON = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
SET = click.option(
    "--set", "overrides", multiple=True, metavar="PATH=YAML", help="Replace a value, e.g. rounds.versions=5."
)
RUN_NAME = click.option("--name", help="Start the run with this name, or continue it.")
REPORT_JSON = click.option("--json", "as_json", is_flag=True, help="Print report.json on stdout and nothing else.")
VERBOSE = click.option("-v", "--verbose", is_flag=True, help="Print each version, each problem and all figures.")
SEEDS = click.option(
    "--seeds",
    metavar="SEEDS",
    help="One run per seed, NAME-s0 ...: 0..4, or 0,3,7. The same command continues them. "
    "The exit code is the highest of all runs.",
)
BEST = click.option("--best", is_flag=True, help="Use the best version by validation score, not the last one.")
GROUP = click.option(
    "--variant",
    "group",
    metavar="NAME",
    help="One of the run's models. `visitors` is for new owners without labels.",
)
CLIENT = click.option("--owner", "client", metavar="NAME", help="Use this owner's model, if they differ.")
SITE = click.option(
    "--data",
    "site",
    type=FILE,
    metavar="SITE.YAML",
    callback=_with_weights_beside,
    help="At a site: its file.  [default: site.yaml]",
)
LEVEL = ChoiceOrBlank(get_args(Level))
LOOK_ALIKE_ANSWER = ChoiceOrBlank(get_args(LookAlikeAnswer))
PROTECTION = click.option(
    "--protection", type=LEVEL, help="What may leave a site. It goes into site.yaml.  [default for a new site: noise]"
)
WEIGHTS = click.option(
    "--weights", type=FILE, help="The weights of the backbone, if they are not where the run had them."
)
PLUGIN = click.option(
    "--plugin", "plugins", multiple=True, metavar="PACKAGE.MODULE:CLASS", help="Load this plugin from outside Quorate."
)
