"""Types the commands of docs/kubernetes.md, as a reader whose current namespace is one of the tests'."""

import os
import shlex
from pathlib import Path

from tests.kubernetes.cluster import ROOT, Namespace, image_values
from tests.support.page_examples import FENCE

PAGE = ROOT / "docs/kubernetes.md"
PROGRAMS = """
kubectl() {{ command kubectl --namespace {namespace} "$@"; }}
helm() {{
  case "$*" in
    *charts/quorate-site*) set -- "$@" {site} ;;
    *charts/quorate*) set -- "$@" {coordinator} ;;
  esac
  command helm --namespace {namespace} "$@"
}}
"""
"""Adds the namespace, the images and the values of the tests to the page's commands."""


def block(*, having: str) -> str:
    """Return the one block of the page that has this text."""
    (found,) = [text for _, _, text in FENCE.findall(PAGE.read_text()) if having in text]
    return found


def type_commands(commands: str, namespace: Namespace, folder: Path, *helm_options: str, stdin: str = "") -> str:
    """Run commands in a folder that stands for the reader's clone, and return their output."""
    if not (folder / "infra").exists():
        (folder / "infra").symlink_to(ROOT / "infra")
    options = [f"--set-string=image.{key}={value}" for key, value in image_values()["image"].items()]
    options += helm_options
    files = [f"--values={ROOT / own}"] if (own := os.environ.get("TEST_VALUES")) else []
    added = {"site": shlex.join(options), "coordinator": shlex.join([*files, *options])}
    script = PROGRAMS.format(namespace=namespace.name, **added) + commands
    return namespace.run("bash", "-e", "-o", "pipefail", "-c", script, stdin=stdin, cwd=folder)
