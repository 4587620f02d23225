"""Certificates that end, coordinators that move, late mounts and removed sites, as far as they need no server."""

import configparser
import json
import shutil
import signal
import ssl
import threading
from pathlib import Path
from unittest.mock import MagicMock

import pytest
import redis
from click.testing import CliRunner

from quorate import ConfigError, DataError
from quorate.cli.up_sites import Federation
from quorate.infra.sites import _membership, gateway, joining
from quorate.infra.sites._expiry import expiry_warning, served_until
from quorate.infra.sites._moves import move_warning
from quorate.infra.sites.invitation import Invitation, read_invitation
from quorate.infra.state_store import redis_state
from quorate.workers.execution.site import check_site
from tests.support.own_certificate import issue
from tests.support.product import StoreUnavailable, free_port, quorate
from tests.support.sources import ROOT

UNITS = ROOT / "infra/deploy"
URL = "redis://127.0.0.1:1/0"


@pytest.fixture(autouse=True)
def without_haproxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(gateway, "haproxy", lambda: Path("haproxy"))
    Path("up").mkdir()


def start(host: str = "hub.example", days: float | None = None) -> Federation:
    """What `quorate up` does before it starts its servers. days: of a certificate of the user's own."""
    options = {"public": f"{host}:8443", "listen": f"127.0.0.1:{free_port()}"}
    if days is not None:
        options |= {"certificate": str(issue(Path("pki"), host, days)), "key": "pki/key.pem"}
    return Federation.prepare(Path("up"), ["north", "south"], options)


@pytest.fixture
def north() -> Invitation:
    return read_invitation(start().keys.invitation_of("north"))


@pytest.mark.parametrize(
    ("days", "says"), [(30.5, None), (29.5, "in 29 days"), (1.5, "in 1 day "), (4 / 1440, "in less than a day")]
)
def test_site_list_shows_the_end_of_the_certificate_and_warns_30_days_ahead(days: float, says: str | None) -> None:
    start(days=days)
    table, as_json = (
        CliRunner().invoke(quorate, ["site", "list", *more], env={"QUORATE_KEYS": "up"}, catch_exceptions=False)
        for more in ([], ["--json"])
    )
    assert f"the certificate ends on {served_until(Path('up')):%Y-%m-%d %H:%M} UTC" in table.stdout
    assert len(json.loads(as_json.stdout)) == 2 and as_json.stderr == table.stderr
    assert (says in table.stderr and "renew it" in table.stderr) if says else not table.stderr


def test_an_expired_certificate_is_refused_with_the_cure_and_a_renewal_needs_no_invitation() -> None:
    start(days=5)
    before = served_until(Path("up"))
    with pytest.raises(ConfigError, match=r"the certificate expired on \d{4}-.*renew it") as refusal:
        start(days=-1)
    assert "must name" not in str(refusal.value) and served_until(Path("up")) == before
    start(days=90)
    assert (expiry_warning(Path("up")), move_warning(Path("up"))) == ("", "")


def test_a_restored_folder_starts_without_the_files_of_the_certificate() -> None:
    start(days=90)
    served = Path("up/gateway/server.pem").read_bytes()
    shutil.rmtree("pki")
    assert "there is no pki/chain.pem" in Federation.prepare(Path("up"), [], {}).warning
    assert Path("up/gateway/server.pem").read_bytes() == served and not move_warning(Path("up"))
    with pytest.raises(ConfigError, match=r"cannot read typo\.pem"):
        Federation.prepare(Path("up"), [], {"certificate": "typo.pem"})


def to_invite() -> list[str]:
    return [line.removeprefix("  quorate site invite ") for line in move_warning(Path("up")).splitlines()[1:]]


def test_after_a_move_each_site_is_named_until_it_is_invited_again() -> None:
    keys = start().keys
    keys.add("tunnel", URL, URL)  # it comes through SSH, and does not know the public address
    start("new.example"), start("new.example")
    assert "address has changed" in move_warning(Path("up")) and to_invite() == ["north", "south"]
    keys.invite("north", "site", URL, URL)
    assert to_invite() == ["south"]
    start()
    assert to_invite() == ["north"]
    keys.remove("north")
    assert not move_warning(Path("up"))


def test_another_ca_needs_new_invitations_too() -> None:
    start(), start(days=90)
    assert "CA has changed" in move_warning(Path("up")) and to_invite() == ["north", "south"]


