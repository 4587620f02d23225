"""The tables of commands and of public names in docs/reference/, for those who read it without building the site."""

import inspect
from pathlib import Path
from types import ModuleType

import quorate
from benchmarks.markdown import table, with_generated
from quorate import plugin
from quorate.cli.app import COMMANDS

DOCS = Path(__file__).parent.parent / "docs"
WITHOUT_DOCSTRING = {
    "__version__": "The release of Quorate, as a string.",
    "Indices": "The type of an array of positions in an `Images`.",
    "Tensors": "The type of a dict of tensors by their names.",
}
"""A constant or a type alias has no docstring at run time."""


def pages() -> dict[str, str]:
    """Return the pages by their paths below docs/."""
    tables = {"reference/commands.md": [_commands()], "reference/python.md": [_names(quorate), _names(plugin)]}
    return {path: with_generated(DOCS / path, *texts) for path, texts in tables.items()}


def _commands() -> str:
    return table(["command", "what it does"], [[f"`quorate {name}`", text] for name, text in COMMANDS.items()])


def _names(module: ModuleType) -> str:
    return table(["name", "summary"], [[f"`{name}`", _summary(module, name)] for name in module.__all__])


def _summary(module: ModuleType, name: str) -> str:
    """The first sentence of the docstring."""
    value = getattr(module, name)
    if not (inspect.isclass(value) or inspect.isfunction(value)):
        return WITHOUT_DOCSTRING[name]
    paragraph = " ".join((inspect.getdoc(value) or "").partition("\n\n")[0].split())
    return paragraph.partition(". ")[0].removesuffix(".") + "."
