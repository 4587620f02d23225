"""`quorate --help` groups the commands and says where to start."""

import re

from click.testing import CliRunner

from quorate.cli.app import COMMANDS
from tests.support.product import quorate


def test_each_command_has_one_line_under_a_heading() -> None:
    said = CliRunner().invoke(quorate, ["--help"], terminal_width=78).output  # click's width at 80 columns
    listed = re.findall(r"(?m)^  ([a-z][a-z-]+)  +(.*)$", said)
    assert sorted(listed) == sorted(COMMANDS.items())
    assert "\nTrain:\n  demo " in said and "\nAt a site:\n  join " in said
    assert "quorate init FOLDER" in said.split("\n\n")[-1]
