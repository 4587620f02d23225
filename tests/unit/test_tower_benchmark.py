"""The benchmark of the towers: its arithmetic, its parts with a bundled model, and its table in the docs."""

import json
import re
from pathlib import Path
from statistics import fmean

import pytest
from click.testing import CliRunner

from benchmarks.machine import here
from benchmarks.tower import encoding, int8, lora, parts, precisions
from benchmarks.tower.timing import QUORATE, Row
from quorate.models.tiny import Tiny
from tests.support.toys import paint


def test_the_stored_times_can_be_shown() -> None:
    assert "× open_clip" in parts.summary(parts.RESULTS / "cpu.json")


def test_the_docs_show_the_stored_speed_and_accuracy_of_int8() -> None:
    page = (Path(__file__).parents[2] / "docs/reference/measurements.md").read_text(encoding="utf-8")
    for file in (int8.FILE, int8.FILE.with_name("int8_avx512.json")):
        seconds = dict(re.findall(r"(?m)^\| (.+?) \| ([\d.]+) \|", int8.summary(file)))
        assert f"| {seconds['Quorate in fp32']} | {seconds[QUORATE]} |" in page
    accuracies = re.search(r"\| accuracy \| (\S+) \| (\S+) \|", precisions.summary()[1]).groups()
    assert all(f"{accuracy} %" in page for accuracy in accuracies)


def test_int8_loses_at_most_0_3_points_on_average_and_1_on_any_set() -> None:
    changes = [found["figures"]["change"] for found in json.loads(precisions.FILE.read_text()).values()]
    assert len(changes) == 8 and fmean(changes) >= -0.3 and min(changes) >= -1


def test_a_ratio_is_taken_within_each_repetition() -> None:
    row = Row.model_construct(work="", seconds={QUORATE: (1.0, 6.0, 4.0), "peer": (2.0, 3.0, 16.0)})
    assert row.ratio("peer") == 0.5  # of 0.5, 2 and 0.25; the medians would give 4 / 3


@pytest.mark.slow
def test_the_parts_run_with_a_bundled_model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    where = here()
    monkeypatch.setattr("benchmarks.tower.timing.here", lambda: where)
    monkeypatch.setattr(lora, "find_spec", lambda _: None)
    clip, paths = Tiny(Tiny.Params()), sorted(paint(tmp_path, per_class=1).rglob("*.png"))[:2]
    rows = [
        *encoding.files(clip, paths, 1, runtimes=False),
        *encoding.class_texts(clip, 2, 1),
        *encoding.limit(clip, paths[0], 1),
        *lora.last_blocks(clip, paths, 1, 1),
    ]
    assert [len(row.seconds) for row in rows] == [2, 2, 2, 1]


@pytest.mark.slow
def test_published_figures_do_not_stand_in_for_a_new_measurement(tmp_path, monkeypatch):
    published, where, measured = precisions.FILE.read_text(), here(), []

    def measure(images, *_, **__):
        measured.append(images.name)
        return json.loads(published)[images.name]["figures"]

    monkeypatch.setattr(precisions, "measure", measure)
    monkeypatch.setattr(precisions, "here", lambda: where)
    monkeypatch.setattr(precisions.logs, "setup", lambda _: None)
    monkeypatch.setattr(precisions, "FILE", tmp_path / "precisions.json")
    precisions.FILE.write_text(published)
    sets = [str(paint(tmp_path / name, per_class=1)) for name in ("cracks", "steel")]
    for _ in range(2):
        assert CliRunner().invoke(precisions.main, sets).exit_code == 0
    assert measured == ["cracks", "steel"]
