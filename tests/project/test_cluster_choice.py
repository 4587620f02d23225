"""The tests on Kubernetes reach only the cluster that TEST_KUBECONFIG names."""

import os
import subprocess

import pytest
import yaml

from tests.kubernetes.cluster import ROOT, check_kubeconfig, environment


def test_the_target_refuses_to_run_without_its_variable(tmp_path):
    variables = {"PATH": os.environ["PATH"], "KUBECONFIG": str(tmp_path / "ambient")}
    command = ["make", "test-kubernetes", f"VENV={tmp_path / 'venv'}"]
    done = subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 2 and "TEST_KUBECONFIG" in done.stderr
    assert not list(tmp_path.iterdir()), "it has not even installed anything"


def test_no_variable_of_the_developer_can_name_another_cluster(monkeypatch):
    ambient = ("KUBECONFIG", "KUBERNETES_MASTER", "HELM_KUBECONTEXT", "HELM_KUBEAPISERVER", "HELM_NAMESPACE")
    for name in ambient:
        monkeypatch.setenv(name, "production")
    variables = environment("tests")
    assert {name: variables[name] for name in ambient if name in variables} == {"KUBECONFIG": "tests"}


@pytest.mark.parametrize("text", ["", "contexts: [", "contexts: []", "contexts: [{name: tests}, {name: production}]"])
def test_a_kubeconfig_must_have_exactly_one_context(tmp_path, text):
    (file := tmp_path / "config").write_text(yaml.safe_dump({"contexts": [{"name": "tests"}]}))
    check_kubeconfig(file)
    file.write_text(text)
    with pytest.raises(pytest.UsageError, match="TEST_KUBECONFIG"):
        check_kubeconfig(file)
