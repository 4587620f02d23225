"""Listings of runs beside a folder that may not be read."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from quorate.reports.run_catalog import RunCatalog
from tests.support.capabilities import as_nobody
from tests.support.product import Spool, settings


@pytest.mark.parametrize("file", ["report.json", "submission.json"])
@pytest.mark.parametrize(("locked", "listed"), [("runs/first", ["second"]), ("runs", [])])
def test_a_locked_folder_is_named_once_and_hides_no_other(file, locked, listed, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    catalog = RunCatalog(settings.read())
    catalog.blobs = SimpleNamespace(keys=lambda _: [])
    names = catalog.names if file == "report.json" else lambda: [job.name for job in Spool(Path()).jobs()]
    for folder in map(Path, (".", "runs", "runs/first", "runs/second", "runs/.hidden")):
        folder.mkdir(exist_ok=True)
        folder.chmod(0o755)
        (folder / file).touch()
    Path(locked).chmod(0)
    try:
        with capture_logs() as logs, as_nobody():
            assert names() == names() == listed
    finally:
        Path(locked).chmod(0o755)
    assert [entry["folder"] for entry in logs] == [str(Path(locked).absolute())]
