"""Finds the record of a run's split, which knows by their contents the images that its model has learned from.

It also knows their patient ids, so if two hospitals use the same id, both patients count as seen. With `--at`, a site
that has lost its record also scores its training images.
"""

from pathlib import Path

from quorate.data.splitting.run_split import SiteRecords
from quorate.orchestrator.experiment.earlier_images import with_recognised
from quorate.orchestrator.experiment.starting_model import folder_of, split_of
from quorate.schemas.splits import SplitRecord
from quorate.use.labelled.source import Labelled
from quorate.use.open_model import Opened
from quorate.workers.governance.site_file import site_here


def record_of(opened: Opened, labelled: Labelled, site_file: Path | None) -> SplitRecord | None:
    """The record of the run, or else this site's, with the images that the model was adapted to. Raises ConfigError."""
    folder = folder_of(opened.adapter, opened.file)
    record = with_recognised(split_of(opened.adapter, opened.file), folder, labelled.data, labelled.images)
    if record is None and (site := labelled.site or site_here(site_file)):
        record = SiteRecords(site.private).read(opened.adapter.facts.run)
    further = [step.contents for step in opened.adapter.facts.adaptations]
    if not further:
        return record
    record = record or SplitRecord(keys={}, is_complete=False)
    return record.model_copy(update={"keys": record.keys | {"train": record.keys.get("train", "") + "".join(further)}})
