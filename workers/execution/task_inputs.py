"""Reads what a task needs: its document, each client's examples and private state, or the models to merge."""

import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

import structlog
import torch
from pydantic import ValidationError

from quorate.compute.tensors import Tensors, unpack
from quorate.data.splitting.owners import Owner, Owners
from quorate.learning.method import Examples, Method
from quorate.learning.pipeline import Codec, open_update
from quorate.learning.setting import Setting
from quorate.schemas.errors import BlobCorrupt, BlobMissing, CodecError, ConfigError
from quorate.schemas.experiment import Setting as SentSetting
from quorate.schemas.messages import ClientSlot, Ref, Task, TaskReference
from quorate.schemas.validation_errors import error_text
from quorate.workers.execution.blob_client import BlobClient
from quorate.workers.execution.failures import redact_urls
from quorate.workers.execution.private_state import PrivateStore
from quorate.workers.execution.resources import Resources

log = structlog.get_logger()

MAX_DOCUMENT = 256 * 1024 * 1024
"""Bytes of the largest task document that is read: some 100,000 clients."""


@dataclass(frozen=True)
class TaskInputs:
    """One `train` or `evaluate` task, with all that its clients share.

    setting, incoming: on the device of the task. The clients' examples go there too, and updates come back to the CPU.
    """

    task: Task
    setting: Setting
    method: Method
    incoming: Tensors
    resources: Resources
    private: PrivateStore
    blobs: BlobClient
    _available: dict[str, Owner] = field(default_factory=dict, init=False, compare=False)
    """The owners that this task has looked up, by client."""
    _modified: dict[Path, int] = field(default_factory=dict, init=False, compare=False)
    """When folders of images were last modified, looked up once for all clients of the task."""

    @cached_property
    def device(self) -> torch.device:
        """Where the clients train or are evaluated."""
        return self.setting.texts.device

    @cached_property
    def sent(self) -> SentSetting:
        """The setting as the run has sent it, with what methods need not know."""
        return self.resources.read_setting(self.task.setting)

    @property
    def age(self) -> int:
        """The version of the incoming model as methods see it, which counts from 0 again when the run starts anew."""
        version, first = self.task.base, self.sent.first_version
        return version - first if version >= first else version

    @property
    def has_last_version(self) -> bool:
        """Whether the run has planned no version after the incoming one."""
        return self.task.base >= self.sent.last_version

    @cached_property
    def owners(self) -> Owners:
        """All owners, looked up once for all clients of the task."""
        return self.resources.owners_in(self.task)

    def owner(self, slot: ClientSlot) -> Owner:
        """A client's owner, with the images that are still there. Raises DataError."""
        if slot.client not in self._available:
            self._available[slot.client] = self.resources.available(self.owners.find(slot.client), self._modified)
        return self._available[slot.client]

    def all_training_owners(self) -> list[Owner]:
        """The same for all owners that are not held out, also those of other tasks."""
        return [self.resources.available(owner, self._modified) for owner in self.owners.clients.values()]

    def examples(self, owner: Owner) -> tuple[Examples, int]:
        """The owner's examples in the form that the method needs, and how many images had to be encoded for them."""
        if self.method.traits.cached:
            return self.resources.examples_in_chunks(self.setting, owner)
        return self.resources.image_examples(self.setting, owner), 0

    def read_private(self, slot: ClientSlot) -> tuple[Tensors, dict[str, float]]:
        """A client's private state, and a metric if it is lost: the client then starts again without it."""
        try:
            return self.private.read(self.task.run, slot), {}
        except (BlobMissing, BlobCorrupt, CodecError) as e:
            log.warning("private state is lost, starting without it", who=slot.client, error=redact_urls(str(e)))
            return {}, {"private_lost": 1.0}


def client_models(inputs: Mapping[str, Ref], blobs: BlobClient, codec: Codec) -> tuple[Tensors, ...]:
    """The model of each counted client, its base plus its update, in client order.

    inputs: `base/<version>` and `update/<version>/<client>`. Raises BlobError, CodecError, GrantRefused.
    """
    bases = {name: unpack(blobs.get(ref)) for name, ref in inputs.items() if name.startswith("base/")}
    updates = {tuple(reversed(name.split("/"))): ref for name, ref in inputs.items() if name.startswith("update/")}
    return tuple(
        _add(bases[f"base/{base}"], open_update(blobs.get(ref), codec)[0])
        for (_, base, _), ref in sorted(updates.items(), key=lambda item: (item[0][0], int(item[0][1])))
    )


def _add(base: Tensors, update: Tensors) -> Tensors:
    return {name: t + update[name] if name in update else t for name, t in base.items()}


def fetch_task(message: Task | TaskReference, blobs: BlobClient) -> Task:
    """The task of a message. A `TaskReference` only refers to it, because the task is too large for the queue.

    Raises ConfigError, GrantRefused, BlobMissing, BlobCorrupt, BlobError.
    """
    if isinstance(message, Task):
        grant = message.setting.grant
        if grant is not None and grant.expires < time.time():  # this clock may be wrong, so let the store decide
            blobs.get(message.setting)
        return message
    size = message.document.blob.size
    if size > MAX_DOCUMENT:
        raise ConfigError(f"the task's document has {size} bytes, but at most {MAX_DOCUMENT} are read")
    try:
        task = Task.model_validate_json(blobs.get(message.document))
    except ValidationError as e:
        raise ConfigError(f"the task's document is not understood: {error_text(e, Task)}") from None
    if (task.run, task.attempt_id) != (message.run, message.attempt_id):
        raise ConfigError("the document belongs to another task")
    return task
