"""What may not be read is not taken for absent, whatever the version of Python."""

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from PIL import Image

from quorate import BlobError, DataError
from quorate.data.reading.file_tree import is_folder
from quorate.infra.disk.file_status import exists, is_dir, is_file, matching
from quorate.infra.local.own_servers import OwnServers
from quorate.infra.local.weed_volumes import repair_volumes
from quorate.orchestrator.storage._deletion import has_result, result_folders, stored_keys, unfinished_runs
from quorate.reports.run_catalog import RunCatalog
from quorate.workers.governance._run_files import private_state
from tests.support.capabilities import as_nobody
from tests.support.product import Approvals, FileBlobs, KeptResults, quorate, settings
from tests.support.reading import read_data

HERE = Path()


@pytest.fixture(autouse=True)
def _as_in_python_3_14(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Paths are relative, because only the tests' user may enter the folders above this one."""
    monkeypatch.setattr(Path, "exists", lambda path, **_: os.path.exists(path))
    monkeypatch.setattr(Path, "is_dir", lambda path, **_: os.path.isdir(path))
    monkeypatch.setattr(Path, "is_file", lambda path, **_: os.path.isfile(path))
    monkeypatch.chdir(tmp_path)
    tmp_path.chmod(0o755)
    umask = os.umask(0o022)
    yield
    os.umask(umask)


@contextmanager
def locked(folder: str, mode: int = 0) -> Iterator[None]:
    os.makedirs(folder, exist_ok=True)
    os.chmod(folder, mode)
    try:
        with as_nobody():
            yield
    finally:
        os.chmod(folder, 0o700)


@pytest.mark.parametrize("name", ["missing", "file/below", "broken", "loop", "null\0"])
def test_a_path_that_leads_nowhere_is_absent(name: str) -> None:
    Path("file").touch()
    Path("broken").symlink_to("missing")
    Path("loop").symlink_to("loop")
    assert not any(ask(Path(name)) for ask in (exists, is_dir, is_file, is_folder))
    assert matching(Path(name), "*") == []


def test_an_owner_behind_a_link_into_a_locked_folder_is_not_left_out() -> None:
    Path("owner").symlink_to("vault/owner")
    with locked("vault"), pytest.raises(DataError, match="cannot read owner: Permission denied"):
        is_folder(Path("owner"))


def test_an_owner_whose_files_have_no_extension_is_not_left_out_in_silence() -> None:
    def warnings(root: str) -> str:
        return "".join(read_data("folder", root=root, layout=["{owner}/{class}/*"]).warnings)

    for folder in ("data/berlin/cat", "data/berlin/dog", "data/rome/cat"):
        os.makedirs(folder)
        Image.new("RGB", (8, 8)).save(f"{folder}/IM1", "PNG")
    Path("data/LICENSE").touch()
    os.mkfifo("data/pipe")
    assert not warnings("data")
    os.chmod("data/rome/cat/IM1", 0)
    with as_nobody():
        assert "data/rome/cat/IM1: Permission denied" in warnings("data")
        with pytest.raises(DataError, match="IM1: Permission denied"):
            warnings("data/rome")
    Path("data/paris").symlink_to("unmounted/paris")
    assert "data/paris: a broken link" in warnings("data")
    assert "data/paris: a broken link" in read_data("folder", root="data", exclude=["rome"]).warnings[0]


def test_a_link_to_itself_is_refused_as_a_mistake() -> None:
    Path("loop").symlink_to("loop")
    with pytest.raises(DataError, match="loop"):
        quorate(["init", "loop"], standalone_mode=False)


QUESTIONS = {
    "a file": ("vault", lambda: is_file(Path("vault/key"))),
    "a refusal": (".approvals", lambda: Approvals(HERE).is_refused("0" * 64)),
    "requests": (".approvals", Approvals(HERE).requests),
    "results of a site": (".results", KeptResults(HERE).runs),
    "private state to delete": ("vault", lambda: private_state(Path("vault"), "first")),
    "a result to delete": ("runs/first", lambda: has_result("first")),
    "a version to delete": ("runs/first@1", lambda: list(result_folders("first"))),
    "trash to erase": ("minio/.minio.sys", lambda: OwnServers(HERE, "").erase(has_writers=False, now=0)),
    "volumes": ("s3", lambda: repair_volumes(Path("s3"))),
}


@pytest.mark.parametrize(("folder", "ask"), QUESTIONS.values(), ids=QUESTIONS)
def test_a_locked_folder_is_not_an_empty_one(folder: str, ask: Callable[[], object]) -> None:
    with locked(folder), pytest.raises(PermissionError, match=folder):
        ask()


@pytest.mark.parametrize(("mode", "named"), [(0, "first/versions"), (0o644, "first/versions/1")])
def test_a_locked_run_of_the_store_is_named_and_does_not_hide_the_others(mode: int, named: str) -> None:
    catalog = RunCatalog(settings.read())
    with tempfile.TemporaryDirectory() as root:  # a store uses absolute paths
        os.chmod(root, 0o755)
        catalog.blobs = blobs = FileBlobs(Path(root))
        os.makedirs(f"{root}/runs/second")
        blobs.put("runs/second/experiment.json", b"{}")
        os.makedirs(f"{root}/runs/first/versions")
        blobs.put("runs/first/versions/1", b"{}")
        with locked(f"{root}/runs/first/versions", mode):
            with pytest.raises(BlobError, match=f"{named}: Permission denied"):
                stored_keys(blobs, "first")
            assert catalog.names() == unfinished_runs(blobs) == ["second"]
    assert f"{named}: Permission denied" in catalog.problem
