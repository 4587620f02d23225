"""What the charts do for autoscalers, clouds, SELinux, parent charts and clones that our own cluster cannot show."""

import json
import math
import re
import shutil
import subprocess
from itertools import product
from pathlib import Path
from typing import Any

import pytest
import yaml

from quorate.schemas.experiment import Rounds
from tests.charts.rendering import Helm, Object, container, containers, of_kind, pods, variables
from tests.kubernetes.cluster import CHARTS, ROOT

SITE = {"images": {"existingClaim": "images"}}
GATEWAY = {"gateway": {"enabled": True}}
OFF = {"enabled": False}
ONE_GPU = {"limits": {"nvidia.com/gpu": 1}}


def both(helm: Helm, values: dict[str, Any], *options: str) -> list[Object]:
    """Return the objects of a coordinator and a site with the same values."""
    return helm.render("quorate", values, *options) + helm.render("quorate-site", SITE | values, *options)


def computing(helm: Helm, values: dict[str, Any]) -> list[Object]:
    """Return the pods of a pool's worker and of a site with the same values."""
    pool = of_kind(helm.render("quorate", {"workers": values}), "Deployment")
    return pods(pool + helm.render("quorate-site", SITE | values))


@pytest.mark.parametrize("per_worker", [2, 5])
def test_the_autoscaler_keeps_every_busy_worker_and_adds_some_for_the_queue(helm: Helm, per_worker: int) -> None:
    values = {"workers": {"keda": {"enabled": True, "tasksPerWorker": per_worker}}}
    (scaler,) = of_kind(helm.render("quorate", values), "ScaledObject")
    rule = scaler["spec"]["advanced"]["scalingModifiers"]
    assert rule["metricType"] == "AverageValue", "Kubernetes then wants metric / target replicas, rounded up"
    for running, waiting in product(range(9), repeat=2):
        metric = eval(rule["formula"], {"running": running, "waiting": waiting})
        assert math.ceil(metric / float(rule["target"])) == running + math.ceil(waiting / per_worker)


def test_a_stopped_pod_has_the_time_for_its_task_unless_that_hangs(helm: Helm) -> None:
    for pod in computing(helm, {}):
        assert pod["spec"]["terminationGracePeriodSeconds"] > 10 * Rounds().deadline_s
        assert pod["spec"]["containers"][0]["livenessProbe"]["terminationGracePeriodSeconds"] <= 30
    longer = computing(helm, {"terminationGracePeriodSeconds": 7200})
    assert [pod["spec"]["terminationGracePeriodSeconds"] for pod in longer] == [7200] * 2


@pytest.mark.parametrize(("values", "device"), [({}, None), ({"gpus": 2}, "cuda"), ({"resources": ONE_GPU}, "cuda")])
def test_a_pod_with_a_gpu_may_not_fall_back_to_the_cpu(helm: Helm, values: dict[str, Any], device: str | None) -> None:
    devices = [variables(pod["spec"]["containers"][0]).get("QUORATE_DEVICE") for pod in computing(helm, values)]
    assert devices == [device] * 2


def test_the_image_looks_for_the_driver_where_gke_mounts_it() -> None:
    last_stage = (ROOT / "infra/deploy/Dockerfile").read_text().rpartition("\nFROM ")[2]
    (folders,) = re.findall(r"^ENV LD_LIBRARY_PATH=(\S+)", last_stage, re.MULTILINE)
    assert "/usr/local/nvidia/lib64" in folders.split(":")


def test_a_private_ca_is_trusted_beside_the_public_ones(helm: Helm, tmp_path: Path) -> None:
    """A worker adds QUORATE_CA_FILE to them itself. SSL_CERT_FILE replaces them, so the service's file has both."""
    objects = helm.render("quorate", {"caSecret": "private"})
    assert variables(container(objects, "worker")).keys() & {"QUORATE_CA_FILE", "SSL_CERT_FILE"} == {"QUORATE_CA_FILE"}
    init, service = container(objects, "ca"), container(objects, "service")
    script = init["command"][-1].replace("/etc/ssl/certs/ca-certificates.crt", "public")
    for mount in init["volumeMounts"]:
        script = script.replace(mount["mountPath"], folder_of(mount))
        (tmp_path / folder_of(mount)).mkdir(parents=True)
    (tmp_path / "public").write_text("public\n")
    (tmp_path / "ca/ca.crt").write_text("private\n")
    subprocess.run(["sh", "-c", script], cwd=tmp_path, check=True)
    trusted = Path(variables(service)["SSL_CERT_FILE"])
    (mount,) = [mount for mount in service["volumeMounts"] if mount["mountPath"] == str(trusted.parent)]
    assert (tmp_path / folder_of(mount) / trusted.name).read_text().split() == ["public", "private"]


def folder_of(mount: Object) -> str:
    return str(Path(mount["name"], mount.get("subPath", "")))


def test_the_gateway_sees_the_root_that_cert_manager_puts_beside_the_certificate(helm: Helm) -> None:
    objects = helm.render("quorate", {"gateway": {"enabled": True, "tlsSecret": "issued"}})
    gateway = container(objects, "gateway")
    (mount,) = [mount for mount in gateway["volumeMounts"] if mount["name"] == "tls"]
    (volume,) = [volume for pod in pods(objects) for volume in pod["spec"]["volumes"] if volume["name"] == "tls"]
    assert f"--certificate={mount['mountPath']}/tls.crt" in gateway["command"]
    assert volume["secret"] == {"secretName": "issued"} and "subPath" not in mount, "it has every file of the Secret"


