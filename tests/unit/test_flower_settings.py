"""Which variables of Celery Flower `quorate up` takes, and when `/metrics` asks for the password."""

from pathlib import Path

import pytest

from quorate.infra.flower_settings import OPEN_METRICS, protects_metrics
from quorate.infra.local.local_flower import PORT, prepare
from quorate.schemas.errors import SettingsError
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
def test_up_takes_a_port_but_not_the_address_that_kubernetes_sets(value, port, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setenv("FLOWER_PORT", value)
    assert prepare(tmp_path) == (port, "")


@pytest.mark.parametrize(
    ("choice", "in_new", "in_old"),
    [("auto", True, None), ("", None, None), ("true", True, True), ("False", False, False)],
)
def test_metrics_are_protected_by_choice_or_in_a_folder_that_was_new(choice, in_new, in_old, tmp_path: Path) -> None:
    for name in ("new", "old"):
        (tmp_path / name).mkdir()
    assert protects_metrics(choice, tmp_path / "new/flower") is in_new
    for name, is_protected in (("new", in_new), ("old", in_old)):
        (tmp_path / name / "flower.db").touch()
        assert protects_metrics(choice, tmp_path / name / "flower") is is_protected


def test_up_warns_in_an_old_folder_until_the_user_chooses(tmp_path: Path, monkeypatch) -> None:
    (tmp_path / "lock").touch()
    assert prepare(tmp_path)[1] == OPEN_METRICS
    monkeypatch.setenv("FLOWER_PROTECT_METRICS", "false")
    assert prepare(tmp_path)[1] == ""
