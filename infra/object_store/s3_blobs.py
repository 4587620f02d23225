"""The object store on any S3, with credentials, through the MinIO SDK.

A write that must not overwrite uses a presigned PUT with `if-none-match: *`, because the SDK would turn that header
into user metadata and overwrite. The store has to honour If-None-Match (MinIO and its forks, SeaweedFS >= 4.17, AWS,
Ceph). Grants are signed for the endpoint that the workers see. `presigned` has the connections, which retry requests,
`s3_signing` the signatures.
"""

import base64
import hashlib
import io
import re
from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Literal, TypeVar
from urllib.parse import urlsplit

import urllib3
from minio.deleteobjects import DeleteObject
from minio.error import InvalidResponseError, MinioException, S3Error, ServerError
from pydantic import SecretStr

from quorate.infra.network.server_readiness import Notify, ignore, wait_until_ready
from quorate.infra.network.tls import HINT, certificate_error
from quorate.infra.object_store import presigned
from quorate.infra.object_store.blobs import verified
from quorate.infra.object_store.s3_clock import NOTABLE_S, Client, StoreClock
from quorate.infra.object_store.s3_signing import LONGEST_S, Signer
from quorate.schemas.base import digest
from quorate.schemas.errors import BlobCorrupt, BlobError, BlobMissing, BlobUnavailable, GrantRefused, SettingsError
from quorate.schemas.messages import BlobRef, Grant

FIRST_S = 8.0
"""Seconds for each of two first attempts: at a wrong address a server may accept the connection and never answer."""
PAGE = 60_000
"""Keys that a listing asks for at once. Most stores send fewer, and a few refuse; these get the usual 1,000.

Before 4.39, SeaweedFS reads only as many entries of a folder as the page has room left, counts the empty folders of
deleted objects among them, and drops the rest without a sign. So pages must be large and never get full.
We fill at most half of a page, so it would take 30,000 empty folders in one place to miss a key.
"""
_PAGE_REFUSED = ("AccessDenied", "InvalidArgument", "InvalidMaxKeys", "InvalidRequest")
_OWN_GRANT_S = 86_400.0
"""A grant for this process lasts for all attempts at a write. Each can take minutes on a slow connection."""
_WRITE_ONCE = {"if-none-match": "*"}
_REFUSED = ("AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch")
_SKEWED = ("RequestTimeTooSkewed", "RequestExpired")
_BUSY = ("InternalError", "OperationAborted", "RequestTimeout", "ServiceUnavailable", "SlowDown", "SlowDownRead")
_LATER = frozenset((*_SKEWED, *_BUSY, "SlowDownWrite", "Throttling", "ThrottlingException", "TooManyRequests"))
"""Codes of errors after which a retry can succeed. They come with any status; for single objects even with 200."""
_ELSEWHERE = ("BadRequest", "PermanentRedirect", "Redirect", "AuthorizationHeaderMalformed")
_THERE_ALREADY = ("BucketAlreadyOwnedByYou", "BucketAlreadyExists")

T = TypeVar("T")