def test_the_probed_servers_listen_on_ipv4_and_ipv6(helm: Helm) -> None:
    objects = helm.render("quorate", GATEWAY)
    assert "0.0.0.0" not in json.dumps(objects)
    assert variables(container(objects, "service"))["QUORATE_SERVICE_METRICS"] == "[::]:9464"
    assert variables(container(objects, "flower"))["FLOWER_ADDRESS"] == "::"
    assert "--listen=[::]:8443" in container(objects, "gateway")["command"]


@pytest.mark.parametrize("version", ["1.35.0", "v1.35.3-gke.1200"])
def test_an_upgrade_replaces_a_waiting_pod_where_kubernetes_counts_it_as_unavailable(helm: Helm, version: str) -> None:
    """There it deletes only as many old pods as maxUnavailable exceeds those that are not ready."""
    found = [one["spec"] for one in of_kind(both(helm, {}, "--kube-version", version), "StatefulSet")]
    assert len(found) == 4
    for spec in found:
        assert (spec["podManagementPolicy"], spec["updateStrategy"]["type"]) == ("Parallel", "RollingUpdate")
        assert spec["updateStrategy"]["rollingUpdate"]["maxUnavailable"] > spec["replicas"]


@pytest.mark.parametrize("version", ["1.34.3", "v1.35.4-eks-1"])
def test_other_clusters_get_no_field_that_they_would_drop(helm: Helm, version: str) -> None:
    found = [one["spec"] for one in of_kind(both(helm, {}, "--kube-version", version), "StatefulSet")]
    assert [(spec["podManagementPolicy"], "updateStrategy" in spec) for spec in found] == [("Parallel", False)] * 4


def levels(objects: list[Object]) -> set[str | None]:
    return {pod["spec"]["securityContext"].get("seLinuxOptions", {}).get("level") for pod in pods(objects)}


def test_the_pods_of_a_namespace_share_one_selinux_level_and_so_their_claims(helm: Helm) -> None:
    (north,), (south,) = (levels(both(helm, {}, "--namespace", name)) for name in ("north", "south"))
    assert north != south
    for level in (north, south):
        low, high = map(int, re.fullmatch(r"s0:c(\d+),c(\d+)", level).groups())
        assert low < high < 1024


def test_the_user_or_openshift_chooses_the_selinux_level_instead(helm: Helm) -> None:
    assert levels(both(helm, {"podSecurityContext": {"seLinuxOptions": {"level": "s0:c1,c2"}}})) == {"s0:c1,c2"}
    assert levels(both(helm, {"podSecurityContext": dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"))})) == {None}
    assert levels(both(helm, {}, "--api-versions", "security.openshift.io/v1")) == {None}


def test_the_charts_need_no_symbolic_link_and_their_copies_agree(helm: Helm) -> None:
    assert not [file for file in CHARTS.rglob("*") if file.is_symlink()]
    first, second = (file.read_text() for file in CHARTS.glob("*/templates/_pods.tpl"))
    assert first == second
    site, worker = (pod["spec"]["containers"][0]["readinessProbe"]["exec"] for pod in computing(helm, {}))
    assert site == worker


@pytest.fixture
def parent(tmp_path: Path) -> Path:
    """A chart with the coordinator and two sites as optional dependencies."""
    shutil.copytree(CHARTS, tmp_path / "charts")
    aliases = {"quorate": "quorate", "northSite": "quorate-site", "south_site": "quorate-site"}
    dependencies = [
        {"name": name, "alias": alias, "version": "*", "condition": f"{alias}.enabled"}
        for alias, name in aliases.items()
    ]
    about = {"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": dependencies}
    (tmp_path / "Chart.yaml").write_text(yaml.safe_dump(about))
    return tmp_path


def test_a_parent_chart_switches_both_charts_on_and_off(helm: Helm, parent: Path) -> None:
    on = {"quorate": {"enabled": True}} | dict.fromkeys(("northSite", "south_site"), SITE | {"enabled": True})
    names = {one["metadata"]["name"] for one in of_kind(helm.render(str(parent), on), "StatefulSet")}
    assert len(names) == 5 and all(re.fullmatch(r"[a-z][a-z0-9-]*", name) for name in names)
    assert len(pods(helm.render(str(parent), on | {"quorate": OFF, "northSite": OFF}))) == 1


def test_the_advice_of_a_subchart_upgrades_its_parent(helm: Helm, parent: Path) -> None:
    objects = helm.render(str(parent), {"northSite": OFF, "south_site": OFF})
    rules = {variables(one).get("QUORATE_COMMANDS", "") for pod in pods(objects) for one in containers(pod)}
    upgrades = re.findall(r"upgrade demo (\S+) --reuse-values --set (\S+)", "\n".join(rules))
    assert {chart for chart, _ in upgrades} == {"YOUR_CHART"}
    assert all(value.startswith("quorate.") for _, values in upgrades for value in values.split(","))


@pytest.mark.parametrize(("chart", "values"), [("quorate", {}), ("quorate-site", SITE)])
def test_a_chart_that_no_condition_has_switched_off_says_so(helm: Helm, chart: str, values: dict[str, Any]) -> None:
    assert f"condition: {chart}.enabled" in helm.refusal(chart, values | OFF)
