"""Removes the bytes of deleted objects from the volumes of a SeaweedFS, while it serves other runs.

SeaweedFS appends the chunks of objects to volumes (`.dat`, with an index `.idx`), and only marks them when they are
deleted. Even the mark is lost if it stops within a second, or its disk is full: such chunks are orphans. A compaction
copies the unmarked chunks to `.cpd` and `.cpx`, and renames these files.
"""

import os
import re
import struct
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import takewhile
from pathlib import Path
from typing import BinaryIO

from quorate.infra.disk.file_status import exists, matching
from quorate.infra.network.server_readiness import Notify, ignore
from quorate.infra.queues.bus import LONGEST_S
from quorate.schemas.advice import Command, advise
from quorate.schemas.base import Frozen
from quorate.schemas.errors import StoreError

BUCKET = "quorate"
PAUSE_S = 1.2
"""Seconds between two attempts. SeaweedFS marks the chunks of deleted objects every 1.123 s."""
PATIENCE_S = 30.0
"""How long attempts are repeated. After its start, SeaweedFS needs up to 15 s to find its volumes."""

_ENTRY = struct.Struct(">QIi")
"""Of an index: the id of a chunk, its offset in units of 8 bytes, and its size, which is negative in a mark."""
_FORMAT, _FRAME_BYTES = b"\3", 28
"""The first byte of the volumes that we know, and the bytes around each chunk. 1 to 8 bytes of padding follow."""
_LARGEST_WRITE = 9 * 2**20
"""A chunk has up to 8 MiB. If more is missing from an index, that is a damage for the operator to look at."""

ANSWERS_WITHIN_S = 600.0
"""For one command of `weed shell`. The shell itself would wait forever for a server that has stopped."""

Shell = Callable[[str], str]
"""Runs a command and returns its output, errors included. Raises StoreError."""


class RunningWeed(Frozen):
    """What the start of a SeaweedFS records. master, filer: ports of loopback. started: Unix seconds."""

    program: Path
    master: int
    filer: int
    started: float


def erase_deleted(data: Path, weed: RunningWeed, *, has_writers: bool, now: float) -> None:
    """Rewrite all volumes without what was deleted until `now`. Raises StoreError if some may remain, and OSError.

    has_writers: whether an upload may be under way. Its first chunks look like orphans, so then only those orphans go
    that are older than any upload can be. now: Unix seconds, taken before the caller looked for writers, so that a run
    that starts later keeps its chunks.
    """
    safe = max(weed.started, now - LONGEST_S) if has_writers else now
    volumes = {int(file.stem.rpartition("_")[2]): file for file in matching(data, f"{BUCKET}_*.dat")}
    if not volumes:
        return
    with weed_shell(weed, data.parent) as shell:
        is_marked = _mark_orphans(shell, set(volumes), now, safe)
        for number, file in volumes.items():
            _compact(shell, number, file)
    if not is_marked and has_writers:
        hint = advise(
            "repeat this command when that upload has ended; if none is under way, restart `{}` first", Command("up")
        )
        raise StoreError(
            "some chunks belong to no object, and an unfinished run may still be uploading them", hint=hint
        )
    if not is_marked:
        raise StoreError("SeaweedFS keeps chunks that belong to no object")


def repair_volumes(data: Path, notify: Notify = ignore) -> None:
    """Complete or undo what a crash has interrupted. The server must not run. Raises OSError.

    notify: gets one line if bytes were cut.
    """
    _finish_compactions(data)
    sizes = {volume: volume.stat().st_size for volume in matching(data, f"{BUCKET}_*.dat")}
    for volume in sizes:
        if exists(volume.with_suffix(".idx")) and not exists(volume.with_suffix(".cpc")):
            _cut_unanswered_write(volume)
    lost = {volume.name: size - volume.stat().st_size for volume, size in sizes.items()}
    if cuts := ", ".join(f"{count:,} bytes from {name}" for name, count in lost.items() if count):
        notify(
            advise(
                "repaired unfinished writes in {}: cut {}. After a power cut, check runs with `{}`.",
                data,
                cuts,
                Command("audit"),
            )
        )


def _finish_compactions(data: Path) -> None:
    """Before 4.34, SeaweedFS would read a new volume by its old index. Later ones leave a `.cpc`, and repair that."""
    for index in matching(data, "*.cpx"):
        if exists(index.with_suffix(".cpc")):
            continue
        if exists(index.with_suffix(".cpd")) or _index_fits(index.with_suffix(".dat")):
            index.unlink()
        else:
            index.replace(index.with_suffix(".idx"))
    for copy in matching(data, "*.cpd"):
        if not exists(copy.with_suffix(".cpc")):
            copy.unlink()


