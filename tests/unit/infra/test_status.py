import io

import pytest
from rich.console import Console

from quorate.infra.terminal import status_line
from quorate.infra.terminal.status_line import Status


def test_what_takes_long_is_a_line_now_and_then_where_there_is_no_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 100.0
    monkeypatch.setattr(status_line.time, "monotonic", lambda: now)
    file = io.StringIO()
    shown = Status(Console(file=file, width=80), "reading the data")
    for _ in range(70):
        now += 1
        shown.remind_if_due()
    assert file.getvalue().splitlines() == ["reading the data (15 s)", "reading the data (45 s)"]


def test_on_a_terminal_the_line_is_gone_when_the_work_is_done() -> None:
    file = io.StringIO()
    console = Console(file=file, width=80, force_terminal=True, _environ={}, legacy_windows=False)
    with Status(console, "reading the data") as shown:
        shown.text = "looking at the images: 256 of 1,000"
        assert "looking at the images: 256 of 1,000 (0 s)" in shown.render().plain
    assert file.getvalue().endswith("\x1b[2K") or "\x1b[2K" in file.getvalue()


def test_nothing_is_redrawn_in_a_notebook(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("JPY_PARENT_PID", "1")
    file = io.StringIO()
    with Status(Console(file=file, _environ={"FORCE_COLOR": "1"}), "reading the data"):
        pass
    assert file.getvalue() == ""
