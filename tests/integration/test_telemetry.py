"""The libraries' telemetry is off before they are loaded."""

import json
import os
import subprocess
import sys

import pytest

from quorate.infra import telemetry
from quorate.use.export.bundle import LOAD
from tests.support.sources import packages

EXPECTED = {
    "ORT_DISABLE_TELEMETRY": "1",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "HF_UPDATE_DOWNLOAD_COUNTS": "0",
    "MLFLOW_DISABLE_TELEMETRY": "true",
}


def variables_after(program, **given):
    env = {name: value for name, value in os.environ.items() if name not in telemetry.OFF} | given
    command = [sys.executable, "-c", f"{program}\nimport json, os; print(json.dumps(dict(os.environ)))", "argument"]
    found = json.loads(subprocess.check_output(command, env=env))
    return {name: found[name] for name in EXPECTED if name in found}


LOADING_LIBRARIES = [f"quorate.{name}" for name in packages() if name not in ("schemas", "infra", "compat")]


@pytest.mark.parametrize("package", [*LOADING_LIBRARIES, "benchmarks.tower"])
def test_it_is_off_before_the_first_module_of_a_package_is_loaded(package):
    assert variables_after(f"import {package}") == EXPECTED


INT8 = """
import os, sys

def at_import(event, arguments):
    if event == "import" and arguments[0] == "onnxruntime":
        sys.exit(f"off: {os.environ.get('ORT_DISABLE_TELEMETRY')}")

sys.addaudithook(at_import)
import quorate.models._onnx_layers
"""


def test_it_is_off_when_int8_loads_onnx_runtime():
    env = {name: value for name, value in os.environ.items() if name not in telemetry.OFF}
    done = subprocess.run([sys.executable, "-c", INT8], env=env, capture_output=True, text=True, check=False)
    assert done.stderr.splitlines()[-1] == "off: 1"


def test_a_users_choice_and_other_programs_of_the_environment_are_left_alone():
    found = variables_after("import quorate.workers", ORT_DISABLE_TELEMETRY="0", HF_HUB_DISABLE_TELEMETRY="")
    assert found == EXPECTED | {"ORT_DISABLE_TELEMETRY": "0"}
    assert variables_after("import quorate") == {}


def test_the_program_of_an_export_turns_it_off_before_it_loads_open_clip():
    assert variables_after(LOAD.partition("import open_clip")[0]) == {"HF_HUB_DISABLE_TELEMETRY": "1"}


def test_the_hubs_client_understands_its_variable_and_has_it_in_the_tests():
    from huggingface_hub import constants

    assert constants.HF_HUB_DISABLE_TELEMETRY
