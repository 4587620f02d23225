"""Opens the catalog of the runs under a folder."""

from pathlib import Path

from quorate.infra.settings import Settings
from quorate.reports.run_catalog import RunCatalog


def archive(root: Path) -> RunCatalog:
    """As `quorate runs` opens it."""
    given = {"blobs": f"file:{root / 'blobs'}", "state": f"file:{root / 'state'}", "bus": "local:"}
    return RunCatalog(Settings.model_validate(given))
