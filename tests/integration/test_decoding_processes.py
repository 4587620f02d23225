"""Images that other processes decode are those that this one would, and nothing is left of the processes."""

import multiprocessing
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from quorate import DataError
from quorate.pixels import decoding_processes
from quorate.pixels.decoding_processes import DecodingProcesses, read_resized
from quorate.pixels.image_transform import ImageTransform
from tests.stack.servers import eventually
from tests.support.capabilities import can_create, needs_proc
from tests.support.odd_images import png

TRANSFORM = ImageTransform(24, False, "bicubic", (0.5,) * 3, (0.25,) * 3)


@pytest.fixture
def photo(tmp_path: Path) -> Path:
    pixels = np.random.default_rng(0).integers(0, 256, (40, 60, 3), dtype=np.uint8)
    Image.fromarray(pixels).save(tmp_path / "photo.jpg")
    return tmp_path / "photo.jpg"


@pytest.fixture
def processes() -> Iterator[DecodingProcesses]:
    with closing(DecodingProcesses()) as made:
        yield made


def same(path: Path, processes: DecodingProcesses) -> bool:
    expected, here = read_resized(path, TRANSFORM)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Image, "open", lambda *_, **__: pytest.fail("decoded here"))
        content, pixels = processes.read_resized(path, TRANSFORM)
    return content == expected and pixels.dtype == np.uint8 and np.array_equal(pixels, here)


def test_the_pixels_are_the_same_and_the_process_ends_when_it_is_closed(
    tmp_path: Path, photo: Path, processes: DecodingProcesses
) -> None:
    name = "sixteen bits \udcff.png"  # it is not text
    deep = tmp_path / (name if can_create(name) else "sixteen bits.png")
    deep.write_bytes(png(np.arange(1600, dtype=np.uint16).reshape(40, 40) * 40))
    assert same(photo, processes) and same(deep, processes)
    (process,) = processes._all
    assert process.poll() is None
    processes.close()
    assert process.returncode == 0


def test_threads_share_a_limited_number_of_processes(photo: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(decoding_processes, "MAX_PROCESSES", 1)
    with closing(DecodingProcesses()) as processes, ThreadPoolExecutor(4) as pool:
        found = list(pool.map(lambda _: processes.read_resized(photo, TRANSFORM)[0], range(8)))
        assert found == [read_resized(photo, TRANSFORM)[0]] * 8 and len(processes._all) == 1


def test_a_relative_path_follows_the_current_folder(
    tmp_path: Path, processes: DecodingProcesses, monkeypatch: pytest.MonkeyPatch
) -> None:
    for colour in ("red", "blue"):
        (tmp_path / colour).mkdir()
        monkeypatch.chdir(tmp_path / colour)
        Image.new("RGB", (8, 8), colour).save("image.png")
        assert same(Path("image.png"), processes)
    os.remove("image.png")
    os.rmdir(tmp_path / "blue")
    with pytest.raises(DataError, match=r"cannot read image\.png"):
        processes.read_resized(Path("image.png"), TRANSFORM)


def test_a_file_that_cannot_be_read_has_the_same_error(
    tmp_path: Path, photo: Path, processes: DecodingProcesses
) -> None:
    photo.write_bytes(photo.read_bytes()[:300])
    for path in (photo, tmp_path / "absent.jpg"):
        with pytest.raises(DataError) as here:
            read_resized(path, TRANSFORM)
        with pytest.raises(DataError) as there:
            processes.read_resized(path, TRANSFORM)
        assert (there.value.message, there.value.hint) == (here.value.message, here.value.hint)
        assert str(path) in here.value.message


@pytest.mark.parametrize(("ending", "error"), [(signal.SIGUSR1, DataError), (signal.SIGKILL, MemoryError)])
def test_if_a_process_is_killed_the_file_is_named_and_the_next_one_is_read(
    photo: Path, processes: DecodingProcesses, monkeypatch: pytest.MonkeyPatch, ending: int, error: type[Exception]
) -> None:
    assert same(photo, processes)
    ask = decoding_processes._ask
    with monkeypatch.context() as patch:
        patch.setattr(decoding_processes, "_ask", lambda own, request: own.send_signal(ending) or ask(own, request))
        with pytest.raises(error, match=str(photo)):
            processes.read_resized(photo, TRANSFORM)
    assert same(photo, processes)


def test_a_process_that_was_killed_between_tasks_fails_no_file(photo: Path, processes: DecodingProcesses) -> None:
    assert same(photo, processes)
    (process,) = processes._all
    process.kill()
    process.wait()
    assert same(photo, processes) and process not in processes._all


def test_the_answer_to_an_interrupted_request_is_given_to_no_other(
    tmp_path: Path, photo: Path, processes: DecodingProcesses, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(_: object) -> None:
        raise KeyboardInterrupt

    Image.new("RGB", (8, 8), "red").save(other := tmp_path / "other.png")
    assert same(photo, processes)
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(decoding_processes.pickle, "load", interrupt)
        processes.read_resized(other, TRANSFORM)
    assert same(photo, processes)


@pytest.mark.parametrize("program", ["/absent/python", "true"])
def test_where_no_process_can_start_the_image_is_decoded_here(
    photo: Path, processes: DecodingProcesses, monkeypatch: pytest.MonkeyPatch, program: str
) -> None:
    content, pixels = read_resized(photo, TRANSFORM)
    for executable in (program, sys.executable):  # the second is not even tried, so soon after the first
        monkeypatch.setattr(sys, "executable", executable)
        found = processes.read_resized(photo, TRANSFORM)
        assert found[0] == content and np.array_equal(found[1], pixels) and not processes._all


def test_a_worker_that_may_have_no_children_of_multiprocessing_has_these(
    photo: Path, processes: DecodingProcesses, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(multiprocessing.current_process()._config, "daemon", True)  # type: ignore[attr-defined]
    with pytest.raises(AssertionError, match="daemonic"):
        multiprocessing.get_context("spawn").Process(target=print).start()
    assert same(photo, processes)


HOLD = """
import os, sys
from pathlib import Path
from quorate.pixels.decoding_processes import ImageTransform, lasting_processes

def decoder():
    lasting_processes().read_resized(Path(sys.argv[1]), ImageTransform(8, False, "bicubic", (0,) * 3, (1,) * 3))
    (process,) = lasting_processes()._all
    return process.pid

first = decoder()
if not os.fork():  # this one outlives the program
    print(first, decoder(), flush=True)
sys.stdin.readline()
"""


def has_ended(command_line: Path) -> bool:
    try:
        return not command_line.read_bytes()  # ended, though perhaps not waited for
    except FileNotFoundError, ProcessLookupError:
        return True


@needs_proc
def test_the_processes_end_with_their_program_and_a_fork_has_its_own(photo: Path) -> None:
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])}
    with subprocess.Popen(
        [sys.executable, "-c", HOLD, photo], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment
    ) as program:
        assert program.stdout is not None
        own, of_fork = (Path("/proc", pid, "cmdline") for pid in program.stdout.readline().split())
        assert own != of_fork and b"decoding_processes" in own.read_bytes()
        program.kill()
        eventually(lambda: has_ended(own), "the process of the killed program ends")
        assert not has_ended(of_fork)
    eventually(lambda: has_ended(of_fork), "the process of the fork ends with it")
