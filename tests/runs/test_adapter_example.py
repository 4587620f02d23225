"""The manual's example reads an adapter with safetensors alone."""

import re

from tests.support import embedded
from tests.support.product import run_folder
from tests.support.sources import ROOT
from tests.support.toys import experiment, paint


def test_the_example_reads_a_result(tmp_path, monkeypatch, capsys):
    asked = experiment(paint(tmp_path / "images"), rounds={"versions": 1, "in_flight": 2, "quorum": 2, "floor": 1})
    run_folder.save(embedded.run(asked, tmp_path, name="demo"), asked, tmp_path / "runs")
    monkeypatch.chdir(tmp_path)
    capsys.readouterr()  # what the run has logged
    blocks = re.findall(r"(?ms)^```python\n(.*?)^```$", (ROOT / "docs/export.md").read_text("utf-8"))
    exec(next(block for block in blocks if "safe_open" in block), {})
    first, second = capsys.readouterr().out.splitlines()
    assert first == "{'name': 'fedclip', 'params': {}} 1 tests.support.toys:ToyBackbone ['amber', 'blue', 'green']"
    assert "'gate.weight': (16, 16)" in second