def refusing(code: int, message: str) -> MagicMock:
    """A client of Redis that does not trust the server, with OpenSSL's code."""
    cause = ssl.SSLCertVerificationError()
    cause.verify_code, cause.verify_message = code, message
    made = MagicMock(**{"ping.side_effect": redis.ConnectionError(cause)})
    made.__enter__.return_value = made
    return made


@pytest.mark.parametrize(("code", "message"), [(9, "certificate is not yet valid"), (10, "certificate has expired")])
def test_a_certificate_out_of_date_is_an_outage_that_a_site_waits_for(
    north: Invitation, monkeypatch: pytest.MonkeyPatch, code: int, message: str
) -> None:
    monkeypatch.setattr("quorate.infra.network.tls._ca", None)  # so that it is reset
    for module in (joining, redis_state):
        monkeypatch.setattr(module, "client", lambda *_, **__: refusing(code, message))
    with pytest.raises(StoreUnavailable) as outage:
        joining.check_connection(north)
    assert (
        message in outage.value.message and "must renew it. This site needs no new invitation" in outage.value.message
    )
    with pytest.raises(StoreUnavailable, match="must renew"):  # as for a new process of a running worker
        redis_state.connect(URL)


@pytest.mark.parametrize("end", [[False] * 59 + [True] + [False] * 4, [False] * 60], ids=["restored", "removed"])
def test_a_site_stops_after_four_refusals_in_a_row_but_gives_redis_ten_minutes_after_an_outage(
    north: Invitation, monkeypatch: pytest.MonkeyPatch, end: list[bool]
) -> None:
    answers = MagicMock(side_effect=[*[False] * 3, True, True, StoreUnavailable("down"), ConfigError("proxy"), *end])
    signalled, kill = threading.Event(), MagicMock(side_effect=lambda *_: signalled.set())
    monkeypatch.setattr(joining, "_is_accepted", answers)
    monkeypatch.setattr(_membership, "EVERY_S", 0)
    monkeypatch.setattr(_membership, "os", MagicMock(kill=kill))
    with pytest.raises(joining.KeyRefused, match=r"north stops.*removed") as stop, _membership.while_member(north):
        assert signalled.wait(300)
    assert (answers.call_count, kill.call_args.args[1], stop.value.exit_code) == (7 + len(end), signal.SIGTERM, 2)


DOWN = StoreUnavailable("Connection closed by server")


@pytest.mark.parametrize(
    "checks",
    [[DOWN, True, DOWN, False, False, False, False], [True, False, DOWN, DOWN, DOWN, False, False, False]],
    ids=["the removal closes a connection", "the coordinator restarts after the removal"],
)
def test_other_failed_checks_do_not_keep_a_removed_site_running(
    north: Invitation, monkeypatch: pytest.MonkeyPatch, checks: list[bool | Exception]
) -> None:
    answers = MagicMock(side_effect=[*checks, *[False] * 60])
    signalled = threading.Event()
    monkeypatch.setattr(joining, "_is_accepted", answers)
    monkeypatch.setattr(_membership, "EVERY_S", 0)
    monkeypatch.setattr(_membership, "os", MagicMock(kill=lambda *_: signalled.set()))
    with pytest.raises(joining.KeyRefused), _membership.while_member(north):
        assert signalled.wait(300)
    assert answers.call_count == len(checks)


@pytest.mark.parametrize(
    "data", ["folder, params: {root: absent}", "folder, params: {root: empty}", "csv, params: {file: empty/labels.csv}"]
)
def test_images_that_are_not_mounted_yet_end_a_site_with_a_status_that_restarts_it(
    north: Invitation, data: str
) -> None:
    Path("empty").mkdir()
    Path("site.yaml").write_text(f"data: {{name: {data}}}\n")
    with pytest.raises(DataError, match="mounted") as error, _membership.while_member(north):
        check_site(Path("site.yaml"), "north", Path("cache"))
    assert error.value.exit_code == 1


def test_the_units_outlast_a_killed_process_and_only_a_site_stops_for_good() -> None:
    units = {name: configparser.ConfigParser() for name in ("coordinator", "site")}
    for name, unit in units.items():
        unit.read(UNITS / f"quorate-{name}.service")
    assert [unit["Service"]["OOMPolicy"] for unit in units.values()] == ["continue", "continue"]
    assert [unit["Service"].get("RestartPreventExitStatus") for unit in units.values()] == [None, "2"]
    assert "remote-fs.target" in units["site"]["Unit"]["After"]
