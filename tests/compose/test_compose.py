"""The containers, on a real Docker engine.

The tests go from `docker compose up` in a fresh clone to a report, and down to nothing.

Knows compose.yaml and the pages that are published; imports nothing of ours, since what counts is what the image holds.
"""

import contextlib
import json
import os
import re
import secrets
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

from tests.compose import releases
from tests.compose.stack import (
    CLONE,
    IMAGE,
    SECRETS,
    USER,
    compose,
    containers,
    draw_icons,
    environment,
    eventually,
    flower_listens,
    flower_password,
    inspected,
    kept_secrets,
    left_over,
    live_page,
    mounted,
    page,
    paste,
    report_of,
    run,
    wait_for_result,
)
from tests.support.site_images import write_site_images

METRICS = {"prometheus", "grafana"}
CHECKED = {"redis", "minio", "worker", "flower", "key-holder"}
LONG_RUNNING = {*CHECKED, "service", "copier"}
ONE_SHOT = {"volumes", "secrets", "init", "orchestrator", "results"}
pytestmark = [pytest.mark.timeout(3600), pytest.mark.usefixtures("fresh_clone", "newest_compose")]


@pytest.fixture(scope="module")
def first_log(tmp_path_factory: pytest.TempPathFactory) -> str:
    """What `docker compose up` prints until the demo has ended. No secret exists before it."""
    if not releases.has_buildx():  # test_runs_in_turn.py always starts without an image
        with releases.using(releases.OLDEST):
            compose("build", timeout_s=3000)
    log = tmp_path_factory.mktemp("up") / "log"
    with log.open("wb") as out:
        up = subprocess.Popen(
            ["docker", "compose", "up"], cwd=CLONE, env=environment(), stdout=out, stderr=out, start_new_session=True
        )
    try:
        while not re.search(r"results-1 exited", log.read_text(errors="replace")):
            assert up.poll() is None, log.read_text(errors="replace")[-8000:]
            time.sleep(1)
        wait_for_result()
    finally:
        detach(up)
    return log.read_text(errors="replace")


