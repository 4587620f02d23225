"""A clone, and Compose in it. The engine and override files come from the environment (DOCKER_HOST, COMPOSE_FILE)."""

import json
import os
import re
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from base64 import b64encode
from collections.abc import Callable, Sequence
from itertools import product
from pathlib import Path
from typing import Any

import pytest
from PIL import Image, ImageDraw

ROOT = Path(__file__).parents[2]
PROJECT = f"quorate-test-{os.getpid()}"
CLONE = Path(tempfile.gettempdir(), PROJECT)
IMAGE = f"quorate:test-{os.getpid()}"
USER = (4321, 4321) if os.getuid() == 0 else (os.getuid(), os.getgid())
"""Who owns the clone: neither root nor the user of the containers."""
SECRETS = {
    "REDIS_PASSWORD": "redis/password",
    "S3_ACCESS_KEY": "s3/access-key",
    "S3_PASSWORD": "s3/password",
    "FLOWER_PASSWORD": "flower/password",
    "GRAFANA_PASSWORD": "grafana/password",
}
LABEL = f"label=com.docker.compose.project={PROJECT}"
HANGS_S = 600


def environment() -> dict[str, str]:
    """No secret, and names and ports of its own, so that a stack of the developer may run beside this one."""
    ports = dict.fromkeys(("FLOWER_PORT", "S3_CONSOLE_PORT", "REDIS_PORT", "S3_PORT"), "0")
    names = os.environ.get("COMPOSE_FILE", "compose.yaml").split(":")
    files = ":".join(name if (CLONE / name).exists() else str(ROOT / name) for name in names)
    own = {"COMPOSE_PROJECT_NAME": PROJECT, "QUORATE_IMAGE": IMAGE, "COMPOSE_FILE": files, "TORCH_BUILD": "cuda"}
    return {name: value for name, value in os.environ.items() if name not in SECRETS} | own | ports


def run(*command: str, timeout_s: float = 300, check: bool = True) -> str:
    """Standard output of a command in the clone; what it said is in the failure."""
    done = subprocess.run(
        command,
        check=False,
        cwd=CLONE,
        env=environment(),
        capture_output=True,
        text=True,
        timeout=timeout_s,
    )
    if check and done.returncode:
        pytest.fail(f"{' '.join(command)}: exit {done.returncode}\n{done.stdout[-4000:]}\n{done.stderr[-8000:]}")
    return done.stdout


def compose(*arguments: str, timeout_s: float = 300) -> str:
    return run("docker", "compose", *arguments, timeout_s=timeout_s)


def containers(service: str) -> list[str]:
    """As `compose ps`, without loading the files."""
    own = (f"--filter=label=com.docker.compose.{label}" for label in (f"service={service}", "oneoff=False"))
    return sorted(run("docker", "ps", "--all", "--quiet", "--no-trunc", "--filter", LABEL, *own).split())


def inspected(ids: list[str]) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(run("docker", "inspect", *ids)) if ids else []
    return found


def left_over() -> list[str]:
    """Every container, volume and network of this project."""
    kinds = (("ps", "-a"), ("volume", "ls"), ("network", "ls"))
    return [line for kind in kinds for line in run("docker", *kind, "-q", "--filter", LABEL).split()]


def page(path: str, password: str | None) -> tuple[int, str]:
    """Status and text of one of Celery Flower's pages."""
    request = urllib.request.Request(f"http://{run('docker', 'port', f'{PROJECT}-flower-1', '5555').strip()}{path}")
    if password is not None:
        request.add_header("Authorization", "Basic " + b64encode(f"ops:{password}".encode()).decode())
    try:
        with urllib.request.urlopen(request, timeout=300) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as e:
        with e:
            return e.code, e.read().decode()


def flower_listens() -> bool:
    """Whether it answers. A short run can end before a new container of Flower has started."""
    try:
        page("/healthcheck", None)
    except OSError:
        return False
    return True


