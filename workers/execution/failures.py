"""Turns the error that ended a task into a code and a message without secrets.

Grants are secret, so no message contains a URL. The data of a site are secret too, so its messages contain no paths and
nothing about its data.
"""

import errno
import os
import re
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

from quorate.compute import device
from quorate.compute.gpu_errors import first_line, gpu_failure, is_gpu_error
from quorate.infra import memory, plugins
from quorate.schemas.causes import Cause, WorkerCause
from quorate.schemas.disclosure import ENCODED
from quorate.schemas.disk_faults import DiskFault, fault_in
from quorate.schemas.errors import (
    ApprovalPending,
    BlobError,
    ConnectionTooSlow,
    DataError,
    GrantRefused,
    KeyExpired,
    PluginCrashed,
    PluginError,
    QuorateError,
    Refused,
    StillEncoding,
    StoreError,
    WeightsUnavailable,
    WorkerFault,
)
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import Task, TaskFailure, TaskReference, overdue
from quorate.workers.execution.site import Site

GPU_CURE = "run `quorate check --gpu` there, or set QUORATE_DEVICE=cpu"


def task_failure(task: Task | TaskReference, error: Exception, site: Site | None = None) -> TaskFailure:
    """The message to the run about an error that ended a task."""
    message = overdue(task.deadline_s, task.deadline_key) if is_timeout(error) else public_message(error, site)
    return TaskFailure(
        run=task.run, task_id=task.task_id, attempt=task.attempt, code=failure_code(error, site), message=message,
        cause=_cause(error, site), unreadable=isinstance(error, DataError),
        refused=site is not None and is_refusal(error), pending=isinstance(error, ApprovalPending | StillEncoding),
    )  # fmt: skip


def _cause(error: Exception, site: Site | None) -> WorkerCause:
    if is_timeout(error):
        return Cause.OVERDUE
    if isinstance(error, StillEncoding):
        return Cause.STILL_ENCODING
    if isinstance(error, KeyExpired):
        return Cause.KEY_EXPIRED
    if isinstance(error, ApprovalPending):
        return Cause.UNAPPROVED
    if _disk_fault(error) in (DiskFault.FULL, DiskFault.QUOTA):
        return Cause.DISK_FULL
    return Cause.REFUSED if site and is_refusal(error) else Cause.FAILED


def _disk_fault(error: Exception) -> DiskFault | None:
    """That of this machine. The object store has its own disk."""
    return None if isinstance(error, BlobError | Refused) else fault_in(error)


def plugin_crash(error: Exception, experiment: Experiment) -> PluginCrashed | None:
    """The error as a bug of a plugin from outside; None if it was raised on purpose, or if the machine is to blame.

    A method is suspect even if the error has not passed its code, because Quorate trains the module that it builds.
    """
    if isinstance(error, QuorateError) or failure_code(error) != "client":
        return None
    choices = (experiment.model.backbone, experiment.codec, *experiment.transforms, experiment.data, experiment.public)
    outside = [choice.name for choice in (experiment.method, *choices) if choice and ":" in choice.name]
    suspects = [name for name in outside if plugins.place_in(error, [name])]
    if not suspects and experiment.method.name not in outside:
        return None
    suspect = (suspects or outside)[0]
    crash = PluginCrashed(redact_urls(f"the plugin {suspect} has failed: {plugins.described(error, [suspect])}"))
    crash.__cause__ = error
    return crash


def is_refusal(error: Exception) -> bool:
    """Whether a site's file causes the error: its policy, its enrolment, or its lists of plugins and endpoints."""
    return isinstance(error, Refused | PluginError)


def public_message(error: Exception, site: Site | None = None) -> str:
    """The message about an error without secrets: no URLs and, from a site, no host, paths or data."""
    if isinstance(error, StoreError) and (fault := _disk_fault(error)):  # its own words may name a path
        error = _failed_machine(fault.words)
    error = machine_fault(error) or error
    message = str(error) if isinstance(error, QuorateError) else f"{type(error).__name__}: {error}"
    if site and isinstance(error, StillEncoding) and not ENCODED.is_allowed(site.data.policy):
        return "still encoding images"
    if site:
        message = message.replace(f"the machine {socket.gethostname()} ", f"a machine of site {site.name} ")
    if site and not isinstance(error, Refused) and not _may_leave_site(error, message):
        withheld = f"{type(error).__name__} at site {site.name}: see the worker's log there"
        message = error.public if isinstance(error, WeightsUnavailable) else withheld
    return redact_urls(message).encode(errors="backslashreplace").decode()[:2000]


def failure_code(error: Exception, site: Site | None = None) -> Literal["client", "infra", "grant"]:
    """Whether retrying the task can help: with new grants (`grant`), later or elsewhere (`infra`), or never (`client`).

    A slow connection is the worker's: another worker of the pool may have a faster one, but a site has no other.
    """
    if isinstance(error, GrantRefused):
        return "grant"
    if isinstance(error, ConnectionTooSlow):
        return "client" if site else "infra"
    return "infra" if isinstance(error, BlobError | StoreError | StillEncoding) or machine_fault(error) else "client"


def machine_fault(error: Exception) -> WorkerFault | None:
    """The error as a fault of this machine, or None if it is the task's. A GPU that now fails a test is to blame."""
    if isinstance(error, WorkerFault):
        return error
    if isinstance(error, BlobError | StoreError | Refused) or is_timeout(error):
        return None
    reason = next(filter(None, map(_machine_problem, _causes(error))), "")
    if not reason and (problem := device.retest()):
        reason = problem.why
    hint = memory.CURE if reason == memory.OUT_OF_MEMORY else GPU_CURE if gpu_failure(error) else ""
    return _failed_machine(reason, hint) if reason else None


def _failed_machine(reason: str, hint: str = "") -> WorkerFault:
    return WorkerFault(f"the machine {socket.gethostname()} failed: {reason}", hint=hint)


def is_timeout(error: Exception) -> bool:
    """Whether the task ran into its deadline. The class is Celery's, which only infra may import."""
    return any(type(e).__name__ == "SoftTimeLimitExceeded" for e in _causes(error))


def redact_urls(text: str) -> str:
    """The text with `<url>` instead of each URL."""
    return re.sub(r"[A-Za-z][\w+.-]*://\S+", "<url>", text)


def _machine_problem(error: BaseException) -> str:
    """What is wrong with this machine according to an error; empty if the error is about something else."""
    if memory.is_out_of_memory(error):
        return memory.OUT_OF_MEMORY
    if fault := fault_in(error):
        return fault.words
    if isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE):
        return "too many files are open"
    return first_line(error) if is_gpu_error(error) else ""


def _may_leave_site(error: Exception, message: str) -> bool:
    """Whether a site may send the message: from Quorate's own errors, but not DataError, and without any path.

    Folder names may contain spaces, so the end of a path is unknown, and a message with a slash stays here.
    """
    if isinstance(error, DataError) or not isinstance(error, QuorateError):
        return False
    words = re.sub(r"https?://\S+", "", message, flags=re.IGNORECASE)
    return not re.search(r"[/\\]", words) and not any(name in words for name in _file_names(error))


def _file_names(error: BaseException) -> Iterator[str]:
    """The names, without folders, of the files that caused the error."""
    for e in _causes(error):
        if isinstance(e, OSError):
            yield from (Path(os.fsdecode(f)).name for f in (e.filename, e.filename2) if isinstance(f, str | bytes))


def _causes(error: BaseException) -> Iterator[BaseException]:
    """The error and those that led to it, the latest first."""
    cause: BaseException | None = error
    while cause is not None:
        yield cause
        cause = cause.__cause__ or cause.__context__
