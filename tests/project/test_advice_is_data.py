"""No message names a flag or a command as plain text where Python or Compose would have to spell it otherwise."""

import ast
import re
from collections.abc import Iterator

import pytest

from quorate.cli.app import COMMANDS
from tests.support.sources import product_files

STORED = (
    # Files that Quorate writes, and the documentation
    "discovery.show.joint_experiment",
    "discovery.show.new_experiment",
    "orchestrator.experiment.key_list",
    "use.export._self_check",
    "use.export.adapted_export",
    "use.export.model_card",
    # Journals and reports
    "orchestrator.engine",
    "orchestrator.experiment.starting_model",
    "orchestrator.outcome.new_owners",
    "schemas",
    # Answers to another machine
    "infra.queues.celery_bus",
    "protection.key_holder",
    "workers.execution.failures",
    "workers.governance.gate",
    "workers.governance.masks",
    "workers.governance.questions",
    "workers.governance.refusals",
)
"""Modules and packages whose text is stored or sent. It has no values then, so `HostCommands` searches it."""

ONLY_COMMANDS = (
    "cli",
    "infra.flower_settings",
    "infra.local",
    "infra.queues",
    "infra.sites",
    "protection.key_holder_server",
    "use.predicting",
    "use.review",
    "use.serving",
    "workers.celery_worker",
)
"""No function of `import quorate` shows their flags."""

NO_ADVICE = {"--set", "--text", "quorate init", "quorate worker: "}
"""Texts that name where a value came from, or a program."""

COMMAND = re.compile(rf"(?<![\w/.-])quorate (?:{'|'.join(COMMANDS)})(?![\w-])")
FLAG = re.compile(r"(?<![\w-])--([a-z][a-z-]+)")
VALUES = {"Command", "Either", "Flag", "Flags", "Wording", "advise"}


def our_flags() -> set[str]:
    commands = (file for name, file in product_files().items() if name.startswith("cli."))
    return {name for file in commands for name in re.findall(r'"--([a-z][a-z-]+)', file.read_text())} - {"gpus"}


def texts(node: ast.AST) -> Iterator[ast.Constant]:
    """The strings below a node, except docstrings, the help, a plugin's `when`, and whole scripts."""
    match node:
        case ast.Expr(value=ast.Constant()) | ast.keyword(arg="help") | ast.Assign(targets=[ast.Name(id="when")]):
            return
        case ast.Constant(value=str(text)) if text.count("\n") < 3 and text not in NO_ADVICE:
            yield node
    for child in ast.iter_child_nodes(node):
        yield from texts(child)


def is_within(module: str, packages: tuple[str, ...]) -> bool:
    return any(f"{module}.".startswith(f"{package}.") for package in packages)


def plain_advice(module: str, source: str, flags: set[str]) -> Iterator[str]:
    tree = ast.parse(source)
    for text in () if is_within(module, STORED) else texts(tree):
        named = COMMAND.findall(str(text.value))
        if not is_within(module, ONLY_COMMANDS):
            named += [f"--{name}" for name in FLAG.findall(str(text.value)) if name in flags]
        yield from (f"{module}:{text.lineno}: write {name!r} as a Flag or a Command" for name in named)
    for field in (node for node in ast.walk(tree) if isinstance(node, ast.FormattedValue)):
        if any(isinstance(node, ast.Name) and node.id in VALUES for node in ast.walk(field)):
            yield f"{module}:{field.lineno}: an f-string drops the values; use + or advise"


def test_the_product_names_flags_and_commands_only_as_values():
    flags = our_flags()
    sources = {module: file.read_text() for module, file in product_files().items()}
    assert [line for module, source in sources.items() for line in plain_advice(module, source, flags)] == []


@pytest.mark.parametrize(
    ("module", "source", "count"),
    [
        ("use.new", 'hint = "add --onnx"', 1),
        ("use.new", 'hint = f"run `quorate check {file}`"', 1),
        ("use.new", "hint = f\"add {Flag('onnx')}\"", 1),
        ("cli.new", 'hint = "add --onnx, or see quorate runs"', 1),
        ("use.new", '"""Like --onnx."""\nhint = "add " + Flag("onnx") + ", or pip install --upgrade"', 0),
        ("schemas.new", 'REASON = "ended with `quorate finish`"', 0),
    ],
)
def test_the_guard_finds_plain_advice(module, source, count):
    assert len(list(plain_advice(module, source, {"onnx"}))) == count
