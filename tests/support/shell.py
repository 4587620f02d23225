"""Runs a line as a user types it, through the program's entry point, but in this process."""

import json
import logging
import os
import shlex
import signal
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from unittest import mock

import structlog
from click.testing import CliRunner

from quorate.cli.app import main
from quorate.infra.terminal.status_line import LiveDisplay

TERMINAL = {"COLUMNS": "80", "LINES": "24"} | dict.fromkeys(("FORCE_COLOR", "TTY_COMPATIBLE", "TTY_INTERACTIVE"))
"""None removes a variable."""


@dataclass(frozen=True)
class Said:
    """screen: stdout and stderr in the order of their lines."""

    line: str
    code: int
    out: str
    screen: str

    @property
    def json(self):
        return json.loads(self.out)

    @property
    def words(self):
        """The screen as one line, wherever it was wrapped."""
        return " ".join(self.screen.split())


def shell(line, *, code=0, answers=None):
    """Return what `quorate ...` prints, after it has ended with this exit code. answers: what the user types then."""
    with ExitStack() as stack:
        _keep_process(stack)
        stack.enter_context(mock.patch.object(sys, "argv", shlex.split(line)))
        stack.enter_context(mock.patch.object(LiveDisplay, "remind_if_due"))  # only a slow machine prints reminders
        out, _, screen = stack.enter_context(CliRunner().isolation(answers, TERMINAL))
        ended = _exit_code()
        sys.stdout.flush()
        sys.stderr.flush()
        said = Said(line, ended, out.getvalue().decode(), screen.getvalue().decode())
    assert said.code == code, f"{line}\n{said.screen}"
    return said


def _exit_code():
    try:
        main()
    except SystemExit as ended:
        return ended.code or 0
    return 0


def _keep_process(stack):
    """Undo at the end what a program sets up for its whole life."""
    stack.enter_context(mock.patch.dict(os.environ))
    stack.callback(signal.signal, signal.SIGTERM, signal.getsignal(signal.SIGTERM))
    root = logging.getLogger()
    stack.enter_context(mock.patch.object(root, "handlers", list(root.handlers)))
    stack.callback(root.setLevel, root.level)
    stack.callback(logging.captureWarnings, False)
    if structlog.is_configured():
        stack.callback(structlog.configure, **structlog.get_config())
    else:
        stack.callback(structlog.reset_defaults)
