"""Finds the record of a run's split, which knows by their contents the images that its model has learned from.

It also knows their patient ids, so if two hospitals use the same id, both patients count as seen. With `--at`, a site
that has lost its record also scores its training images.
"""

from itertools import compress
from pathlib import Path

import torch

from quorate.data.splitting.run_split import SiteRecords
from quorate.data.splitting.scoring_split import learned_from
from quorate.infra.terminal.formatting import path_text
from quorate.orchestrator.experiment.earlier_images import with_recognised
from quorate.orchestrator.experiment.starting_model import folder_of, split_of
from quorate.schemas.scores._scored import Seen
from quorate.schemas.splits import SplitRecord
from quorate.use.labelled.source import Labelled
from quorate.use.open_model import Opened
from quorate.workers.governance.site_file import site_here


def seen_by(opened: Opened, labelled: Labelled, site: Path | None) -> tuple[Seen | None, torch.Tensor]:
    """The images that a model has learned from, or None without a record; and if each image or its group is one."""
    record = record_of(opened, labelled, site)
    if record is None:
        return None, torch.zeros(len(labelled.images), dtype=torch.bool)
    paths = list(map(path_text, labelled.images.paths))
    whole = labelled.whole or labelled.images  # an image that is not scored may be the copy that was learned
    places = {path: place for place, path in enumerate(whole.paths)}
    scored = [places[path] for path in labelled.images.paths] if labelled.whole else slice(None)
    same, related = (mask[scored] for mask in learned_from(whole, record))
    images = tuple(compress(paths, same))
    same_group = tuple(compress(paths, related))
    return Seen(images=images, same_group=same_group, is_complete=record.is_complete), torch.tensor(same | related)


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
