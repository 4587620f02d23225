"""Which variables of Celery Flower `quorate up` takes, and when `/metrics` asks for the password."""

from pathlib import Path

import pytest

from quorate import SettingsError
from quorate.infra.flower_settings import protects_metrics
from quorate.infra.local.local_flower import PORT, checked_port
from tests.support.site_federation import command


@pytest.mark.parametrize(
    "variables",
    [
        *({"URL_PREFIX": prefix} for prefix in ("a b", "ops(", "../x", "a//b", "http://proxy/ops", "ö", "a%20b")),
        {"UNIX_SOCKET": "flower.sock"},
        {"CERTFILE": __file__},
        {"CERTFILE": __file__, "KEYFILE": __file__},
        {"CERTFILE": "missing.pem", "KEYFILE": "missing.pem"},
        {"PORT": "high"},
        {"PORT": "70000"},
        {"DEBUG": "perhaps"},
        {"PROTECT_METRICS": "perhaps"},
    ],
    ids=str,
)
def test_up_refuses_a_variable_before_it_starts_anything(variables, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, value in variables.items():
        monkeypatch.setenv(f"FLOWER_{name}", value)
    refusal = command("up").exception
    assert isinstance(refusal, SettingsError) and f"FLOWER_{next(iter(variables))}" in f"{refusal} {refusal.hint}"
    assert not list((tmp_path / ".quorate/up").iterdir())


@pytest.mark.parametrize(("value", "port"), [("5556", 5556), ("", PORT), ("tcp://127.0.0.1:80", PORT)])
def test_up_takes_a_port_but_not_the_address_that_kubernetes_sets(value, port, monkeypatch) -> None:
    monkeypatch.setenv("FLOWER_PORT", value)
    assert checked_port() == port


@pytest.mark.parametrize(("choice", "is_protected"), [("", True), ("auto", True), ("true", True), ("False", False)])
def test_metrics_are_protected_unless_the_user_opens_them(choice, is_protected) -> None:
    assert protects_metrics(choice) is is_protected
