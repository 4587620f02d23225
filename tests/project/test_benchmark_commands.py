"""The manual names a command beside each figure, and the benchmark accepts that command as it is written."""

import importlib
import re
import shlex

import click
import pytest

from benchmarks.machine import ROOT
from benchmarks.peers import measurement

TEXT = "\n".join(page.read_text(encoding="utf-8") for page in (ROOT / "docs").rglob("*.md"))
COMMANDS = sorted({
    *re.findall(r"`python -m (benchmarks[^`]*)`", TEXT),
    *re.findall(r"(?m)^python -m (benchmarks.*)", TEXT),
})  # fmt: skip


def parse(command, arguments):
    if isinstance(command, click.Group) and command.chain:
        command.make_context(command.name, list(arguments))
        assert {*arguments[1:]} <= command.commands.keys()
    elif isinstance(command, click.Group):
        parse(command.commands[arguments[0]], arguments[1:])
    else:
        command.make_context(command.name, arguments)


def test_commands_are_found_in_sentences_and_in_blocks():
    assert {"benchmarks.photos", "benchmarks.samples"} <= {line.split()[0] for line in COMMANDS}


@pytest.mark.parametrize("line", COMMANDS)
def test_the_benchmark_accepts_the_command(line, monkeypatch):
    monkeypatch.setattr(click.Path, "convert", lambda self, value, *_: value)  # the manual's paths are placeholders
    name, *arguments = shlex.split(line, comments=True)
    is_package = ROOT.joinpath(*name.split(".")).is_dir()
    main = importlib.import_module(f"{name}.__main__" if is_package else name).main
    if isinstance(main, click.Command):
        parse(main, arguments)
    else:
        assert arguments == []


@pytest.mark.parametrize("product", ["Quorate", "pfl-research"])
def test_a_comparison_with_one_product_is_not_stored(product, tmp_path, monkeypatch):
    monkeypatch.setattr(measurement, "_alone", lambda *_: [{"product": product, "load": 0, "seconds": [1]}])
    with pytest.raises(click.UsageError, match="simulation needs Quorate and one of its peers"):
        measurement.measure(tmp_path / "peers.json", tmp_path, ["simulation"], only=["quorate"])
    assert not (tmp_path / "peers.json").exists()
