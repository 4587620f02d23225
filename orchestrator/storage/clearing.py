"""Clears the store of a real federation whose run has ended for good, so that it holds no sums.

Commits are written once. So a record names the models that take the place of theirs, and the sweep then deletes all
that only further training would need. An interrupted clearing is completed when the run is resumed.
"""

from quorate.orchestrator.storage import keys, more_versions
from quorate.orchestrator.storage.cleanup import lasting_models
from quorate.orchestrator.storage.commits import Commits, put_once
from quorate.schemas.base import canonical
from quorate.schemas.delivery import for_predicting
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import BlobRef
from quorate.schemas.run_records import Cleared, Final


def is_due(experiment: Experiment, final: Final) -> bool:
    """Whether the run gives up its sums."""
    return not (more_versions.keeps_sums(experiment) or more_versions.is_resumable(final.code))


def clear(commits: Commits, experiment: Experiment, *, keeps_models: bool = False) -> None:
    """Store what predicts of each lasting model, and then the record. Raises BlobError.

    keeps_models: a site still needs them as they are.
    """
    if commits.cleared():
        return
    models = [] if keeps_models else lasting_models(commits, commits.last())
    found = {blob.key: _predicting_part(commits, blob, experiment.method.name) for blob in models}
    record = Cleared(models={key: blob for key, blob in found.items() if blob.key != key})
    put_once(commits.blobs, keys.cleared(commits.run), canonical(record))


def _predicting_part(commits: Commits, blob: BlobRef, method: str) -> BlobRef:
    whole = commits.get_model(blob)
    part = for_predicting(method, whole)
    return blob if len(part) == len(whole) else commits.put_model(keys.model_version(blob.key), part)
