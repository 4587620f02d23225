"""Addresses, certificates, invitations and events of sites, as far as they need no server."""

import configparser
import json
import shlex
import socket
from pathlib import Path

import pytest
from cryptography import x509

from quorate import ConfigError
from quorate.cli.up_sites import Federation, key_holder_option
from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.keyring import read_keyring
from quorate.infra.disk.files import write_whole
from quorate.infra.sites import gateway, joining
from quorate.infra.sites.address import HostPort, PublicAddress
from quorate.infra.sites.certificates import check_certificate, own_certificate, private_certificate
from quorate.infra.sites.events import SiteEvent, read_event
from quorate.infra.sites.invitation import read_invitation
from tests.support.product import quorate
from tests.support.sources import ROOT

URL = "redis://127.0.0.1:1/0"


@pytest.fixture
def keys(tmp_path: Path) -> KeyFolder:
    folder = KeyFolder(tmp_path / "keys")
    folder.init()
    PublicAddress(address="hub.example:8443", ca=private_certificate(tmp_path / "ca", "hub.example")[1]).save(
        folder.path
    )
    folder.invite("north", "site", URL, "unix:///socket?db=1")
    return folder


@pytest.mark.parametrize(
    ("text", "address"),
    [("Hub.example", "hub.example:443"), ("192.0.2.1:8443", "192.0.2.1:8443"), ("[2001:db8::1]", "[2001:db8::1]:443")],
)
def test_an_address_is_a_host_and_perhaps_a_port(text: str, address: str) -> None:
    assert str(HostPort.parse(text)) == address


@pytest.mark.parametrize(
    "text", ["", "https://hub", "hub:0", "hub:99999", "a b", "u@hub", "hub/x", "hub\n bind :1", "*"]
)
def test_anything_else_never_reaches_the_configuration_of_the_gateway(text: str) -> None:
    with pytest.raises(ValueError, match="HOST:PORT"):
        HostPort.parse(text)


@pytest.mark.parametrize("host", ["hub.example", "192.0.2.1", "2001:db8::1"])
def test_the_private_ca_stays_and_its_certificate_names_one_host(tmp_path: Path, host: str) -> None:
    _, first = private_certificate(tmp_path / "ca", "earlier.example")
    pem, ca = private_certificate(tmp_path / "ca", host)
    write_whole(tmp_path / "server", pem)
    assert ca == first and "PRIVATE" not in ca
    check_certificate(tmp_path / "server", host, ca)
    with pytest.raises(ConfigError, match=r"would not trust.*mismatch"):
        check_certificate(tmp_path / "server", "earlier.example", ca)


def test_a_ca_beside_the_certificate_completes_its_chain_only_if_it_is_the_issuer(tmp_path: Path) -> None:
    pem, ca = private_certificate(tmp_path / "ca", "hub.example")
    _, other = private_certificate(tmp_path / "other", "hub.example")  # it has the same name
    (tmp_path / "tls.crt").write_bytes(pem)
    for beside, found in {"": "", other: "", other + ca: ca, ca + ca: ca}.items():
        (tmp_path / "ca.crt").write_text(beside)
        served, of_invitations = own_certificate(tmp_path / "tls.crt", None)
        assert (of_invitations, served.count(b"BEGIN CERTIFICATE")) == (found, 2 if found else 1)
    write_whole(tmp_path / "server", served)
    check_certificate(tmp_path / "server", "hub.example", ca)


def test_the_users_certificate_needs_its_key_and_its_ca(tmp_path: Path) -> None:
    pem, ca = private_certificate(tmp_path / "ca", "hub.example")
    certificate, key = pem.split(b"-----\n-----")
    files = {"leaf": certificate + b"-----\n", "key": b"-----" + key, "der": b"\x30\x82"}
    files["chain"] = (files["leaf"] + ca.encode()).replace(b"\n", b"\r\n")
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)

    def check(certificate: str, key: str | None) -> str:
        pem, ca = own_certificate(tmp_path / certificate, tmp_path / key if key else None)
        write_whole(tmp_path / "server", pem)
        check_certificate(tmp_path / "server", "hub.example", ca)
        return ca

    assert check("chain", "key") == ca
    mistakes = {
        ("leaf", "key"): "with your own CA last",
        ("chain", None): "no readable private key",
        ("chain", "ca"): "does not belong",
        ("der", "key"): "no certificate in PEM",
        ("absent", "key"): "cannot read",
    }
    for arguments, message in mistakes.items():
        with pytest.raises(ConfigError, match=message):
            check(*arguments)


def test_a_ca_that_a_site_would_refuse_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    add = x509.CertificateBuilder.add_extension

    def without_key_usage(builder: x509.CertificateBuilder, extension: object, critical: bool) -> object:
        return builder if isinstance(extension, x509.KeyUsage) else add(builder, extension, critical)

    monkeypatch.setattr(x509.CertificateBuilder, "add_extension", without_key_usage)
    pem, ca = private_certificate(tmp_path / "ca", "hub.example")
    write_whole(tmp_path / "server", pem)
    with pytest.raises(ConfigError, match=r"sites would not trust.*key usage.*keyUsage"):
        check_certificate(tmp_path / "server", "hub.example", ca)


def test_an_invitation_has_the_public_address_and_is_read_as_mail_and_windows_save_it(keys: KeyFolder) -> None:
    path = keys.invitation_of("north")
    invitation, text = read_invitation(path), path.read_text()
    assert (invitation.bus, invitation.state) == tuple(
        f"rediss://quorate.site.north@hub.example:8443/{n}" for n in (0, 1)
    )
    assert path.stat().st_mode & 0o077 == 0
    for saved in (text.replace("\n", "\r\n").encode("utf-8-sig"), text.encode("utf-16")):
        path.write_bytes(saved)
        assert read_invitation(path) == invitation


