"""Recognises the output of a Jupyter cell, which claims to be a terminal but cannot redraw lines."""

import os
import sys


def in_notebook() -> bool:
    """Whether this process is a kernel, or was started by one, as with `!quorate run`."""
    return "JPY_PARENT_PID" in os.environ or type(sys.stderr).__module__.startswith("ipykernel")
