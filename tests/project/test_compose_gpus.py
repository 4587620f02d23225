"""The files for GPUs and for a public coordinator, as Compose reads them. That needs no engine and no card."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
REQUIRED = {"SITE_USER": "1:1", "IMAGES": "/images", "MODEL": "/model", "QUORATE_SERVE_TOKEN": "token"}


def compose(*arguments):
    command = ["docker", "compose", *arguments]
    return subprocess.run(command, cwd=ROOT, env=os.environ | REQUIRED, capture_output=True, check=False, text=True)


def service(name, *files):
    done = compose(*(f"--file={file}" for file in files), "config", "--format", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["services"][name]


@pytest.mark.parametrize("name", ["site", "serve"])
def test_a_site_and_a_server_get_the_gpus_and_the_image_of_a_worker_and_keep_all_else(name, monkeypatch):
    monkeypatch.delenv("QUORATE_DEVICE", raising=False)
    if not shutil.which("docker") or compose("version").returncode:
        pytest.skip("needs Docker Compose")
    worker = service("worker", "compose.yaml", "compose.gpu.yaml")
    plain = service(name, f"compose.{name}.yaml")
    with_gpu = service(name, f"compose.{name}.yaml", f"compose.gpu.{name}.yaml")
    assert [device["capabilities"] for device in with_gpu["deploy"]["resources"]["reservations"]["devices"]] == [
        ["gpu"]
    ]
    assert with_gpu["image"] == worker["image"]
    assert (worker["environment"]["QUORATE_DEVICE"], plain["environment"]["QUORATE_DEVICE"]) == ("cuda", "auto")
    plain["environment"]["QUORATE_DEVICE"] = "cuda"
    assert with_gpu == plain | {key: with_gpu[key] for key in ("deploy", "image", "build")}


@pytest.mark.parametrize(
    "variables", [{"PUBLIC": "hub.example:443"}, {"PUBLIC": r"C:\Users\Public", "PUBLIC_ADDRESS": "hub.example:443"}]
)
def test_a_coordinator_gets_its_address_also_where_windows_has_set_public(variables, monkeypatch):
    if not shutil.which("docker") or compose("version").returncode:
        pytest.skip("needs Docker Compose")
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    files = ("compose.yaml", "compose.signed.yaml", "compose.public.yaml")
    assert "hub.example:443" in service("gateway", *files)["command"]
    assert service("orchestrator", *files)["environment"]["QUORATE_S3_PUBLIC"] == "https://hub.example:443"


@pytest.mark.parametrize(("name", "suffix"), [("worker", ""), ("site", ".site"), ("serve", ".serve")])
def test_a_service_with_gpus_gets_the_setting_that_forces_the_cpu(name, suffix, monkeypatch):
    if not shutil.which("docker") or compose("version").returncode:
        pytest.skip("needs Docker Compose")
    monkeypatch.setenv("QUORATE_DEVICE", "cpu")
    assert service(name, f"compose{suffix}.yaml", f"compose.gpu{suffix}.yaml")["environment"]["QUORATE_DEVICE"] == "cpu"
