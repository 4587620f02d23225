"""A run that goes on keeps its labels, and says so if some were corrected."""

from pathlib import Path

import pytest

import quorate
from tests.support.layouts import photos


def test_a_run_that_goes_on_says_that_it_keeps_the_old_labels(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    photos("data/{o}/{c}/{i}.png")
    experiment = quorate.init("data") | {"model": {"backbone": "tests.support.toys:ToyBackbone"}, "evaluate": {}}

    def said(versions: int) -> str:
        quorate.run(experiment, name="mine", rounds={"versions": versions})
        return " ".join(capsys.readouterr().err.split())

    assert "have changed" not in said(1) + said(2)
    cat, dog, other = (Path("data/paris", name) for name in ("cat", "dog", "other"))
    for old, new in ((cat, other), (dog, cat), (other, dog)):
        old.rename(new)
    assert "the labels of 10 images have changed since run mine began; it goes on with the old ones" in said(3)
