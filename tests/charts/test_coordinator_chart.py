"""What the coordinator's chart renders. test_chart_rules.py has the rules that both charts follow."""

import re
from base64 import b64decode
from pathlib import Path
from typing import Any

import pytest
import yaml

from quorate.cli.app import COMMANDS
from quorate.infra.access.keyring import read_keyring
from quorate.infra.access.signatures import POOL, WorkerKey, public_key
from quorate.infra.queues import bus
from quorate.infra.settings import PREFIX
from quorate.infra.terminal.host_commands import HostCommands
from quorate.schemas.advice import Command, Flag, render
from tests.charts.rendering import Helm, Object, container, containers, of_kind, pods, variables
from tests.kubernetes.cluster import CHARTS, ROOT
from tests.support.product import Settings

CHART = "quorate"
GATEWAY = {"gateway": {"enabled": True}}
COMPONENT = "app.kubernetes.io/component"
OWN_REDIS = {"url": "rediss://redis.example", "existingSecret": "redis"}


def example(name: str) -> dict[str, Any]:
    return yaml.safe_load((CHARTS / CHART / f"ci/{name}-values.yaml").read_text())


def by_component(objects: list[Object]) -> dict[str, Object]:
    return {found["metadata"]["labels"][COMPONENT]: found for found in objects}


def sources(pod: Object, kind: str) -> list[Object]:
    return [volume[kind] for volume in pod["spec"]["volumes"] if kind in volume]


def test_the_first_keys_belong_together_and_are_random(helm: Helm, tmp_path: Path) -> None:
    first, second = (by_component(of_kind(helm.render(CHART, {}), "Secret")) for _ in range(2))
    files = {name: b64decode(text).decode() for name, text in first["coordinator"]["data"].items()}
    (tmp_path / "keyring.json").write_text(files["keyring.json"])
    (loop,) = read_keyring(tmp_path).members[POOL].generations
    worker = WorkerKey.parse(files["key"].strip(), None)
    assert (public_key(loop.task_key), public_key(worker.answer_key)) == (worker.task_key, loop.answer_key)
    assert loop.task_key not in files["key"]
    values = [value for secrets in (first, second) for one in secrets.values() for value in one["data"].values()]
    assert len(set(values)) == len(values) == 12


def test_uninstall_keeps_claims_and_secrets_and_no_render_can_replace_a_secret(helm: Helm) -> None:
    kept = of_kind(helm.render(CHART, {}), "Secret", "PersistentVolumeClaim")
    assert [found["metadata"]["annotations"]["helm.sh/resource-policy"] for found in kept] == ["keep"] * 7
    assert all(secret["immutable"] for secret in of_kind(kept, "Secret"))


def test_own_servers_and_secrets_replace_all_that_the_chart_would_make(helm: Helm) -> None:
    values = example("own-servers")
    objects = helm.render(CHART, values)
    assert objects == helm.render(CHART, values)
    assert not of_kind(objects, "Secret", "PersistentVolumeClaim")
    assert by_component(objects).keys() == {"coordinator", "worker", "test"}
    assert all(one["secretName"].startswith("own-") for pod in pods(objects) for one in sources(pod, "secret"))
    service, worker = (variables(container(objects, name)) for name in ("service", "worker"))
    assert service["QUORATE_BUS"] == worker["QUORATE_BUS"] == values["redis"]["url"]
    assert service["QUORATE_BLOBS"] == values["s3"]["url"]
    assert service["SSL_CERT_FILE"] == worker["QUORATE_CA_FILE"]


def test_workers_get_no_claim_of_the_coordinator_and_only_their_own_secrets(helm: Helm) -> None:
    worker = by_component(pods(helm.render(CHART, {})))["worker"]
    assert not sources(worker, "persistentVolumeClaim")
    keys = {(one["secretName"], item["key"]) for one in sources(worker, "secret") for item in one["items"]}
    assert keys == {("demo-quorate-coordinator", "key"), ("demo-quorate-redis", "password")}


def test_values_give_workers_gpus_and_claims(helm: Helm) -> None:
    values = example("pool") | {"image": {"tag": "local@sha256:" + "0" * 64}}
    values["workers"]["weights"] = {"existingClaim": "images", "subPath": "weights"}
    objects = helm.render(CHART, values)
    pod, worker = by_component(pods(objects))["worker"], container(objects, "worker")
    assert worker["resources"]["limits"] == {"nvidia.com/gpu": 1}
    assert worker["image"] == "quorate:local-cuda"
    assert pod["spec"]["tolerations"] == values["workers"]["tolerations"]
    assert sources(pod, "persistentVolumeClaim") == [{"claimName": "cache"}, {"claimName": "images", "readOnly": True}]
    mounts = {mount["mountPath"]: mount.get("subPath") for mount in worker["volumeMounts"] if mount["name"] == "images"}
    assert mounts == {"/data": "photos", "/weights": "weights"}


