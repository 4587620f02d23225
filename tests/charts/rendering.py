"""Renders the charts without a cluster, with the releases of Helm that `make test-charts` installs."""

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.kubernetes.cluster import CHARTS, ROOT, environment

RELEASES = re.findall(r"bin/helm,([\d. ]+)", (ROOT / "Makefile").read_text())[0].split()
Object = dict[str, Any]


@dataclass(frozen=True)
class Helm:
    program: Path

    def attempt(self, *arguments: str, values: Mapping[str, Any]) -> subprocess.CompletedProcess[str]:
        command = (self.program, *arguments, "--values", "-")
        variables = environment(os.devnull)
        return subprocess.run(
            command, input=json.dumps(values), env=variables, capture_output=True, text=True, check=False
        )

    def render(self, chart: str, values: Mapping[str, Any], *options: str, release: str = "demo") -> list[Object]:
        """Return the objects of a release, with those of its hooks."""
        done = self.attempt("template", release, str(CHARTS / chart), *options, values=values)
        assert done.returncode == 0, done.stderr
        return [found for found in yaml.safe_load_all(done.stdout) if found]

    def refusal(self, chart: str, values: Mapping[str, Any], *options: str, release: str = "demo") -> str:
        """Return the message with which a chart refuses these values."""
        done = self.attempt("template", release, str(CHARTS / chart), *options, values=values)
        assert done.returncode != 0, f"{chart} accepts {values}"
        return done.stderr


def installed_helm(release: str) -> Helm:
    """Return this release. Outside CI, the helm on the PATH may stand in for the newest."""
    program = ROOT / os.environ.get("HELM_RELEASES", ".venv/helm") / release / "bin/helm"
    if program.exists():
        return Helm(program)
    if os.environ.get("CI"):
        pytest.fail(f"{program} is missing: make helm-releases")
    if release == RELEASES[-1] and (own := shutil.which("helm")):
        return Helm(Path(own))
    pytest.skip(f"Helm {release} is missing: install micromamba, and run make test-charts")


def of_kind(objects: Iterable[Object], *kinds: str) -> list[Object]:
    return [found for found in objects if found["kind"] in kinds]


def pods(objects: Iterable[Object]) -> list[Object]:
    """Return every pod and every template of pods, each with `metadata` and `spec`."""
    workloads = of_kind(objects, "Pod", "Deployment", "StatefulSet", "Job")
    return [found["spec"].get("template", found) for found in workloads]


def containers(pod: Object) -> list[Object]:
    return [*pod["spec"].get("initContainers", []), *pod["spec"]["containers"]]


def container(objects: list[Object], name: str) -> Object:
    (found,) = [one for pod in pods(objects) for one in containers(pod) if one["name"] == name]
    return found


def variables(container: Object) -> dict[str, Any]:
    """Return a container's environment. A variable from a Secret has its reference as its value."""
    return {entry["name"]: entry.get("value", entry.get("valueFrom")) for entry in container.get("env", [])}
