"""The folder of keys, and the key of a worker."""

from pathlib import Path

import pytest

from quorate import ConfigError, SettingsError
from quorate.infra.access.key_folder import IN_FLIGHT_MS, KeyFolder
from quorate.infra.access.keyring import FILE, MAX_GENERATIONS, LiveKeyring, read_keyring
from quorate.infra.access.signatures import POOL
from quorate.infra.runtime import worker_key
from quorate.workers.celery_worker import Process

URL = "redis://redis.example/0"


@pytest.fixture
def keys(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> KeyFolder:
    folder = KeyFolder(tmp_path / "keys")
    folder.init()
    folder.add("clinic", URL, URL)
    monkeypatch.setenv("QUORATE_WORKER_KEY_FILE", str(folder.file_of(POOL)))
    return folder


def test_a_second_init_keeps_the_keys(keys: KeyFolder) -> None:
    before = read_keyring(keys.path)
    assert not keys.init() and read_keyring(keys.path) == before


@pytest.mark.parametrize("name", ["clinic", "Clinic", "clinic.east"])
def test_a_name_that_is_taken_or_could_be_confused_is_refused(keys: KeyFolder, name: str) -> None:
    with pytest.raises(ConfigError, match=r"exists already|could be confused"):
        keys.add(name, URL, URL)


def test_rotation_of_one_site_leaves_the_others_and_has_a_limit(keys: KeyFolder) -> None:
    for _ in range(MAX_GENERATIONS - 1):
        keys.rotate(["clinic"])
    with pytest.raises(ConfigError, match="site clinic already has 4 valid keys"):
        keys.rotate()
    with pytest.raises(ConfigError, match="there is no site clinc"):
        keys.retire(0, ["clinc"])
    assert keys.retire(0) == ["clinic"]


def test_a_retired_key_of_the_streams_covers_no_later_entries(keys: KeyFolder) -> None:
    mac = read_keyring(keys.path).stream_keys[-1].mac("entry")
    keys.rotate()
    keys.retire(1000)
    keys.retire(10**9)
    assert read_keyring(keys.path).accepts_entry(mac, 1000, "entry")
    assert not read_keyring(keys.path).accepts_entry(mac, 1001 + IN_FLIGHT_MS, "entry")


def test_a_damaged_keyring_stops_a_new_loop_and_not_a_running_one(keys: KeyFolder) -> None:
    warnings: list[str] = []
    running = LiveKeyring(keys.path, warnings.append)
    (keys.path / FILE).write_bytes((keys.path / FILE).read_bytes()[:100])
    assert "clinic" in running.current().members and "is damaged" in warnings[0]
    for start in (keys.init, lambda: LiveKeyring(keys.path)):
        with pytest.raises(SettingsError, match="is damaged"):
            start()


def test_a_worker_follows_its_key_file_without_a_restart(keys: KeyFolder) -> None:
    worker, old = Process("w"), read_keyring(keys.path).sign_task(POOL, "task")
    assert worker.accepts("task", old) and not worker.accepts("task", "")
    keys.rotate()
    assert worker.accepts("task", read_keyring(keys.path).sign_task(POOL, "task")) and not worker.accepts("task", old)


@pytest.mark.parametrize("length", [0, 100])
def test_a_key_file_that_is_cut_off_does_not_switch_signatures_off(keys: KeyFolder, length: int) -> None:
    keys.file_of(POOL).write_text(keys.file_of(POOL).read_text()[:length])
    with pytest.raises(SettingsError, match="is not a key"):
        worker_key(None)


def test_a_worker_refuses_the_key_of_another(keys: KeyFolder) -> None:
    with pytest.raises(SettingsError, match="belongs to the pool, not to site clinic"):
        worker_key("clinic")
