"""compose.serve.yaml on a real Docker engine. It builds the image first, so that it never tests an old one."""

import json
import os
import subprocess
from pathlib import Path

import httpx
import pytest

from tests.stack.servers import needed
from tests.support.serving import HANGS_S, TOKEN, coloured, opened, trained

ROOT = Path(__file__).parents[2]
pytestmark = [pytest.mark.timeout(3600), pytest.mark.usefixtures("oldest_compose")]


def has_engine() -> bool:
    try:
        return subprocess.run(["docker", "info"], capture_output=True, timeout=60, check=False).returncode == 0
    except OSError, subprocess.SubprocessError:
        return False


def test_compose_serves_a_model_behind_its_token_and_stops_cleanly(tmp_path: Path) -> None:
    needed("docker" if has_engine() else None, "a Docker engine")
    run, image = trained(tmp_path, model={"backbone": {"name": "tiny"}}), tmp_path / "blue.png"
    image.write_bytes(coloured("blue"))
    own = {
        "MODEL": str(run),
        "QUORATE_SERVE_TOKEN": TOKEN,
        "SERVE_LISTEN": "127.0.0.1:0",
        "SERVE_OPTIONS": "--max-mb 1",
    }
    env = os.environ | own | {"QUORATE_IMAGE": "quorate:test", "TORCH_BUILD": "cuda"}

    def compose(*words: str) -> str:
        command = ["docker", "compose", "-p", f"quorate-serve-test-{os.getpid()}", "-f", "compose.serve.yaml", *words]
        done = subprocess.run(command, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr[-4000:] + (compose("logs") if words[0] == "up" else "")
        return done.stdout

    try:
        compose("up", "--build", "--detach", "--wait", "--wait-timeout", "300")
        address = compose("port", "serve", "8000").strip()
        with httpx.Client(base_url=f"http://{address}", timeout=HANGS_S, trust_env=False) as client:
            assert "Drop an image here" in client.get("/").text  # the wheel has the files of the page
            assert client.post("/predict", content=image.read_bytes()).status_code == 401
            client.headers["Authorization"] = f"Bearer {TOKEN}"
            assert client.get("/model").json()["max_upload_bytes"] == 10**6
            top = client.post("/predict", content=image.read_bytes()).json()["top"]
        (expected,) = opened(run).classify([image])
        assert [one["probability"] for one in top] == pytest.approx(sorted(expected.tolist(), reverse=True), abs=0.005)
        compose("stop")
        assert json.loads(compose("ps", "--all", "--format", "json"))["ExitCode"] == 0
        assert TOKEN not in compose("logs")
    finally:
        compose("down", "--volumes", "--timeout", "1")
