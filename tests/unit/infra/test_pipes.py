"""Output that nobody reads, and old files in the place of new ones. tests/runs/test_asked_files.py has the commands."""

import io
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TextIO
from unittest.mock import Mock

import click
import pytest
from click.testing import CliRunner
from rich.console import Console

from quorate.cli.options import promise
from quorate.infra.disk.files import write_whole
from quorate.infra.queues import celery_pool
from quorate.infra.terminal import pipes


@pytest.fixture
def unread(monkeypatch: pytest.MonkeyPatch) -> Iterator[TextIO]:
    monkeypatch.setattr(pipes, "_needed", set())
    reader, writer = os.pipe()
    os.close(reader)
    with open(writer, "w", encoding="utf-8") as pipe, pipes.outliving_reader(pipe) as stream:
        yield stream


def test_text_bytes_and_tables_that_nobody_reads_are_dropped(unread: TextIO) -> None:
    click.echo("a line", unread)
    click.echo(b"row\n" * 100_000, unread)
    Console(file=unread).print("a table")


def test_a_command_that_only_prints_ends_with_its_reader(unread: TextIO) -> None:
    pipes.end_with_reader(unread.fileno())
    with pytest.raises(BrokenPipeError):
        click.echo("a line", unread)


def test_a_child_of_a_worker_ends_although_nobody_reads_its_log(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patched, pytest.raises(SystemExit, match=str(celery_pool.STOPPED)):
        patched.setattr("sys.stderr", Mock(flush=Mock(side_effect=BrokenPipeError)))
        patched.setattr("os._exit", sys.exit)
        celery_pool.exit_child(celery_pool.STOPPED)


def test_a_reader_gets_the_same_bytes_and_other_streams_stay() -> None:
    reader, writer = os.pipe()
    with open(reader, "rb") as other_end:
        with open(writer, "w", encoding="latin-1", errors="replace") as pipe, pipes.outliving_reader(pipe) as stream:
            stream.write("Kröte, 青")
        assert other_end.read() == "Kröte, ?".encode("latin-1")
    assert pipes.outliving_reader(memory := io.TextIOWrapper(io.BytesIO())) is memory


@pytest.mark.parametrize("ending", [None, KeyboardInterrupt, SystemExit, MemoryError])
def test_only_a_file_that_stays_old_is_named(tmp_path: Path, ending: type[BaseException] | None) -> None:
    old, renewed, absent = (tmp_path / name for name in ("old.html", "renewed.html", "absent.html"))
    write_whole(old, b"page")
    write_whole(renewed, b"page")

    def write_one() -> None:
        promise(old, renewed, absent, None)
        write_whole(renewed, b"page")
        if ending:
            raise ending

    said = CliRunner().invoke(click.Command("write", callback=write_one)).stderr
    assert "old.html was not written" in said and "renewed.html" not in said and "absent.html" not in said
