"""`quorate up` as a user starts it: what it prints works, and nothing of it is left behind."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import urllib3

from quorate.infra.local.free_ports import free_ports
from quorate.infra.local.local_flower import Flower
from quorate.infra.site_access import site_access
from tests.stack.processes import sessions
from tests.stack.servers import HANGS_S, eventually
from tests.support.product import Redis, free_port
from tests.support.up_process import UP, WITHIN_S, said, up


def test_what_it_prints_works_and_ctrl_c_leaves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "flowerconfig.py").write_text("basic_auth = []\n")  # settings that are meant for another Flower
    monkeypatch.setenv("FLOWER_PORT", "tcp://127.0.0.1:5555")
    monkeypatch.setenv("FLOWER_URL_PREFIX", "/ops/")
    with up(tmp_path, is_forked=False) as process:
        env = dict(re.findall(r"export (\w+)=(.*)", (tmp_path / ".quorate/up/env").read_text()))
        assert (tmp_path / ".quorate/up/env").stat().st_mode & 0o077 == 0
        assert env["QUORATE_S3_SECRET_KEY"] not in said(tmp_path)
        url, password = re.search(r"(http://127\.0\.0\.1:\d+/ops)\s+user ops, password (\S+)", said(tmp_path)).groups()  # type: ignore[union-attr]
        auth = urllib3.make_headers(basic_auth=f"ops:{password}")
        assert urllib3.request("GET", f"{url}/", timeout=HANGS_S).status == 401
        assert urllib3.request("GET", f"{url}/", headers=auth, timeout=HANGS_S).status == 200
        assert f"{url}/federation" in said(tmp_path) and "/metrics" not in said(tmp_path)
        assert urllib3.request("GET", f"{url}/metrics", timeout=HANGS_S).status == 401
        assert urllib3.request("POST", f"{url}/api/worker/shutdown/x", headers=auth, timeout=HANGS_S).status == 403
        eventually(lambda: waiting(tmp_path) == "0 waiting, 1 worker", "the worker answers within a second")
        pids = read_pids(tmp_path)
        assert sorted(pids.values()) == ["flower", "key-holder", "s3", "service", "valkey", "worker-1"]
        for pid in pids:
            assert not set(secrets_of(env)) & set(Path(f"/proc/{pid}/cmdline").read_text().split("\0"))
        second = subprocess.run(UP, cwd=tmp_path, capture_output=True, text=True, timeout=HANGS_S, check=False)
        assert second.returncode == 2 and "in use already" in second.stderr
        process.send_signal(signal.SIGINT)
        assert process.wait(HANGS_S) == 0, said(tmp_path)
    assert [pid for pid in pids if Path(f"/proc/{pid}").exists()] == []
    assert not (tmp_path / ".quorate/up/env").exists()
    assert not socket_of(env).exists()


def test_a_part_that_dies_is_named_the_rest_stops_and_the_next_start_has_the_same_secrets(tmp_path: Path) -> None:
    (folder := tmp_path / ".quorate/up").mkdir(parents=True)
    redis_port, s3_port = free_ports(2)
    of_0_3 = {"redis_port": redis_port, "s3_port": s3_port, "password": "earlier"}
    (folder / "access.json").write_text(json.dumps(of_0_3))
    with up(tmp_path, "--signed") as process:
        env = (folder / "env").read_text()
        pids = read_pids(tmp_path)
        (victim,) = [pid for pid, name in pids.items() if name == "worker-1"]
        os.kill(victim, signal.SIGKILL)
        assert process.wait(HANGS_S) == 1
    assert "worker-1 ended with SIGKILL" in said(tmp_path)
    kept = site_access(folder)
    assert kept.s3_secret in env and f":{kept.key_holder_port}" in env and "=earlier" in env
    assert kept.flower_password in said(tmp_path)
    assert [pid for pid in pids if Path(f"/proc/{pid}").exists()] == []


def test_the_next_start_stops_what_a_killed_one_has_left(tmp_path: Path) -> None:
    with up(tmp_path, "--signed") as first:
        left, lock = read_pids(tmp_path), tmp_path / ".quorate/up/lock"
        first.kill()
        first.wait()
    with lock.open() as opened, subprocess.Popen(["sleep", "3600"], stdin=opened) as bystander:
        try:
            with (lock.parent / "pids").open("a") as pids:
                pids.write(f"{bystander.pid} worker-2\n")  # as if it had got the id of one that has ended
            with up(tmp_path, "--signed"):
                assert "that an earlier `quorate up` has left" in said(tmp_path)
                assert bystander.poll() is None and not left.keys() & sessions().keys()
        finally:
            bystander.kill()


def test_flower_does_not_start_without_a_password(redis_server: Redis, tmp_path: Path) -> None:
    env = os.environ | {"QUORATE_STATE": redis_server.url, "QUORATE_BUS": redis_server.url}
    command = [sys.executable, "-m", "quorate", "flower", "--port=0"]
    done = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=HANGS_S, check=False)
    assert done.returncode == 2 and done.stderr.count("\n") == 1 and "FLOWER_BASIC_AUTH" in done.stderr


def test_two_flowers_that_want_one_port_each_give_their_own_address(redis_server: Redis, tmp_path: Path) -> None:
    env, port = {"QUORATE_STATE": redis_server.url, "QUORATE_BUS": redis_server.url}, free_port()
    flowers = [Flower(tmp_path / name, env, port=port) for name in "ab"]
    try:
        for flower in flowers:
            flower.wait(WITHIN_S)
            auth = urllib3.make_headers(basic_auth=f"ops:{flower.password}")
            assert urllib3.request("GET", f"{flower.url}/", headers=auth, timeout=HANGS_S).status == 200
        assert [flower.url for flower in flowers].count(f"http://127.0.0.1:{port}") == 1
    finally:
        for flower in flowers:
            flower.child.stop()


def waiting(folder: Path) -> str:
    """What the bus says, from a shell that has sourced the env file as the text says."""
    imports = "from quorate.infra import runtime, settings"
    ask = f"{imports}; print(runtime.connect(settings.read()).bus.waiting(None))"
    command = f". .quorate/up/env && {sys.executable} -c {shlex.quote(ask)}"
    done = subprocess.run(
        ["sh", "-c", command], cwd=folder, capture_output=True, text=True, timeout=HANGS_S, check=True
    )
    return done.stdout.strip()


def read_pids(folder: Path) -> dict[int, str]:
    lines = (folder / ".quorate/up/pids").read_text().splitlines()
    return {int(pid): name for pid, name in (line.split() for line in lines)}


def secrets_of(env: dict[str, str]) -> list[str]:
    return [env["QUORATE_S3_SECRET_KEY"]]


def socket_of(env: dict[str, str]) -> Path:
    return Path(shlex.split(env["QUORATE_BUS"])[0].removeprefix("unix://").partition("?")[0])