class S3Blobs:
    """The object store in one bucket. Thread-safe, but each process needs its own."""

    def __init__(
        self, url: str, *, access_key: str, secret_key: str, region: str, public: str = "", notify: Notify = ignore
    ) -> None:
        """url: `http(s)://HOST[:PORT]/BUCKET`; public: the endpoint that workers see, if it differs.

        Creates the bucket if it does not exist. Waits for a server that is starting. notify: called then, and if a
        clock is wrong. Raises BlobError, and SettingsError if the credentials, the region or the server's certificate
        are refused.
        """
        parts = urlsplit(url)
        self.bucket = parts.path.strip("/")
        self._own = Signer(endpoint(url), region, access_key, secret_key)
        self._signer = Signer(endpoint(public or url), region, access_key, secret_key)
        self._clock = StoreClock()
        self._page: int | None = PAGE
        client = partial(
            Client,
            self._clock,
            endpoint=urlsplit(self._own.endpoint).netloc,
            access_key=access_key,
            secret_key=secret_key,
            secure=parts.scheme == "https",
            region=region,  # saves a request
        )
        self._client = client(http_client=presigned.pool())
        self._make_bucket(client(http_client=presigned.pool(read_s=FIRST_S, retries=1)), notify)
        if difference := self._clock.difference():
            notify(f"{difference}: correct the wrong one, which is usually this machine's")

    def put(self, key: str, data: bytes, *, if_absent: bool = False) -> BlobRef:
        """As BlobStore."""
        path = self._path(key)
        if if_absent:
            self._put_once(key, path, data)
        else:
            write = partial(self._client.put_object, bucket_name=self.bucket, object_name=key, length=len(data))
            self._try(key, lambda: write(data=io.BytesIO(data)))
        return BlobRef(key=key, sha256=digest(data), size=len(data))

    def get(self, ref: BlobRef) -> bytes:
        """As BlobStore."""
        return verified(ref, self.read(ref.key, limit=ref.size))

    def read(self, key: str, *, limit: int) -> bytes:
        """As BlobStore."""
        self._path(key)
        return self._try(key, lambda: self._read(key, limit))

    def grant(self, key: str, method: Literal["GET", "PUT"], ttl_s: float) -> Grant:
        """As BlobStore: a presigned URL for the workers' endpoint. It lasts a week at most."""
        return self._grant(self._signer, self._path(key), method, ttl_s, _WRITE_ONCE if method == "PUT" else {})

    def delete(self, *keys: str) -> None:
        """As BlobStore, with one request for up to a thousand keys."""
        for key in keys:
            self._path(key)
        objects = [DeleteObject(key) for key in keys]
        remove = partial(self._client.remove_objects, bucket_name=self.bucket, delete_object_list=objects)
        errors = self._try(next(iter(keys), ""), lambda: list(remove()))
        for error in sorted(errors, key=lambda e: e.code in _LATER):
            kind = BlobUnavailable if error.code in _LATER else BlobError
            raise kind(f"{error.name}: S3 says {error.code}")

    def keys(self, prefix: str) -> Iterator[str]:
        """As BlobStore. Sorts the complete listing, because a store may order it by folder instead of by key."""
        yield from self._try(prefix, lambda: sorted(self._below(prefix)))

    def _below(self, prefix: str) -> list[str]:
        """The keys with a prefix, from listings that leave half of a page free. See PAGE."""
        names = list(islice(self._list(prefix), PAGE // 2))
        if len(names) < PAGE // 2:
            return [name for name in names if not name.endswith("/")]
        inside = set(self._list(prefix, delimiter="/"))  # here an empty folder counts like any other
        folders = {name for name in inside if name.endswith("/")}
        return [*(inside - folders), *(key for folder in folders - {prefix} for key in self._below(folder))]

    def _list(self, prefix: str, delimiter: str | None = None) -> Iterator[str]:
        pages = partial(
            self._client._list_objects, bucket_name=self.bucket, prefix=prefix, delimiter=delimiter, encoding_type="url"
        )
        try:
            yield from (str(o.object_name) for o in pages(max_keys=self._page))
        except S3Error as e:
            if e.code not in _PAGE_REFUSED or self._page is None:
                raise
            self._page = None
            yield from self._list(prefix, delimiter)

    def _put_once(self, key: str, path: str, data: bytes) -> None:
        """Without a checksum, SeaweedFS stores an empty object if the writer dies before the first byte of the body."""
        checksum = base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()

        def write() -> None:
            headers = _WRITE_ONCE | {"content-md5": checksum}
            presigned.put(self._grant(self._own, path, "PUT", _OWN_GRANT_S, headers), data)

        try:
            write()
        except GrantRefused:
            self._try(key, lambda: self._client.bucket_exists(bucket_name=self.bucket))  # updates the store's time
            try:
                write()
            except GrantRefused:
                hint = "check the rights of QUORATE_S3_ACCESS_KEY"
                raise BlobError(f"{key}: S3 refuses the write", hint=hint) from None

    def _read(self, key: str, limit: int) -> bytes:
        # Not by a presigned URL: the store would not say why it refuses one that was signed by a wrong clock.
        answer = self._client.get_object(bucket_name=self.bucket, object_name=key)
        try:
            return presigned.body(answer, limit)
        except BlobCorrupt as e:
            raise BlobCorrupt(f"{key}: {e.message}") from None
        finally:
            answer.release_conn()

    def _path(self, key: str) -> str:
        parts = key.split("/")
        if any(p in ("", ".", "..") for p in parts) or len(key.encode()) > 1024 or not key.isprintable():
            raise BlobError(f"key {key[:80]!r} is not a valid name")
        return f"/{self.bucket}/{key}"

    def _try(self, key: str, call: Callable[[], T]) -> T:
        try:
            return self._signed(call)
        except S3Error as e:
            raise _error_class(e)(f"{key}: S3 says {e.code}", hint=_hint(e)) from None
        except (urllib3.exceptions.HTTPError, ServerError, InvalidResponseError) as e:
            raise BlobUnavailable(f"{key}: S3 failed, {type(e).__name__}") from None
        except (MinioException, ValueError) as e:
            raise BlobError(f"{key}: S3 failed, {type(e).__name__}", hint="is QUORATE_BLOBS an S3?") from e

    def _signed(self, call: Callable[[], T]) -> T:
        """The result of the call. Calls again if the store refuses a request that was signed by a wrong time."""
        before = self._clock.ahead_s
        try:
            return call()
        except S3Error:
            if abs(self._clock.ahead_s - before) < NOTABLE_S:
                raise
            return call()

    def _grant(
        self, signer: Signer, path: str, method: Literal["GET", "PUT"], ttl_s: float, headers: dict[str, str]
    ) -> Grant:
        now = self._clock.now()
        url = signer.presign(method, path, at=now, ttl_s=ttl_s, headers=headers)
        expires = now.timestamp() + min(ttl_s, LONGEST_S)
        return Grant(url=SecretStr(url), method=method, headers=headers, expires=expires)

    def _make_bucket(self, client: Client, notify: Notify) -> None:
        def make() -> None:
            if not client.bucket_exists(bucket_name=self.bucket):
                client.make_bucket(bucket_name=self.bucket)

        where = f"S3 at {self._own.endpoint}, bucket {self.bucket!r}"
        try:
            wait_until_ready(lambda: self._signed(make), _starting, where, notify)
        except S3Error as e:
            if e.code in _REFUSED:
                hint = "; ".join(filter(None, ("check QUORATE_S3_ACCESS_KEY and its rights", self._clock.difference())))
                raise SettingsError(f"{where}: {e.code}", hint=hint) from None
            if e.code in _ELSEWHERE:
                raise SettingsError(f"{where}: {e.code}", hint=_region(e)) from None
            if e.code not in _THERE_ALREADY:
                raise _error_class(e)(f"{where}: {e.code}", hint=_hint(e)) from None
        except ServerError as e:
            raise BlobUnavailable(f"{where}: not ready, it answers {e.status_code}") from None
        except ValueError as e:
            raise SettingsError(f"{where}: {e}") from None
        except (MinioException, urllib3.exceptions.HTTPError) as e:
            if why := certificate_error(e):
                raise SettingsError(f"QUORATE_BLOBS: {why}", hint=HINT) from None
            hint = "is QUORATE_BLOBS right?"
            raise BlobUnavailable(f"{where}: not reachable ({type(e).__name__})", hint=hint) from None


def endpoint(url: str) -> str:
    """Scheme, host and port as in a client's Host header: in lower case, without the default port.

    >>> endpoint("http://MinIO:80/quorate")
    'http://minio'
    """
    parts = urllib3.util.parse_url(url)
    own = {"http": ":80", "https": ":443"}.get(parts.scheme or "", "")
    return f"{parts.scheme}://{(parts.netloc or '').removesuffix(own)}"


def _starting(error: Exception) -> bool:
    """Whether the server answered that it is not ready."""
    if isinstance(error, S3Error):
        return error.response.status in presigned.RETRYABLE and error.code not in _THERE_ALREADY
    return isinstance(error, ServerError) and error.status_code in presigned.RETRYABLE


def _error_class(error: S3Error) -> type[BlobError]:
    if error.code == "NoSuchKey":
        return BlobMissing
    later = error.response.status in presigned.RETRYABLE or error.code in _LATER
    return BlobUnavailable if later else BlobError


def _hint(error: S3Error) -> str:
    return "is the clock of this machine right?" if error.code in _SKEWED else ""


def _region(error: S3Error) -> str:
    region = str(error.response.headers.get("x-amz-bucket-region", ""))
    if re.fullmatch(r"[a-zA-Z0-9-]{1,40}", region):
        return f"set QUORATE_S3_REGION={region}"
    return "is QUORATE_S3_REGION right, and is it http or https?"
