"""Brings the model that a name stands for onto this disk, so that everything else only knows files and folders.

Imports torch only for a version from the store or from a site's results.
"""

from dataclasses import dataclass
from pathlib import Path

from quorate.infra.disk import files
from quorate.infra.disk.file_status import is_dir
from quorate.orchestrator.outcome.summary import build_report
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.storage.journal import read_beginning, read_journal
from quorate.orchestrator.storage.model_lookup import Wanted, find_model
from quorate.orchestrator.storage.snapshots import Snapshot
from quorate.schemas.background import Background
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.from_events.evaluations import EarlyStart
from quorate.schemas.run_records import Event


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


def without_own_figures(file: Path, parent: Path) -> Path:
    """Return the adapter file of a site's copy of a private run, written anew without all that the site has measured.

    Any other file is returned as it is. parent: where the new folder is made. Raises ConfigError, OSError.
    """
    from quorate.learning.inference.adapter_file import by_group  # noqa: PLC0415

    started = first(read_beginning(file.parent), StartedEvent)
    if not (started.is_private_copy and run_folder.is_of_run_folder(file)):
        return file
    adapter = run_folder.checked_adapter(file)
    events = [_without_counts(event) for event in read_journal(file.parent) if event.event != "evaluated"]
    models = {adapter.facts.group or group: tensors for group, tensors in by_group(adapter).items()}
    return _written(Snapshot(adapter.facts.run, events, models, adapter.facts.groups), parent).file


def _without_counts(event: Event) -> Event:
    if event.event != "described":
        return event
    clients = {name: {"uncounted": True} for name in event.facts["clients"]}
    public = {
        name: fact for name, fact in event.facts.items() if name in {"classes", "fingerprint", "held_out", "levels"}
    }
    return event.model_copy(update={"facts": public | {"clients": clients}})


def _written(snapshot: Snapshot, parent: Path) -> Found:
    folder, facts = snapshot.write(parent)
    report = build_report(snapshot.run, snapshot.events, facts.sha256)
    files.write_whole(folder / run_folder.REPORT, (report.model_dump_json(indent=2) + "\n").encode())
    more = "" if facts.early or snapshot.has_ended else "; later ones may follow"
    using = f"using version {snapshot.version} of run {snapshot.run}"
    gist = f"{using}{more}"
    is_private = first(snapshot.events, StartedEvent).experiment.get("privacy")  # only sites calibrate it
    if facts.doubt and facts.doubt.calibrating and EarlyStart(snapshot.events).is_own_copy and not is_private:
        more += "; it is calibrated on this site's images alone, so its probabilities may differ from the coordinator's"
    return Found(str(folder), note=Background(f"{using}, {snapshot.source}{more}", gist))
