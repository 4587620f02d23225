"""Brings the model that a name stands for onto this disk, so that everything else only knows files and folders.

Imports torch only for a version from the store or from a site's results.
"""

from dataclasses import dataclass
from pathlib import Path

from quorate.infra.disk import files
from quorate.infra.disk.file_status import is_dir
from quorate.orchestrator.outcome.summary import build_report
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.model_lookup import Wanted, find_model
from quorate.orchestrator.storage.snapshots import Snapshot
from quorate.schemas.background import Background
from quorate.schemas.from_events.evaluations import EarlyStart


@dataclass(frozen=True)
class Found:
    """run: the folder of a run, or else an adapter file. best: take the run's best version. note: for the user."""

    run: str
    best: bool = False
    note: str = ""

    @property
    def file(self) -> Path:
        """The adapter file."""
        path = Path(self.run)
        return path / (run_folder.BEST if self.best else run_folder.ADAPTER) if is_dir(path) else path


def find_result(wanted: Wanted, parent: Path = run_folder.FOLDER, *, needs_run: bool = False) -> Found:
    """The model that is wanted. Raises ConfigError, BlobError.

    parent: where its folder is made, if it has none. needs_run: as for `find_model`.
    """
    found = find_model(wanted, needs_run=needs_run)
    if isinstance(found, Snapshot):
        return _written(found, parent)
    if run_folder.is_of_run_folder(found):
        return Found(str(found.parent), found.name == run_folder.BEST)
    return Found(str(found))


def _written(snapshot: Snapshot, parent: Path) -> Found:
    folder, facts = snapshot.write(parent)
    report = build_report(snapshot.run, snapshot.events, facts.sha256)
    files.write_whole(folder / run_folder.REPORT, (report.model_dump_json(indent=2) + "\n").encode())
    more = "" if facts.early or snapshot.has_ended else "; later ones may follow"
    using = f"using version {snapshot.version} of run {snapshot.run}"
    gist = f"{using}{more}"
    if facts.doubt and facts.doubt.calibrating and EarlyStart(snapshot.events).is_own_copy:
        more += "; it is calibrated on this site's images alone, so its probabilities may differ from the coordinator's"
    return Found(str(folder), note=Background(f"{using}, {snapshot.source}{more}", gist))
