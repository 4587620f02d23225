"""Finds the model of an adapter in the store, with the tensors that only serve the training.

No result holds these. `start_from` and the pictures of a report use them while the store has them, above all for the
models of the folds.
"""

from contextlib import suppress

from quorate.compute.tensors import Tensors, fingerprint
from quorate.infra import settings
from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.runtime import connect_blobs
from quorate.learning.inference.adapter_file import Adapter, flatten_groups
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.outages import warn_once
from quorate.schemas.adapter import AdapterFacts
from quorate.schemas.delivery import for_predicting
from quorate.schemas.errors import BlobCorrupt, BlobMissing, SettingsError


def stored_tensors(facts: AdapterFacts, blobs: BlobStore) -> Tensors | None:
    """Return all tensors of the adapter's model; None if the store lacks it, or has another run of its name."""
    commits = Commits(facts.run, blobs)
    with suppress(BlobMissing, BlobCorrupt):
        models = commits.read(keys.version(facts.run, facts.version)).models[facts.version]
        main = flatten_groups({group: commits.get_model(blob) for group, blob in models.items()})
        for tensors in (main, ModelTensors(main).on_embedding()):
            if facts.sha256 in map(fingerprint, (for_predicting(facts.method.name, tensors), tensors)):
                return tensors
    return None


def whole(adapter: Adapter, blobs: BlobStore) -> Adapter:
    """Return the adapter with all tensors that it or the store has. Its facts stay. Raises BlobError."""
    return Adapter(adapter.facts, adapter.tensors | (stored_tensors(adapter.facts, blobs) or {}))


def with_fold_models(adapter: Adapter, blobs: BlobStore | None = None) -> Adapter:
    """As `whole`, but it asks the store only for missing models of folds. blobs: by default that of the settings."""
    if not adapter.facts.images_in_folds or ModelTensors(adapter.tensors).has_folds:
        return adapter
    with suppress(SettingsError):  # a site has no credentials for the store
        return whole(adapter, blobs or connect_blobs(settings.read(), warn_once))
    return adapter