def test_keda_counts_the_queue_of_the_pool_and_owns_the_replicas(helm: Helm) -> None:
    objects = helm.render(CHART, {"workers": {"keda": {"enabled": True}}, "redis": OWN_REDIS})
    (scaler,), (workers,) = of_kind(objects, "ScaledObject"), of_kind(objects, "Deployment")
    assert "replicas" not in workers["spec"]
    assert scaler["spec"]["scaleTargetRef"]["name"] == workers["metadata"]["name"]
    triggers = {trigger["name"]: trigger["metadata"] for trigger in scaler["spec"]["triggers"]}
    assert triggers.keys() == set(re.findall("[a-z]+", scaler["spec"]["advanced"]["scalingModifiers"]["formula"]))
    assert triggers["waiting"]["listName"] == bus.KEYS + bus.POOL
    assert triggers["waiting"].items() >= {"address": "redis.example:6379", "enableTLS": "true"}.items()


def test_the_gateway_cannot_reach_the_secrets_of_the_store(helm: Helm) -> None:
    objects = helm.render(CHART, GATEWAY)
    pod = by_component(pods(objects))["coordinator"]["spec"]
    assert [one["name"] for one in pod["containers"]] == ["service", "flower", "gateway", "relay"]
    assert not pod.get("shareProcessNamespace")
    mounts = {(mount["name"], mount.get("subPath")) for mount in container(objects, "gateway")["volumeMounts"]}
    assert mounts == {("data", "keys"), ("tmp", "gateway"), ("redis-secret", None)}


@pytest.mark.parametrize(
    ("public", "given", "port"),
    [("hub.example:8443", None, 8443), ("hub.example", None, 443), ("[::1]", None, 443), ("hub.example:8443", 80, 80)],
)
def test_the_load_balancer_listens_on_the_public_port(helm: Helm, public: str, given: int | None, port: int) -> None:
    gateway = {"enabled": True, "public": public, "service": {"type": "LoadBalancer", "port": given}}
    service = by_component(of_kind(helm.render(CHART, {"gateway": gateway}), "Service"))["gateway"]
    assert [one["port"] for one in service["spec"]["ports"]] == [port]


@pytest.mark.parametrize(
    ("values", "replicas"),
    [({}, 2), (GATEWAY, 1), (GATEWAY | {"workers": {"replicas": 0}}, 0), (GATEWAY | {"workers": {"replicas": 3}}, 3)],
)
def test_the_pool_keeps_one_worker_beside_the_gateway(helm: Helm, values: dict[str, Any], replicas: int) -> None:
    (workers,) = of_kind(helm.render(CHART, values), "Deployment")
    assert workers["spec"]["replicas"] == replicas


def test_beside_the_gateway_the_pool_reaches_the_store_directly(helm: Helm) -> None:
    service = variables(container(helm.render(CHART, GATEWAY), "service"))
    assert service["QUORATE_S3_POOL"] == service["QUORATE_BLOBS"] == "http://demo-quorate-s3:9000/quorate"


def test_images_and_scripts_are_those_of_compose(helm: Helm) -> None:
    compose = yaml.safe_load((ROOT / "compose.yaml").read_text())["services"]
    shared = yaml.safe_load((ROOT / compose["redis"]["extends"]["file"]).read_text())["services"]
    objects = helm.render(CHART, {})
    for name, service in {"redis": "redis", "s3": "minio", "worker": "worker"}.items():
        assert compose[service]["image"].endswith(f":-{container(objects, name)['image']}}}")
    assert container(objects, "redis")["command"] == shared["redis"]["command"]
    assert container(objects, "s3")["args"] == compose["minio"]["command"]
    assert container(objects, "worker")["command"] == compose["worker"]["command"]


def test_a_new_tag_of_the_store_replaces_its_digest(helm: Helm) -> None:
    assert container(helm.render(CHART, {"s3": {"image": {"tag": "patched"}}}), "s3")["image"] == "pgsty/silo:patched"


