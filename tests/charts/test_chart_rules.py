"""The rules of the ecosystem, for both charts with each of their files of values in `ci/`."""

import json
from collections.abc import Iterator

import pytest
import yaml

from quorate import __version__
from tests.charts.rendering import containers, of_kind, pods
from tests.kubernetes.cluster import CHARTS
from tests.kubernetes.guide import PAGE
from tests.support.page_examples import FENCE

NAMES = ("quorate", "quorate-site")
CASES = [
    (name, yaml.safe_load(file.read_text()) or {}, file.stem)
    for name in NAMES
    for file in sorted((CHARTS / name).glob("ci/*-values.yaml"))
]
CASES.append(("quorate", {}, "defaults"))
EACH_CASE = pytest.mark.parametrize(
    ("chart", "values"), [pytest.param(*case[:2], id=f"{case[0]}-{case[2]}") for case in CASES]
)
LABELS = {f"app.kubernetes.io/{name}" for name in ("name", "instance", "component", "version", "managed-by", "part-of")}
RESTRICTED_VOLUMES = {
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "persistentVolumeClaim",
    "projected",
    "secret",
}


@EACH_CASE
def test_helm_finds_nothing_to_warn_of(helm, chart, values):
    done = helm.attempt("lint", "--strict", str(CHARTS / chart), values=values)
    assert done.returncode == 0, done.stdout


@EACH_CASE
def test_every_pod_is_restricted_and_has_a_read_only_root(helm, chart, values):
    found = pods(helm.render(chart, values))
    assert found
    for pod in found:
        spec, security = pod["spec"], pod["spec"]["securityContext"]
        assert security["runAsNonRoot"] is True and security.get("runAsUser") != 0
        assert security["seccompProfile"] == {"type": "RuntimeDefault"}
        assert not spec.keys() & {"hostNetwork", "hostPID", "hostIPC"}
        assert spec["automountServiceAccountToken"] is False and spec["enableServiceLinks"] is False
        assert all(volume.keys() - {"name"} <= RESTRICTED_VOLUMES for volume in spec.get("volumes", []))
        for container in containers(pod):
            hardened = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True}
            assert container["securityContext"] == hardened | {"capabilities": {"drop": ["ALL"]}}
            assert not any("hostPort" in port for port in container.get("ports", []))


@EACH_CASE
def test_every_container_has_requests_and_those_that_stay_have_probes(helm, chart, values):
    for pod in pods(helm.render(chart, values)):
        for container in containers(pod):
            assert container["resources"]["requests"].keys() >= {"cpu", "memory"}, container["name"]
        for container in pod["spec"]["containers"] if pod["spec"].get("restartPolicy", "Always") == "Always" else ():
            assert container.keys() >= {"readinessProbe", "livenessProbe"}, container["name"]


@EACH_CASE
def test_every_mount_has_its_volume_and_every_volume_is_mounted(helm, chart, values):
    for pod in pods(helm.render(chart, values)):
        mounted = {mount["name"] for container in containers(pod) for mount in container.get("volumeMounts", [])}
        assert mounted == {volume["name"] for volume in pod["spec"].get("volumes", [])}


@EACH_CASE
def test_every_object_has_the_standard_labels_and_the_namespace_of_its_release(helm, chart, values):
    objects = helm.render(chart, values, "--namespace", "2027")
    for found in (*objects, *pods(objects)):
        assert found["metadata"]["labels"].keys() >= LABELS | {"helm.sh/chart"}
    assert {found["metadata"]["namespace"] for found in objects} == {"2027"}
    for workload in of_kind(objects, "Deployment", "StatefulSet"):
        selector = workload["spec"]["selector"]["matchLabels"]
        assert selector.items() <= workload["spec"]["template"]["metadata"]["labels"].items()
        assert not selector.keys() & {"app.kubernetes.io/version", "helm.sh/chart"}, "an upgrade cannot change it"


@EACH_CASE
def test_uninstalling_keeps_every_claim_and_secret(helm, chart, values):
    for found in of_kind(helm.render(chart, values), "PersistentVolumeClaim", "Secret"):
        assert found["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"


@pytest.mark.parametrize("chart", NAMES)
def test_releases_with_the_longest_names_share_no_object(helm, chart):
    values = next(values for name, values, _ in CASES if name == chart)
    releases = [helm.render(chart, values, release="x" * 52 + end) for end in "ab"]
    first, second = ({found["metadata"]["name"] for found in objects} for objects in releases)
    assert first.isdisjoint(second) and max(map(len, first)) <= 63
    assert all(len(found["metadata"]["name"]) <= 52 for found in of_kind(releases[0], "StatefulSet"))


@pytest.mark.parametrize("chart", NAMES)
def test_a_typo_is_refused_in_every_section_of_the_values(helm, chart):
    usual = next(values for name, values, _ in CASES if name == chart)
    for path in sections(yaml.safe_load((CHARTS / chart / "values.yaml").read_text())):
        done = helm.attempt("template", str(CHARTS / chart), f"--set={'.'.join([*path, 'tpyo'])}=1", values=usual)
        assert done.returncode and "tpyo" in done.stderr, path


@pytest.mark.parametrize("chart", NAMES)
def test_a_repository_may_have_a_port_but_no_tag(helm, chart):
    usual = next(values for name, values, _ in CASES if name == chart)
    helm.render(chart, usual, "--set=image.repository=registry.example:5000/quorate")
    assert "`tag`" in helm.refusal(chart, usual, "--set=image.repository=registry.example/quorate:local")


def test_the_values_in_the_guide_are_understood(helm):
    examples = [yaml.safe_load(text) for _, language, text in FENCE.findall(PAGE.read_text()) if language == "yaml"]
    assert examples
    for values in examples:
        helm.render("quorate-site" if "policy" in values else "quorate", values)


def sections(values: dict, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yield the mappings whose keys are the chart's. Empty ones and resources take those of Kubernetes."""
    yield path
    for key, value in values.items():
        if isinstance(value, dict) and value and key not in ("resources", "podSecurityContext"):
            yield from sections(value, (*path, key))


@pytest.mark.parametrize("chart", NAMES)
def test_a_chart_has_the_version_of_quorate_and_notes(chart):
    about = yaml.safe_load((CHARTS / chart / "Chart.yaml").read_text())
    assert about["version"] == about["appVersion"] == __version__
    assert "kubectl" in (CHARTS / chart / "templates/NOTES.txt").read_text()
    assert json.loads((CHARTS / chart / "values.schema.json").read_text())["additionalProperties"] is False
