"""Every error that Quorate raises on purpose.

A worker's invalid input is not an error: it is recorded as `quorate.schemas.messages.Rejected`.
"""

from collections.abc import Iterable
from typing import Self

from quorate.schemas.advice import edited, joined


class QuorateError(Exception):
    """The base class of all errors that Quorate raises on purpose.

    The message and the hint are strings. If they name a flag or a command, they are `Advice`, which holds its values.
    """

    exit_code = 1

    def __init__(self, message: str, *, hint: str = "") -> None:
        self.message = _encodable(message)
        self.hint = _encodable(hint)
        super().__init__(self.message)

    def __str__(self) -> str:
        return joined("", (self.message, " (", self.hint, ")")) if self.hint else self.message


def _encodable(text: str) -> str:
    """A file name may contain bytes that are not text, and a message must fit into JSON and on a terminal."""
    kept = edited(text, _escaped)
    return kept if _escaped(kept) == kept else _escaped(text)  # a flag itself may name such a file


def _escaped(text: str) -> str:
    return text.encode(errors="backslashreplace").decode()


class ConfigError(QuorateError):
    """The experiment or the command line is invalid."""

    exit_code = 2


class Conflicts(ConfigError):
    """Settings of an experiment do not go together. The message has a line for each conflict."""

    @classmethod
    def of(cls, conflicts: Iterable[str]) -> Self:
        """Return the error for these sentences. It drops each that ends an earlier one, which may also name a place."""
        lines: list[str] = []
        for conflict in conflicts:
            if not any(line.endswith(conflict) for line in lines):
                lines.append(conflict)
        return cls("\n".join(line.replace("\n", " ") for line in lines))


class PluginError(ConfigError):
    """A plugin is unknown, cannot be loaded, or does not accept its parameters."""


class ModelNotChosen(ConfigError):
    """A run was scored with other models than its default one, so the user must choose."""


class WeightsUnavailable(ConfigError):
    """A machine does not have the weights of a backbone.

    public: the reason as a site may send it, without its paths and without what its network has answered.
    """

    def __init__(self, message: str, *, hint: str = "", public: str = "") -> None:
        super().__init__(message, hint=hint)
        self.public = public or "it cannot read the weights of the backbone (its worker's log says why)"

    @classmethod
    def of_download(cls, name: str, message: str, hint: str) -> "WeightsUnavailable":
        """name: of the model, as the experiment gives it and as `quorate weights` takes it."""
        cure = f"on a machine with internet, run `quorate weights {name}`, and bring the folder to the site"
        return cls(message, hint=hint, public=f"it cannot download the backbone, and has no copy of it ({cure})")


class SettingsError(ConfigError):
    """A setting in the environment (URL, credentials, folder) is wrong."""


class ProtocolMismatch(SettingsError):
    """Two parties speak different protocols. The hint says which one to upgrade."""


class Refused(ConfigError):
    """A site does not agree to a task. The message goes to the run, so it must say nothing about the site's data."""


class ApprovalPending(Refused):
    """The site's owner has not approved the experiment yet. The same task may succeed later."""


class StillEncoding(QuorateError):
    """A worker has too many images left to encode for the deadline of a task. The same task will succeed later."""


class DataError(QuorateError):
    """Images, folders, splits or partitions are not usable.

    others: further errors of the same check (see collected_errors). complete: whether the check was finished.
    """

    exit_code = 2
    others: "tuple[DataError, ...]" = ()
    complete = True


class CodecError(QuorateError):
    """A payload cannot be encoded or decoded."""


class NameClash(ConfigError):
    """The file system cannot tell a name from one that is taken."""


class BlobError(QuorateError):
    """The object store failed."""


class BlobMissing(BlobError):
    """Nothing is stored under the key."""


class BlobExists(BlobError):
    """The key is written already."""


class BlobCorrupt(BlobError):
    """The size or the hash of an object differs from its reference."""


class GrantRefused(BlobError):
    """The store refused a grant: expired, another key or another method."""


class KeyExpired(GrantRefused):
    """The key that has signed a grant has expired, or was revoked."""


class ListingIncomplete(BlobError):
    """A folder of the store cannot be read, so its keys are unknown."""


class BlobUnavailable(BlobError):
    """The object store does not answer, or is not ready. A retry may succeed."""


class StoreError(QuorateError):
    """The state store or the stream failed."""


class StoreUnavailable(StoreError):
    """The state store or the stream does not answer, or is not ready. A retry may succeed."""


class KeyHolderUnavailable(StoreUnavailable):
    """The key holder does not answer. A run waits for it as for a store."""


class NoLocks(StoreError):
    """A folder is on a file system that cannot lock files."""

    exit_code = 2


class LedgerError(StoreError):
    """The ledger of a site cannot be written or read, so nothing may leave."""


class LedgerWithoutLocks(LedgerError, NoLocks):
    """The private folder of a site is on a file system that cannot lock files."""


class LedgerOutOfDate(LedgerError):
    """The coordinator has counted more releases of a site than its ledger has."""


class ConnectionTooSlow(QuorateError):
    """The connection is too slow to transfer an object within the deadline of its task."""


class WorkerFault(QuorateError):
    """The worker's machine failed: its GPU, memory or disk. Another worker may be able to execute the task."""


class MaskRefused(QuorateError):
    """The masks of secure aggregation cannot be removed from these updates."""


class BusError(QuorateError):
    """It is unknown whether a task was published. Sending it again with the same id is safe."""


class LeaseLost(QuorateError):
    """Another loop owns the run."""

    exit_code = 3


class RunFailed(QuorateError):
    """The run ended before its last version.

    code: the kind of failure, which is stored with the run. Messages may be reworded, but codes stay.
    """

    code = "cannot_proceed"


class QuorumError(RunFailed):
    """Too few updates arrived, even after `retries` retries."""

    code = "too_few_updates"


class Cancelled(RunFailed):
    """An operator cancelled the run."""

    code = "cancelled"


class AggregationError(RunFailed):
    """The updates of a round could not be merged, or every distillation of the run has failed."""

    code = "merge_failed"


class LabelsExchanged(RunFailed):
    """Owners give the same images different labels, and one model cannot serve both sides."""

    code = "labels_exchanged"


class PluginCrashed(RunFailed):
    """A plugin from outside has a bug. The exception of that bug is the `__cause__`."""

    code = "plugin_crashed"


class CannotResume(RunFailed):
    """A stored run needs a behaviour that was deleted, and has no trained version to end with."""

    code = "cannot_resume"