def test_every_variable_is_a_setting_and_the_user_s_replace_the_chart_s(helm: Helm) -> None:
    extra = [{"name": "QUORATE_LOG", "value": "debug"}]
    for values in (example("own-servers"), example("gateway")):
        objects = helm.render(CHART, values | {"extraEnv": extra})
        for one in (one for pod in pods(objects) for one in containers(pod)):
            names = [entry["name"] for entry in one.get("env", [])]
            assert len(names) == len(set(names))
            ours = {name.removeprefix(PREFIX).removesuffix("_FILE").lower() for name in names if PREFIX in name}
            assert ours <= Settings.model_fields.keys()
        assert variables(container(objects, "service"))["QUORATE_LOG"] == "debug"


@pytest.mark.parametrize("values", [{}, GATEWAY], ids=["pool", "gateway"])
def test_commands_and_variables_are_text(helm: Helm, values: dict[str, Any]) -> None:
    for one in (one for pod in pods(helm.render(CHART, values)) for one in containers(pod)):
        texts = [*one.get("command", []), *(entry.get("value", "") for entry in one.get("env", []))]
        assert all(isinstance(text, str) for text in texts), one["name"]


def test_advice_is_spelled_for_kubectl(helm: Helm) -> None:
    rules = variables(container(helm.render(CHART, {}, "--namespace", "lab"), "service"))["QUORATE_COMMANDS"]
    host = HostCommands.parse(rules, COMMANDS)
    inside = "kubectl -n lab exec demo-quorate-coordinator-0 -- quorate"
    assert render(Command("watch", "a"), host) == f"{inside} watch a"
    assert render(Command("run", Flag("resume", "a")), host) == f"{inside} submit --resume a"
    assert render(Command("check", "site.yaml"), host) == "quorate check site.yaml"
    assert "exec deploy/demo-quorate-worker" in render(Command("check", Flag("gpu")), host)
    assert render(Command("init", "YOUR_FOLDER"), host).endswith("workers.images.existingClaim=YOUR_CLAIM")
    assert render(Command("up", Flag("workers", "1")), host).endswith("--set workers.replicas=1")
    opening = render(Command("up", Flag("public", "HOST:PORT")), host)
    assert opening.startswith("helm -n lab upgrade demo ") and opening.endswith("LoadBalancer,gateway.public=HOST:PORT")
    assert host.stored(f"see {inside} watch a, or quorate runs") == f"see {inside} watch a, or {inside} runs"


def test_odd_release_names_give_valid_and_distinct_names(helm: Helm) -> None:
    releases = ("a" * 53, "a" * 52 + "b", "7.up", "7-up", "true")
    services = [of_kind(helm.render(CHART, GATEWAY, release=release), "Service") for release in releases]
    names = [service["metadata"]["name"] for own in services for service in own]
    assert len(set(names)) == len(names)
    assert all(re.fullmatch(r"[a-z][a-z0-9-]{0,50}[a-z0-9]", name) for name in names)


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"redis": {"url": "redis://own"}}, "redis.existingSecret"),
        ({"redis": OWN_REDIS | {"url": "redis://:secret@own"}}, "password"),
        ({"s3": {"url": "http://own/bucket"}}, "s3.existingSecret"),
        ({"s3": {"url": "http://own", "existingSecret": "s3"}}, "url"),
        (GATEWAY | {"redis": OWN_REDIS}, "redis.url"),
        (GATEWAY | {"s3": {"url": "https://own/bucket", "existingSecret": "s3"}}, "s3.url"),
        ({"gateway": {"enabled": True, "service": {"type": "NodePort"}}}, "gateway.public"),
        ({"gateway": {"enabled": True, "public": "hub:30443", "service": {"type": "NodePort"}}}, "service.nodePort"),
        ({"gateway": {"enabled": True, "service": {"nodePort": 30443}}}, "gateway.service.type"),
        ({"gateway": {"enabled": True, "public": "https://hub.example"}}, "public"),
        ({"gateway": {"public": "hub.example"}}, "gateway.enabled"),
        ({"keyHolder": "site:keys"}, "gateway.enabled"),
        ({"workers": {"keda": {"enabled": True, "minReplicas": 9}}}, "maxReplicas"),
        ({"workers": {"images": {"existingClaim": "a"}, "cache": {"existingClaim": "a"}}}, "workers.cache"),
    ],
)
def test_values_that_cannot_work_are_refused_with_their_cause(helm: Helm, values: dict[str, Any], named: str) -> None:
    assert named in helm.refusal(CHART, values)
