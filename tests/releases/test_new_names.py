"""A name that no release has is either private or in the Python reference, so that none becomes public by accident."""

import ast
import importlib
import inspect
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from pydantic import BaseModel

import quorate
from quorate import plugin
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.workers.plugins import names, plugin_class

ROOT = Path(__file__).parents[2]
ADVICE = """\
These new names look public, but the Python reference (docs/reference/python.md) does not have them:

{names}

If a name is internal, begin it with an underscore, or move it to a module or package whose name begins with one.
If users need it, add it to `__all__` in quorate/__init__.py or quorate/plugin.py, from which the reference is made.
It must then keep working in all later releases. Only a release adds names to tests/releases/names.txt."""


def defined(body: list[ast.stmt]) -> Iterator[str]:
    """The functions, classes and constants that a module defines, not those that it imports."""
    for node in body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield node.name
        elif isinstance(node, ast.If) and "__main__" not in ast.unparse(node.test):
            yield from defined([*node.body, *node.orelse])
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            parts = (part for target in targets for part in ast.walk(target))
            yield from (part.id for part in parts if isinstance(part, ast.Name) and isinstance(part.ctx, ast.Store))


def sources() -> Iterator[tuple[str, str]]:
    """The name and the text of each module."""
    paths = [path for top in ("schemas", "infra", "workers", "orchestrator") for path in (ROOT / top).rglob("*.py")]
    for path in [*paths, *ROOT.glob("quorate/*.py")]:
        name = ".".join(path.relative_to(ROOT).with_suffix("").parts).removeprefix("quorate.")
        yield f"quorate.{name}".removesuffix(".__init__"), path.read_text(encoding="utf-8")


def is_declared(module: str, name: str) -> bool:
    """Whether it is in the reference, or public by itself: a command, a plugin, or a part of a stored format."""
    value = getattr(importlib.import_module(module), name)
    family, _, file = module.rpartition(".")
    return (
        any(name in front.__all__ and getattr(front, name) is value for front in (quorate, plugin))
        or isinstance(value, click.Command)
        or (family in FAMILIES.values() and value is plugin_class(family, file))
        or (family == "quorate.schemas" and inspect.isclass(value) and issubclass(value, BaseModel))
    )


def undeclared(module: str, source: str, released: set[str]) -> list[str]:
    """The names of a module that are neither released, nor private, nor declared."""
    new = [name for name in defined(ast.parse(source).body) if f"{module}.{name}" not in released]
    return [f"{module}.{name}" for name in new if "._" not in f"{module}.{name}" and not is_declared(module, name)]


def test_a_new_name_is_private_or_in_the_reference() -> None:
    lines = map(str.split, Path(__file__).with_name("names.txt").read_text().splitlines())
    released = {f"{module}.{name}" for module, *listed in lines for name in listed}
    found = sorted(name for module, source in sources() for name in undeclared(module, source, released))
    if found:
        pytest.fail(ADVICE.format(names="\n".join(found)), pytrace=False)


@pytest.mark.parametrize(
    ("module", "source", "is_caught"),
    [
        ("quorate.infra.files", "def write_whole(): ...", True),
        ("quorate.infra.files", "async def write_whole(): ...", True),
        ("quorate.infra.files", "if WINDOWS:\n    pass\nelse:\n    def write_whole(): ...", True),
        ("quorate.infra.bus", "_A, POOL = 1, 2", True),
        ("quorate.schemas.experiment", "class Setting: ...", False),  # a stored format
        ("quorate.schemas.base", "def canonical(): ...", True),
        ("quorate.workers.methods.ridge", "PENALTY: float = 1", True),
        ("quorate.workers.methods.ridge", "class Ridge: ...", False),
        ("quorate.orchestrator.cli.run", "def print_result(): ...", True),
        ("quorate.orchestrator.cli.run", "def run(): ...", False),
        ("quorate.orchestrator.api.functions", "def run(): ...", False),
        ("quorate.orchestrator.api.functions", "def read(): ...", True),
        ("quorate.workers.local", "class Fit: ...", False),
        ("quorate.infra.files", "def _new(): ...\nfrom os import path", False),
        ("quorate.infra._new.module", "def new(): ...", False),
    ],
)
def test_what_would_be_caught_if_it_were_new(module: str, source: str, is_caught: bool) -> None:
    assert bool(undeclared(module, source, released=set())) == is_caught


def test_plugin_authors_find_every_base_class_in_one_module() -> None:
    classes = [plugin_class(family, name) for family in FAMILIES.values() for name in names(family)]
    bases = {base for found in classes for base in found.__mro__ if inspect.isabstract(base)}
    public = {base.__name__ for base in bases if "._" not in base.__module__}
    assert {"Method", "Aggregator", "Transform"} <= public <= set(plugin.__all__)
    assert {family.title() for family in FAMILIES} - set(plugin.__all__) == {"Dataset", "Partition"}
