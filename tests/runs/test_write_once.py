"""A store that overwrites what may be written only once is refused before anything depends on it."""

from dataclasses import replace
from pathlib import Path

import pytest

from quorate import ConfigError, SettingsError
from tests.support.crashes import facts
from tests.support.embedded import Fuse, Killed, ignore, run, runtime
from tests.support.product import BlobRef, FileBlobs, plan
from tests.support.product import run as runs
from tests.support.small_runs import small
from tests.support.toys import paint


class Overwriting(FileBlobs):
    """As an S3 that ignores `If-None-Match`."""

    def put(self, key: str, data: bytes, *, if_absent: bool = False) -> BlobRef:
        return super().put(key, data)


def overwriting(root: Path) -> runs.Runtime:
    return replace(runtime(root), blobs=Overwriting(root / "blobs"), store="http://here:9000/bucket")


def left(root: Path) -> dict[str, bytes]:
    return {str(p): p.read_bytes() for p in (root / "blobs").rglob("*") if p.is_file()}


def test_a_store_that_overwrites_is_refused_before_the_run_begins(tmp_path: Path) -> None:
    made = small(paint(tmp_path / "images"))
    with pytest.raises(SettingsError, match=r"http://here:9000/bucket overwrites .*SeaweedFS 4\.17") as refused:
        runs.execute(plan(made), overwriting(tmp_path), "r", ignore)
    assert refused.value.exit_code == 2 and "\n" not in str(refused.value)
    assert left(tmp_path) == {}
    assert run(made, tmp_path).report.status == "finished"  # the same name, once the store is a better one


def test_a_run_that_such_a_store_holds_already_is_refused_and_stays_as_it_is(tmp_path: Path) -> None:
    made = small(paint(tmp_path / "images"))
    with pytest.raises(Killed):
        runs.execute(plan(made), runtime(tmp_path, Fuse(12)), "r", ignore)
    before = left(tmp_path)
    with pytest.raises(SettingsError, match="overwrites"):
        runs.execute(plan(made), overwriting(tmp_path), "r", ignore)
    with pytest.raises(ConfigError, match="exists with another experiment"):
        runs.execute(plan(made.model_copy(update={"seed": 99})), overwriting(tmp_path), "r", ignore)
    assert left(tmp_path) == before


def test_a_finished_run_is_shown_from_any_store(tmp_path: Path) -> None:
    made = small(paint(tmp_path / "images"))
    finished = run(made, tmp_path)
    assert facts(runs.execute(plan(made), overwriting(tmp_path), "r", ignore)) == facts(finished)
