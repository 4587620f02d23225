"""Where everything of a run lies in the object store. No key is a secret.

Each key is written once, except the probe. A run that gets more versions replaces its experiment and deletes its end.

runs/<run>/experiment.json            the resolved experiment
runs/<run>/setting/<sha>.json         the setting, with the classes and the backbone that the owners agreed on
runs/<run>/versions/<n>.json          the commits
runs/<run>/models/<n>-<sha>...        the tensors of a group at a version
runs/<run>/journal/<n>-<sha>.jsonl    the events of a commit
runs/<run>/journal/<n>-early.jsonl    the scores of the last version, until the run has ended
runs/<run>/updates/<task>/...         what workers upload
runs/<run>/private/<task>/...         private state of simulated clients
runs/<run>/personal/<task>/...        their models of `evaluate.personal`
runs/<run>/own_model/<task>/...       models of one client's images, from sites that share them
runs/<run>/tasks/<task>/...           tasks that are too large for the bus
runs/<run>/start/<task>.<attempt>     descriptions, the tensors of version 0, and the results of merge tasks
runs/<run>/final.json                 how the run ended
runs/<run>/cleared.json               that its sums are deleted, and which models replace those of its commits
"""

import re
from functools import lru_cache

from quorate.schemas.base import NAME
from quorate.schemas.errors import BlobError, ConfigError
from quorate.schemas.messages import BlobRef
from quorate.schemas.run_records import OpenTask

UPLOADS = ("updates", "private")
"""The kinds of objects that clients upload."""

STACK = "_stack"
"""Stands for all clients of a task that uploads their updates together. No client can have this name."""


def root(run: str) -> str:
    """The prefix of all keys of a run."""
    return f"runs/{run}/"


def experiment(run: str) -> str:
    """The resolved experiment."""
    return f"{root(run)}experiment.json"


def setting(run: str, sha256: str) -> str:
    """A setting, under its digest."""
    return f"{root(run)}setting/{sha256}.json"


def versions(run: str) -> str:
    """The prefix of the keys of commits."""
    return f"{root(run)}versions/"


def version(run: str, number: int) -> str:
    """A commit. The keys sort like the versions."""
    return f"{versions(run)}{number:08d}.json"


def commit_version(key: str) -> int:
    """The version of a commit, from its key. Raises BlobError."""
    name = key.rpartition("/")[2].removesuffix(".json")
    if not name.isdecimal():
        raise BlobError(f"{key} is not a commit: it has no number")
    return int(name)


def model_version(key: str) -> int:
    """The version at which a model was stored, from its key."""
    return int(key.rpartition("/")[2].partition("-")[0])


def model(run: str, number: int, sha256: str) -> str:
    """The tensors of a group at a version. The digest makes a second write of the same tensors harmless."""
    return f"{root(run)}models/{number:08d}-{sha256}.safetensors"


def earlier_model(run: str, sha256: str) -> str:
    """The model of `start_from` with its own classes. It stays as long as the run."""
    return f"{root(run)}earlier/{sha256}.safetensors"


def journal(run: str, number: int, sha256: str) -> str:
    """The events of a version. With the digest, because a commit that failed may have left other events behind."""
    return f"{root(run)}journal/{number:08d}-{sha256[:16]}.jsonl"


def early_events(run: str, number: int) -> str:
    """The scores of the last version. The sweep deletes them, as it does any journal that nothing refers to."""
    return f"{root(run)}journal/{number:08d}-early.jsonl"


def merged_model(run: str, sha256: str) -> str:
    """A merged model for a worker to refine, under its digest."""
    return f"{root(run)}start/merged-{sha256}.safetensors"


def final(run: str) -> str:
    """How the run ended."""
    return f"{root(run)}final.json"


def cleared(run: str) -> str:
    """That the run has given up its sums."""
    return f"{root(run)}cleared.json"


def start(run: str, task_id: str, attempt: int) -> str:
    """The output of a describe, init or merge task."""
    return f"{root(run)}start/{task_id}.{attempt}"


def probe(run: str) -> str:
    """What the loop writes to see whether the store takes writes."""
    return f"{root(run)}start/probe"


def is_output(blob: BlobRef, run: str, task: OpenTask) -> bool:
    """Whether the blob lies where a worker was allowed to write the output of this task, in any attempt."""
    return blob.key in {start(run, task.task_id, n) for n in range(1, task.attempt + 1)}


def task_documents(run: str) -> str:
    """The prefix of the keys of tasks that are too large for the bus."""
    return f"{root(run)}tasks/"


def task_document(run: str, task_id: str, attempt: int, sha256: str) -> str:
    """A task that is too large for the bus. With the digest, because a task that is sent again has new grants."""
    return f"{task_documents(run)}{task_id}/{attempt}-{sha256[:16]}.json"


def task_of(document: str, run: str) -> str:
    """The id of the task in a document."""
    return document.removeprefix(task_documents(run)).partition("/")[0]


def sum_members(run: str, version: int) -> str:
    """Which updates were unmasked for a version."""
    return f"{root(run)}updates/sum-{version}.json"


def uploads(run: str, kind: str) -> str:
    """The prefix of the keys of all objects of a kind, e.g. `updates` or `private`."""
    return f"{root(run)}{kind}/"


def upload(run: str, kind: str, task_id: str, attempt: int, client: str) -> str:
    """One client's `updates`, `private`, `personal` or `own_model` blob of one attempt."""
    return f"{uploads(run, kind)}{task_id}/{attempt}/{client}.safetensors"


def task_uploads(run: str, task: OpenTask) -> list[str]:
    """Everything that the clients of a training task may have written, in any attempt."""
    attempts = range(1, task.attempt + 1) if task.kind == "train" else ()
    if task.stacked:
        return [upload(run, "updates", task.task_id, n, STACK) for n in attempts]
    return [upload(run, kind, task.task_id, n, c) for kind in UPLOADS for n in attempts for c in task.clients]


def is_upload(blob: BlobRef, run: str, kind: str, task: OpenTask, client: str) -> bool:
    """Whether the blob lies where this client was allowed to write for this task, in any attempt."""
    name = STACK if task.stacked else client
    return blob.key in _attempts(run, kind, task.task_id, task.attempt, name)


@lru_cache(maxsize=1)  # all clients of a stack ask for the same keys
def _attempts(run: str, kind: str, task_id: str, last: int, name: str) -> frozenset[str]:
    return frozenset(upload(run, kind, task_id, n, name) for n in range(1, last + 1))


def is_stack(blob: BlobRef) -> bool:
    """Whether the blob holds the updates of all clients of a task."""
    return blob.key.endswith(f"/{STACK}.safetensors")


def is_run_name(name: str) -> bool:
    """Whether a run can have this name. A folder of another name is not a run, e.g. a copy put aside."""
    return re.fullmatch(NAME, name) is not None


def valid_run_name(name: str) -> str:
    """The name, if a run can have it. Raises ConfigError."""
    if not is_run_name(name):
        raise ConfigError(f"{name!r} is not a valid name for a run", hint="letters, digits, _ . - only, at most 64")
    return name
