"""Starts the worker of the check, and passes its lines on. It answers in time even if the GPU hangs or crashes."""

import subprocess
import sys
import tempfile
import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal

from quorate.infra.local import child_process
from quorate.infra.local.child_process import Child
from quorate.infra.settings import without_credentials
from quorate.schemas.base import Frozen
from quorate.schemas.errors import ConfigError, WorkerFault

LIMIT_S = 285.0
"""Five minutes, less the time to start the command and to end the worker."""

PROGRAM = (sys.executable, "-P", "-m", "quorate.api.gpu_check.worker")
NOTES = "notes.jsonl"
CURE = "restart the machine, and check the driver with `nvidia-smi`; QUORATE_DEVICE=cpu works without the GPU"


class Note(Frozen):
    """What the worker tells: a `step` that begins, a `line` to print, or how the check has ended.

    cure: for a failure, or for a step that never ends.
    """

    kind: Literal["step", "line", "passed", "failed", "refused"]
    text: str
    cure: str = ""


def check_gpu(experiment: Path | None, overrides: Sequence[str]) -> Generator[str]:
    """Yield the lines of the report as they come.

    Raises ConfigError if there is no usable GPU or backbone, and WorkerFault if the GPU fails a trial.
    """
    with tempfile.TemporaryDirectory(prefix="quorate-check-", ignore_cleanup_errors=True) as name:
        notes = Path(name, NOTES)
        notes.touch()
        command = [*PROGRAM, name, str(experiment or ""), *overrides]
        worker = child_process.start("the worker", command, Path(name), env=without_credentials())
        try:
            yield from _report(worker, notes)
        finally:
            worker.process.kill()
            with suppress(subprocess.TimeoutExpired):  # a process that is stuck in the driver cannot even be killed
                worker.process.wait(5)


def _report(worker: Child, file: Path) -> Iterator[str]:
    step = Note(kind="step", text="loading torch", cure="try again, and then install torch again")
    for note in _notes(worker, file):
        if note.kind == "step":
            step = note
        elif note.kind in ("failed", "refused"):
            raise (WorkerFault if note.kind == "failed" else ConfigError)(note.text, hint=note.cure)
        else:
            yield note.text
        if note.kind == "passed":
            return
    cause = worker.ended() or f"the time limit of {LIMIT_S:g} s was reached"
    raise WorkerFault(f"while {step.text}, {cause}", hint=step.cure)


def _notes(worker: Child, file: Path) -> Iterator[Note]:
    """Yield the worker's notes, until it has ended or the time is up."""
    until, seen, is_over = time.monotonic() + LIMIT_S, 0, False
    while not is_over:
        time.sleep(0.1)
        is_over = worker.process.poll() is not None or time.monotonic() > until
        *whole, _ = file.read_bytes().split(b"\n")
        yield from map(Note.model_validate_json, whole[seen:])
        seen = len(whole)
