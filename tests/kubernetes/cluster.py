"""kubectl and helm, bound to the one cluster that `make test-kubernetes` names."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

ROOT = Path(__file__).parents[2]
CHARTS = ROOT / "infra/deploy/charts"
HANGS_S = 900
OTHER_CLUSTERS = ("KUBE", "HELM_")
"""Variables with these prefixes can name another cluster, context, user or namespace."""


def environment(kubeconfig: Path | str) -> dict[str, str]:
    """The environment in which kubectl and helm know only this file."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(OTHER_CLUSTERS)}
    return kept | {"KUBECONFIG": str(kubeconfig)}


def check_kubeconfig(file: Path) -> None:
    """Refuse a file with several contexts, because its current one would choose the cluster."""
    try:
        contexts = [context["name"] for context in yaml.safe_load(file.read_text())["contexts"]]
    except OSError, ValueError, TypeError, KeyError, yaml.YAMLError:
        raise pytest.UsageError(f"TEST_KUBECONFIG: {file} is not a readable kubeconfig") from None
    if len(contexts) != 1:
        cure = "kubectl config view --minify --flatten --context NAME >FILE"
        raise pytest.UsageError(f"TEST_KUBECONFIG: {file} has {len(contexts)} contexts; write one with: {cure}")


def image_values() -> dict[str, Any]:
    """The values of both charts for the image that the cluster has loaded."""
    repository, _, tag = (os.environ.get("TEST_IMAGE") or "quorate:local").rpartition(":")
    return {"image": {"repository": repository, "tag": tag}}


def eventually[Found](fact: Callable[[], Found | None], what: str, within_s: float = HANGS_S) -> Found:
    """Return the first result of `fact` that is true."""
    until = time.monotonic() + within_s
    while not (found := fact()):
        assert time.monotonic() < until, f"not within {within_s} s: {what}"
        time.sleep(2)
    return found


@dataclass(frozen=True)
class Namespace:
    """A namespace that enforces the Pod Security level `restricted`. The fixture `namespaces` makes it."""

    name: str
    kubeconfig: Path

    def attempt(self, *command: str, stdin: str = "", cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
        """Run any command, which may fail. It must name the namespace itself."""
        variables = environment(self.kubeconfig)
        return subprocess.run(
            command, input=stdin, cwd=cwd, env=variables, capture_output=True, text=True, timeout=HANGS_S, check=False
        )

    def run(self, *command: str, stdin: str = "", cwd: Path = ROOT) -> str:
        """Return the standard output of a command, which must succeed."""
        done = self.attempt(*command, stdin=stdin, cwd=cwd)
        if done.returncode:
            pytest.fail(f"{' '.join(command)}: exit {done.returncode}\n{done.stdout[-4000:]}\n{done.stderr[-8000:]}")
        return done.stdout

    def kubectl(self, *arguments: str, stdin: str = "") -> str:
        return self.run("kubectl", "--namespace", self.name, *arguments, stdin=stdin)

    def helm(self, *arguments: str, stdin: str = "") -> str:
        return self.run("helm", "--namespace", self.name, *arguments, stdin=stdin)

    def install(self, release: str, chart: str, values: Mapping[str, Any], *options: str) -> str:
        """Install or upgrade a release, and return its notes. It waits only with the option `--wait`."""
        files = ["--values", own] if chart == "quorate" and (own := os.environ.get("TEST_VALUES")) else []
        arguments = ("upgrade", "--install", release, str(CHARTS / chart), f"--timeout={HANGS_S - 30}s", *options)
        return self.helm(*arguments, *files, "--values", "-", stdin=json.dumps(image_values() | dict(values)))

    def apply(self, *objects: Mapping[str, Any]) -> None:
        self.kubectl("apply", "--filename", "-", stdin=yaml.safe_dump_all(objects))

    def get(self, kinds: str, selector: str = "") -> list[dict[str, Any]]:
        """Return the objects of kinds such as `pods` or `secrets,pvc` that match a selector of labels."""
        found: list[dict[str, Any]] = json.loads(self.kubectl("get", kinds, "-l", selector, "-o", "json"))["items"]
        return found

    def ready_pods(self, selector: str = "") -> list[str]:
        """Return the names of the pods that are ready, and not being deleted."""
        return [pod["metadata"]["name"] for pod in self.get("pods", selector) if is_ready(pod)]

    def execute(self, target: str, *command: str, stdin: str = "") -> str:
        """Run a command in the default container of a target such as `deploy/NAME`."""
        return self.kubectl("exec", *(["--stdin"] if stdin else []), target, "--", *command, stdin=stdin)

    def describe(self) -> str:
        """Return the pods, their last lines and the warnings, for the report of a failed test."""
        kubectl = ("kubectl", "--namespace", self.name)
        commands = [("get", "pods,pvc"), ("get", "events", "--field-selector", "type=Warning")]
        for pod in self.attempt(*kubectl, "get", "pods", "-o", "name").stdout.split():
            commands.append(("logs", pod, "--all-containers", "--prefix", "--ignore-errors", "--tail=25"))
        return "\n".join(self.attempt(*kubectl, *command).stdout for command in commands)


def is_ready(pod: Mapping[str, Any]) -> bool:
    conditions = {condition["type"]: condition["status"] for condition in pod["status"].get("conditions", [])}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
