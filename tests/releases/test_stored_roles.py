"""What releases 0.13.0 and 0.15.1 stored for runs with `roles` and `tables` opens whole.

`runs_of_0_13.tar.xz` is a folder in which commit 39ece9cd ran `logistic` twice on the backbone `tiny`: to its end, and
until it was interrupted after version 2 of 4. A table of patients, whose ids begin anew at each owner, gives the
classes and the split. expected.json has what that commit said. The experiments have relative paths. Lock files and the
cached listings are left out. `runs_of_0_15.tar.xz` is the same from commit 44fba963, which writes format 5. Its run was
interrupted while the update of a slow owner was on its way.
"""

import json
from pathlib import Path

import numpy as np
import pytest

import quorate
from tests.support.objectives import command
from tests.support.stored_samples import unpack


@pytest.mark.parametrize("release", ["0_13", "0_15"])
@pytest.mark.parametrize("run", ["finished", "interrupted"])
def test_a_run_ends_and_answers_as_in_its_release(
    release: str, run: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    unpack(f"runs_of_{release}.tar.xz", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    if run == "interrupted":
        command("run", "--resume", run)
    result, expected = quorate.load(run), json.loads(Path("expected.json").read_text())
    assert result.accuracy == expected["accuracy"]
    np.testing.assert_allclose(result.predict_proba(expected["images"]), expected["probabilities"], atol=1e-3)
    assert "none missing" in command("audit", run)
