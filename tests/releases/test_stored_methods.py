"""What release 0.3 stored for methods with groups, merge tasks and private state opens whole.

`runs_of_0_3.tar.xz` is a folder in which commit f7248b9 ran each method twice, on drawn pictures and the toy backbone:
once to its end, and once until a task of version 2, which for feddf was the merge task. Lock files are left out.
"""

import json
import shutil
from pathlib import Path

import pytest
import torch
from safetensors.torch import load_file

from tests.support.command_line import Quorate, cli
from tests.support.stored_samples import restore_drawings, unpack
from tests.support.toys import paint

__all__ = ["cli"]

METHODS = ("feddf", "fedins", "fedmd", "perada")
PREDICT = ("pictures", "--json", "--plugin", "tests.toys:ToyBackbone")


@pytest.fixture(autouse=True)
def stored(tmp_path: Path) -> Path:
    """The sample, and some pictures to classify."""
    unpack("runs_of_0_3.tar.xz", tmp_path)
    restore_drawings(tmp_path / "cache")
    paint(tmp_path / "pictures", domains=["flat"], per_class=1)
    return tmp_path


@pytest.mark.parametrize("method", METHODS)
def test_a_finished_run_is_shown_audited_and_used(cli: Quorate, method: str) -> None:
    whose = () if method == "fedins" else ("--owner", "client-0")
    for command in (("report", method), ("audit", method), ("predict", method, *PREDICT, *whose)):
        said = cli(*command)
        assert said.code == 0, said


@pytest.mark.parametrize("method", METHODS)
def test_an_interrupted_run_ends_as_it_would_have_in_its_release(cli: Quorate, stored: Path, method: str) -> None:
    run = f"{method}-interrupted"
    for command in (("run", "--resume", run), ("audit", run)):
        said = cli(*command)
        assert said.code == 0, said
    found, then = (load_file(stored / "runs" / name / "adapter.safetensors") for name in (run, method))
    torch.testing.assert_close(found, then, atol=2e-3, rtol=0)  # processors round differently


@pytest.mark.parametrize(("client", "group"), [("client-0", "heads"), ("client-3", "all")])
def test_a_client_gets_the_model_of_its_group(cli: Quorate, client: str, group: str) -> None:
    own = cli("predict", "feddf", *PREDICT, "--owner", client)
    shared = cli("predict", "feddf", *PREDICT, "--variant", group)
    assert json.loads(own.out)["images"] == json.loads(shared.out)["images"]


def test_without_the_store_the_group_must_be_named(cli: Quorate, stored: Path) -> None:
    shutil.rmtree(stored / ".quorate")
    said = cli("predict", "feddf", *PREDICT, "--owner", "client-0")
    assert said.code == 2 and "QUORATE_BLOBS" in said.err and "--variant: all, heads" in said.err, said
