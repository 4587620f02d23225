"""Images that other processes decode are those that this one would, and nothing is left of the processes."""

import multiprocessing
import os
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from quorate.pixels.decoding_processes import DecodingProcesses, read_resized
from quorate.pixels.image_transform import ImageTransform
from quorate.schemas.errors import DataError
from tests.stack.servers import eventually
from tests.support.capabilities import can_create, needs_proc
from tests.support.odd_images import png

TRANSFORM = ImageTransform(24, False, "bicubic", (0.5,) * 3, (0.25,) * 3)


@pytest.fixture
def photo(tmp_path: Path) -> Path:
    pixels = np.random.default_rng(0).integers(0, 256, (40, 60, 3), dtype=np.uint8)
    Image.fromarray(pixels).save(tmp_path / "photo.jpg")
    return tmp_path / "photo.jpg"


def same(path: Path, processes: DecodingProcesses) -> bool:
    (content, pixels), (expected, here) = processes.read_resized(path, TRANSFORM), read_resized(path, TRANSFORM)
    return content == expected and pixels.dtype == np.uint8 and np.array_equal(pixels, here)


def test_the_pixels_are_the_same_and_the_process_ends_with_the_context(tmp_path: Path, photo: Path) -> None:
    name = "sixteen bits \udcff.png"  # it is not text
    deep = tmp_path / (name if can_create(name) else "sixteen bits.png")
    deep.write_bytes(png(np.arange(1600, dtype=np.uint16).reshape(40, 40) * 40))
    with DecodingProcesses() as processes:
        assert same(photo, processes) and same(deep, processes)
        process = processes._own.process
        assert process.poll() is None
    assert process.returncode == 0


def test_a_file_that_cannot_be_read_has_the_same_error(tmp_path: Path, photo: Path) -> None:
    photo.write_bytes(photo.read_bytes()[:300])
    for path in (photo, tmp_path / "absent.jpg"):
        with pytest.raises(DataError) as here:
            read_resized(path, TRANSFORM)
        with DecodingProcesses() as processes, pytest.raises(DataError) as there:
            processes.read_resized(path, TRANSFORM)
        assert (there.value.message, there.value.hint) == (here.value.message, here.value.hint)
        assert str(path) in here.value.message


def test_if_a_process_is_killed_the_file_is_named_and_the_next_one_is_read(photo: Path) -> None:
    with DecodingProcesses() as processes:
        assert same(photo, processes)
        processes._own.process.kill()
        with pytest.raises(DataError, match=f"cannot read {photo}: the process that decoded it ended with code"):
            processes.read_resized(photo, TRANSFORM)
        assert same(photo, processes)


@pytest.mark.parametrize("program", ["/absent/python", "true"])
def test_where_no_process_can_start_the_image_is_decoded_here(
    photo: Path, monkeypatch: pytest.MonkeyPatch, program: str
) -> None:
    monkeypatch.setattr(sys, "executable", program)
    with DecodingProcesses() as processes:
        assert same(photo, processes) and processes._own.process is None


def test_a_worker_that_may_have_no_children_of_multiprocessing_has_these(
    photo: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(multiprocessing.current_process()._config, "daemon", True)  # type: ignore[attr-defined]
    with pytest.raises(AssertionError, match="daemonic"):
        multiprocessing.get_context("spawn").Process(target=print).start()
    with DecodingProcesses() as processes:
        assert same(photo, processes) and processes._own.process is not None


HOLD = """
import sys
from pathlib import Path
from tests.unit.test_decoding_processes import TRANSFORM, DecodingProcesses
processes = DecodingProcesses()
processes.read_resized(Path(sys.argv[1]), TRANSFORM)
print(processes._own.process.pid, flush=True)
sys.stdin.readline()
"""


@needs_proc
def test_if_the_program_is_killed_its_processes_end(photo: Path) -> None:
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])}
    with subprocess.Popen(
        [sys.executable, "-c", HOLD, photo], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment
    ) as program:
        assert program.stdout is not None
        own = Path("/proc", program.stdout.readline().strip(), "cmdline")
        assert b"decoding_processes" in own.read_bytes()
        program.kill()

    def has_ended() -> bool:
        try:
            return not own.read_bytes()  # ended, though perhaps not waited for
        except FileNotFoundError, ProcessLookupError:
            return True

    eventually(has_ended, "the decoding process ends")
