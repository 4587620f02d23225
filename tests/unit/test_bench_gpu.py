"""The script for a GPU, as small as it can be, and what it says without one."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from benchmarks.gpu import Card, Rate, section
from benchmarks.machine import here
from benchmarks.tower import parts
from quorate import __version__
from quorate.learning.training import Recipe
from scripts import bench_gpu
from tests.support.simulated_gpu import simulated_gpu
from tests.support.toys import paint


def test_without_a_gpu_it_says_so_in_one_line(tmp_path: Path) -> None:
    done = CliRunner().invoke(bench_gpu.main, ["--photos", str(tmp_path)])
    assert (done.exit_code, done.output) == (1, "Error: there is no GPU that torch can use here\n")


@pytest.mark.slow
def test_the_rows_of_the_tower_run_on_a_gpu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    where, photos = here(), paint(tmp_path / "photos", domains=["noisy"], per_class=4) / "noisy"
    monkeypatch.setattr("benchmarks.tower.timing.here", lambda: where)
    monkeypatch.setattr("benchmarks.tower.lora.find_spec", lambda _: None)
    monkeypatch.setattr("benchmarks.tower.lora.RECIPE", Recipe(epochs=1))
    monkeypatch.delitem(parts.ON_GPU, "second")  # its new processes would not have the simulated GPU
    words = ["--small", "--photos", str(photos), "--out", str(tmp_path / "found.json")]
    with simulated_gpu() as gpu:
        done = CliRunner().invoke(bench_gpu.main, words, catch_exceptions=False)
    assert list(json.loads((tmp_path / "found.json").read_text())) == ["predict", "texts", "small", "files", "lora"]
    assert "| 12 files, fp32 |" in done.output and not gpu.refused


def test_the_share_of_the_ceiling_is_in_the_table() -> None:
    # 10,000 images of 8.82 GFLOP a second are 88.2 TFLOP/s: 44.1 % of 200.
    rate = Rate(what="ViT-B-32", precision="bf16", figure=10_000, unit="images/s", share=10_000 * 8.82 / 1000 / 200)
    text = section(Card(where=here(), device="card", small=False, rates=(rate,)))
    assert "| 44.1 % |" in text and f"not measured on this version, {__version__}" in text
