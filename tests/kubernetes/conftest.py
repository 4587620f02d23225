"""Tests reach a cluster only with the option `--kubeconfig`, which `make test-kubernetes` gives."""

import secrets
from collections.abc import Callable, Generator, Iterator
from pathlib import Path

import pytest

from tests.kubernetes.cluster import Namespace, check_kubeconfig

IN_USE: list[Namespace] = []


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--kubeconfig", type=Path, help="the file of a cluster for tests, with a single context")


def pytest_configure(config: pytest.Config) -> None:
    if file := config.getoption("--kubeconfig", None):
        check_kubeconfig(file)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed:
        report.sections += [(f"namespace {namespace.name}", namespace.describe()) for namespace in IN_USE]
    return report


@pytest.fixture(scope="module")
def namespaces(pytestconfig: pytest.Config) -> Iterator[Callable[[str], Namespace]]:
    """Makes namespaces such as `quorate-test-1a2b-north`, and deletes them with all their claims after the module."""
    if not (file := pytestconfig.getoption("--kubeconfig", None)):
        pytest.skip("it needs a cluster: make test-kubernetes TEST_KUBECONFIG=FILE")
    prefix = f"quorate-test-{secrets.token_hex(2)}"

    def create(role: str) -> Namespace:
        namespace = Namespace(f"{prefix}-{role}", file.resolve())
        namespace.kubectl("create", "namespace", namespace.name)
        IN_USE.append(namespace)
        namespace.kubectl("label", "namespace", namespace.name, "pod-security.kubernetes.io/enforce=restricted")
        return namespace

    yield create
    while IN_USE:
        namespace = IN_USE.pop()
        namespace.kubectl("delete", "namespace", namespace.name, "--wait=false")
