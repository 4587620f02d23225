"""Real servers on which no run can work are refused at the start, and a stream outlasts a server that is behind."""

import os
import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from urllib.parse import quote

import pytest

from quorate import QuorateError, SettingsError
from quorate.infra.access.permissions import user_name
from quorate.infra.clock import WallClock
from quorate.infra.local.child_process import start
from quorate.infra.network.redis_urls import sentinels_of
from quorate.infra.sites.address import HostPort
from quorate.infra.sites.gateway import Gateway, moving_target
from quorate.infra.state_store.redis_sentinel import primary_of
from quorate.infra.state_store.redis_state import RedisState, key
from quorate.infra.state_store.redis_stream import RedisStream
from quorate.infra.state_store.stream import position
from tests.stack.replicas import NAME, PASSWORD, Server, Watched, start_sentinel
from tests.stack.servers import eventually, needs_haproxy
from tests.stack.sites import CLI, small_file
from tests.support.fork_server import run
from tests.support.product import Settings, connect, free_port

NO_INFO = "user default on nopass ~* +@all -info"
SENTINEL_USER = (
    "ACL SETUSER client ON >own -@all +auth +client|getname +client|id +client|setname +command +hello +ping +role "
    "+sentinel|get-master-addr-by-name +sentinel|master +sentinel|myid +sentinel|replicas +sentinel|sentinels"
)
"""The user for clients in Valkey's manual. That of Redis may also list the primaries."""


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Server]]:
    folder, found = tmp_path_factory.mktemp("servers"), {}
    with ExitStack() as cleanup:
        for name, *lines in (
            ["plain", "databases 1"],
            ["cluster", "cluster-enabled yes", f"cluster-port {free_port()}"],
            ["quiet_cluster", "cluster-enabled yes", f"cluster-port {free_port()}", NO_INFO],
            ["replica", f"replicaof 127.0.0.1 {free_port()}"],
            ["scriptless", 'rename-command EVAL ""'],
        ):  # fmt: skip
            found[name] = Server(folder / name, *lines)
            cleanup.callback(found[name].stop)
        found["quiet_cluster"].client.execute_command("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        found["locked"] = Server(folder / "locked", password=PASSWORD)
        found["sentinel"] = start_sentinel(folder / "sentinel", found["plain"])
        found["locked_sentinel"] = start_sentinel(folder / "locked_sentinel", found["locked"], password="own")
        for name in ("locked", "sentinel", "locked_sentinel"):
            cleanup.callback(found[name].stop)
        found["sentinel"].client.execute_command(*SENTINEL_USER.split())
        found["sentinel"].client.execute_command("ACL SETUSER idle ON >own -@all +hello")
        yield found


def filled(url: str, servers: dict[str, Server]) -> str:
    return url.format_map({name: f"127.0.0.1:{server.port}" for name, server in servers.items()})


@pytest.mark.parametrize("variable", ["bus", "state"])
@pytest.mark.parametrize(
    ("url", "facts"),
    [
        ("redis://{cluster}/0", ["cluster mode"]),
        ("redis://{cluster}/1", ["cluster mode"]),
        ("redis://{quiet_cluster}/0", ["cluster mode"]),
        ("redis://{plain}/1", ["database", "/0"]),
        ("redis://{replica}/0", ["replica", "primary"]),
        ("redis://{scriptless}/0", ["EVAL"]),
        ("redis://{sentinel}/0", ["redis+sentinel://"]),
        ("redis://{sentinel}/1", ["redis+sentinel://"]),
        ("redis+sentinel://{plain}/main", ["26379", "redis://"]),
        ("redis+sentinel://{sentinel}/other", ["other", NAME]),
        ("redis+sentinel://:wrong@{locked_sentinel}/main", ["sentinel_password"]),
        ("redis+sentinel://{sentinel}/other?sentinel_username=client&sentinel_password=own", ["no primary", "other"]),
        ("redis+sentinel://{sentinel}/main?sentinel_username=idle&sentinel_password=own", ["+sentinel|master"]),
    ],
)
def test_a_server_that_cannot_work_is_a_mistake_with_a_cure(
    servers: dict[str, Server], tmp_path: Path, variable: str, url: str, facts: list[str]
) -> None:
    urls = {"bus": servers["plain"].url, "state": servers["plain"].url, variable: filled(url, servers)}
    with pytest.raises(QuorateError) as refused:
        connect(Settings(blobs=f"file:{tmp_path}", **urls))
    said = str(refused.value)
    assert refused.value.exit_code == 2 and said.startswith(f"QUORATE_{variable.upper()}:")
    assert all(fact in said for fact in facts) and "wrong" not in said, said


@pytest.mark.parametrize("words", [["worker", "--pool"], ["run", "x.yaml"]], ids=["worker", "run"])
def test_a_command_refuses_a_cluster_in_one_line(servers: dict[str, Server], tmp_path: Path, words: list[str]) -> None:
    env = os.environ | dict.fromkeys(("QUORATE_BUS", "QUORATE_STATE"), servers["cluster"].url)
    small_file(tmp_path)
    done = run([*CLI, *words], cwd=tmp_path, env=env)
    said = [line for line in done.stderr.splitlines() if not line.endswith(" ...")]  # a slow start shows its progress
    assert done.returncode == 2 and len(said) == 1 and "cluster mode" in said[0], done.stderr


def test_a_sentinel_may_have_a_password_of_its_own(servers: dict[str, Server], tmp_path: Path) -> None:
    url = filled("redis+sentinel://{locked_sentinel}/main/2?sentinel_password=own", servers)
    runtime = connect(Settings(blobs=f"file:{tmp_path}", bus=url, state=url, redis_password=PASSWORD))
    runtime.state.flag("run", "cancel")
    assert runtime.bus.backlog(None) == 0 and list(servers["locked"].client.info("keyspace")) == ["db2"]


def test_a_user_of_the_state_needs_scripts(servers: dict[str, Server], tmp_path: Path) -> None:
    servers["plain"].client.execute_command("ACL SETUSER plain on >secret ~* &* +@all -@scripting")
    url = filled("redis://plain:secret@{plain}", servers)
    with pytest.raises(SettingsError, match=r"QUORATE_STATE.*EVAL"):
        connect(Settings(blobs=f"file:{tmp_path}", bus=url, state=url))


def test_a_site_is_not_added_with_sentinels_that_it_cannot_ask(servers: dict[str, Server], tmp_path: Path) -> None:
    url = filled("redis+sentinel://{locked_sentinel}/main?sentinel_password=own", servers)
    env = {"QUORATE_BUS": url, "QUORATE_STATE": url, "QUORATE_REDIS_PASSWORD": PASSWORD, "QUORATE_KEYS": "keys"}
    typed = partial(run, cwd=tmp_path, env=os.environ | env)
    assert typed([*CLI, "keys", "init"]).returncode == 0
    refused = typed([*CLI, "site", "add", "east"])
    assert refused.returncode == 2 and "quorate gateway" in refused.stderr and not list(tmp_path.rglob("east*"))


def test_the_recommended_user_of_sentinel_can_connect_and_remove_a_site(tmp_path: Path) -> None:
    def typed(url: str, *words: str) -> None:
        env = {"QUORATE_BUS": url, "QUORATE_STATE": url, "QUORATE_REDIS_PASSWORD": PASSWORD, "QUORATE_KEYS": "keys"}
        done = run([*CLI, *words], cwd=tmp_path, env=os.environ | env)
        assert done.returncode == 0, done.stderr

    def has_user() -> list[bool]:
        return [user_name("east") in server.client.acl_users() for server in (watched.primary, watched.replica)]

    with ExitStack() as cleanup:
        watched = Watched(tmp_path)
        cleanup.callback(watched.stop)
        watched.sentinel.client.execute_command(*SENTINEL_USER.split())
        url = f"{watched.url}?sentinel_username=client&sentinel_password=own"
        runtime = connect(Settings(blobs=f"file:{tmp_path}", bus=url, state=url, redis_password=PASSWORD))
        assert runtime.bus.backlog(None) == 0
        typed(url, "keys", "init")
        typed(url, "site", "add", "east")
        assert has_user() == [True, True]
        typed(url, "site", "remove", "east")
        assert has_user() == [False, False]
        watched.sentinel.client.execute_command("ACL SETUSER client -sentinel|replicas")
        with pytest.raises(SettingsError, match=r"\+sentinel\|replicas"):
            primary_of(sentinels_of(url)).replicas()


def test_a_start_waits_for_the_primary_and_later_connections_need_no_sentinel(tmp_path: Path) -> None:
    primary = Server(tmp_path / "primary", password=PASSWORD)
    sentinel = start_sentinel(tmp_path / "sentinel", primary)
    url = f"redis+sentinel://:{quote(PASSWORD, safe='')}@127.0.0.1:{sentinel.port}/{NAME}"
    try:
        primary.stop()
        RedisState(url, notify=lambda line: primary.start()).flag("run", "cancel")
        sentinel.stop()
        assert RedisState(url).flagged("run", "cancel")
    finally:
        sentinel.stop()
        primary.stop()


def test_new_entries_follow_the_cursor_although_the_server_is_behind(servers: dict[str, Server]) -> None:
    """The cursor is from a former primary, whose clock was an hour ahead."""
    server = servers["plain"]
    loop, worker = (RedisStream(server.url, WallClock()) for _ in range(2))
    cursor = f"{position(loop.append('behind', 'decision', 'copied').id)[0] + 3_600_000}-4"
    assert loop.read("behind", cursor, 0.0) == []
    loop.append("behind", "decision", "asked again")
    worker.append("behind", "manifest", "answer")
    assert [entry.body for entry in loop.read("behind", cursor, 0.0)] == ["asked again", "answer"]
    assert server.client.xlen(key("behind", "stream")) == 3


def test_the_gateway_follows_a_host_name_to_its_new_address(
    servers: dict[str, Server], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    needs_haproxy()
    port, look_up, address = servers["plain"].port, socket.getaddrinfo, {"redis.test": "127.0.0.2"}
    monkeypatch.setattr(
        socket, "getaddrinfo", lambda host, *more, **how: look_up(address.get(host, host), *more, **how)
    )
    assert moving_target(servers["plain"].url) is None
    target, gateway = moving_target(f"redis://redis.test:{port}"), Gateway(tmp_path, HostPort("127.0.0.1", free_port()))
    gateway = Gateway(tmp_path, gateway.public, gateway.public)
    trusting = ssl.create_default_context(cadata=gateway.prepare().ca)
    command = gateway.command(f"redis://127.0.0.2:{port}", f"http://127.0.0.1:{free_port()}/bucket", target.control)

    def answers() -> bool:
        target.update()
        try:
            with trusting.wrap_socket(socket.create_connection(gateway.public, 1), server_hostname="127.0.0.1") as line:
                line.sendall(b"*1\r\n$4\r\nPING\r\n")
                return line.recv(7) == b"+PONG\r\n"
        except OSError:
            return False

    child = start("gateway", command, tmp_path)
    try:
        eventually(target.control.exists, "the gateway is up")
        assert not answers()
        address["redis.test"] = "127.0.0.1"
        eventually(answers, "the gateway has followed")
    finally:
        child.stop()
        target.control.unlink(missing_ok=True)
        target.control.parent.rmdir()