def _cut_unanswered_write(volume: Path) -> None:
    """Bytes after the last chunk of the index would make the volume read-only for good, so nothing in it could go."""
    id, offset, size = max(_entries(volume), key=lambda entry: entry[1], default=(0, 0, 0))
    end = 8 * _after_marks(volume, offset + _units(size))
    if offset and 0 < volume.stat().st_size - end <= _LARGEST_WRITE:
        with volume.open("r+b") as file:
            if file.read(1) == _FORMAT and _id_at(file, offset) == id:
                file.truncate(end)


def _after_marks(volume: Path, offset: int) -> int:
    """The offset after the marks that begin here, and that the index ends with.

    A compaction appends a mark for each chunk that was deleted meanwhile, and gives it the offset 0 in the index.
    """
    marks = [id for id, _, _ in takewhile(lambda entry: entry[1] == 0, reversed(list(_entries(volume))))]
    with volume.open("rb") as file:
        for id in reversed(marks):
            if _id_at(file, offset) == id:
                offset += _units(0)
    return offset


def _units(size: int) -> int:
    """The length of a chunk or a mark in the volume, in units of 8 bytes."""
    return (_FRAME_BYTES + max(size, 0)) // 8 + 1


def _attempts() -> Iterator[int]:
    until, count = time.monotonic() + PATIENCE_S, 0
    while count < 3 or time.monotonic() < until:
        yield count
        count += 1
        time.sleep(PAUSE_S)


def _mark_orphans(shell: Shell, volumes: set[int], now: float, safe: float) -> bool:
    """Mark the orphans that were written before `safe`. Returns whether none from before `now` is left."""

    def check(before: float, option: str) -> str:
        age_s = max(time.time() - before, 0.001)  # 0 would mean no limit
        return shell(f"volume.fsck -collection={BUCKET} -cutoffTimeAgo={age_s:.3f}s {option}")

    for attempt in _attempts():
        if attempt > 1:  # until then SeaweedFS has usually marked them itself
            check(safe, "-reallyDeleteFromVolume")
        found = check(now, "-v")
        if "no orphan data" in found and volumes <= set(map(int, re.findall(r"collecting volume (\d+) ", found))):
            return True
    return False


def _compact(shell: Shell, number: int, file: Path) -> None:
    """The shell does not tell if it has left a volume out, but the volume counts its compactions."""
    needed = 2 if exists(file.with_suffix(".cpd")) else 1  # one that is under way has copied unmarked chunks
    before = _compactions(file)
    for _ in _attempts():
        shell(f"volume.vacuum -garbageThreshold=0 -volumeId={number}")
        if (_compactions(file) - before) % 2**16 >= needed:
            return
    room = f"the disk needs {file.stat().st_size // 10**6 + 1} MB for a copy"
    raise StoreError(f"SeaweedFS did not rewrite {file.name}; {room}, and s3.log may name another cause")


def _compactions(volume: Path) -> int:
    with volume.open("rb") as file:
        return int.from_bytes(file.read(6)[4:], "big")


def _index_fits(volume: Path) -> bool:
    """Whether each chunk lies where the index says."""
    with volume.open("rb") as file:
        return all(_id_at(file, offset) == id for id, offset, size in _entries(volume) if size > 0)


def _entries(volume: Path) -> Iterator[tuple[int, int, int]]:
    index = volume.with_suffix(".idx").read_bytes()
    return _ENTRY.iter_unpack(index[: len(index) - len(index) % _ENTRY.size])


def _id_at(volume: BinaryIO, offset: int) -> int:
    volume.seek(8 * offset + 4)
    return int.from_bytes(volume.read(8), "big")


@contextmanager
def weed_shell(weed: RunningWeed, folder: Path) -> Iterator[Shell]:
    """A shell that holds the lock for maintenance. folder: has the store's certificate. Raises StoreError, OSError."""
    command = [str(weed.program), "-logtostderr=true", "shell"]
    command += [f"-master=127.0.0.1:{weed.master}", f"-filer=127.0.0.1:{weed.filer}"]
    with (
        tempfile.TemporaryDirectory(prefix="quorate-") as temporary,
        subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, bufsize=0,
            env={**os.environ, "TMPDIR": temporary}, cwd=folder,
        ) as process,
    ):  # fmt: skip
        try:
            _ask(process, "lock")
            yield partial(_ask, process)
            _ask(process, "unlock")  # after an error, the lock expires within seconds
        finally:
            process.kill()


def _ask(process: subprocess.Popen[bytes], command: str) -> str:
    """The shell does not mark the end of an answer. So `fs.pwd` follows, which prints a slash."""
    assert process.stdin and process.stdout
    timer, lines = threading.Timer(ANSWERS_WITHIN_S, process.kill), list[str]()
    timer.start()
    try:
        with suppress(BrokenPipeError):
            process.stdin.write(f"{command}\nfs.pwd\n".encode())
        for line in process.stdout:
            if line.strip(b"> \r\n") == b"/":
                return "".join(lines)
            lines.append(line.decode(errors="replace"))
    finally:
        timer.cancel()
    raise StoreError(f"SeaweedFS did not answer `{command.partition(' ')[0]}`")
