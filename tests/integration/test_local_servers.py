import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from quorate import ConfigError, StoreError
from quorate.infra.local import local_servers
from quorate.infra.local._store_move import move_to_seaweedfs
from quorate.infra.local.child_process import start
from quorate.infra.local.free_ports import free_ports, is_free
from quorate.infra.site_access import site_access
from tests.stack.servers import needed
from tests.support.product import free_port, wait_for


def test_a_missing_server_skips_on_a_laptop_and_fails_in_ci(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("CI", raising=False)
    with pytest.raises(pytest.skip.Exception):
        needed(None, "a server")
    monkeypatch.setenv("CI", "true")
    with pytest.raises(pytest.fail.Exception):
        needed(None, "a server")
    assert needed("here", "a server") == "here"


def test_a_child_that_ends_before_it_is_ready_is_named_with_its_last_words(tmp_path: Path) -> None:
    child = start("server", [sys.executable, "-c", "print('first'); print('no room'); raise SystemExit(3)"], tmp_path)
    with pytest.raises(StoreError, match="server ended with status 3: no room"):
        wait_for(lambda: False, child)


def test_a_child_that_is_never_ready_is_stopped(tmp_path: Path) -> None:
    child = start("server", [sys.executable, "-c", "import time; time.sleep(60)"], tmp_path)
    with pytest.raises(StoreError, match=r"did not get ready in 0\.1 s"):
        wait_for(lambda: False, child, 0.1)
    assert child.ended().startswith("server ended with SIGTERM")


def test_a_child_that_does_not_listen_is_killed(tmp_path: Path) -> None:
    deaf = (
        "import signal, time; signal.signal(signal.SIGTERM, signal.SIG_IGN); print('deaf', flush=True); time.sleep(60)"
    )
    child = start("server", [sys.executable, "-c", deaf], tmp_path)
    wait_for(lambda: "deaf" in child.log.read_text(), child)
    child.stop(0.1)
    assert child.process.returncode == -signal.SIGKILL


def test_a_program_that_is_not_there_says_so(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        start("server", [tmp_path / "none"], tmp_path)


def test_a_free_port_leaves_room_for_its_twin() -> None:
    port = free_port()
    assert is_free(port) and is_free(port + 10_000) and port + 10_000 < 32_768


def test_ports_that_are_asked_for_together_are_different_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    drawn = iter([1, 1, 2, 2, 1, 3])
    monkeypatch.setattr("quorate.infra.local.free_ports.secrets.randbelow", lambda below: next(drawn))
    monkeypatch.setattr("quorate.infra.local.free_ports.is_free", lambda port: True)
    assert free_ports(2, but=12_001) == [12_002, 12_003]


def test_up_and_settings_and_servers_import_no_torch() -> None:
    modules = "quorate.cli.up, quorate.infra.runtime, quorate.workers.celery_worker"
    code = f"import sys, {modules}; print('torch' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "False"


def test_a_stack_with_its_data_in_a_seaweedfs_does_not_go_on_with_an_empty_minio(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(local_servers, "minio", lambda: Path("minio"))
    monkeypatch.setattr(local_servers, "weed", lambda: None)
    (tmp_path / "s3").mkdir()
    with pytest.raises(ConfigError, match=r"the data in .*s3 need SeaweedFS"):
        local_servers.start_s3(tmp_path)


def install(monkeypatch: pytest.MonkeyPatch, programs: str) -> None:
    monkeypatch.setattr(local_servers, "installed", lambda name: Path(name) if name in programs.split() else None)


def test_a_stack_with_its_data_in_a_minio_does_not_go_on_with_an_empty_seaweedfs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install(monkeypatch, "weed")
    (tmp_path / "minio").mkdir()
    with pytest.raises(ConfigError, match=r"the data in .*minio need MinIO"):
        local_servers.start_s3(tmp_path, public=True)
    assert not (tmp_path / "s3").exists()


@pytest.mark.parametrize(
    ("programs", "data", "public", "started"),
    [
        ("minio weed", "", True, "weed"),
        ("minio weed", "", False, "minio"),
        ("minio", "", True, "minio"),
        ("weed", "", False, "weed"),
        ("minio weed", "minio", True, "minio"),
        ("minio weed", "s3", False, "weed"),
        ("minio weed", "minio s3", False, "weed"),
    ],
)
def test_a_new_public_stack_prefers_seaweedfs_and_any_other_keeps_its_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, programs: str, data: str, *, public: bool, started: str
) -> None:
    install(monkeypatch, programs)
    monkeypatch.setenv("PATH", str(tmp_path / "empty"))  # so the error names the program that would have started
    for name in data.split():
        (tmp_path / name).mkdir()
    with pytest.raises(FileNotFoundError, match=started):
        local_servers.start_s3(tmp_path, public=public)


def test_a_move_without_seaweedfs_says_how_to_install_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    install(monkeypatch, "minio")
    with pytest.raises(ConfigError, match=r"needs SeaweedFS.*conda install"):
        move_to_seaweedfs(tmp_path, [], lambda: False)


def test_an_earlier_folder_gets_an_access_key_of_its_own_and_keeps_it(tmp_path: Path) -> None:
    redis_port, s3_port = free_ports(2)
    earlier = {"redis_port": redis_port, "s3_port": s3_port, "password": "p", "s3_secret": "s"}
    found = []
    for folder in (tmp_path / "a", tmp_path / "b"):
        folder.mkdir()
        (folder / "access.json").write_text(json.dumps(earlier))
        found.append(site_access(folder))
        assert site_access(folder) == found[-1] and found[-1].s3_secret == "s"
    assert len({"quorate", *(access.s3_access_key for access in found)}) == 3
