"""A user's way through the commands, with the lowest allowed libraries. Only `make test-lowest` runs this file."""

import shlex
import sys
from importlib import import_module
from importlib.metadata import version
from pathlib import Path

import torch
from click.testing import CliRunner
from huggingface_hub import constants
from packaging.version import Version

from quorate.cli.app import quorate
from quorate.models._onnx_layers import attention, mlp
from requirements.compile_lowest import lower_bounds
from tests.support.toys import paint

COMMANDS = """
init images
check images.yaml --set model=tiny --set model.inner_blocks=false
run images.yaml --set model=tiny --set model.inner_blocks=false --set rounds.versions=2
runs
report images --html
predict images images/flat/green
evaluate images images
review images --backbone tiny
export images --to exported
"""


def typed(*words):
    done = CliRunner().invoke(quorate, words, catch_exceptions=False)
    assert done.exit_code == 0, done.output


def test_the_libraries_have_their_lowest_versions():
    bounds = {name: Version(bound) for name, bound in lower_bounds().items()}
    assert {name: Version(version(name)) for name in bounds} == bounds, sys.path


def test_every_command_loads():
    for name in quorate.list_commands(None):
        typed(name, "--help")
    for module in ("flower.app", "quorate.infra.queues.celery_bus", "quorate.infra.object_store.s3_blobs"):
        import_module(module)


def test_onnx_runtime_computes_the_layers_of_int8():
    tokens, same = torch.ones(1, 3, 32), (torch.eye(32), None)
    attended = attention((torch.eye(32).repeat(3, 1), None), same, heads=2, scale=1.0)(tokens)
    torch.testing.assert_close(mlp(same, same, "tanh")(attended), torch.nn.functional.gelu(tokens), atol=0.05, rtol=0)


def test_the_commands_lead_from_images_to_an_export(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(constants, "HF_HUB_OFFLINE", True)  # no command may fall back on a published model
    monkeypatch.setattr(constants, "HF_HUB_CACHE", str(tmp_path / "hub"))
    paint(tmp_path / "images", per_class=6)
    for line in COMMANDS.strip().splitlines():
        typed(*shlex.split(line))
    assert Path("images.html").exists() and Path("exported/load.py").exists()
