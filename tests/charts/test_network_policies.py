"""Who can connect to whom under the charts' policies. Our cluster ignores them, so `reach` applies their rules."""

from typing import Any

from tests.charts.rendering import Helm, Object, container, of_kind, pods

OWN = "lab"
NAME = "app.kubernetes.io/name"
PORTS = (5555, 6379, 8443, 9000, 9001, 9464)
"""9001 is the store's console."""
SERVERS = {("redis", 6379), ("s3", 9000)}
MONITORING = {("coordinator", 5555), ("coordinator", 9464)}
GATEWAY = {("coordinator", 8443)}


def selects(selector: Object, labels: dict[str, str]) -> bool:
    return bool(selector["matchLabels"].items() <= labels.items())


def is_peer(peer: Object, namespace: str, labels: dict[str, str]) -> bool:
    if "ipBlock" in peer:
        return False
    where = peer.get("namespaceSelector", {"matchLabels": {"kubernetes.io/metadata.name": OWN}})
    which = peer.get("podSelector", {"matchLabels": {}})
    return selects(where, {"kubernetes.io/metadata.name": namespace}) and selects(which, labels)


def admits(rule: Object, port: int, namespace: str, labels: dict[str, str]) -> bool:
    has_port = not rule.get("ports") or {"port": port} in rule["ports"]
    return has_port and (not rule.get("from") or any(is_peer(peer, namespace, labels) for peer in rule["from"]))


def labels_of(objects: list[Object]) -> dict[str, dict[str, str]]:
    found = [pod["metadata"]["labels"] for pod in pods(objects)]
    return {labels["app.kubernetes.io/component"]: labels for labels in found}


def reach(objects: list[Object], namespace: str, labels: dict[str, str]) -> set[tuple[str, int]]:
    """Return the components and ports to which a pod can connect. That of `helm test` has no server."""
    found = set()
    specs = [policy["spec"] for policy in of_kind(objects, "NetworkPolicy")]
    for component, own in labels_of(objects).items():
        policies = [spec for spec in specs if selects(spec["podSelector"], own)]
        rules = [rule for policy in policies for rule in policy.get("ingress", [])] if policies else [{}]
        found |= {(component, port) for port in PORTS for rule in rules if admits(rule, port, namespace, labels)}
    return {(component, port) for component, port in found if component != "test"}


def coordinator(helm: Helm, values: dict[str, Any], release: str = "demo") -> list[Object]:
    return helm.render("quorate", values, "--namespace", OWN, release=release)


def test_by_default_only_the_release_reaches_its_servers_and_only_prometheus_the_metrics(helm: Helm) -> None:
    objects = coordinator(helm, {})
    own = labels_of(objects)
    for component in ("coordinator", "worker", "test"):
        assert reach(objects, OWN, own[component]) == SERVERS
        assert not reach(objects, "other", own[component])
    assert reach(objects, "monitoring", {}) == reach(objects, OWN, {NAME: "prometheus"}) == MONITORING
    neighbour = labels_of(coordinator(helm, {}, release="second"))["worker"]
    for namespace, labels in ((OWN, {}), (OWN, neighbour), ("keda", {}), ("other", {NAME: "prometheus"})):
        assert not reach(objects, namespace, labels)


def test_outsiders_reach_only_the_gateway_and_keda_also_the_queue(helm: Helm) -> None:
    objects = coordinator(helm, {"gateway": {"enabled": True}, "workers": {"keda": {"enabled": True}}})
    own = labels_of(objects)
    for name, port in GATEWAY | SERVERS:
        assert container(objects, name.replace("coordinator", "gateway"))["ports"][0]["containerPort"] == port
    assert reach(objects, "other", {}) == reach(objects, OWN, own["test"]) == GATEWAY
    assert reach(objects, "keda", {}) == GATEWAY | {("redis", 6379)}
    assert reach(objects, OWN, own["coordinator"]) == reach(objects, OWN, own["worker"]) == GATEWAY | SERVERS


def test_lists_of_peers_replace_the_defaults_and_helm_test_still_reaches_the_gateway(helm: Helm) -> None:
    north = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "north"}}}
    limits = {"gatewayFrom": [north], "monitoringFrom": []}
    objects = coordinator(helm, {"gateway": {"enabled": True}, "networkPolicy": limits})
    assert reach(objects, "north", {}) == reach(objects, OWN, labels_of(objects)["test"]) == GATEWAY
    assert not reach(objects, "monitoring", {})


def test_by_default_nobody_reaches_a_site_and_no_policy_limits_what_leaves_a_pod(helm: Helm) -> None:
    """So DNS, downloads and the user's own servers need no rule."""
    site = helm.render("quorate-site", {"images": {"existingClaim": "images"}}, "--namespace", OWN)
    assert not reach(site, OWN, {})
    policies = of_kind([*site, *coordinator(helm, {})], "NetworkPolicy")
    assert [policy["spec"]["policyTypes"] for policy in policies] == [["Ingress"]] * 5
