"""An image is followed by its stored hash, and never taken for another file."""

from pathlib import Path

from quorate.data.reading import stored_hashes
from quorate.data.reading.stored_hashes import Stored, follow, read_content


def stored(folder: Path, **contents: bytes) -> dict[str, Stored]:
    for name, content in contents.items():
        (folder / name).write_bytes(content)
    return {name: Stored(folder / name, read_content(folder / name)) for name in contents}


def test_files_that_swap_their_names_keep_their_rows(tmp_path):
    rows = stored(tmp_path, a=b"one", b=b"two")
    stored(tmp_path, a=b"two", b=b"one")
    assert follow(rows, tmp_path.iterdir) == {"a": tmp_path / "b", "b": tmp_path / "a"}


def test_another_file_at_the_old_path_is_not_taken(tmp_path):
    rows = stored(tmp_path, a=b"one")
    stored(tmp_path, a=b"uno")
    assert follow(rows, tmp_path.iterdir) == {}


def test_a_deleted_copy_does_not_take_the_file_of_another_row(tmp_path):
    rows = stored(tmp_path, a=b"one", b=b"one")
    (tmp_path / "a").unlink()
    assert follow(rows, tmp_path.iterdir) == {"b": tmp_path / "b"}


def test_moved_copies_keep_their_names(tmp_path):
    rows = stored(tmp_path, b=b"one", a=b"one")
    (moved := tmp_path / "moved").mkdir()
    for name in rows:
        (tmp_path / name).rename(moved / name)
    assert follow(rows, moved.iterdir) == {"a": moved / "a", "b": moved / "b"}


def test_files_of_another_size_are_not_read(tmp_path, monkeypatch):
    rows = stored(tmp_path, a=b"one")
    stored(tmp_path, large=b"another size")
    (tmp_path / "a").rename(tmp_path / "c")
    read = []
    monkeypatch.setattr(stored_hashes, "read_content", lambda path: read.append(path.name) or read_content(path))
    assert follow(rows, tmp_path.iterdir) == {"a": tmp_path / "c"}
    assert read == ["a", "c"]
