"""Advice holds flags and commands as values, and each surface spells them."""

import copy
import json
import pickle

import pytest

from quorate import ConfigError
from quorate.api.hints import Datasets, Python, python_hints
from quorate.infra.terminal.host_commands import HostCommands
from quorate.schemas.advice import Command, Either, Flag, Flags, Wording, joined, render

RULES = "run --resume: box submit --resume\nup, service: box up\nreport * --html: once {}\n*: box {}"
HOST = HostCommands.parse(RULES, ["run", "runs"])


@pytest.mark.parametrize(
    ("advice", "terminal", "python"),
    [
        (Flag("onnx"), "--onnx", "onnx=True"),
        (Flag("role", {"group": "it's"}), """--role 'group=it'"'"'s'""", """roles={'group': "it's"}"""),
        (Flag("role", {"split": []}), "--role split=", "roles={'split': None}"),
        (Flag("exclude", ["a", "b c"]), "--exclude a --exclude 'b c'", "exclude=['a', 'b c']"),
        (Flag("set", {"a.b.c": None}), "--set a.b.c=null", "a={'b': {'c': None}}"),
        (Flags(Flag("root", "a"), Flag("encoding", "b")), "--root a --encoding b", "root='a', encoding='b'"),
        (Command("init", "a b", Flag("root", "c")), "quorate init 'a b' --root c", "quorate.init('a b', root='c')"),
        (Command("site invite", "north"), "quorate site invite north", "quorate site invite north"),
    ],
)
def test_a_value_is_spelled_for_the_terminal_and_for_python(advice, terminal, python):
    assert ("add " + advice + ".", render("add " + advice + ".", Python())) == (f"add {terminal}.", f"add {python}.")


@pytest.mark.parametrize(
    ("advice", "shown"),
    [
        (Command("run", Flag("resume", "a")), "box submit --resume a"),
        (Command("report", "a", Flag("html")), "once report a --html"),
        (Command("report", "quorate runs"), "box report 'quorate runs'"),
        (Either(Command("up").quoted, Command("service").quoted), "`box up`"),
    ],
)
def test_a_host_spells_a_command_by_the_first_rule_that_fits(advice, shown):
    assert render(advice, HOST) == shown


def test_a_wording_falls_back_to_the_one_before_it():
    advice = joined("; ", [Wording("a", python="b"), Wording(Flag("root"), datasets="c")])
    assert [advice, render(advice, Python()), render(advice, Datasets())] == ["a; --root", "b; root=", "b; c"]


def test_copies_keep_the_values_and_json_gets_the_spelling_of_the_terminal():
    advice = "add " + Flag("onnx")
    for twin in (copy.deepcopy(advice), pickle.loads(pickle.dumps(advice))):
        assert render(twin, Python()) == "add onnx=True"
    with python_hints():
        assert json.dumps(advice) == '"add --onnx"'


def test_an_error_that_leaves_python_has_plain_strings_and_the_outer_call_spells_them():
    with pytest.raises(ConfigError) as caught, python_hints(Datasets), python_hints():
        raise ConfigError("a\udcfc " + Flag("onnx"), hint=Wording("a", "b", "c"))
    assert type(caught.value.hint) is str and str(caught.value) == "a\\udcfc onnx=True (c)"
