"""The benchmark of the towers: its arithmetic, its parts with a bundled model, and its table in the docs."""

import json
from pathlib import Path
from statistics import fmean

import pytest
import torch

from benchmarks.machine import here
from benchmarks.tower import encoding, lora, parts, peers, precisions
from benchmarks.tower.timing import QUORATE, Row
from quorate.models.tiny import Tiny
from tests.support.product import generator
from tests.support.toys import paint


def test_the_stored_times_can_be_shown() -> None:
    assert "× open_clip" in parts.summary(parts.RESULTS / "cpu.json")


def test_the_docs_show_the_stored_speed_and_accuracy_of_int8() -> None:
    page = (Path(__file__).parents[2] / "docs/reference/measurements.md").read_text(encoding="utf-8")
    assert peers.summary(peers.stored()) in page
    assert precisions.summary() in page


@pytest.mark.parametrize("figure", ["trained in {0}, used in {0}", "zero-shot in {0}"])
def test_int8_loses_at_most_half_a_point_on_average(figure: str) -> None:
    sets = [found["figures"] for found in json.loads(precisions.FILE.read_text()).values()]
    changes = [found[figure.format("int8")] - found[figure.format("fp32")] for found in sets]
    assert fmean(changes) >= -0.5


def test_a_ratio_is_taken_within_each_repetition() -> None:
    row = Row.model_construct(work="", seconds={QUORATE: (1.0, 6.0, 4.0), "peer": (2.0, 3.0, 16.0)})
    assert row.ratio("peer") == 0.5  # of 0.5, 2 and 0.25; the medians would give 4 / 3


def test_the_parts_run_with_a_bundled_model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    where = here()
    monkeypatch.setattr("benchmarks.tower.timing.here", lambda: where)
    monkeypatch.setattr(lora, "find_spec", lambda _: None)
    clip, paths = Tiny(Tiny.Params()), sorted(paint(tmp_path, per_class=1).rglob("*.png"))[:2]
    rows = [
        *encoding.files(clip, paths, 1),
        *encoding.class_texts(clip, 2, 1),
        *encoding.limit(clip, paths[0], 1),
        *lora.last_blocks(clip, paths, 1, 1),
    ]
    assert [len(row.seconds) for row in rows] == [2, 2, 2, 1]


def test_each_model_is_scored_on_the_features_of_both_precisions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(precisions, "SHUFFLES", 1)
    y = torch.arange(40) % 2
    x = torch.eye(4)[y].repeat(1, 2) + 0.01 * torch.randn(40, 8, generator=generator(0))
    found = precisions.figures({"fp32": x, "int8": x[:, [1, 0, 2, 3, 5, 4, 6, 7]]}, y, torch.eye(4)[:2])
    assert [found[figure] for figure in precisions.COLUMNS.values()] == [100, 100, 0, 0, 100, 0]
