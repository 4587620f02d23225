"""Types the commands of docs/kubernetes.md, as a reader whose current namespace is one of the tests'."""

import json
import os
import shlex
from pathlib import Path

import yaml

from tests.kubernetes.cluster import ROOT, Namespace, image_values
from tests.support.page_examples import FENCE

PAGE = ROOT / "docs/kubernetes.md"
HELM = """
helm() {{
  case "$*" in
    *charts/quorate-site*) command helm "$@" {site} ;;
    *charts/quorate*) command helm "$@" {coordinator} ;;
    *) command helm "$@" ;;
  esac
}}
"""
"""Adds the images and the values of the tests to the page's."""


def block(*, having: str) -> str:
    """Return the one block of the page that has this text."""
    (found,) = [text for _, _, text in FENCE.findall(PAGE.read_text()) if having in text]
    return found


def type_commands(commands: str, namespace: Namespace, folder: Path, *helm_options: str, stdin: str = "") -> str:
    """Run commands in a folder that stands for the reader's clone, and return their output."""
    if not (folder / "infra").exists():
        (folder / "infra").symlink_to(ROOT / "infra")
    options = [f"--set-json=image.{key}={json.dumps(value)}" for key, value in image_values()["image"].items()]
    options += helm_options
    files = [f"--values={ROOT / own}"] if (own := os.environ.get("TEST_VALUES")) else []
    helm = HELM.format(site=shlex.join(options), coordinator=shlex.join([*files, *options]))
    script = f"export KUBECONFIG={shlex.quote(_kubeconfig(namespace, folder))}\n{helm}\n{commands}"
    return namespace.run("bash", "-e", "-o", "pipefail", "-c", script, stdin=stdin, cwd=folder)


def _kubeconfig(namespace: Namespace, folder: Path) -> str:
    """Return the files in which this namespace is the current one. The first file's context wins."""
    (context,) = yaml.safe_load(namespace.kubeconfig.read_text())["contexts"]
    context["context"]["namespace"] = namespace.name
    own = {"apiVersion": "v1", "kind": "Config", "contexts": [context], "current-context": context["name"]}
    (file := folder / f"{namespace.name}.kubeconfig").write_text(yaml.safe_dump(own))
    return f"{file}{os.pathsep}{namespace.kubeconfig}"
