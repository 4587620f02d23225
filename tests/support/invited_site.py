"""A site with its invitation, and stand-ins for its coordinator and its worker. Tests import the fixtures."""

import os
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import MagicMock, patch

import pytest
from click.testing import CliRunner, Result

from quorate.cli.app import quorate as cli
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.keyring import Generation
from quorate.infra.sites import joining
from quorate.infra.sites.address import PublicAddress
from quorate.infra.sites.certificates import private_certificate
from quorate.infra.sites.invitation import Invitation
from quorate.schemas.base import digest
from tests.support.site_images import write_site_images

BUS, STATE = "redis://127.0.0.1:1/0", "redis://127.0.0.1:1/1"


def quorate(*words: str, **env: str) -> Result:
    """A command in this process. Its errors are raised."""
    return CliRunner().invoke(cli, words, env=env, catch_exceptions=False)


@pytest.fixture(autouse=True)
def contained(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """These commands change the environment, the logging and the trusted CA of their process."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("quorate.infra.logs.setup", MagicMock())
    monkeypatch.setattr("quorate.infra.network.tls.trust", MagicMock())
    with patch.dict(os.environ):
        yield


@pytest.fixture
def keys(tmp_path: Path) -> KeyFolder:
    folder = KeyFolder(tmp_path / "keys")
    folder.init()
    return folder


@pytest.fixture
def operator(keys: KeyFolder) -> dict[str, str]:
    """The settings of the coordinator."""
    s3 = {"BLOBS": "http://127.0.0.1:2/quorate", "S3_ACCESS_KEY": "user", "S3_SECRET_KEY": "secret"}
    return {
        f"QUORATE_{name}": text for name, text in {"KEYS": str(keys.path), "BUS": BUS, "STATE": STATE, **s3}.items()
    }


class Coordinator:
    """Stands in for the servers between a site and the relay. users: the relay's changes to the users of Redis."""

    def __init__(self, keys: KeyFolder, settings: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
        self.keys, self.settings, self.users = keys, settings, MagicMock()
        self.streams: dict[str, list[tuple[str, dict[str, str]]]] = defaultdict(list)
        self.redis = MagicMock()
        pipeline = self.redis.pipeline().__enter__()
        pipeline.xadd = lambda name, fields: self.streams[name].append(("1-0", fields))
        pipeline.execute = lambda: ("1-0", True)
        self.redis.xdel = lambda name, id: self.streams[name].clear()
        for name in ("access.worker_stores.connect", "sites.relay.client"):
            monkeypatch.setattr(f"quorate.infra.{name}", lambda url, **_: self.redis)
        monkeypatch.setattr("quorate.infra.sites.relay.RedisUsers", lambda *_: self.users)
        monkeypatch.setattr("quorate.infra.sites.relay.Monitor", MagicMock())
        monkeypatch.setattr(
            "quorate.infra.object_store.presigned.pool", lambda **_: MagicMock(**{"request.return_value.status": 200})
        )
        monkeypatch.setattr(joining, "_is_accepted", self.accepts)

    @property
    def north(self) -> Generation:
        """The newest key of the site."""
        return self.keys.sites()["north"].generations[-1]

    def relay(self) -> None:
        """Let the relay read the streams once, and interrupt it then."""
        self.redis.xread.side_effect = [dict(self.streams), KeyboardInterrupt]
        assert quorate("relay", **self.settings).exit_code == 0

    def accepts(self, credentials: Invitation) -> bool:
        if any(self.streams.values()):
            self.relay()
        return digest(credentials.password.encode()) == self.north.password_sha256


@pytest.fixture
def coordinator(keys: KeyFolder, operator: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> Coordinator:
    """It has invited north, whose invitation and images are in the current folder."""
    PublicAddress(address="hub.example:8443", ca=private_certificate(Path("ca"), "hub.example")[1]).save(keys.path)
    keys.invite("north", "site", BUS, STATE)
    Path("north.invitation").write_bytes(keys.invitation_of("north").read_bytes())
    write_site_images(Path("images"))
    return Coordinator(keys, operator, monkeypatch)


@pytest.fixture
def worker(monkeypatch: pytest.MonkeyPatch) -> MagicMock:
    """Takes the place of the site's worker."""
    monkeypatch.setattr("quorate.workers.celery_worker.main", main := MagicMock(return_value=0))
    return main


@pytest.fixture
def told(monkeypatch: pytest.MonkeyPatch) -> MagicMock:
    """What a site that waits for its owner sends to the coordinator. It then gets Ctrl-C."""
    monkeypatch.setattr("quorate.workers.site_start.time", MagicMock(**{"sleep.side_effect": KeyboardInterrupt}))
    monkeypatch.setattr("quorate.workers.site_start.EventWriter", writer := MagicMock())
    return writer().send


def in_terminal(answers: str, *words: str) -> Result:
    with patch("quorate.cli.choosing.is_terminal", return_value=True):
        return CliRunner().invoke(cli, words, input=answers, catch_exceptions=False)
