"""A stored run keeps the images that it took unasked.

In `doubtful_table_of_0_39.txz`, commit 6aef4b13 wrote data.yaml, and was interrupted after version 1 of 3. The table
names its 36 images by ids, and has rejected rows and the class `NA`. The cached list of the images is left out.
"""

from pathlib import Path

import pytest

import quorate
from quorate.data.reading.unsure import Unsure
from tests.support import stored_samples
from tests.support.objectives import command


@pytest.fixture(autouse=True)
def _in_the_sample(tmp_path, monkeypatch):
    stored_samples.unpack("doubtful_table_of_0_39.txz", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


@pytest.mark.parametrize("arguments", ["--resume", "data.yaml --resume"])
def test_the_run_ends_with_its_images(arguments):
    command("run", *arguments.split(), "interrupted")
    assert set(quorate.load("interrupted").classes) == {"NA", "green", "red"}
    assert "none missing" in command("audit", "interrupted")


def test_a_new_run_of_its_file_needs_the_upgrade_step():
    assert isinstance(quorate.check(Path("data.yaml")).problems[0], Unsure)
    answers = {"match": "name", "keep": ["status=rejected", "NA"]}
    assert not quorate.check(Path("data.yaml"), data={"params": answers}).problems