def missing(what: str) -> None:
    if os.environ.get("CI"):
        pytest.fail(what)
    pytest.skip(what)


def kept_secrets() -> dict[str, str]:
    """What the volumes hold."""
    script = "cd /secrets && awk 1 " + " ".join(SECRETS.values())
    lines = compose("run", "--rm", "--no-deps", "-T", "secrets", "sh", "-c", script).split()
    return dict(zip(SECRETS, lines, strict=True))


def flower_password() -> str:
    return run("docker", "exec", f"{PROJECT}-flower-1", "cat", "/secrets/flower/password")


def wait_for_result() -> None:
    """Wait until the run has ended well and has been copied to the host."""
    statuses = run("docker", "wait", *containers("orchestrator"), *containers("results"), timeout_s=600).split()
    assert statuses == ["0", "0"], compose("logs", "--no-color", "--tail", "60", "orchestrator", "worker", "results")


def report_of(name: str) -> dict[str, Any]:
    """report.json of a run on the host."""
    found: dict[str, Any] = json.loads((CLONE / "results" / name / "report.json").read_text())
    return found


def live_page(password: str, text: str) -> str:
    """The live page, once it has this text. It must then be complete."""
    deadline = time.monotonic() + 300
    while text not in (shown := page("/federation", password)[1]):
        assert time.monotonic() < deadline, shown[-3000:]
        time.sleep(1)
    assert "Some information is missing" not in shown, shown[-3000:]
    return shown


def draw_icons(folder: Path, owners: Sequence[str] = ("north", "south")) -> None:
    """Twelve circles and twelve squares for each owner."""
    for number, (owner, shape, size) in enumerate(product(owners, ("circle", "square"), range(20, 56, 3))):
        image, left = Image.new("RGB", (64, 64), "white"), 1 + number % 7
        draw = ImageDraw.Draw(image)
        outline = draw.ellipse if shape == "circle" else draw.rectangle
        outline((left, 4, left + size, 4 + size), outline="black", width=2 + 3 * owners.index(owner))
        (folder / owner / shape).mkdir(parents=True, exist_ok=True)
        image.save(folder / owner / shape / f"{size}.png")


def mounted(service: str) -> set[str]:
    """The volumes of a service."""
    mounts = [mount for container in inspected(containers(service)) for mount in container["Mounts"]]
    return {mount["Name"].removeprefix(f"{PROJECT}_") for mount in mounts if mount["Type"] == "volume"}


def paste(command: str, check: bool = True) -> str:
    """What a command prints when it is typed into a shell in the clone."""
    return run("sh", "-c", f"exec 2>&1; {command}", timeout_s=HANGS_S, check=check)


def logs(*services: str) -> str:
    return compose("logs", "--no-color", "--no-log-prefix", *services)


def eventually(fact: Callable[[], object], what: str, every_s: float = 2) -> None:
    """Wait for a fact. Poll slowly, because each Docker command takes CPU time from the containers."""
    deadline = time.monotonic() + HANGS_S
    while not fact():
        assert time.monotonic() < deadline, f"{what}\n{compose('logs', '--no-color', '--tail', '25')}"
        time.sleep(every_s)


def hint(text: str, start: str) -> str:
    """The command that follows these words in a text."""
    found = re.search(rf"{re.escape(start)} +(.*docker compose .*)", text)
    assert found, text
    return found[1]


def version_of(name: str) -> int:
    """The last version of a submitted run; 0 before it has one."""
    file = f".quorate/service/runs/{name}/progress.json"
    text = run("docker", "exec", f"{PROJECT}-service-1", "cat", file, check=False)
    return int(json.loads(text)["version"]) if text else 0


def wait_for_versions(name: str, more: int) -> None:
    """Wait until a run has made so many more versions."""
    wanted = version_of(name) + more
    eventually(lambda: version_of(name) >= wanted, f"version {wanted} of {name}", every_s=0.5)