def detach(up: subprocess.Popen[bytes]) -> None:
    """End `docker` and its child, the plugin, and leave the containers running."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(up.pid, signal.SIGKILL)
    up.wait()


@pytest.fixture(scope="module")
def report(first_log: str) -> dict[str, Any]:
    return report_of("demo")


@pytest.fixture(scope="module")
def passwords(first_log: str) -> dict[str, str]:
    """The secrets that the first start has made."""
    return kept_secrets()


def test_the_first_start_makes_random_secrets_and_says_how_to_open_flower(
    first_log: str, passwords: dict[str, str]
) -> None:
    assert all(re.fullmatch("[0-9a-f]{20,}", value) for value in passwords.values())
    assert len(set(passwords.values())) == len(SECRETS) and not (CLONE / ".env").exists()
    assert re.search(
        rf"Celery Flower: http://127.0.0.1:\d+ +user ops, password {passwords['FLOWER_PASSWORD']}", first_log
    )
    assert "the result is in results/demo, and its page is results/demo/report.html" in first_log


def test_the_log_shows_the_run_and_ends_with_the_result_and_the_page(first_log: str, passwords: dict[str, str]) -> None:
    lines = re.findall(r"([a-z-]+)-\d +\| (.*)", first_log)
    assert sum(service == "orchestrator" for service, _ in lines) > 2 * sum(s != "orchestrator" for s, _ in lines)
    result, address, password = (line.strip() for _, line in [line for line in lines if line[0] != "copier"][-3:])
    assert result.startswith("the result is in results/demo") and "/federation" in address
    assert run("sh", "-c", password.removeprefix("its password: ")).strip() == passwords["FLOWER_PASSWORD"]
    assert not re.search(r"(?<!--rm )(?<!exec service )\bquorate [a-z]", "\n".join(line for _, line in lines))


def test_the_profile_metrics_resolves_and_is_left_out_by_default() -> None:
    """The images of Prometheus and Grafana are not pulled here: this is about what Compose makes of the file."""
    with_metrics = json.loads(compose("--profile", "metrics", "config", "--format", "json"))["services"]
    assert set(with_metrics) - set(json.loads(compose("config", "--format", "json"))["services"]) == METRICS
    for service in (with_metrics[name] for name in sorted(METRICS)):
        assert service["read_only"] and service["cap_drop"] == ["ALL"] and service["user"].split(":")[0] != "0"
        assert {port["host_ip"] for port in service["ports"]} == {"127.0.0.1"}
        assert all(v["read_only"] and Path(v["source"]).exists() for v in service["volumes"] if v["type"] == "bind")
    assert with_metrics["grafana"]["environment"]["GF_SECURITY_ADMIN_PASSWORD__FILE"] == "/secrets/grafana/password"


def test_three_workers_bring_the_demo_to_its_end(report: dict[str, Any]) -> None:
    assert report["status"] == "finished"
    assert report["version"] == 40
    assert len(containers("worker")) == 3


def test_slow_clients_are_closed_without(report: dict[str, Any]) -> None:
    clients = set(report["ledger"])
    cut = [client for clients_of_version in report["closed_without"].values() for client in clients_of_version]
    assert cut
    assert set(cut) <= clients


def test_flower_asks_for_the_password_and_shows_the_run(passwords: dict[str, str]) -> None:
    assert page("/tasks", None)[0] == 401
    assert page("/tasks", "wrong")[0] == page("/metrics", None)[0] == 401
    assert page("/tasks", passwords["FLOWER_PASSWORD"])[0] == 200
    status, text = page("/api/tasks?limit=1000", passwords["FLOWER_PASSWORD"])
    assert status == 200
    labels = [str(task["args"]) for task in json.loads(text).values() if task["state"] == "SUCCESS"]
    trained = [int(found[1]) for label in labels if (found := re.fullmatch(r"v(\d+) \S+ train", label))]
    assert set(trained) >= set(range(10, 40))  # it begins beside the run, and may miss what comes first


def test_the_live_page_shows_the_ended_demo_and_leads_to_its_report(passwords: dict[str, str]) -> None:
    assert page("/federation", None)[0] == 401
    shown = live_page(passwords["FLOWER_PASSWORD"], 'id="run-demo"')
    assert 'title="version 40: counted"' in shown and 'href="federation/demo"' in shown
    assert "finished, version 40" in page("/federation/demo", passwords["FLOWER_PASSWORD"])[1]


def test_no_other_secret_and_no_grant_is_in_the_logs_or_in_flower(passwords: dict[str, str]) -> None:
    logs = compose("logs", "--no-color").replace(f"user ops, password {passwords['FLOWER_PASSWORD']}", "", 1)
    shown = logs + page("/api/tasks?limit=10000", passwords["FLOWER_PASSWORD"])[1]
    assert "quorate.execute" in shown  # there is something to look through
    for secret in ("X-Amz-Signature", *passwords.values()):
        assert secret not in shown


def test_the_workers_hold_no_storage_credentials(passwords: dict[str, str]) -> None:
    for container in containers("worker"):
        readable = run("docker", "exec", container, "sh", "-c", "env; find /secrets -type f -exec cat {} +")
        assert [name for name, value in passwords.items() if value in readable] == ["REDIS_PASSWORD"]
        assert "S3_SECRET" not in readable


def test_the_servers_serve_nobody_without_keys_and_no_process_list_shows_one(passwords: dict[str, str]) -> None:
    def answer(server: str, port: int, request: bytes) -> str:
        ask = f"import socket; s = socket.create_connection({server, port}); s.send({request!r}); print(s.recv(99))"
        return run("docker", "exec", containers("worker")[0], "python", "-c", ask)

    assert " 403 " in answer("minio", 9000, b"GET /quorate HTTP/1.1\r\nHost: minio\r\n\r\n")
    assert "-NOAUTH" in answer("redis", 6379, b"KEYS *\r\n")
    shown = "".join(run("docker", "top", container) for container in compose("ps", "--quiet").split())
    assert "valkey-server" in shown and not [name for name, value in passwords.items() if value in shown]


def test_containers_are_confined_and_published_on_loopback_alone(report: dict[str, Any]) -> None:
    everything = inspected(compose("ps", "--all", "--quiet").split())
    assert len(everything) == len(LONG_RUNNING) + 2 + len(ONE_SHOT)  # there are three workers
    for container in everything:
        host = container["HostConfig"]
        if container["Config"]["Labels"]["com.docker.compose.service"] in (
            "results",
            "copier",
        ):  # they become the owner
            assert {name.removeprefix("CAP_") for name in host["CapAdd"]} == {"CHOWN", "SETGID", "SETUID"}
            assert host["NetworkMode"] == "none"
        else:
            assert container["Config"]["User"].split(":")[0] not in ("", "0", "root") and not host["CapAdd"]
        assert host["ReadonlyRootfs"]
        assert host["CapDrop"] == ["ALL"]
        assert host["SecurityOpt"] == ["no-new-privileges:true"]
        bound = [b["HostIp"] for bindings in (host["PortBindings"] or {}).values() for b in bindings]
        assert set(bound) <= {"127.0.0.1"}


def test_every_long_running_service_becomes_healthy(report: dict[str, Any]) -> None:
    for service in CHECKED:
        deadline = time.monotonic() + 300
        while "starting" in (found := {c["State"]["Health"]["Status"] for c in inspected(containers(service))}):
            assert time.monotonic() < deadline, service
            time.sleep(1)
        assert found == {"healthy"}, service


def test_a_command_beside_the_run_leaves_the_workers_alone(report: dict[str, Any]) -> None:
    before = containers("worker")
    assert "lucide" in compose("run", "--rm", "orchestrator", "quorate", "report", "demo", "--verbose")
    assert "none missing (finished)" in compose("exec", "-T", "service", "quorate", "audit", "demo")
    assert containers("worker") == before
    assert all(c["RestartCount"] == 0 and c["State"]["Running"] for c in inspected(before))


def test_the_check_of_the_gpu_names_what_a_container_without_one_lacks(first_log: str) -> None:
    as_new = "-e QUORATE_DEVICE=auto -e QUORATE_REDIS_PASSWORD_FILE=/secrets/redis/not-made-yet"
    said = paste(f"docker compose run --rm --no-deps -T {as_new} worker quorate check --gpu; echo exit $?")
    assert re.search(r"(?m)^torch +\d", said) and "Traceback" not in said, said
    assert "torch finds no GPU" in said and "compose.gpu.yaml" in said and said.endswith("exit 2\n"), said


def test_a_mistyped_folder_is_refused(first_log: str) -> None:
    assert "does not exist" in paste("DATA=imgaes docker compose run --rm --no-deps init true", check=False)
    assert not (CLONE / "imgaes").exists()


def test_the_limits_of_a_container_count(first_log: str) -> None:
    engine = json.loads(run("docker", "info", "--format", "{{json .}}"))
    if not all(engine.get(limit) for limit in ("CpuCfsQuota", "MemoryLimit", "SwapLimit")):
        pytest.skip("this Docker engine cannot limit a container")
    code = "from quorate.infra import cores, memory as m; print(cores.usable_cores(), m.memory_limit(), m.swap_bytes())"
    limits = ("--cpus=0.5", "--memory=256m", "--memory-swap=256m", "--network=none")
    assert run("docker", "run", "--rm", *limits, IMAGE, "python", "-c", code).split() == ["1", str(256 * 2**20), "0"]


def test_workers_scale_down_without_being_killed(report: dict[str, Any]) -> None:
    never_killed = ("--timeout", "3600")  # so the command returns only if the worker ends by itself
    compose("up", "--detach", "--no-deps", "--no-recreate", *never_killed, "--scale", "worker=2", "worker")
    assert len(containers("worker")) == 2


def test_the_health_check_notices_a_worker_that_hangs(report: dict[str, Any]) -> None:
    worker = containers("worker")[0]
    check = inspected([worker])[0]["Config"]["Healthcheck"]["Test"][-1]
    age = "touch -d '-1 minute' /tmp/heartbeat"
    parent = "$(grep -ls '^PPid:.1$' /proc/*/status | cut -d / -f 3)"  # the child of the container's init

    def passes(before: str) -> bool:
        return "alive" in run("docker", "exec", worker, "sh", "-c", f"{before}; {check} && echo alive", check=False)

    assert not passes(f"kill -STOP {parent}; {age}")
    eventually(lambda: passes(f"kill -CONT {parent}"), "a new heartbeat")


def test_later_starts_keep_the_secrets(passwords: dict[str, str]) -> None:
    compose("run", "--rm", "--no-deps", "secrets")
    assert kept_secrets() == passwords


@pytest.fixture(scope="module")
def own_folder(report: dict[str, Any]) -> dict[str, str]:
    """A second start on the same volumes, with DATA and with passwords in .env. Returns its passwords."""
    chosen = {name: secrets.token_hex(16) for name in SECRETS if name.endswith("_PASSWORD")}
    (CLONE / ".env").write_text("".join(f"{name}={value}\n" for name, value in chosen.items()))
    draw_icons(CLONE / "my icons")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("DATA", "my icons")
        compose("up", "--detach", "--scale", "worker=1", timeout_s=600)
        wait_for_result()
    return chosen


def test_one_variable_trains_the_users_folder_as_init_would(own_folder: dict[str, str]) -> None:
    report, result = report_of("my-icons"), CLONE / "results/my-icons"
    assert (report["status"], report["reason"], len(report["ledger"])) == ("finished", "the model has settled", 2)
    assert "name: logistic" in (result / "experiment.yaml").read_text() and list(result.glob("personal/*"))
    assert "my-icons" in (result / "report.html").read_text()
    assert "2 owners, 2 classes" in compose("logs", "--no-color", "init")


def test_the_results_belong_to_the_owner_of_the_clone(own_folder: dict[str, str]) -> None:
    results = CLONE / "results"
    assert sorted(os.listdir(results)) == ["demo", "my-icons"]
    for status in (path.stat() for path in (results, *results.rglob("*"))):
        assert (status.st_uid, status.st_gid, status.st_mode & 0o600) == (*USER, 0o600)


def test_an_env_file_counts_and_the_earlier_volumes_still_open(
    passwords: dict[str, str], own_folder: dict[str, str]
) -> None:
    assert kept_secrets() == passwords | own_folder
    eventually(flower_listens, "Flower listens")
    assert page("/tasks", own_folder["FLOWER_PASSWORD"])[0] == 200
    assert page("/tasks", passwords["FLOWER_PASSWORD"])[0] == 401
    logs = compose("logs", "--no-color")
    assert not [name for name, value in own_folder.items() if value in logs]
    audit = compose("run", "--rm", "--no-deps", "orchestrator", "quorate", "audit", "demo")
    assert "none missing (finished)" in audit


@pytest.fixture
def signed(report: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> None:
    """From here on, commands have compose.signed.yaml and the private experiment."""
    monkeypatch.setenv("COMPOSE_FILE", f"{os.environ.get('COMPOSE_FILE', 'compose.yaml')}:compose.signed.yaml")
    monkeypatch.setenv("EXPERIMENT", "experiments/private.yaml")


def valkey_cli(words: str) -> str:
    return compose(
        "exec", "-T", "redis", "sh", "-c", f"REDISCLI_AUTH=$(cat /secrets/redis/password) valkey-cli {words}"
    )


def test_the_private_experiment_runs_with_noise_masks_and_signatures(signed: None) -> None:
    file = CLONE / "experiments/private.yaml"
    shorter = file.read_text().replace("versions: 5", "versions: 2")
    file.write_text(shorter.replace("evaluate: {every: 0}", "evaluate: {every: 0, alone: false}"))
    compose("up", "--detach", "--no-build", "--scale", "worker=1", timeout_s=300)
    wait_for_result()
    found = report_of("private")
    assert found["status"] == "finished" and 0 < found["privacy"]["epsilon"] <= 8
    assert compose("logs", "--no-color", "key-holder").count("masks summed") == found["version"] == 2
    assert "cmdstat_xdel" in valkey_cli("info commandstats")  # of the inboxes
    assert mounted("worker") == {"cache", "copies", "pool-key", "redis-secret"} and "key-holder" not in mounted(
        "orchestrator"
    )


def test_the_user_of_a_site_outlasts_a_restart_of_redis(signed: None) -> None:
    compose("exec", "-T", "service", "quorate", "keys", "init")  # keys that exist stay
    compose("exec", "-T", "service", "quorate", "site", "add", "clinic")
    compose("stop", "redis")
    compose("up", "--detach", "--wait", "redis")
    assert valkey_cli("acl users").split() == ["default", "quorate.site.clinic"]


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
    (CLONE / ".env").unlink(missing_ok=True)  # the volumes have the secrets
    write_site_images(public.parent / "images")
    compose("up", "--detach", "--no-build", "orchestrator", "relay", timeout_s=300)
    operator = ("exec", "-T", "orchestrator")
    compose(*operator, "quorate", "site", "invite", "north")
    compose("cp", "orchestrator:/keys/sites/north.invitation", str(public / "site.invitation"))
    compose("run", "--rm", "-T", "site", "quorate", "init", "/images", "--site")  # it confirms the classes
    compose("up", "--detach", "--no-build", "site")
    while not re.search(r"north +online", compose(*operator, "quorate", "site", "list")):
        assert inspected(containers("site"))[0]["RestartCount"] == 0, compose("logs", "--no-color", "site")
        time.sleep(2)
    if "clinic" in compose(*operator, "quorate", "site", "list"):  # an earlier test added it, and it has no worker
        compose(*operator, "quorate", "site", "remove", "clinic")
    private = "{name: joint, sites: [north], model: tiny, method: logistic, privacy: {epsilon: 8}}"
    compose(*operator, "sh", "-c", f"echo '{private}' >runs/joint.yaml")  # `init` lets no site spend its budget alone
    compose(*operator, "quorate", "submit", "runs/joint.yaml", "--set", "rounds.versions=1")
    assert '"finished"' in compose(*operator, "quorate", "watch", "joint", "--json", timeout_s=600)
    compose("up", "--detach", "--no-build", "--wait", "flower", timeout_s=300)
    assert ">online<" in live_page(flower_password(), 'data-owner="north"')
    assert "north is online" in compose("exec", "-T", "site", "quorate", "join", "--health")
    *_, sent = json.loads(compose("exec", "-T", "site", "quorate", "ledger", "--json"))
    assert (sent["run"], sent["protection"], sent["epsilon"]) == ("joint", ["noise"], 8)
    assert not inspected(containers("site"))[0]["HostConfig"]["PortBindings"]


def test_down_leaves_nothing(public: Path) -> None:
    assert left_over()
    compose("down", "--volumes", timeout_s=180)
    assert left_over() == []
