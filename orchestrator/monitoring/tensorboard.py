"""Writes a run's events as TensorBoard scalars: while it runs (QUORATE_TENSORBOARD), or later from its journal."""

import os
import time
from collections.abc import Callable, Iterable
from contextlib import closing
from pathlib import Path
from typing import Any

import structlog

from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import os_errors
from quorate.infra.settings import require_extra
from quorate.orchestrator.monitoring.scalars import Scalars
from quorate.schemas.errors import ConfigError
from quorate.schemas.run_records import Event

log = structlog.get_logger()


class ScalarWriter:
    """Writes the scalars of events into a folder that TensorBoard reads.

    committed: returns the events of the run that are committed so far. They replace what the folder holds, because a
    process that crashed may have written events that were never committed. It is called at the first event, when this
    process owns the run.

    It uses TensorBoard's `RecordWriter`. `SummaryWriter` adds the queue of `EventFileWriter`, which hung after 8 of 100
    interrupts while it was writing, so Ctrl-C might never end the run.
    """

    def __init__(self, folder: Path, committed: Callable[[], Iterable[Event]] = tuple) -> None:
        require_extra("TensorBoard", "tensorboard")
        from tensorboard.summary.writer.record_writer import RecordWriter  # noqa: PLC0415

        self.scalars, self.committed, self.has_started, self.has_failed = Scalars(), committed, False, False
        with os_errors(ConfigError, f"cannot write to {folder}", hint="name a folder that you can write to"):
            folder.mkdir(parents=True, exist_ok=True)
            file = folder / f"events.out.tfevents.{time.time():.6f}.{os.getpid()}"  # TensorBoard sorts files by name
            self.writer = RecordWriter(file.open("wb"))
            self._put(time.time(), 0, file_version="brain.Event:2")

    def watch(self, event: Event) -> None:
        """Take in the next event. If writing fails, the run goes on without scalars."""
        try:
            if event.event != "away" and not self.has_started:  # `away` may come before this process owns the run
                self._start(list(self.committed()))
            self._write(event)
        except OSError as e:
            self._fail(e)

    def close(self) -> None:
        """Close the file."""
        try:
            self.writer.close()
        except OSError as e:
            self._fail(e)

    def _start(self, committed: list[Event]) -> None:
        """Make TensorBoard drop what it has read of this folder, and write the committed events instead."""
        from tensorboard.compat.proto.event_pb2 import SessionLog  # noqa: PLC0415

        self.has_started = True
        self._put(time.time(), 0, session_log=SessionLog(status=SessionLog.START))
        for event in committed:
            self._write(event)

    def _write(self, event: Event) -> None:
        from tensorboard.compat.proto.summary_pb2 import Summary  # noqa: PLC0415

        if not self.has_failed and (scalars := self.scalars.add(event)):
            _, version, _ = scalars[0]  # those of one event share it
            values = [Summary.Value(tag=tag, simple_value=value) for tag, _, value in scalars]
            self._put(event.wall, version, summary=Summary(value=values))

    def _put(self, wall: float, step: int, **content: Any) -> None:
        """Write one record so that TensorBoard can read it at once."""
        from tensorboard.compat.proto.event_pb2 import Event as Record  # noqa: PLC0415

        self.writer.write(Record(wall_time=wall, step=step, **content).SerializeToString())
        self.writer.flush()

    def _fail(self, error: OSError) -> None:
        if not self.has_failed:
            log.error("cannot write scalars for TensorBoard any more", error=error.strerror or str(error))
        self.has_failed = True


def write(events: Iterable[Event], folder: Path) -> None:
    """Write a whole journal. Raises ConfigError if the folder is not empty or cannot be written."""
    if exists(folder) and any(folder.iterdir()):
        raise ConfigError(f"{folder} is not an empty folder", hint="name a new folder")
    with closing(ScalarWriter(folder)) as writer:
        for event in events:
            writer.watch(event)
    if writer.has_failed:
        raise ConfigError(f"{folder} is incomplete", hint="is the disk full?")
