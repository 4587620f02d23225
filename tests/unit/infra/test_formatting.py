"""Lines, notes and tables in a narrow terminal: no word is broken, and commands can be copied."""

import io
import shlex
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.cells import cell_len
from rich.console import Console

from quorate.infra.terminal.formatting import command_lines, print_error, print_note, print_warning, table, wrapped

LONG = "university-hospital-of-the-northern-district-haematology-lab-0"


class _Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@given(st.lists(st.text("ab-/%±'`(;,.猫", min_size=1, max_size=30), min_size=1, max_size=40), st.integers(10, 90))
def test_wrapping_keeps_every_word_whole_and_only_a_lone_word_is_too_long(words: list[str], width: int) -> None:
    lines = wrapped(" ".join(words), width, "  ")
    assert " ".join(lines).split() == words
    assert all(cell_len(line) <= width or len(line.split()) == 1 for line in lines)


@pytest.mark.parametrize("piece", ["61.2 %", "(+3.6 ± 4.3)", "--variant visitors", "`quorate check a b`"])
def test_what_belongs_together_stays_on_one_line(piece: str) -> None:
    for before in range(10, 30):
        assert any(piece in line for line in wrapped(f"{'x' * before} {piece} and some more words", 30))


def test_a_command_in_a_sentence_stays_on_one_line() -> None:
    said = "quorate: cannot reach the store (the run can go on: quorate run --resume cells-2); sorry"
    assert wrapped(said, 70, "  ")[1] == "  quorate run --resume cells-2); sorry"


@pytest.mark.parametrize(
    "command", ["kubectl -n 7a exec quorate-coordinator-0 -- quorate watch cells", "helm -n a upgrade b c --set d=1"]
)
def test_a_command_of_kubernetes_is_never_broken(command: str) -> None:
    for width in (30, 50, 70):
        assert any(command in line for line in wrapped(f"the run goes on; follow it with: {command}", width, "  "))


def test_a_command_that_is_too_long_goes_on_after_a_backslash() -> None:
    words = ["quorate", "run", "my own file.yaml", "--name", LONG, "--set", "rounds={versions: 3, floor: 2}"]
    in_a_note = wrapped(f"note: continue with: {shlex.join(words)}", 80, "  ")[1:]
    for lines in (command_lines(f"  {shlex.join(words)}", 80), in_a_note):
        assert len(lines) > 1 and max(map(len, lines)) <= 80
        assert shlex.split("\n".join(lines).replace("\\\n", "")) == words


def test_only_an_error_begins_with_the_name_of_the_program(capsys: pytest.CaptureFixture[str]) -> None:
    print_error("a")
    print_warning("b")
    print_note("c\nd")
    print_note("warning: e")
    assert capsys.readouterr() == ("", "quorate: a\nwarning: b\nnote: c d\nwarning: e\n")


def test_a_note_is_one_line_in_a_log_and_wrapped_in_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "30")
    monkeypatch.setenv("TERM", "xterm")
    log, terminal = io.StringIO(), _Terminal()
    for stream in (log, terminal):
        monkeypatch.setattr(sys, "stderr", stream)
        print_note("this model is for the owners that trained it")
    assert log.getvalue() == "note: this model is for the owners that trained it\n"
    assert terminal.getvalue() == "note: this model is for the\n  owners that trained it\n"


def _drawn(shown: object, width: int) -> list[str]:
    out = io.StringIO()
    Console(file=out, width=width, height=24).print(shown)
    return out.getvalue().splitlines()


def test_a_row_goes_on_below_a_name_that_is_too_long() -> None:
    rows = [("north", "1.0", "+10.0 ± 20.0"), (LONG, "100.0", "+1.0 ± 2.0"), (), ("all", "50.5"), ()]
    assert _drawn(table(("owner", "alone", "gain"), rows), 80) == [
        "owner alone         gain",
        "────────────────────────",
        "north   1.0 +10.0 ± 20.0",
        LONG,
        "      100.0   +1.0 ± 2.0",
        "",
        "all    50.5",
    ]
    assert _drawn(table(("owner", "alone", "gain"), rows), 81)[3] == f"{LONG} 100.0   +1.0 ± 2.0"


def test_a_remark_loses_whole_words() -> None:
    shown = table(("run", ""), [("r", "too few updates have arrived")], shrink=1)
    assert _drawn(shown, 24)[-1] == "r   too few updates …"
