"""A quick test for each command whose other tests are slow, or need servers."""

import json
import sys
from pathlib import Path

import yaml

from quorate import __version__
from quorate.infra.access.key_folder import KeyFolder
from tests.support.command_line import Quorate, cli, file, images
from tests.support.fork_server import start
from tests.support.product import KeyHolder, wait_for

__all__ = ["cli", "file", "images"]


def test_version_and_list_say_what_is_installed(cli: Quorate) -> None:
    assert cli("version").out == f"{__version__}\n"
    assert "fp16" in cli("list", "codec").out.split()


def test_the_demo_is_a_run_with_its_options(cli: Quorate) -> None:
    said = cli("demo", "--set", "rounds.quorom=3")
    assert said.code == 2 and "did you mean 'quorum'?" in said.err


def test_init_writes_an_experiment_for_a_folder(cli: Quorate, images: Path, tmp_path: Path) -> None:
    assert cli("init", str(images), "--to", "mine.yaml").code == 0
    assert (tmp_path / yaml.safe_load((tmp_path / "mine.yaml").read_text())["data"]["params"]["root"]).samefile(images)


def test_compare_has_both_runs(cli: Quorate, file: Path) -> None:
    assert cli("run", str(file), "--name", "first").code == 0
    assert cli("run", str(file), "--name", "second", "--set", "codec=fp16").code == 0
    said = cli("compare", "first", "second")
    assert said.code == 0 and "first" in said.out and "second" in said.out


def test_keys_are_made_once_and_each_site_has_a_user(cli: Quorate, tmp_path: Path) -> None:
    assert cli("keys", "init", QUORATE_KEYS="keys").out.startswith("made the keys")
    assert "already holds keys" in cli("keys", "init", QUORATE_KEYS="keys").out
    KeyFolder(tmp_path / "keys").add("north", "redis://hub/0", "redis://hub/1")
    assert cli("site", "acl", QUORATE_KEYS="keys").out.startswith("user quorate.site.north ")


def test_an_enrolment_names_the_key_of_the_key_holder(cli: Quorate, tmp_path: Path) -> None:
    public_key = KeyHolder(tmp_path / "holder").public_key()
    assert public_key in cli("key-holder", "enrol", "north", "--folder", "holder").out


def test_a_worker_and_a_stack_name_what_is_wrong(cli: Quorate) -> None:
    worker, up = cli("worker"), cli("up", "--workers", "65")
    assert (worker.code, up.code) == (2, 2)
    assert "--pool" in worker.err and "--workers" in up.err


def test_the_service_gets_ready_and_stops_when_it_is_told_to(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "quorate", "service", "--max-runs", "3"]
    service = start("service", command, tmp_path, env={"QUORATE_LOG_JSON": "true"}, cwd=tmp_path)
    try:
        wait_for(lambda: "service ready" in service.log.read_text(), service, 300)
    finally:
        service.stop(300)
    assert json.loads(service.log.read_text().splitlines()[0])["max_runs"] == 3
    assert service.process.returncode in (0, 130)  # 130 if it was told before its first step
