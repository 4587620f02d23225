"""Every text file is written and read as UTF-8, whatever the locale of the machine is."""

import ast
import io
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from quorate.cli.app import program
from quorate.infra.disk.files import write_whole
from tests.support.sources import ROOT, product_files

FILES = [*product_files().values(), *ROOT.glob("benchmarks/**/*.py"), *ROOT.glob("scripts/**/*.py")]
TEXT = ("read_text", "write_text")
OPENS = {"open": (1, "r"), "fdopen": (1, "r"), "NamedTemporaryFile": (0, "w+b"), "TemporaryFile": (0, "w+b")}
"""Where each takes its mode, and which it has else. A path's own `open` takes it first."""

OTHERS = ("os", "Image", "webbrowser", "stack")
"""What has an `open` of its own, of no text file."""

PROCESSES = ("run", "Popen", "check_output")


def in_the_locales_encoding(source: str) -> Iterator[int]:
    """The lines of calls that read or write text and do not say in which encoding."""
    for node in ast.walk(ast.parse(source)):
        if (
            isinstance(node, ast.Call)
            and _is_text(node)
            and not any(k.arg in ("encoding", None) for k in node.keywords)
        ):
            yield node.lineno


def _is_text(call: ast.Call) -> bool:
    name = call.func.attr if isinstance(call.func, ast.Attribute) else getattr(call.func, "id", "")
    owner = getattr(call.func.value, "id", "") if isinstance(call.func, ast.Attribute) else ""
    said = {k.arg: k.value for k in call.keywords}
    if name in PROCESSES:
        return "text" in said
    if name in TEXT:
        return True
    if name not in OPENS or (name == "open" and owner in OTHERS):
        return False
    place, usual = OPENS[name]
    place = 0 if isinstance(call.func, ast.Attribute) and name == "open" else place
    mode = said.get("mode") or (call.args[place] if len(call.args) > place else ast.Constant(usual))
    return isinstance(mode, ast.Constant) and isinstance(mode.value, str) and "b" not in mode.value


def test_text_files_are_utf_8_in_any_locale() -> None:
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in FILES
        for line in in_the_locales_encoding(path.read_text(encoding="utf-8"))
    ]
    assert not found, 'say encoding="utf-8"'


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("open(p)", True), ("open(p, 'rb')", False), ("p.open()", True), ("p.open('ab')", False),
        ("p.open(mode='w')", True), ("p.open('w', encoding='utf-8')", False), ("p.read_text()", True),
        ("p.write_text(t, encoding='ascii')", False), ("os.fdopen(f, 'w')", True), ("os.open(p, 0)", False),
        ("Image.open(p)", False), ("NamedTemporaryFile(dir=d)", False), ("NamedTemporaryFile('w')", True),
        ("run(c, text=True)", True), ("run(c)", False),
    ],
)  # fmt: skip
def test_calls_in_the_locales_encoding_are_found(line: str, text: bool) -> None:
    assert list(in_the_locales_encoding(line)) == [1] * text


def test_letters_that_a_terminal_lacks_are_printed_as_their_numbers(monkeypatch: pytest.MonkeyPatch) -> None:
    shown = io.BytesIO()
    monkeypatch.setattr(sys, "argv", ["tell"])
    monkeypatch.setattr(sys, "stdout", io.TextIOWrapper(shown, encoding="latin-1", write_through=True))
    program(click.Command("tell", callback=lambda: click.echo("Kröte, 青")))
    assert shown.getvalue() == "Kröte, \\u9752\n".encode("latin-1")


def test_an_error_names_the_file_that_was_meant(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError) as caught:
        write_whole(tmp_path / "none" / "page.html", b"")
    assert str(caught.value) == f"[Errno 2] No such file or directory: '{tmp_path}/none/page.html'"
    (tmp_path / "page.html").mkdir()
    with pytest.raises(IsADirectoryError) as caught:
        write_whole(tmp_path / "page.html", b"")
    assert str(caught.value) == f"[Errno 21] Is a directory: '{tmp_path}/page.html'"
    assert [path.name for path in tmp_path.iterdir()] == ["page.html"]


def test_nobody_is_told_to_install_a_strangers_package() -> None:
    """The name `quorate` on the package index belongs to another program."""
    for path in FILES:
        assert not re.search(r"pip install\s+(-U\s+)?['\"]?quorate", path.read_text(encoding="utf-8")), path
