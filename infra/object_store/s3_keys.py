"""The keys of the S3, which come from the settings alone, and are read again when their files change.

Files may be replaced one after another, or be empty for a moment. Only the store knows which values belong together, so
new keys replace the old ones once it has accepted them. The SDK's providers sign with whatever they have just read, and
none of them reads a file from `aws sts assume-role`.
"""

import json
import re
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from typing import Self

from pydantic import AwareDatetime, BaseModel, Field
from tenacity import Retrying, retry_if_exception_type, stop_after_delay, wait_fixed

from quorate.infra.clock import poll
from quorate.schemas.errors import SettingsError

EVERY_S = 2.0
"""Seconds between two looks at the files while the store accepts the keys."""
SETTLE_S = 3.0
"""How long a start waits for files that may be in the middle of a rotation."""
LONGEST_TOKEN = 8192
"""Characters. Each presigned URL contains the token, and servers limit the length of a request."""


class _Exported(BaseModel):
    access: str = Field(alias="AccessKeyId", min_length=1)
    secret: str = Field(alias="SecretAccessKey", min_length=1)
    token: str | None = Field(default=None, alias="SessionToken")
    expires: AwareDatetime | None = Field(default=None, alias="Expiration")


@dataclass(frozen=True)
class Keys:
    """token: of temporary keys. expires: Unix seconds, if known. Raises SettingsError for values that cannot work."""

    access: str
    secret: str = field(repr=False)
    token: str = field(default="", repr=False)
    expires: float = inf

    def __post_init__(self) -> None:
        if not (self.access and self.secret):
            raise SettingsError("QUORATE_S3_ACCESS_KEY and QUORATE_S3_SECRET_KEY are needed for an S3 in QUORATE_BLOBS")
        if len(self.token) > LONGEST_TOKEN or not re.fullmatch("[!-~]*", self.token):
            form = f"one line of at most {LONGEST_TOKEN} ASCII characters, without spaces"
            raise SettingsError(f"the session token of the S3 is not {form}", hint="check QUORATE_S3_SESSION_TOKEN")

    @classmethod
    def from_json(cls, text: str) -> Self:
        """From the output of `aws configure export-credentials` or `aws sts assume-role`. Raises SettingsError."""
        try:
            document = json.loads(text)
            found = _Exported.model_validate(document.get("Credentials", document))
        except ValueError, AttributeError, RecursionError:  # their messages may show a secret
            message = "QUORATE_S3_CREDENTIALS: not JSON with AccessKeyId, SecretAccessKey and any Expiration in UTC"
            raise SettingsError(message, hint="write it with: aws sts assume-role --output json") from None
        return cls(found.access, found.secret, found.token or "", found.expires.timestamp() if found.expires else inf)


@dataclass(frozen=True)
class KeySource:
    """first: the keys of the settings. again: those that their files have now; None if they cannot change.

    Both raise SettingsError. is_temporary: the settings name a token, or a file for one.
    """

    first: Callable[[], Keys]
    again: Callable[[], Keys] | None = None
    is_temporary: bool = False

    @property
    def has_files(self) -> bool:
        """Whether the keys may change."""
        return self.again is not None

    @property
    def rotates(self) -> bool:
        """Whether another program is expected to replace the keys."""
        return self.has_files and self.is_temporary


class LiveKeys:
    """The latest keys that the store has accepted. Thread-safe. accepts: asks the store."""

    def __init__(self, source: KeySource, accepts: Callable[[Keys], bool]) -> None:
        self.source, self._accepts, self._lock = source, accepts, threading.Lock()
        self.current, self._read_at = self._first(), time.monotonic()

    def get(self) -> Keys:
        """The keys to sign with."""
        is_due = time.monotonic() >= self._read_at + EVERY_S and not self._lock.locked()
        return self.renew() if is_due else self.current

    def renew(self) -> Keys:
        """As `get`, but look at the files now."""
        with self._lock:
            with suppress(SettingsError):  # a file is missing, empty or half written
                if self.source.again and (found := self.source.again()) != self.current and self._accepts(found):
                    self.current = found
            self._read_at = time.monotonic()
            return self.current

    def settle(self) -> bool:
        """Wait a moment for better keys than the first ones, if they rotate. Returns whether they have come."""
        first, within_s = self.current, SETTLE_S if self.source.rotates else 0.0
        return poll(lambda: self.renew() != first, within_s, every_s=SETTLE_S / 10)

    def _first(self) -> Keys:
        try:
            return self.source.first()
        except SettingsError:
            if self.source.again is None or not self.source.is_temporary:
                raise
        retrying = Retrying(
            retry=retry_if_exception_type(SettingsError),
            wait=wait_fixed(SETTLE_S / 10),
            stop=stop_after_delay(SETTLE_S),
            reraise=True,
        )
        return retrying(self.source.again)
