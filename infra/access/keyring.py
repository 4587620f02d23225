"""The keys of the loop, in `keyring.json` of the folder QUORATE_KEYS.

Each member has its own keys for both directions. After a rotation it has several generations of them: tasks are signed
with all, and answers with any of them count, until the old ones are retired.
"""

import hmac
import json
import operator
import os
from pathlib import Path
from typing import Annotated, Literal

from pydantic import Field, StringConstraints, ValidationError

from quorate.infra.access.signatures import answer_message, is_valid, sign, task_message
from quorate.infra.disk.files import read_whole
from quorate.infra.network.server_readiness import Notify, ignore
from quorate.schemas.advice import Command
from quorate.schemas.base import Frozen, Name, Sha256
from quorate.schemas.errors import SettingsError

FILE = "keyring.json"
REMOVED = "removed"
"""The folder with an empty file for each removed site."""
MAX_BYTES = 16 * 2**20
MAX_GENERATIONS = 4
Role = Literal["site", "key-holder"]
Key = Annotated[str, StringConstraints(pattern=r"^[0-9a-f]{64}$")]


class Generation(Frozen):
    """task_key: private, signs tasks. answer_key: public, checks answers. password_sha256: of a site's Redis user.

    is_invitation: the site has yet to replace answer key and password by its own.
    """

    task_key: Key = Field(repr=False)
    answer_key: Key
    password_sha256: Sha256
    is_invitation: bool = Field(default=False, exclude_if=operator.not_)


class Member(Frozen):
    """A site or the pool. generations: the oldest first. bus, state: the URLs in the settings of a site.

    invited_as: the role in its invitations; null if it gets its keys in a file for the shell.
    """

    generations: tuple[Generation, ...] = Field(default=(), max_length=MAX_GENERATIONS)
    bus: str = ""
    state: str = ""
    invited_as: Role | None = Field(default=None, exclude_if=operator.not_)

    @property
    def has_joined(self) -> bool:
        """Whether it has other keys than those of an invitation."""
        return not all(keys.is_invitation for keys in self.generations)


class StreamKey(Frozen):
    """Authenticates what the loop writes into a stream. retired_ms: by Redis' clock; it covers no later entries."""

    secret: Key = Field(repr=False)
    retired_ms: int | None = None

    def mac(self, *parts: str) -> str:
        """The HMAC-SHA256 of an entry."""
        return hmac.new(bytes.fromhex(self.secret), json.dumps(parts).encode(), "sha256").hexdigest()


class Keyring(Frozen):
    """The content of the file. stream_keys: the oldest first."""

    format: Literal[1] = 1
    members: dict[Name | Literal["_pool"], Member]
    stream_keys: tuple[StreamKey, ...] = Field(min_length=1)

    def sign_task(self, member: str, text: str) -> str:
        """The signatures of a task, separated by spaces; empty if there is no such member."""
        message = task_message(member, text)
        return " ".join(sign(keys.task_key, message) for keys in self._generations(member))

    def accepts_answer(self, member: str, run: str, author: str, body: str, signature: str) -> bool:
        """Whether this member has signed the answer."""
        return self.signer(member, run, author, body, signature) is not None

    def signer(self, member: str, run: str, author: str, body: str, signature: str) -> Generation | None:
        """The keys with which this member has signed the answer, or None."""
        message = answer_message(member, run, author, body)
        return next((keys for keys in self._generations(member) if is_valid(keys.answer_key, signature, message)), None)

    def accepts_entry(self, mac: str, written_ms: int, *parts: str) -> bool:
        """Whether a loop has written this entry of a stream."""
        valid = (key for key in self.stream_keys if key.retired_ms is None or written_ms <= key.retired_ms)
        return any(hmac.compare_digest(key.mac(*parts).encode(), mac.encode()) for key in valid)

    def _generations(self, member: str) -> tuple[Generation, ...]:
        return self.members[member].generations if member in self.members else ()


def read_keyring(folder: Path) -> Keyring:
    """The keyring in a folder. Raises SettingsError."""
    try:
        return Keyring.model_validate_json(read_whole(folder / FILE, MAX_BYTES))
    except FileNotFoundError:
        hint = Command("keys init").quoted + " makes them"
        raise SettingsError(f"QUORATE_KEYS: {folder} holds no keys", hint=hint) from None
    except OSError as e:
        raise SettingsError(f"QUORATE_KEYS: cannot read {folder / FILE}: {e.strerror}") from None
    except ValidationError:
        hint = "restore it, or delete it and make all keys again"
        raise SettingsError(f"QUORATE_KEYS: {folder / FILE} is damaged", hint=hint) from None


class LiveKeyring:
    """The keyring of a running loop, read again whenever its file changes. notify: called with warnings."""

    def __init__(self, folder: Path, notify: Notify = ignore) -> None:
        """Raises SettingsError."""
        self.folder, self.notify = folder, notify
        self._stamp = self._file_stamp()
        self._keyring = read_keyring(folder)

    def current(self) -> Keyring:
        """The keys of this moment. If the file has become unreadable, the last ones, with a warning."""
        if (stamp := self._file_stamp()) != self._stamp:
            try:
                self._keyring, self._stamp = read_keyring(self.folder), stamp
            except SettingsError as e:
                self.notify(f"{e.message}; the run keeps the keys that it has")
        return self._keyring

    def removed(self) -> frozenset[str]:
        """The sites that were removed and have no new key. Runs wait for a site that has never had one."""
        try:
            names = frozenset(os.listdir(self.folder / REMOVED))
        except OSError:
            return frozenset()
        return names.difference(self.current().members)

    def _file_stamp(self) -> tuple[int, ...]:
        try:
            status = (self.folder / FILE).stat()
        except OSError:
            return ()
        return status.st_ino, status.st_mtime_ns, status.st_size
