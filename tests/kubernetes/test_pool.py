"""A coordinator with a pool of workers, installed and used as the guide says.

The tests share one release and run in this order.
"""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.kubernetes import guide
from tests.kubernetes.claims import LISTING, empty_claim, fill_claim
from tests.kubernetes.cluster import Namespace, eventually

COORDINATOR = "quorate-coordinator-0"
WORKERS = "app.kubernetes.io/component=worker"
RELEASE = "app.kubernetes.io/instance=quorate"
GPU = "nvidia.com/gpu"
PATIENT = "--timeout=14m"
ASK_FLOWER = """
import base64, http.client, sys
for password in (sys.stdin.read().strip(), "wrong"):
    flower = http.client.HTTPConnection("127.0.0.1", 5555)
    login = base64.b64encode(f"ops:{password}".encode()).decode()
    flower.request("GET", "/federation", headers={"Authorization": f"Basic {login}"})
    print(flower.getresponse().status)
"""


@dataclass(frozen=True)
class Pool:
    namespace: Namespace
    folder: Path

    def type(self, commands: str, *helm_options: str) -> str:
        return guide.type_commands(commands, self.namespace, self.folder, PATIENT, *helm_options)

    def quorate(self, *arguments: str) -> str:
        return self.namespace.execute(COORDINATOR, "quorate", *arguments)

    def redis(self, command: str) -> str:
        script = f'REDISCLI_AUTH="$(cat /secrets/redis/password)" valkey-cli {command}'
        return self.namespace.execute("quorate-redis-0", "sh", "-c", script).strip()

    def journal(self, run: str, event: str) -> list[dict[str, Any]]:
        found = self.namespace.execute(COORDINATOR, "grep", "-F", f'"event":"{event}"', f"runs/{run}/journal.jsonl")
        return [json.loads(line) for line in found.splitlines()]

    def version(self, run: str) -> int:
        versions = {found["run"]: found["version"] for found in json.loads(self.quorate("runs", "--json"))}
        return versions.get(run) or 0

    def finish(self, run: str) -> dict[str, Any]:
        """Wait for a run, audit it, and return its report. Both commands fail unless all is well."""
        report = json.loads(self.quorate("watch", run, "--json"))
        self.quorate("audit", run)
        return report

    def await_workers(self, count: int) -> list[str]:
        """Return the names of the workers, once no others are left."""
        self.namespace.kubectl("rollout", "status", "deployment/quorate-worker", PATIENT)
        eventually(lambda: len(self.namespace.get("pods", WORKERS)) == count, f"there are {count} workers")
        return self.namespace.ready_pods(WORKERS)

    def gpus(self) -> int:
        """Return how many the cluster offers. One of kind has none, and a pod that asks for one would never start."""
        return sum(int(node["status"]["allocatable"].get(GPU, 0)) for node in self.namespace.get("nodes"))

    def kept(self) -> dict[str, Any]:
        """Return the identity and the content of the release's claims and Secrets."""
        objects = self.namespace.get("pvc,secrets", RELEASE)
        return {one["metadata"]["uid"]: one.get("data") for one in objects}


def variable(name: str, value: str) -> str:
    """Return the option of Helm that gives the workers this variable."""
    return f"--set-json=workers.extraEnv={json.dumps([{'name': name, 'value': value}])}"


@pytest.fixture(scope="module")
def pool(namespaces: Callable[[str], Namespace], tmp_path_factory: pytest.TempPathFactory) -> Pool:
    """After the guide's first commands, which run `helm test`."""
    made = Pool(namespaces("pool"), tmp_path_factory.mktemp("pool"))
    fill_claim(made.namespace, f"cp -r /tmp/drawn/* /claim; {LISTING.format('/claim')}")
    made.type(guide.block(having="helm test"), "--set=workers.replicas=1")
    return made


def test_helm_test_has_run_the_demo_on_the_pool(pool: Pool) -> None:
    (run,) = json.loads(pool.quorate("runs", "--json"))
    assert (run["status"], run["version"]) == ("finished", 40)
    assert run["run"] in pool.namespace.kubectl("logs", "deployment/quorate-worker")


def test_the_printed_password_opens_the_live_page(pool: Pool) -> None:
    """`kubectl port-forward` also connects from inside the pod, where no NetworkPolicy applies."""
    printing, _ = guide.block(having="port-forward").splitlines()
    answers = pool.namespace.execute(COORDINATOR, "python", "-c", ASK_FLOWER, stdin=pool.type(printing))
    assert answers.split() == ["200", "401"]


