"""The commands that need servers, as far as they get without any. No connection leaves this process."""

import os
import socket
from pathlib import Path
from unittest import mock

import pytest

from tests.support.invited_site import contained, coordinator, keys, operator, worker
from tests.support.no_servers import empty_redis, flower_visited, no_connections, program
from tests.support.shell import shell

__all__ = ["contained", "coordinator", "keys", "operator", "worker"]


@pytest.fixture(autouse=True)
def _alone():
    with no_connections():
        yield


@pytest.fixture
def redis(operator, monkeypatch):
    """The commands that reach the Redis of a coordinator. Its runs are in a folder."""
    for name in ("QUORATE_KEYS", "QUORATE_BUS", "QUORATE_STATE"):
        monkeypatch.setenv(name, operator[name])
    with empty_redis() as received:
        yield received


def start_gateway(operator):
    """Return the command that takes the place of the process."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with program("haproxy", ""), mock.patch.dict(os.environ, operator), mock.patch.object(os, "execv") as execv:
        shell(f"quorate gateway --public hub.example:8443 --listen 127.0.0.1:{port}")
    return execv.call_args.args[1]


def test_keys_init_makes_keys_once(monkeypatch):
    monkeypatch.setenv("QUORATE_KEYS", "new")
    shell("quorate keys init")
    made = Path("new/pool/key").read_bytes()
    assert "already holds keys" in shell("quorate keys init").out
    assert Path("new/pool/key").read_bytes() == made


def test_the_gateway_hands_haproxy_its_configuration(operator):
    *_, folder, _, file = start_gateway(operator)
    assert "server.pem" in Path(folder, file).read_text(encoding="utf-8")
    assert b"BEGIN CERTIFICATE" in Path(folder, "server.pem").read_bytes()


def test_sites_are_invited_added_listed_and_removed(redis, operator, screen):
    start_gateway(operator)
    invited = shell("quorate site invite north")
    shell("quorate site add south")
    assert [site["name"] for site in shell("quorate site list --json").json] == ["north", "south"]
    users = [line.split()[1] for line in shell("quorate site acl").out.splitlines()]
    assert {command.split()[2] for command in redis if command.startswith("ACL SETUSER")} == set(users)
    removed = shell("quorate site remove south")
    assert f"ACL DELUSER {users[1]}" in redis
    screen("site-invite", invited, removed, shell("quorate site list"))


def test_a_rotation_adds_a_password_and_retiring_takes_the_old_one(redis):
    def passwords():
        return {word for word in shell("quorate site acl").out.split() if word.startswith("#")}

    shell("quorate site add north")
    old = passwords()
    shell("quorate keys rotate north")
    both = passwords()
    shell("quorate keys retire north")
    assert old < both
    assert passwords() == both - old


def test_flower_gets_a_live_page_with_the_sites(redis):
    shell("quorate site add north")
    with flower_visited() as pages:
        shell("quorate flower")
    assert "north" in pages[0]


def test_join_exchanges_its_invitation_and_starts_a_worker(coordinator, worker, screen):
    said = shell("quorate join north.invitation images --yes")
    assert not coordinator.north.is_invitation
    assert worker.call_args.kwargs["site"] == "north"
    screen("site-join", said)


def test_the_relay_restores_the_users_of_the_sites(coordinator):
    coordinator.redis.xread.side_effect = KeyboardInterrupt
    with mock.patch.dict(os.environ, coordinator.settings):
        shell("quorate relay")
    assert list(coordinator.users.restore.call_args.args[0]) == ["north"]


def test_a_worker_says_which_settings_it_lacks():
    assert "QUORATE_BUS" in shell("quorate worker --pool", code=2).screen


def test_up_says_why_its_first_server_has_ended():
    with program("valkey-server", "echo no room; exit 1"):
        said = shell("quorate up --workers 1", code=1)
    assert "no room" in said.screen
    assert "no room" in Path(".quorate/up/valkey.log").read_text(encoding="utf-8")
