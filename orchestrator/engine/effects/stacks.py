"""Tasks whose clients upload their updates as one blob (`learning.update_stack`), and how that is admitted.

The blob is read, hashed and checked once. Each of its updates then counts or is rejected like any other.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorate.compute.tensors import Tensors
from quorate.infra.object_store.blobs import BlobStore
from quorate.learning.pipeline import Codec
from quorate.learning.training import one_thread
from quorate.learning.update_stack import open_stack
from quorate.orchestrator.engine.effects.update_checks import REASONS, form_mismatch, largest
from quorate.schemas.errors import BlobCorrupt, BlobMissing, CodecError
from quorate.schemas.messages import BlobRef, Rejected
from quorate.schemas.run_records import Accepted, OpenTask


@dataclass
class Stacks:
    """checked: by blob, each client's update or why it does not count. read: the same for accepted updates, by key."""

    blobs: BlobStore
    codec: Codec
    checked: dict[BlobRef, Mapping[str, Tensors | Rejected] | Rejected] = field(default_factory=dict)
    read: dict[str, dict[str, Tensors]] = field(default_factory=dict)

    def admit(self, blob: BlobRef, client: str, task: OpenTask, form: Tensors) -> Tensors | Rejected:
        """A client's update, or why it does not count. Raises BlobError if the store does not answer."""
        updates = self.checked.get(blob)
        if updates is None:
            updates = self.checked[blob] = self._check(blob, len(task.clients), form)
        if isinstance(updates, Rejected):
            return updates
        return updates[client] if client in updates else Rejected(reason="no update", detail="not in its task's blob")

    def tensors(self, accepted: Accepted) -> Tensors:
        """An accepted update, from memory or read again."""
        blob = accepted.update
        if blob.key not in self.read:
            _, self.read[blob.key] = open_stack(self.blobs.get(blob), self.codec)
        return self.read[blob.key][accepted.client]

    def forget(self) -> None:
        """Free the memory of all updates."""
        self.checked.clear()
        self.read.clear()

    @one_thread()
    def _check(self, blob: BlobRef, count: int, form: Tensors) -> Mapping[str, Tensors | Rejected] | Rejected:
        if blob.size > count * largest(form):
            return Rejected(reason="too large", detail=f"{blob.size} bytes, at most {count * largest(form)}")
        try:
            stacked, rows = open_stack(self.blobs.get(blob), self.codec, count * sum(t.numel() for t in form.values()))
        except (BlobMissing, BlobCorrupt, CodecError) as e:
            return Rejected(reason=REASONS[type(e)], detail=e.message)
        self.read[blob.key] = rows
        if form_mismatch(stacked, {name: t.expand(len(rows), *t.shape) for name, t in form.items()}):
            return {client: form_mismatch(row, form) or row for client, row in rows.items()}
        return rows
