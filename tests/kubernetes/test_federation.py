"""Three sites and a key holder, each in its own namespace, work for a coordinator through its gateway.

The tests share one federation and run in this order. North, the key holder and the coordinator follow the guide.
"""

import json
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from quorate.infra.sites.invitation import read_invitation
from tests.kubernetes import guide
from tests.kubernetes.claims import ARCHIVIST, LISTING, fill_claim
from tests.kubernetes.cluster import CHARTS, Namespace, eventually

SITE = "quorate-site-0"
COORDINATOR = "quorate-coordinator-0"
LEDGER = "private/.ledger.jsonl"
SMALL = {"resources": {"requests": {"cpu": "20m", "memory": "512Mi"}}}
OPTIONS = f"--set-json=resources={json.dumps(SMALL['resources'])}", "--timeout=14m"
IN_CLUSTER = "--set=gateway.public=,gateway.service.type=ClusterIP", "--timeout=14m"
FILL = {
    "north": f"cp -r /tmp/drawn/photo/* /claim; {LISTING.format('/claim')}",
    "south": f"cp -r /tmp/drawn/cartoon /tmp/drawn/sketch /claim; {LISTING.format('/claim/cartoon')}",
    "east": "umask 027; cp -r /tmp/drawn/painting /claim/scans; cd /claim; echo path,label >labels.csv; "
    f"ls scans/*/* | awk -F / '{{print $0 \",\" $2}}' >>labels.csv; {LISTING.format('/claim')}",
}
"""North has class folders, and south has them in a part of its claim. East has a table, which only its group reads."""
VALUES = {
    "south": {"images": {"existingClaim": "images", "subPath": "cartoon"}, "policy": {"protection": "none"}},
    "east": {
        "images": {"existingClaim": "images", "path": "labels.csv"},
        "policy": {"masks": True},
        "podSecurityContext": {"supplementalGroups": [ARCHIVIST]},
        "terminationGracePeriodSeconds": 10,  # HOLD_AFTER_TWO_UPDATES lets it finish no task
    },
}
HOLD_AFTER_TWO_UPDATES = f"""
until [ "$(grep -c '"what":"update"' {LEDGER})" -ge 2 ]; do sleep 0.02; done
setsid flock {LEDGER} sleep 3600 >/dev/null 2>&1 &
"""
"""The site can send nothing more until its pod ends, so the run cannot finish before the upgrade."""


@dataclass(frozen=True)
class Federation:
    coordinator: Namespace
    keys: Namespace
    sites: dict[str, Namespace]
    folder: Path

    @property
    def parties(self) -> list[Namespace]:
        return [self.keys, *self.sites.values()]

    def type(self, namespace: Namespace, having: str, stdin: str = "") -> str:
        options = IN_CLUSTER if namespace == self.coordinator else OPTIONS
        return guide.type_commands(guide.block(having=having), namespace, self.folder, *options, stdin=stdin)

    def quorate(self, *arguments: str) -> str:
        return self.coordinator.execute(COORDINATOR, "quorate", *arguments)

    def invite(self, name: str) -> None:
        self.quorate("site", "invite", name)
        invitation = self.coordinator.execute(COORDINATOR, "cat", f"/keys/sites/{name}.invitation")
        store(self.sites[name], "quorate-site-invitation", invitation)

    def install(self, name: str, **changes: object) -> None:
        values = SMALL | VALUES[name] | {"enrolmentSecret": "enrolment"} | changes
        self.sites[name].install("quorate-site", "quorate-site", values)

    def add_to_north(self, **values: object) -> None:
        file = self.folder / "north.yaml"
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | values))
        self.type(self.sites["north"], "helm upgrade quorate-site")


def store(namespace: Namespace, name: str, text: str) -> None:
    namespace.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"file": text}})


def pod(namespace: Namespace, name: str = SITE) -> dict:
    return next((found for found in namespace.get("pods") if found["metadata"]["name"] == name), {})


def log(namespace: Namespace, name: str = SITE) -> str:
    """Return what the pod has printed; nothing before it has started."""
    return namespace.attempt("kubectl", "--namespace", namespace.name, "logs", name).stdout


