"""Prepares the folder of a site or a key holder from the values of its Helm chart, and starts `quorate join` there."""

import json
import os
import stat
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NoReturn

from quorate.infra import settings
from quorate.infra.access.keyring import Role
from quorate.infra.disk.file_locks import locked, wait_for_lock
from quorate.infra.disk.file_status import exists, is_dir, is_file
from quorate.infra.disk.files import write_whole
from quorate.infra.formats.yaml_files import read_mapping
from quorate.infra.network import proxy
from quorate.infra.sites import joining
from quorate.infra.sites.invitation import Invitation, read_invitation
from quorate.infra.terminal.formatting import print_note
from quorate.schemas.advice import Command, advise, has_flag
from quorate.schemas.base import Frozen, canonical
from quorate.schemas.errors import ConfigError, DataError, QuorateError
from quorate.workers.governance.site_file import SITE_FILE

LOCK = Path(".pod-lock")
READ_AS = Path(".read-as")
"""The `Reading` from which the `data` of site.yaml came."""
HEADER = (
    "# Each start writes this file from the chart's values. It keeps only `data`, until the value `images` changes.\n"
)
POLL_S = 1.0


class Reading(Frozen):
    """How `quorate init` reads the images. source: the claim and its subPath. options: those of `init`."""

    images: Path
    source: str
    options: tuple[str, ...]


class Pod(Frozen):
    """What the chart says. invitation, enrolment: the folders of two Secrets. secret: the name of the first.

    site: the keys of site.yaml. reading: how to find its `data`, unless `site` has that.
    """

    role: Role
    invitation: Path
    secret: str
    enrolment: Path | None = None
    site: dict[str, Any] = {}
    reading: Reading | None = None


def join(pod: Pod) -> NoReturn:
    """Become `quorate join` in the current folder, once no other pod uses it. Raises ConfigError, DataError."""
    os.umask(0o077)
    if heartbeat := settings.read().heartbeat:
        Path(heartbeat).unlink(missing_ok=True)  # /tmp outlasts the container
    with _only_pod():
        _close_to_group()
        _check_role(pod, joining.stored_credentials())
        if pod.role == "site":
            _write_site_file(pod)
        invitation = _await_invitation(pod)
        _check_role(pod, read_invitation(invitation) if invitation else None)
        os.execvp("quorate", ["quorate", "join", *([str(invitation)] if invitation else [])])


def may_lack_heartbeat() -> bool:
    """Whether the site is still starting, or cannot reach its coordinator. A restart would help with neither."""
    environment = settings.read()
    credentials = joining.stored_credentials()
    if not (credentials and environment.heartbeat and exists(Path(environment.heartbeat))):
        return True
    proxy.use(environment.proxy)
    try:
        joining.check_connection(credentials)
    except QuorateError:
        return True
    return False


@contextmanager
def _only_pod() -> Iterator[None]:
    """Hold the folder's lock, which passes to `quorate join`. A pod can outlive its forced deletion."""
    with LOCK.open("ab") as file:
        if not locked(file):
            print_note("another pod uses this claim and its ledger; waiting until that has ended")
            wait_for_lock(file.fileno())
        os.set_inheritable(file.fileno(), True)
        yield


def _close_to_group() -> None:
    """Undo what `fsGroup` does to the modes. Some storage drivers apply it at every mount."""
    for path in (*Path().iterdir(), *joining.CREDENTIALS.parent.rglob("*")):
        with suppress(OSError):  # such as lost+found
            if not path.is_symlink():
                path.chmod(stat.S_IMODE(path.stat().st_mode) & 0o700)


def _check_role(pod: Pod, invitation: Invitation | None) -> None:
    if invitation and invitation.role != pod.role:
        message = f"{invitation.site} was invited as a {invitation.role}, but the value `role` is {pod.role}"
        raise ConfigError(message, hint=f"uninstall this release, and install it with --set role={invitation.role}")


def _write_site_file(pod: Pod) -> None:
    """Replace every key, so that no earlier policy stays."""
    keys = pod.site | _enrolment(pod.enrolment)
    if pod.reading:
        keys = {"data": _data(pod.reading)} | keys
    else:
        READ_AS.unlink(missing_ok=True)
    lines = (f"{key}: {json.dumps(value, ensure_ascii=False)}\n" for key, value in keys.items())
    write_whole(SITE_FILE, "".join([HEADER, *lines]).encode())
    print_note(f"each start rewrites {SITE_FILE}; to change the policy, upgrade with another value `policy`")


def _enrolment(folder: Path | None) -> dict[str, Any]:
    """Another party has written these lines, so they may not set the policy."""
    if folder is None:
        return {}
    file = _file_of_secret(folder)
    lines = read_mapping(file) if file else {}
    if lines.keys() != {"key_holder"} or not lines["key_holder"]:
        hint = advise("put only the output of `{}` into it", Command("key-holder enrol", "NAME"))
        raise ConfigError("the Secret that the value `enrolmentSecret` names holds no enrolment, or more", hint=hint)
    return lines


def _data(reading: Reading) -> object:
    """Return the `data` of the last start. New images must not change how the old ones are read."""
    with suppress(OSError, ConfigError, KeyError):  # the first start, or a damaged file, of which `init` keeps a copy
        if READ_AS.read_bytes() == canonical(reading):
            return read_mapping(SITE_FILE)["data"]
    READ_AS.unlink(missing_ok=True)
    _init(reading)
    write_whole(READ_AS, canonical(reading))
    return read_mapping(SITE_FILE)["data"]


def _init(reading: Reading) -> None:
    from quorate.cli.init import init  # noqa: PLC0415

    _require_readable(reading)
    words = [str(reading.images), "--site", "--force", *reading.options]
    try:
        init.main(words, "quorate init", standalone_mode=False)
    except DataError as e:
        if has_flag(e.hint):
            e.hint += "; put such options into the value `images.options`"
        raise
    print_note("options such as --role go into the value `images.options`")
    print_note("the value `policy` replaces that protection, and `siteYaml.classes` that list")


def _require_readable(reading: Reading) -> None:
    try:
        if is_dir(reading.images):
            os.listdir(reading.images)
        else:
            reading.images.open("rb").close()
    except PermissionError:
        hint = "add the group of the images to the value `podSecurityContext.supplementalGroups`"
        raise DataError(f"user {os.getuid()} may not read the claim {reading.source}", hint=hint) from None
    except FileNotFoundError:
        message = f"there is no {reading.images} in the claim {reading.source}"
        raise DataError(message, hint="correct the value `images.path`") from None


def _await_invitation(pod: Pod) -> Path | None:
    """Return the invitation, or None if there is none and the site has joined already."""
    if not (_file_of_secret(pod.invitation) or joining.stored_credentials()):
        print_note(f"waiting for the invitation in the Secret {pod.secret}; nothing has left this pod")
        while not _file_of_secret(pod.invitation):
            time.sleep(POLL_S)
    return _file_of_secret(pod.invitation)


def _file_of_secret(folder: Path) -> Path | None:
    """Return the one file of a mounted Secret, whatever its name. Kubernetes's own names begin with two dots."""
    files = sorted(path for path in folder.glob("[!.]*") if is_file(path) and path.stat().st_size)
    if len(files) > 1:
        names = ", ".join(path.name for path in files)
        raise ConfigError(f"the Secret at {folder} has several files: {names}", hint="create it again with one")
    return next(iter(files), None)
