"""Tells the user that a run which goes on does not use labels that were corrected since it began.

If workers hold the images, the changes cannot be counted. A worker that has lost its cache lists the images again, and
uses the new labels from then on.
"""

from contextlib import suppress
from pathlib import Path

from pydantic import ValidationError

from quorate.data.image_list_cache import ImageListCache
from quorate.data.splitting.label_records import changed_labels
from quorate.data.splitting.owners import read_images
from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.settings import Settings
from quorate.infra.terminal.formatting import counted
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.places import moved_setting
from quorate.schemas.errors import BlobError, ConfigError, DataError
from quorate.schemas.experiment import Experiment, Setting
from quorate.workers.execution.run_data import RunData

CURE = "start a new run with another name"


def label_warning(run: str, experiment: Experiment, blobs: BlobStore, environment: Settings) -> str:
    """The warning for a run that goes on. Empty for a new run, or if this process can see that no label has changed."""
    last = Commits(run, blobs).last()
    if last is None:
        return ""
    if not environment.bus.startswith("local:"):  # only the workers know
        return f"run {run} goes on with the labels that it began with; if some were corrected since, {CURE}"
    with suppress(BlobError, ConfigError, DataError, ValidationError):  # the run reports it
        setting = moved_setting(Setting.model_validate_json(blobs.get(last.setting)), experiment)
        if count := _changes(setting, run, environment.cache):
            return (
                f"warning: the labels of {counted(count, 'image')} have changed since run {run} began; it goes on "
                f"with the old ones, for training and for testing (to use the new ones, {CURE})"
            )
    return ""


def _changes(setting: Setting, run: str, cache: Path) -> int:
    """Without the list of its images, a run reads the labels anew."""
    key, data = RunData(setting, run, cache, None).key, setting.experiment.data
    before = ImageListCache(cache / "listings").load(key)
    return changed_labels(before, read_images(data, cache)) if before and data else 0
