"""Finds the record of a run's split, which knows by their contents the images that its model has learned from."""

from pathlib import Path

from quorate.orchestrator.discovery.labelled import Labelled
from quorate.orchestrator.experiment.starting_model import split_of
from quorate.orchestrator.storage import run_folder
from quorate.orchestrator.use.open_model import Opened
from quorate.schemas.splits import SplitRecord
from quorate.workers.data._scoring_split import joined
from quorate.workers.data.run_split import SiteRecords
from quorate.workers.governance.site_file import site_here


def record_of(opened: Opened, labelled: Labelled, site_file: Path | None) -> SplitRecord | None:
    """The record of the model's run, with that of the images that it was adapted to. Raises ConfigError."""
    of_run = _of_run(opened, labelled, site_file)
    own = run_folder.read_split(opened.file.parent) if opened.adapter.facts.adaptations else None
    return joined(of_run, own) if of_run and own else of_run or own


def _of_run(opened: Opened, labelled: Labelled, site_file: Path | None) -> SplitRecord | None:
    """The record in the folder of the model's run, or else that of the site here."""
    if record := split_of(opened.adapter, opened.file):
        return record
    site = labelled.site or site_here(site_file)
    return SiteRecords(site.private).read(opened.adapter.facts.run) if site else None
