"""The script for a GPU, as small as it can be, and what it says without one."""

import json
import shutil
from pathlib import Path

import pytest
import torch
from click.testing import CliRunner

from benchmarks import page
from benchmarks.gpu import Card, Rate, line, measure, section
from benchmarks.machine import here
from quorate import __version__
from quorate.plugin import Recipe
from scripts import bench_gpu
from tests.support.simulated_gpu import CUDA, simulated_gpu
from tests.support.toys import paint


def test_it_runs_on_a_processor_as_small_as_can_be(tmp_path: Path) -> None:
    done = CliRunner().invoke(bench_gpu.main, ["--device", "cpu", "--small", "--out", str(tmp_path / "found.json")])
    assert done.exit_code == 0, done.output
    found = Card.model_validate(json.loads((tmp_path / "found.json").read_text()))
    assert [(r.what, r.unit) for r in found.rates] == [
        ("matrix product", "TFLOP/s"), ("8 clients together, cpu", "clients/s"),
        ("one client, linear of 512, cpu", "ms"), ("training ViT-B-32 with lora", "images/s"), ("tiny", "images/s"),
    ]  # fmt: skip
    assert all(r.figure > 0 for r in found.rates) and "no figure" in done.output


def test_a_card_without_the_memory_for_many_clients_gets_the_other_figures(monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise torch.OutOfMemoryError("CUDA out of memory")

    monkeypatch.setattr("benchmarks.gpu.fit_many", full)
    monkeypatch.setattr("benchmarks.gpu.REPETITIONS", 1)
    with simulated_gpu():
        found = [rate.what for rate in measure(CUDA, small=True) if rate.unit != "TFLOP/s"]
    assert found[0] == "one client, linear of 512, cuda" and found[-1] == "tiny"


@pytest.mark.skipif(torch.cuda.is_available(), reason="there is a GPU here")
def test_without_a_gpu_it_says_so_in_one_line() -> None:
    done = CliRunner().invoke(bench_gpu.main, [])
    assert (done.exit_code, done.output) == (1, "Error: there is no GPU that torch can use here\n")


def test_one_call_fills_the_pages(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    rate = Rate(what="ViT-B-32", precision="bf16", figure=12_345, unit="images/s")
    monkeypatch.setattr(page, "RESULTS", shutil.copytree(page.RESULTS, tmp_path / "results"))
    monkeypatch.setattr(page, "PAGE", Path(shutil.copy(page.PAGE, tmp_path)))
    monkeypatch.setattr(torch.cuda, "is_available", lambda: True)
    monkeypatch.setattr(torch.cuda, "get_device_name", lambda _: "a new card")
    monkeypatch.setattr(bench_gpu, "measure", lambda *_, **__: [rate])  # it needs the card
    assert CliRunner().invoke(bench_gpu.main, []).exit_code == 0
    for text in (page.PAGE.read_text(encoding="utf-8"), page.details()):
        assert "a new card" in text and "12,345" in text


def test_the_rows_of_the_tower_run_on_a_gpu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    where, photos = here(), paint(tmp_path / "photos", domains=["noisy"], per_class=4) / "noisy"
    monkeypatch.setattr("benchmarks.tower.timing.here", lambda: where)
    monkeypatch.setattr("benchmarks.tower.lora.find_spec", lambda _: None)
    monkeypatch.setattr("benchmarks.tower.lora.RECIPE", Recipe(epochs=1))
    words = ["--device", "cpu", "--small", "--photos", str(photos), "--out", str(tmp_path / "found.json")]
    with simulated_gpu() as gpu:
        done = CliRunner().invoke(bench_gpu.main, words, catch_exceptions=False)
    assert list(json.loads((tmp_path / "found.json").read_text())) == ["texts", "small", "files", "lora"]
    assert "| 12 files, fp32 |" in done.output and not gpu.refused


def test_a_processor_alone_is_not_measured() -> None:
    assert CliRunner().invoke(bench_gpu.main, ["--device", "cpu"]).exit_code == 2


def test_the_share_of_the_ceiling_is_in_the_table() -> None:
    # 10,000 images of 8.82 GFLOP a second are 88.2 TFLOP/s: 44.1 % of 200.
    rate = Rate(what="ViT-B-32", precision="bf16", figure=10_000, unit="images/s", share=10_000 * 8.82 / 1000 / 200)
    assert "44.1 % of the ceiling" in line(rate)
    assert "| 44.1 % |" in section(Card(where=here(), device="card", small=False, rates=(rate,)))


def test_the_page_says_what_was_not_measured_on_this_version() -> None:
    rate = Rate(what="one client, gate of 512, cuda", precision="fp32", figure=3.0, unit="ms")
    old, new = (
        Card(where=here(), version=v, device="card", small=False, rates=(rate,)) for v in ("0.1.0", __version__)
    )
    assert f"not measured on this version, {__version__}" in section(old)
    assert f"Measured on Quorate {__version__}." in section(new)
    rows = {line.split(" | ")[0]: line for line in section(new).splitlines() if line.startswith("| one client")}
    assert "3.0 | ms" in rows["| one client, gate of 512, cuda"]
    assert "not measured on this version" in rows["| one client, gate of 512, cpu"]
