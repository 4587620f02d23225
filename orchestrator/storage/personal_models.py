"""Where the models of `evaluate.personal` are. The journal names them.

Those of simulated clients are copied from the store into the folder of the run. Those of a site stay there.
"""

from collections.abc import Iterable
from contextlib import suppress

from quorate.infra.object_store.blobs import BlobStore
from quorate.schemas.errors import BlobCorrupt, BlobMissing
from quorate.schemas.messages import OWN, BlobRef
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event

LARGEST = 256 * 2**20
"""Bytes of the largest personal model."""


def references(events: Iterable[Event], version: int) -> dict[str, BlobRef]:
    """The personal model of each client that has adapted this version."""
    adapted = (e for e in events if e.event == "evaluated" and e.version == version and "personal_model" in e.facts)
    return {str(e.client): BlobRef.model_validate(e.facts["personal_model"]) for e in adapted}


def file_name(model: BlobRef) -> str:
    """Where a personal model is in the folder of its run."""
    return f"personal/{model.sha256[:32]}.safetensors"


def read_stored(blobs: BlobStore, events: list[Event], report: Report) -> dict[str, bytes]:
    """The stored personal models of the last and the best version, by file name. Raises BlobError."""
    versions, found = {report.version, (report.best or report).version}, {}
    for model in (model for version in versions for model in references(events, version).values()):
        if not model.key.startswith(OWN):
            with suppress(BlobMissing, BlobCorrupt):  # whoever asks for this one is told that it is missing
                found[file_name(model)] = blobs.get(model)
    return found