def await_rollout(*namespaces: Namespace) -> None:
    """Wait until all pods have the newest template, and are ready."""
    for namespace in namespaces:
        namespace.kubectl("rollout", "status", "statefulset,deployment", "--timeout=14m")


def restart(namespace: Namespace, *options: str) -> None:
    namespace.kubectl("delete", "pod", SITE, *options)
    eventually(lambda: SITE in namespace.ready_pods(), "the new pod is ready")


def updates(namespace: Namespace) -> list[dict]:
    records = map(json.loads, namespace.execute(SITE, "cat", LEDGER).splitlines())
    return [record for record in records if record["what"] == "update"]


def pod_ids(namespaces: list[Namespace]) -> set[str]:
    own = "app.kubernetes.io/part-of=quorate"
    return {found["metadata"]["uid"] for namespace in namespaces for found in namespace.get("pods", own)}


def site_file(namespace: Namespace) -> dict:
    return yaml.safe_load(namespace.execute(SITE, "cat", "site.yaml"))


@pytest.fixture(scope="module")
def federation(namespaces, tmp_path_factory) -> Federation:
    sites = {name: namespaces(name) for name in FILL}
    made = Federation(namespaces("coordinator"), namespaces("keys"), sites, tmp_path_factory.mktemp("clone"))
    for name, namespace in sites.items():
        fill_claim(namespace, FILL[name])
    (made.folder / "coordinator.yaml").write_text(guide.block(having="gateway: {enabled: true"))
    (made.folder / "north.yaml").write_text(guide.block(having="policy: {protection: masks"))
    made.type(made.coordinator, "site invite north")
    made.type(made.keys, "role=key-holder")
    for namespace in sites.values():
        namespace.kubectl("wait", "pod/fill", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=10m")
    for name in VALUES:
        made.invite(name)
        store(sites[name], "enrolment", made.keys.execute(SITE, "quorate", "key-holder", "enrol", name))
        made.install(name)
    join_north(made)
    await_rollout(*made.parties)
    return made


def join_north(federation: Federation) -> None:
    """North reads its images before it has its invitation, and is enrolled by an upgrade."""
    north = federation.sites["north"]
    notes = federation.type(north, "helm install quorate-site infra/deploy/charts/quorate-site -f north.yaml")
    assert notes.index("kubectl logs") < notes.index("kubectl create secret"), "the owner checks before it joins"
    eventually(lambda: "quorate-site-invitation" in log(north), "north waits for its invitation")
    federation.type(north, "--from-file=north.invitation")
    await_rollout(north)
    federation.type(north, "--from-file=north.enrolment")
    federation.add_to_north(enrolmentSecret="enrolment")


@pytest.fixture(scope="module")
def upgraded_run(federation: Federation) -> int:
    """Runs `joint` while an upgrade replaces every pod. Returns how many updates east had sent before that."""
    north, east = federation.sites["north"], federation.sites["east"]
    everybody = [federation.coordinator, *federation.parties]
    submit = guide.block(having="submit joint.yaml").replace("quorate init", "quorate init --backbone tiny")
    guide.type_commands(submit, federation.coordinator, federation.folder)
    eventually(lambda: "joint" in north.execute(SITE, "quorate", "approve"), "north is asked")
    assert not updates(north)
    federation.type(north, "quorate approve joint", stdin="y\n")
    east.execute(SITE, "sh", "-c", HOLD_AFTER_TWO_UPDATES)
    sent = len(updates(east))
    old_pods = pod_ids(everybody)
    upgrade_all(federation)
    await_rollout(*everybody)
    eventually(lambda: pod_ids(everybody).isdisjoint(old_pods), "every old pod has ended")
    federation.quorate("watch", "joint")
    return sent


def upgrade_all(federation: Federation) -> None:
    changed = {"podAnnotations": {"upgraded": "yes"}}
    for namespace, release, values in (
        (federation.coordinator, "quorate", dict.fromkeys(("coordinator", "workers", "redis", "s3"), changed)),
        (federation.keys, "quorate-site", changed),
    ):
        upgrade = ("upgrade", release, str(CHARTS / release), "--reuse-values", "--values", "-")
        namespace.helm(*upgrade, stdin=json.dumps(values))
    federation.add_to_north(policy={"protection": "masks", "approve": True, "methods": ["logistic"]})
    federation.install("south", **changed)
    federation.install("east", **changed)


def test_a_masked_run_finishes_across_an_upgrade_of_every_pod(federation, upgraded_run):
    assert json.loads(federation.quorate("audit", "joint", "--json"))["violations"] == []
    assert 2 <= upgraded_run < len(updates(federation.sites["east"]))
    for namespace in federation.sites.values():
        runs = json.loads(namespace.execute(SITE, "quorate", "ledger", "--json"))
        (run,) = [run for run in runs if run["run"] == "joint"]
        assert run["masked"] == run["sent"]["update"] > upgraded_run


def test_a_site_fetches_the_model(federation, upgraded_run):
    north = federation.sites["north"]
    eventually(lambda: '"state": "finished"' in log(north), "north has the result")
    federation.type(north, "quorate export joint")
    assert list(federation.folder.glob("exported/*.safetensors"))


def test_an_upgrade_sets_the_policy_and_cannot_drop_a_part_of_it_unnoticed(federation, upgraded_run):
    north = federation.sites["north"]
    assert site_file(north)["policy"] == {"protection": "masks", "approve": True, "methods": ["logistic"]}
    assert list(site_file(north)["key_holder"]["tokens"]) == ["north"]
    upgrade = ("helm", "--namespace", north.name, "upgrade", "quorate-site", str(CHARTS / "quorate-site"))
    forgetful = "--set=images.existingClaim=images,policy.protection=masks"
    refused = north.attempt(*upgrade, forgetful)
    assert refused.returncode and "giveUp={approve,methods,enrolmentSecret}" in refused.stderr
    north.run(*upgrade, forgetful, "--set=giveUp={approve,methods,enrolmentSecret}", "--dry-run=server")


def test_advice_in_a_message_works_as_it_is_printed(federation, upgraded_run):
    north = federation.sites["north"]
    (advice,) = [
        part for part in " ".join(north.execute(SITE, "quorate", "ledger").split()).split("`") if "RUN" in part
    ]
    assert "update" in north.run(*advice.replace("RUN", "joint").split())


def test_helm_test_passes_with_the_gateway(federation, upgraded_run):
    said = federation.coordinator.helm("test", "quorate", "--logs", "--timeout=14m")
    assert "the gateway answers 200" in said and "40 versions" in said
    federation.coordinator.kubectl("delete", "pod", "quorate-test")


def test_the_pool_works_beside_the_gateway(federation):
    federation.quorate("submit", "demo", "--set", "rounds.versions=2")
    assert json.loads(federation.quorate("watch", "demo", "--json"))["status"] == "finished"


def test_the_notes_fetch_an_invitation_that_only_its_owner_can_read(federation, upgraded_run):
    notes = federation.coordinator.helm("get", "notes", "quorate").splitlines()
    commands = "\n".join(line.replace("north", "west") for line in notes if "north" in line)
    federation.coordinator.run("bash", "-ec", f"umask 022\n{commands}", cwd=federation.folder)
    file = federation.folder / "west.invitation"
    assert (read_invitation(file).site, file.stat().st_mode & 0o777) == ("west", 0o600)


def test_no_party_opens_a_port(federation, upgraded_run):
    for namespace in federation.parties:
        sockets = namespace.execute(SITE, "sh", "-c", "cat /proc/net/tcp*").splitlines()
        states = {line.split()[3] for line in sockets}
        assert "01" in states and "0A" not in states, "it has connections, and none listens"
        assert namespace.get("services") == []


def test_a_second_release_on_the_same_claim_waits_and_changes_nothing(federation, upgraded_run):
    east = federation.sites["east"]
    values = SMALL | VALUES["east"] | {"policy": {}, "persistence": {"existingClaim": "quorate-site-state"}}
    east.install("second", "quorate-site", values)
    eventually(lambda: "another pod" in log(east, "second-quorate-site-0"), "the second pod waits")
    assert east.ready_pods() == [SITE]
    assert site_file(east)["policy"] == {"masks": True}
    east.helm("uninstall", "second", "--wait")
    east.kubectl("wait", "--for=delete", "pod/second-quorate-site-0", "--timeout=5m")


def test_a_site_survives_a_forced_deletion_without_its_invitation_and_with_private_credentials(federation):
    east = federation.sites["east"]
    east.kubectl("delete", "secret", "quorate-site-invitation")
    east.execute(SITE, "chmod", "-R", "g+rwX", ".quorate", "private")  # as fsGroup does with some drivers
    restart(east, "--force", "--grace-period=0")
    modes = east.execute(SITE, "stat", "--format=%a", ".quorate/credentials.yaml", "private")
    assert modes.split() == ["600", "700"]


def test_a_site_takes_a_new_invitation(federation):
    south = federation.sites["south"]
    old = south.execute(SITE, "sha256sum", ".quorate/credentials.yaml")
    federation.invite("south")
    south.kubectl("rollout", "restart", "statefulset/quorate-site")
    await_rollout(south)
    assert south.execute(SITE, "sha256sum", ".quorate/credentials.yaml") != old
    federation.quorate("keys", "retire", "south")
    health = ("kubectl", "--namespace", south.name, "exec", SITE, "--", "quorate", "join", "--health")
    eventually(lambda: south.attempt(*health).returncode == 0, "south is online without its old key")


def test_a_site_with_a_mistake_in_its_policy_stops_until_an_upgrade_mends_it(federation):
    south = federation.sites["south"]
    federation.install("south", policy={"protection": "none", "methods": ["logistik"]})
    eventually(lambda: "logistik" in json.dumps(pod(south).get("status")), "the pod's status names the mistake")
    federation.install("south", policy={"protection": "none", "methods": ["logistic"]})
    await_rollout(south)


def test_sites_outlast_the_uninstallation_of_a_coordinator_that_keeps_its_runs_and_secrets(federation, upgraded_run):
    coordinator, south = federation.coordinator, federation.sites["south"]
    kept = kept_objects(coordinator)
    audit = federation.quorate("audit", "joint", "--json")
    coordinator.helm("uninstall", "quorate", "--wait")
    eventually(lambda: not coordinator.get("pods"), "the coordinator is gone")
    assert kept_objects(coordinator) == kept
    for namespace in (south, federation.keys):
        eventually(lambda namespace=namespace: not namespace.ready_pods(), "it shows that it is not connected")
        namespace.execute(SITE, *pod(namespace)["spec"]["containers"][0]["livenessProbe"]["exec"]["command"])
    install = guide.block(having="site invite north").splitlines()[0]
    guide.type_commands(install, coordinator, federation.folder, *IN_CLUSTER)
    await_rollout(*federation.parties)
    assert kept_objects(coordinator) == kept
    assert federation.quorate("audit", "joint", "--json") == audit
    assert [pod(party)["status"]["containerStatuses"][0]["restartCount"] for party in (south, federation.keys)] == [
        0,
        0,
    ]


def test_a_site_keeps_its_credentials_ledger_and_cache_when_it_is_uninstalled(federation, upgraded_run):
    east = federation.sites["east"]
    state = ("sh", "-c", "sha256sum .quorate/credentials.yaml; find cache -name '*.sqlite' | sort")
    kept = kept_objects(east)
    before = east.execute(SITE, *state)
    ledger = east.execute(SITE, "cat", LEDGER)
    east.helm("uninstall", "quorate-site", "--wait")
    eventually(lambda: not pod(east), "east is gone")
    assert kept_objects(east) == kept
    federation.install("east")
    await_rollout(east)
    assert east.execute(SITE, *state) == before and ".sqlite" in before
    assert east.execute(SITE, "cat", LEDGER).startswith(ledger), "each start adds a line"


def kept_objects(namespace: Namespace) -> dict[str, object]:
    """Return the data of each Secret and the volume of each claim, by their ids."""
    found = namespace.get("secrets,pvc", "owner!=helm")
    assert {one["kind"] for one in found} == {"Secret", "PersistentVolumeClaim"}
    return {one["metadata"]["uid"]: one.get("data") or one["spec"]["volumeName"] for one in found}


def test_the_images_are_read_only_and_keep_their_owners_and_modes(federation, upgraded_run):
    for namespace in federation.sites.values():
        digest = namespace.execute(SITE, "sh", "-c", LISTING.format("/images"))
        assert digest.strip() == log(namespace, "fill").splitlines()[-1]
        written = namespace.execute(SITE, "sh", "-c", "touch /images/new /new 2>&1 || true")
        assert written.count("Read-only file system") == 2
