"""The containers, on a real Docker engine: from no image to a report, and down to nothing.

The engine and an override file come from the environment (DOCKER_HOST, COMPOSE_FILE). Knows compose.yaml and the
pages that are published; imports nothing of ours, since what counts is what the image holds.
"""

import json
import os
import re
import secrets
import subprocess
import time
import urllib.error
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.site_images import write_site_images

ROOT = Path(__file__).parents[2]
PROJECT = f"quorate-test-{os.getpid()}"
PASSWORDS = {
    name: secrets.token_hex(16) for name in ("REDIS_PASSWORD", "S3_PASSWORD", "FLOWER_PASSWORD", "GRAFANA_PASSWORD")
}
LABEL = f"label=com.docker.compose.project={PROJECT}"
METRICS = {"prometheus", "grafana"}
LONG_RUNNING = {"redis", "minio", "worker", "flower", "key-holder"}
pytestmark = [pytest.mark.compose, pytest.mark.timeout(3600)]


def run(*command: str, timeout_s: float = 300, check: bool = True) -> str:
    """Standard output of a command in the checkout; what it said is in the failure."""
    # Ports 0: whatever is free, so that a stack of the developer's own may run beside this one.
    own = {"COMPOSE_PROJECT_NAME": PROJECT, "QUORATE_IMAGE": "quorate:test", "FLOWER_PORT": "0", "S3_CONSOLE_PORT": "0"}
    own |= {"REDIS_PORT": "0", "S3_PORT": "0", "S3_ACCESS_KEY": f"key-{os.getpid()}"}
    done = subprocess.run(
        command,
        check=False,
        cwd=ROOT,
        env=os.environ | own | PASSWORDS,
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
    return compose("ps", "--all", "--quiet", service).split()


def inspected(ids: list[str]) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(run("docker", "inspect", *ids)) if ids else []
    return found


def left_over() -> list[str]:
    """Every container, volume and network of this project."""
    kinds = (("ps", "-a"), ("volume", "ls"), ("network", "ls"))
    return [line for kind in kinds for line in run("docker", *kind, "-q", "--filter", LABEL).split()]


def page(path: str, password: str | None) -> tuple[int, str]:
    """Status and text of one of Celery Flower's pages."""
    request = urllib.request.Request(f"http://{compose('port', 'flower', '5555').strip()}{path}")
    if password is not None:
        request.add_header("Authorization", "Basic " + b64encode(f"ops:{password}".encode()).decode())
    try:
        with urllib.request.urlopen(request, timeout=300) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as e:
        return e.code, e.read().decode()


def missing(what: str) -> None:
    if os.environ.get("CI"):
        pytest.fail(what)
    pytest.skip(what)


@pytest.fixture(scope="module")
def finished() -> Iterator[dict[str, float]]:
    """The stack after `docker compose up`, when the orchestrator has left. Seconds it all took."""
    for probe in (("docker", "compose", "version"), ("docker", "info")):
        try:
            subprocess.run(probe, capture_output=True, timeout=60, check=True)
        except (OSError, subprocess.SubprocessError):
            missing(f"`{' '.join(probe)}` fails: no Docker engine")
    seconds = {}
    try:
        start = time.monotonic()
        compose("build", "--quiet", timeout_s=3000)
        seconds["build"] = time.monotonic() - start
        compose("up", "--detach", "--no-build", timeout_s=300)
        run("docker", "wait", *containers("orchestrator"), timeout_s=600)
        seconds["up"] = time.monotonic() - start - seconds["build"]
        print(f"\nimage built in {seconds['build']:.0f} s; from `up` to the end of the run {seconds['up']:.0f} s")
        yield seconds
    finally:
        run("docker", "compose", "down", "--volumes", "--remove-orphans", "--timeout", "1", timeout_s=180, check=False)
        run("docker", "volume", "rm", f"{PROJECT}_keys", f"{PROJECT}_pool-key", f"{PROJECT}_submitted", check=False)


@pytest.fixture(scope="module")
def report(finished: dict[str, float], tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    """report.json, read out of the volume in which the orchestrator left it."""
    folder = tmp_path_factory.mktemp("runs")
    (state,) = (c["State"] for c in inspected(containers("orchestrator")))
    assert state["ExitCode"] == 0, compose("logs", "--no-color", "--tail", "60", "orchestrator", "worker")
    compose("cp", "orchestrator:/app/runs/demo/report.json", str(folder))
    found: dict[str, Any] = json.loads((folder / "report.json").read_text())
    return found


def test_the_profile_metrics_resolves_and_is_left_out_by_default() -> None:
    """The images of Prometheus and Grafana are not pulled here: this is about what Compose makes of the file."""
    with_metrics = json.loads(compose("--profile", "metrics", "config", "--format", "json"))["services"]
    assert set(with_metrics) - set(json.loads(compose("config", "--format", "json"))["services"]) == METRICS
    for service in (with_metrics[name] for name in sorted(METRICS)):
        assert service["read_only"] and service["cap_drop"] == ["ALL"] and service["user"].split(":")[0] != "0"
        assert {port["host_ip"] for port in service["ports"]} == {"127.0.0.1"}
        assert all(v["read_only"] and Path(v["source"]).exists() for v in service["volumes"] if v["type"] == "bind")
    assert with_metrics["grafana"]["environment"]["GF_SECURITY_ADMIN_PASSWORD"] == PASSWORDS["GRAFANA_PASSWORD"]


def test_three_workers_bring_the_demo_to_its_end(report: dict[str, Any]) -> None:
    assert report["status"] == "finished"
    assert report["version"] == 40
    assert len(containers("worker")) == 3


def test_slow_clients_are_closed_without(report: dict[str, Any]) -> None:
    clients = set(report["ledger"])
    cut = [client for clients_of_version in report["closed_without"].values() for client in clients_of_version]
    assert cut
    assert set(cut) <= clients


def test_flower_asks_for_the_password_and_shows_the_run(report: dict[str, Any]) -> None:
    assert page("/tasks", None)[0] == 401
    assert page("/tasks", "wrong")[0] == 401
    assert page("/tasks", PASSWORDS["FLOWER_PASSWORD"])[0] == 200
    status, text = page("/api/tasks?limit=1000", PASSWORDS["FLOWER_PASSWORD"])
    assert status == 200
    labels = [str(task["args"]) for task in json.loads(text).values() if task["state"] == "SUCCESS"]
    trained = [int(found[1]) for label in labels if (found := re.fullmatch(r"v(\d+) \S+ train", label))]
    assert set(trained) >= set(range(10, 40))  # it begins beside the run, and may miss what comes first


def test_no_secret_and_no_grant_is_in_the_logs_or_in_flower(report: dict[str, Any]) -> None:
    logs = compose("logs", "--no-color")
    shown = logs + page("/api/tasks?limit=10000", PASSWORDS["FLOWER_PASSWORD"])[1]
    assert "quorate.execute" in shown  # there is something to look through
    for secret in ("X-Amz-Signature", *PASSWORDS.values()):
        assert secret not in shown


def test_the_workers_hold_no_storage_credentials(report: dict[str, Any]) -> None:
    for container in inspected(containers("worker")):
        environment = "\n".join(container["Config"]["Env"])
        assert PASSWORDS["REDIS_PASSWORD"] in environment
        assert PASSWORDS["S3_PASSWORD"] not in environment
        assert "S3_SECRET" not in environment


def test_containers_are_confined_and_published_on_loopback_alone(report: dict[str, Any]) -> None:
    everything = inspected(compose("ps", "--all", "--quiet").split())
    assert len(everything) == 9  # redis, minio, volumes, key-holder, orchestrator, flower, three workers
    for container in everything:
        host = container["HostConfig"]
        assert container["Config"]["User"] not in ("", "0", "root")
        assert host["ReadonlyRootfs"]
        assert host["CapDrop"] == ["ALL"]
        assert host["SecurityOpt"] == ["no-new-privileges:true"]
        bound = [b["HostIp"] for bindings in (host["PortBindings"] or {}).values() for b in bindings]
        assert set(bound) <= {"127.0.0.1"}


def test_every_long_running_service_becomes_healthy(report: dict[str, Any]) -> None:
    for service in LONG_RUNNING:
        deadline = time.monotonic() + 300  # a worker is pinged once a minute, and may be too busy to answer at once
        while "starting" in (found := {c["State"]["Health"]["Status"] for c in inspected(containers(service))}):
            assert time.monotonic() < deadline, service
            time.sleep(1)
        assert found == {"healthy"}, service


def test_a_command_beside_the_run_leaves_the_workers_alone(report: dict[str, Any]) -> None:
    before = containers("worker")
    assert "lucide" in compose("run", "--rm", "orchestrator", "quorate", "report", "demo")
    assert "none missing (finished)" in compose("run", "--rm", "orchestrator", "quorate", "audit", "demo")
    assert containers("worker") == before
    assert all(c["RestartCount"] == 0 and c["State"]["Running"] for c in inspected(before))


def test_workers_scale_down_without_being_killed(report: dict[str, Any]) -> None:
    never_killed = ("--timeout", "3600")  # so the command returns only if the worker ends by itself
    compose("up", "--detach", "--no-deps", "--no-recreate", *never_killed, "--scale", "worker=2", "worker")
    assert len(containers("worker")) == 2


@pytest.fixture
def signed(report: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    """From here on, commands have compose.signed.yaml and the private experiment."""
    monkeypatch.setenv("COMPOSE_FILE", f"{os.environ.get('COMPOSE_FILE', 'compose.yaml')}:compose.signed.yaml")
    monkeypatch.setenv("EXPERIMENT", "experiments/private.yaml")


def mounted(service: str) -> set[str]:
    """The volumes of a service."""
    mounts = [mount for container in inspected(containers(service)) for mount in container["Mounts"]]
    return {mount["Name"].removeprefix(f"{PROJECT}_") for mount in mounts if mount["Type"] == "volume"}


def test_the_private_experiment_runs_with_noise_masks_and_signatures(signed: None, tmp_path: Path) -> None:
    compose("up", "--detach", "--no-build", "--scale", "worker=1", timeout_s=300)
    status = run("docker", "wait", *containers("orchestrator"), timeout_s=600).strip()
    assert status == "0", compose("logs", "--no-color", "--tail", "60", "orchestrator", "worker")
    compose("cp", "orchestrator:/app/runs/private/report.json", str(tmp_path))
    found = json.loads((tmp_path / "report.json").read_text())
    assert found["status"] == "finished" and 0 < found["privacy"]["epsilon"] <= 8
    assert compose("logs", "--no-color", "key-holder").count("masks summed") == found["version"] > 0
    assert "cmdstat_xdel" in compose("exec", "-T", "redis", "valkey-cli", "info", "commandstats")  # of the inboxes
    assert mounted("worker") == {"cache", "pool-key"} and "key-holder" not in mounted("orchestrator")


def test_the_user_of_a_site_outlasts_a_restart_of_redis(signed: None) -> None:
    compose("run", "--rm", "--no-deps", "orchestrator", "quorate", "keys", "init")  # keys that exist stay
    compose("run", "--rm", "--no-deps", "orchestrator", "quorate", "site", "add", "clinic")
    compose("stop", "redis")
    compose("up", "--detach", "--wait", "redis")
    assert compose("exec", "-T", "redis", "valkey-cli", "acl", "users").split() == ["default", "quorate.site.clinic"]


@pytest.fixture
def public(signed: None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """From here on, commands also have a public coordinator and one site. Returns the folder of the site."""
    monkeypatch.setenv("COMPOSE_FILE", f"{os.environ['COMPOSE_FILE']}:compose.public.yaml:compose.site.yaml")
    (tmp_path / "site").mkdir()
    own = {"SITE": tmp_path / "site", "IMAGES": tmp_path / "images", "SITE_USER": f"{os.getuid()}:{os.getgid()}"}
    for name, value in (own | {"PUBLIC": "gateway:8443", "PUBLIC_LISTEN": "127.0.0.1:0"}).items():
        monkeypatch.setenv(name, str(value))
    return tmp_path / "site"


def test_a_site_in_a_container_joins_through_the_gateway_and_gets_a_model(public: Path) -> None:
    write_site_images(public.parent / "images")
    compose("up", "--detach", "--no-build", "orchestrator", "relay", timeout_s=300)
    operator = ("exec", "-T", "orchestrator")
    compose(*operator, "quorate", "site", "invite", "north")
    compose("cp", "orchestrator:/keys/sites/north.invitation", str(public / "site.invitation"))
    compose("up", "--detach", "--no-build", "site")
    experiment = (
        "{name: joint, sites: [north], method: fedclip, rounds: {versions: 1, in_flight: 1, quorum: 1, floor: 1}}"
    )
    submit = f"echo '{experiment}' >/tmp/joint.yaml && quorate submit /tmp/joint.yaml && quorate watch joint --json"
    assert '"finished"' in compose(*operator, "sh", "-c", submit, timeout_s=600)
    assert re.search(r"north +online", compose(*operator, "quorate", "site", "list"))
    assert "north is online" in compose("exec", "-T", "site", "quorate", "join", "--health")
    assert "joint" in compose("exec", "-T", "site", "quorate", "ledger")
    assert not inspected(containers("site"))[0]["HostConfig"]["PortBindings"]


def test_down_leaves_nothing(public: Path) -> None:
    assert left_over()
    compose("down", "--volumes", timeout_s=180)
    assert left_over() == []