@pytest.mark.parametrize("kept", [0, 150, 330, -60])
def test_a_truncated_invitation_is_refused_without_showing_it(keys: KeyFolder, kept: int) -> None:
    path = keys.invitation_of("north")
    password = read_invitation(path).password
    path.write_text(path.read_text()[:kept])
    with pytest.raises(ConfigError, match="not a complete invitation") as refusal:
        read_invitation(path)
    assert password not in str(refusal.value)


def test_a_new_invitation_replaces_an_open_one_but_not_the_sites_own_key(keys: KeyFolder) -> None:
    (first,) = keys.sites()["north"].generations
    keys.invite("north", "site", URL, URL)
    keys.accept("north", first, "a" * 64, "b" * 64)
    (second,) = keys.sites()["north"].generations
    assert second.is_invitation and second != first
    keys.accept("north", second, "a" * 64, "b" * 64)
    assert not keys.invitation_of("north").exists()
    keys.rotate(["north"])
    own, invited = keys.sites()["north"].generations
    assert (own.answer_key, own.is_invitation, invited.is_invitation) == ("a" * 64, False, True)
    assert keys.file_of("north") == keys.invitation_of("north")


def test_a_site_cannot_become_the_key_holder(keys: KeyFolder) -> None:
    with pytest.raises(ConfigError, match="another role"):
        keys.invite("north", "key-holder", URL, URL)


def test_without_a_gateway_nobody_is_invited_and_the_keyring_has_no_new_field(tmp_path: Path) -> None:
    (keys := KeyFolder(tmp_path)).init()
    with pytest.raises(ConfigError, match="--public"):
        keys.invite("north", "site", URL, URL)
    keys.add("south", URL, URL)
    assert list(keys.sites()) == ["south"] and "invit" not in (tmp_path / "keyring.json").read_text()


def test_an_interrupted_exchange_is_completed(keys: KeyFolder, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    invitation, path = read_invitation(keys.invitation_of("north")), tmp_path / "credentials.yaml"
    draft = invitation.model_copy(update={"password": "own"})
    draft.save(path.with_suffix(".new"), "")
    monkeypatch.setattr("quorate.infra.network.tls._ca", None)  # so that it is reset
    for known_password, expected in ((invitation.password, None), ("own", draft)):
        monkeypatch.setattr(joining, "_is_accepted", lambda tried, known=known_password: tried.password == known)
        assert joining.own_credentials(invitation, path) == expected


def test_a_restart_remembers_good_options_and_forgets_bad_ones(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gateway, "haproxy", lambda: Path("haproxy"))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        options = {"public": f"hub.example:{taken.getsockname()[1]}", "listen": "127.0.0.1", "key_holder": "site:keys"}
        with pytest.raises(ConfigError, match=r"cannot listen on 127\.0\.0\.1"):
            Federation.prepare(tmp_path, ["north"], options)
    first = Federation.prepare(tmp_path, ["north"], options)
    keyring = read_keyring(tmp_path)
    with pytest.raises(ConfigError, match="cannot read"):
        Federation.prepare(tmp_path, [], {"certificate": str(tmp_path / "absent")})
    assert Federation.prepare(tmp_path, ["north"], {}).access == first.access
    assert read_keyring(tmp_path) == keyring
    assert first.explain([])[1:3] == ["  quorate join keys.invitation", "  quorate join north.invitation IMAGES"]


@pytest.mark.parametrize(
    ("public", "bound"),
    [("hub.example", "0.0.0.0:443"), ("192.0.2.1:8443", "0.0.0.0:8443"), ("[2001:db8::1]", "[::]:443")],
)
def test_the_gateway_listens_in_the_family_of_its_public_address(tmp_path: Path, public: str, bound: str) -> None:
    assert str(gateway.Gateway(tmp_path, HostPort.parse(public)).bound) == bound


def test_a_key_holder_is_a_name_or_a_url() -> None:
    assert [key_holder_option(text) for text in ("keys", "http://hub:7460")] == ["site:keys", "http://hub:7460"]
    with pytest.raises(ConfigError, match="--key-holder takes"):
        key_holder_option("hub:7460")


def test_an_event_keeps_only_known_fields_as_plain_text() -> None:
    celery = {"type": "task-failed", "worker": "a1", "uuid": "r:<t>:1", "traceback": "/home/me", "hostname": "ward-3"}
    assert read_event({"event": json.dumps(celery)}) == SiteEvent(type="task-failed", worker="a1", uuid="r:_t_:1")
    for wrong in ({"type": "task-revoked"}, {"worker": "south@a1"}, {"args": "x" * 10**6}, {"runtime": -1}):
        assert read_event({"event": json.dumps(celery | wrong)}) is None


@pytest.mark.parametrize("unit", sorted((ROOT / "infra/deploy").glob("*.service")), ids=lambda p: p.stem)
def test_a_systemd_unit_runs_a_valid_command_without_root(unit: Path) -> None:
    parser = configparser.ConfigParser()
    parser.read(unit)
    _, name, *arguments = shlex.split(parser["Service"]["ExecStart"])
    assert quorate.get_command(None, name).make_context(name, arguments).params
    assert (parser["Service"]["User"], parser["Service"]["Restart"]) == ("quorate", "always")
