"""What is done about the volumes of a SeaweedFS after a crash, and when its shell does not do as it is told."""

import re
import struct
import time
from contextlib import nullcontext
from pathlib import Path

import pytest

from quorate import StoreError
from quorate.infra.local import weed_volumes
from quorate.infra.local.weed_volumes import RunningWeed, erase_deleted, repair_volumes


def volume(*ids: int) -> tuple[bytes, bytes]:
    """A volume with a chunk of one byte for each id, which takes 32 with its frame, and its index."""
    chunks = b"".join(struct.pack(">IQi16x", 0, id, 1) for id in ids)
    return b"\3" + bytes(7) + chunks, b"".join(struct.pack(">QIi", id, 1 + 4 * n, 1) for n, id in enumerate(ids))


(OLD, OLD_INDEX), (NEW, NEW_INDEX) = volume(1, 2, 3), volume(1, 3)
AS_BEFORE, COMPACTED = {"dat": OLD, "idx": OLD_INDEX}, {"dat": NEW, "idx": NEW_INDEX}
OTHER_FORMAT = AS_BEFORE | {"dat": b"\4" + OLD[1:] + b"more"}
OF_4_34 = AS_BEFORE | {"cpd": NEW, "cpx": NEW_INDEX, "cpc": b""}
MARKED = {  # chunks 3 and 1 were deleted during the compaction
    "dat": NEW + b"".join(struct.pack(">IQi16x", 0x12345678, id, 0) for id in (3, 1)),
    "idx": NEW_INDEX + b"".join(struct.pack(">QIi", id, 0, -1) for id in (3, 1)),
}


@pytest.mark.parametrize(
    ("found", "left"),
    [
        (AS_BEFORE | {"cpd": NEW[:10]}, AS_BEFORE),
        (AS_BEFORE | {"cpd": NEW, "cpx": NEW_INDEX}, AS_BEFORE),
        (AS_BEFORE | {"cpx": NEW_INDEX[:16]}, AS_BEFORE),
        ({"dat": NEW, "idx": OLD_INDEX, "cpx": NEW_INDEX}, COMPACTED),
        (OF_4_34, OF_4_34),
        (AS_BEFORE | {"dat": OLD + b"half"}, AS_BEFORE),
        (OTHER_FORMAT, OTHER_FORMAT),
        (MARKED, MARKED),
        (MARKED | {"dat": MARKED["dat"] + b"half"}, MARKED),
        (MARKED | {"dat": NEW + b"half"}, MARKED | {"dat": NEW}),
    ],
    ids=[
        *("copying", "copied", "giving up", "between the renames", "with a mark of the server", "writing", "unknown"),
        *("deleted while compacting", "writing after such marks", "writing after such marks were cut"),
    ],
)
def test_a_volume_has_its_own_index_after_a_crash(tmp_path: Path, found: dict, left: dict) -> None:
    for suffix, data in found.items():
        (tmp_path / f"quorate_1.{suffix}").write_bytes(data)
    said: list[str] = []
    repair_volumes(tmp_path, said.append)
    assert ["cut 4 bytes from quorate_1.dat" in line for line in said] == [True] * found["dat"].endswith(b"half")
    assert {file.suffix[1:]: file.read_bytes() for file in tmp_path.iterdir()} == left


@pytest.mark.parametrize(
    ("check", "compacts", "problem"),
    [
        ("collecting volume 1 file ids\nno orphan data", False, "did not rewrite quorate_1.dat"),
        ("collecting volume 1 file ids\norphan:1", True, "an unfinished run may still be uploading"),
        ("no orphan data", True, "belong to no object"),  # it has not found the volume yet
    ],
)
def test_nothing_is_claimed_that_was_not_done_and_no_upload_loses_a_chunk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, check: str, compacts: bool, problem: str
) -> None:
    (file := tmp_path / "quorate_1.dat").write_bytes(OLD)
    commands: list[str] = []

    def shell(command: str) -> str:
        commands.append(command)
        if compacts and "vacuum" in command:
            file.write_bytes(bytes(5) + b"\1" + NEW[6:])
        return check

    monkeypatch.setattr(weed_volumes, "weed_shell", lambda *_: nullcontext(shell))
    monkeypatch.setattr(weed_volumes, "PATIENCE_S", 0)
    monkeypatch.setattr(weed_volumes, "PAUSE_S", 0)
    weed = RunningWeed(program=Path("weed"), master=1, filer=3, started=time.time() - 1000)
    with pytest.raises(StoreError, match=problem):
        erase_deleted(tmp_path, weed, has_writers=True, now=time.time())
    ages_s = re.findall(r"Ago=([\d.]+)s -reallyDelete", "\n".join(commands))
    assert len(ages_s) == compacts and all(float(age_s) >= 1000 for age_s in ages_s)


def test_a_run_that_starts_after_the_look_for_writers_keeps_its_chunks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (file := tmp_path / "quorate_1.dat").write_bytes(OLD)
    commands: list[str] = []

    def shell(command: str) -> str:
        commands.append(command)
        if "vacuum" in command:
            file.write_bytes(bytes(5) + b"\1" + NEW[6:])
        return "collecting volume 1 file ids\norphan:1"

    monkeypatch.setattr(weed_volumes, "weed_shell", lambda *_: nullcontext(shell))
    monkeypatch.setattr(weed_volumes, "PATIENCE_S", 0)
    monkeypatch.setattr(weed_volumes, "PAUSE_S", 0)
    weed = RunningWeed(program=Path("weed"), master=1, filer=3, started=0)
    with pytest.raises(StoreError, match="keeps chunks"):
        erase_deleted(tmp_path, weed, has_writers=False, now=time.time() - 500)
    (age_s,) = re.findall(r"Ago=([\d.]+)s -reallyDelete", "\n".join(commands))
    assert float(age_s) >= 500
