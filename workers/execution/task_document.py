"""Gets the whole task of a message."""

import time

from pydantic import ValidationError

from quorate.schemas.errors import ConfigError
from quorate.schemas.messages import Task, TaskReference
from quorate.schemas.validation_errors import error_text
from quorate.workers.execution.blob_client import BlobClient

MAX_DOCUMENT = 256 * 1024 * 1024
"""Bytes of the largest task document that is read: some 100,000 clients."""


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
