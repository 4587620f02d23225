"""Signs requests by the clock of the S3, because the store checks signatures against its own time.

Each reply contains that time. Between replies the monotonic clock counts on, so changes of the wall clock do not
matter. The SDK signs by the clock of this machine, so a store refuses its requests if that is 20 minutes off.
"""

import contextlib
import time
from collections.abc import Callable
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any
from urllib.parse import SplitResult, urlsplit

import urllib3
from minio import Minio
from minio.credentials.credentials import Credentials
from minio.credentials.providers import Provider
from minio.error import S3Error
from minio.helpers import BaseURL
from minio.time import to_amz_date

from quorate.infra.object_store.s3_address import BucketAddress
from quorate.infra.object_store.s3_keys import Keys

NOTABLE_S = 60.0
"""A difference between the clocks of at least this many seconds is reported to the user."""


class StoreClock:
    """The time of the store, or of this machine until the store has answered."""

    def __init__(self) -> None:
        self._last_reply: tuple[float, float] | None = None

    def now(self) -> datetime:
        """The current time of the store, in UTC."""
        if self._last_reply is None:
            return datetime.fromtimestamp(time.time(), UTC)
        store_time, received_at = self._last_reply
        return datetime.fromtimestamp(store_time + time.monotonic() - received_at, UTC)

    def update(self, answer: urllib3.BaseHTTPResponse) -> None:
        """Take the time from a reply that has just come. One without a date changes nothing."""
        with contextlib.suppress(ValueError):
            self._last_reply = parsedate_to_datetime(answer.headers.get("date", "")).timestamp(), time.monotonic()

    @property
    def ahead_s(self) -> float:
        """How many seconds the store's clock is ahead of this machine's."""
        return self.now().timestamp() - time.time()

    def difference(self) -> str:
        """How the two clocks differ, in words; empty if they agree."""
        ahead_s = self.ahead_s
        if abs(ahead_s) <= NOTABLE_S:
            return ""
        here, there = (f"{at:%Y-%m-%d %H:%M}" for at in (datetime.fromtimestamp(time.time(), UTC), self.now()))
        way = "behind" if ahead_s > 0 else "ahead of"
        return (
            f"the clock of this machine is {abs(ahead_s) / 60:.0f} min {way} the object store's "
            f"(in UTC {here} here, {there} there)"
        )


class _Url(BaseURL):
    """Builds URLs for our address. The SDK would change those of AWS by rules of its own."""

    def __init__(self, address: BucketAddress) -> None:
        super().__init__("http://s3", address.region)
        self._url, self._address = urlsplit(address.endpoint), address

    def build(self, **request: Any) -> SplitResult:
        url = super().build(**request)
        return url._replace(path=self._address.root + url.path.removeprefix(f"/{self._address.bucket}") or "/")


class _OwnKeys(Provider):
    """The only provider that the SDK gets. Its own ones would ask a metadata service, or read `~/.aws`."""

    def __init__(self, keys: Callable[[], Keys]) -> None:
        self._keys = keys

    def retrieve(self) -> Credentials:
        keys = self._keys()
        return Credentials(keys.access, keys.secret, keys.token)


class Client(Minio):
    """The client of the SDK, which signs for our address, with our keys, and by the time of the store."""

    def __init__(
        self, clock: StoreClock, address: BucketAddress, keys: Callable[[], Keys], pool: urllib3.PoolManager
    ) -> None:
        super().__init__(endpoint="s3", credentials=_OwnKeys(keys), http_client=pool)
        self._clock, self._base_url = clock, _Url(address)

    def _build_headers(self, *args: Any, **kwargs: Any) -> tuple[dict[str, Any], datetime]:
        headers, _ = super()._build_headers(*args, **kwargs)
        date = self._clock.now()
        return headers | {"x-amz-date": to_amz_date(date)}, date

    def _url_open(self, *args: Any, **kwargs: Any) -> urllib3.BaseHTTPResponse:
        try:
            answer = super()._url_open(*args, **kwargs)
        except S3Error as e:
            self._clock.update(e.response)
            raise
        self._clock.update(answer)
        return answer