def test_the_demo_survives_a_lost_worker_a_new_one_and_a_lost_coordinator(pool: Pool) -> None:
    namespace = pool.namespace
    (first,) = pool.await_workers(1)
    pool.quorate("submit", "demo")
    eventually(lambda: pool.version("demo") >= 2, "the rounds have begun")
    eventually(lambda: int(pool.redis("hlen quorate:bus:unacked")), "KEDA would see a running task")

    namespace.kubectl("delete", "pod", first, "--wait=false")
    eventually(lambda: int(pool.redis("llen quorate:bus:quorate.pool")), "KEDA would see waiting tasks")
    pool.type("helm upgrade quorate infra/deploy/charts/quorate --reuse-values --set workers.replicas=2")
    stalled = pool.version("demo")
    eventually(lambda: pool.version("demo") > stalled, "a new worker has taken over")

    namespace.kubectl("delete", "pod", COORDINATOR)
    namespace.kubectl("rollout", "status", "statefulset/quorate-coordinator", PATIENT)
    report = pool.finish("demo")

    assert report["status"] == "finished"
    assert [event["version"] for event in pool.journal("demo", "committed")][-1] == 40
    assert stalled < pool.journal("demo", "loaded")[-1]["version"] < 40
    workers = pool.await_workers(2)
    assert first not in workers
    assert all('"event": "task done"' in namespace.kubectl("logs", worker) for worker in workers)


def test_a_worker_that_cannot_use_its_gpu_stops_and_says_why(pool: Pool) -> None:
    if not pool.gpus():
        pytest.skip("it needs a cluster that offers a GPU")
    upgrade = "helm upgrade quorate infra/deploy/charts/quorate --reuse-values"
    pool.type(upgrade, "--set=workers.gpus=1", variable("CUDA_VISIBLE_DEVICES", "-1"))

    def ends() -> list[dict[str, Any]]:
        workers = pool.namespace.get("pods", WORKERS)
        found = [one for pod in workers for one in pod["status"].get("containerStatuses", [])]
        return [one["lastState"]["terminated"] for one in found if "terminated" in one["lastState"]]

    end, *_ = eventually(ends, "a worker has stopped")
    assert end["exitCode"] == 2 and "GPU" in end["message"]
    pool.type(upgrade, "--set=workers.gpus=0", "--set-json=workers.extraEnv=[]")


def test_workers_with_gpus_and_claims_train_on_images_that_stay_as_they_are(pool: Pool) -> None:
    namespace = pool.namespace
    namespace.kubectl("wait", "pod/fill", "--for=jsonpath={.status.phase}=Succeeded", PATIENT)
    empty_claim(namespace, "cache")
    (pool.folder / "pool.yaml").write_text(guide.block(having="tolerations"))
    upgrade = guide.block(having="quorate init /data").replace("init /data", "init /data --backbone tiny")
    has_gpus = pool.gpus() >= 2
    any_device = variable("QUORATE_DEVICE", "auto")  # the GPUs of a cluster for tests may be made up
    pool.type(upgrade, any_device if has_gpus else "--set=workers.gpus=0")
    workers = pool.await_workers(2)
    pool.type(guide.block(having="submit /dev/stdin --name"))

    pool.finish("mine")
    fetched = {file.name for file in (pool.folder / "runs/mine").iterdir()}
    assert fetched >= {"adapter.safetensors", "report.json", "report.html"}
    limits = [pod["spec"]["containers"][0]["resources"].get("limits") for pod in namespace.get("pods", WORKERS)]
    assert limits == [{GPU: "1"} if has_gpus else None] * 2
    for worker in workers:
        assert namespace.execute(worker, "ls", "/cache/features")
        assert namespace.execute(worker, "sh", "-c", LISTING.format("/data")) == namespace.kubectl("logs", "fill")
        assert "ro" in namespace.execute(worker, "findmnt", "-no", "OPTIONS", "/data").strip().split(",")


def test_the_advice_after_a_run_leads_to_the_next_run(pool: Pool) -> None:
    (init,) = re.findall(r"kubectl .* quorate init .*", pool.quorate("watch", "demo"))
    said = pool.type(f"{init} --backbone tiny --force 2>&1")
    ((check, submit),) = re.findall(r"next: (kubectl .*), then (kubectl .*)", said)
    pool.type(check)
    run = pool.type(submit).strip()
    assert pool.finish(run)["status"] == "finished"


def test_the_pool_works_with_a_rotated_key(pool: Pool) -> None:
    before = pool.namespace.execute("deploy/quorate-worker", "cat", "/secrets/pool/key")
    pool.type(guide.block(having="keys rotate"))
    for worker in pool.await_workers(2):
        assert pool.namespace.execute(worker, "cat", "/secrets/pool/key") != before
    pool.type("kubectl exec -i quorate-coordinator-0 -- quorate submit /dev/stdin --name rotated <mine.yaml")
    assert pool.finish("rotated")["status"] == "finished"


def test_a_new_release_continues_with_the_data_and_secrets_of_an_uninstalled_one(pool: Pool) -> None:
    namespace = pool.namespace
    kept = pool.kept()
    assert len(kept) == 7
    namespace.helm("uninstall", "quorate", "--wait", PATIENT)
    eventually(lambda: not namespace.get("pods", f"{RELEASE},app.kubernetes.io/component!=test"), "the pods are gone")
    assert pool.kept() == kept

    pool.type(guide.block(having="helm test"), "--set=workers.replicas=1,coordinator.existingSecret=pool-2")
    assert pool.kept() == kept
    pool.quorate("audit", "demo")
    runs = json.loads(pool.quorate("runs", "--json"))
    assert [run["status"] for run in runs if run["run"].startswith("helm-test-")] == ["finished"] * 2
    assert namespace.execute(COORDINATOR, "stat", "-c", "%a", "/keys/keyring.json").strip() == "600"
