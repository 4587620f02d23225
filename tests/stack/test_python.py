"""`import quorate` on real servers, with the settings that `quorate up` writes."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import quorate
from quorate.infra.local.local_servers import s3_program, valkey
from quorate.schemas.errors import Cancelled
from tests.stack.servers import needed
from tests.support.api_experiments import experiment
from tests.support.stack_commands import up
from tests.support.toys import paint

pytestmark = pytest.mark.stack


def stop_at_version_2(progress: quorate.Progress) -> None:
    if progress.version >= 2:
        raise Cancelled("enough")


def test_threads_and_a_stopped_run_end_as_in_one_process(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    needed(valkey(), "Valkey"), needed(s3_program(), "MinIO")
    images = sorted(paint(tmp_path / "images").glob("flat/*/000.png"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    alone = quorate.run(experiment())
    with up(tmp_path / "stack", workers=1) as settings, ThreadPoolExecutor(2) as pool:
        for name, value in settings.items():
            monkeypatch.setenv(name, value)
        results = list(pool.map(quorate.run, [experiment(), experiment()]))
        with pytest.raises(Cancelled, match="enough"):
            quorate.run(experiment(), name="stopped", callback=stop_at_version_2)
        results.append(quorate.run(experiment(), name="stopped"))
    log = (tmp_path / "stack/.quorate/up/worker-1.log").read_text()
    assert sorted(result.name for result in results) == ["mine-2", "mine-3", "stopped"]
    for result in results:
        assert result.name in log
        assert (result.predict_proba(images) == alone.predict_proba(images)).all()
