"""The digest of a plugin follows the code that runs, and nothing else."""

import os
import subprocess
import sys
from types import ModuleType

import pytest

from quorate.infra.plugin_code import code_digest

HELPER = "def scaled(x):\n    return 2 * x\n"
SOURCE = """
from functools import cache
from pydantic import BaseModel
import my_helper

RATE = 0.1
WIDTHS = {"hidden": 8}
NAMES = {"amber", "blue", "green", "red"}
CALLS = []
SEED = 0

@cache
def width():
    return WIDTHS["hidden"] + 1

class Base:
    @property
    def steps(self):
        return 3

class Mine(Base):
    class Params(BaseModel):
        epochs: int = 5

    def __call__(self, x, momentum=0.9):
        CALLS.append(x)
        return [RATE * my_helper.scaled(x) + width() for name in NAMES if name in {"amber", "blue", "grey"}]
"""


@pytest.fixture
def load(monkeypatch):
    def loaded(source=SOURCE, helper=HELPER):
        for name, text in (("my_helper", helper), ("my_plugin", source)):
            monkeypatch.setitem(sys.modules, name, module := ModuleType(name))
            exec(text, vars(module))
        return module.Mine

    return loaded


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("RATE * ", "-RATE * "),
        ("RATE = 0.1", "RATE = 0.2"),
        ('"hidden": 8', '"hidden": 9'),
        ('"] + 1', '"] + 2'),
        ("return 3", "return 4"),
        ("int = 5", "int = 6"),
        ("momentum=0.9", "momentum=0.8"),
        ("2 * x", "3 * x"),
    ],
)
def test_an_edit_of_anything_that_the_class_uses_changes_the_digest(load, old, new):
    before = code_digest(load())
    assert code_digest(load(SOURCE.replace(old, new), HELPER.replace(old, new))) != before


def test_comments_the_rest_of_a_script_and_its_logs_do_not_count(load):
    before = code_digest(plugin := load())
    plugin()(1.0)
    assert code_digest(plugin) == before
    assert code_digest(load("# a study\n\n" + SOURCE.replace("SEED = 0", "SEED = 1"))) == before


def test_every_process_finds_the_same_digest(tmp_path):
    (tmp_path / "my_helper.py").write_text(HELPER)
    (tmp_path / "my_plugin.py").write_text(SOURCE)
    program = "import my_plugin, quorate.infra.plugin_code as code; print(code.code_digest(my_plugin.Mine))"
    environments = (os.environ | {"PYTHONHASHSEED": seed} for seed in "12")
    printed = {subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, env=e) for e in environments}
    assert len(printed) == 1
