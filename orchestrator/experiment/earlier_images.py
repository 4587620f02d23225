"""Recognises the images of an earlier run by their pictures, if `quorate.train` has got either side as pixels."""

from collections.abc import Iterator
from pathlib import Path

from quorate.data.images import Images
from quorate.data.python_copies import may_have_pixels, with_same_pictures
from quorate.data.splitting.owners import read_images
from quorate.infra import settings
from quorate.orchestrator.storage.journal import read_beginning
from quorate.schemas.errors import QuorateError
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.experiment import Data
from quorate.schemas.splits import SplitRecord


def with_recognised(
    record: SplitRecord | None, folder: Path | None, data: Data | None, images: Images | None = None
) -> SplitRecord | None:
    """Return the record of the run in a folder, as it holds for other data. images: theirs, if they have been read."""
    if not (record and folder and data):
        return record
    earlier = list(_data_of_runs(folder))
    if not any(map(may_have_pixels, [data, *earlier])):
        return record
    cache = settings.read().cache
    try:
        images = images or read_images(data, cache)
    except QuorateError:  # only the workers may have them
        return record.model_copy(update={"is_complete": False})
    return with_same_pictures(record, earlier, images, cache)


def _data_of_runs(folder: Path) -> Iterator[Data]:
    """The data of a run and of those that it started from, as far as their folders are here."""
    visited = set[Path]()
    while folder not in visited:
        visited.add(folder)
        try:
            experiment = first(read_beginning(folder), StartedEvent).experiment
            yield Data.model_validate(experiment.get("data"))
        except QuorateError, ValueError:
            return
        if start := experiment.get("start_from"):
            folder = Path(str(start)).parent
