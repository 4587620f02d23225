"""Lets a program of ours that uses torch start and exit about a second sooner.

Loading what a run needs and exiting take 2.4 s of processor time with it, and 3.9 s without (AMD EPYC).
"""

import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def loading_torch() -> Iterator[None]:
    """Hide what the block's imports create from the garbage collector, which would scan it again and again.

    All other objects of the process are hidden too, so use it only at the start of a command. It does nothing if torch
    is loaded. Import open_clip and onnx later: at the exit, their extensions report hidden objects as leaks.
    """
    if "torch" in sys.modules or not gc.isenabled():
        yield
        return
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
