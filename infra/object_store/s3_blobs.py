"""The object store on any S3, with credentials, through the MinIO SDK.

A write that must not overwrite uses a presigned PUT with `if-none-match: *`, because the SDK would turn that header
into user metadata and overwrite. The store has to honour If-None-Match (MinIO and its forks, SeaweedFS >= 4.17, AWS,
Ceph). Grants are signed for the endpoint that the workers see. `presigned` has the connections, which retry requests,
`s3_signing` the signatures, `s3_address` the host and the region, `s3_keys` the keys.
"""

import base64
import hashlib
import io
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from copy import copy
from datetime import UTC, datetime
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
from quorate.infra.object_store.s3_address import BucketAddress, locate
from quorate.infra.object_store.s3_clock import NOTABLE_S, Client, StoreClock
from quorate.infra.object_store.s3_keys import Keys, KeySource, LiveKeys
from quorate.infra.object_store.s3_signing import LONGEST_S, Signer
from quorate.schemas.base import digest
from quorate.schemas.errors import BlobCorrupt, BlobError, BlobMissing, BlobUnavailable, GrantRefused, SettingsError
from quorate.schemas.messages import BlobRef, Grant

FIRST_S = 8.0
"""Seconds for each of two first attempts: at a wrong address a server may accept the connection and never answer."""
TRIAL_S = 3.0
"""Seconds in which the store must accept new keys. They are tried again later."""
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
_WRONG_KEYS = (*presigned.DEAD_KEY, "SignatureDoesNotMatch")
_RIGHTS = "it needs s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject"
_SKEWED = ("RequestTimeTooSkewed", "RequestExpired")
_BUSY = ("InternalError", "OperationAborted", "RequestTimeout", "ServiceUnavailable", "SlowDown", "SlowDownRead")
_LATER = frozenset((*_SKEWED, *_BUSY, "SlowDownWrite", "Throttling", "ThrottlingException", "TooManyRequests"))
"""Codes of errors after which a retry can succeed. They come with any status; for single objects even with 200."""
_ELSEWHERE = ("BadRequest", "PermanentRedirect", "Redirect", "TemporaryRedirect", "AuthorizationHeaderMalformed")
_THERE_ALREADY = ("BucketAlreadyOwnedByYou", "BucketAlreadyExists")

T = TypeVar("T")


class S3Blobs:
    """The object store in one bucket. Thread-safe, but each process needs its own."""

    def __init__(
        self, url: str, *, access_key: str = "", secret_key: str = "", region: str = "", public: str = "",
        notify: Notify = ignore, keys: KeySource | None = None, pool: str = "",
    ) -> None:  # fmt: skip
        """url: the address of the bucket. public: the endpoint that workers see, and pool: that the pool sees.

        keys: in place of the two fixed ones. Creates the bucket if it does not exist. Waits for a server that is
        starting. notify: called then, and if a clock is wrong. Raises BlobError, and SettingsError if the credentials,
        the region or the server's certificate are refused.
        """
        self._own = locate(_normal(url), region)
        self.bucket, self._clock = self._own.bucket, StoreClock()
        self._page: int | None = PAGE
        self._keys = LiveKeys(keys or KeySource(partial(Keys, access_key, secret_key)), self._accepts)
        self._make_bucket(_normal(url), notify)
        self._public = self._own
        if public:
            self._public = locate(_normal(public), self._own.region, bucket=self.bucket, variable="QUORATE_S3_PUBLIC")
        self._pool = self._public
        if pool:
            self._pool = locate(_normal(pool), self._own.region, bucket=self.bucket, variable="QUORATE_S3_POOL")
        self._client = self._sdk(presigned.pool(redirects=False))
        if difference := self._clock.difference():
            notify(f"{difference}: correct the wrong one, which is usually this machine's")

    def put(self, key: str, data: bytes, *, if_absent: bool = False) -> BlobRef:
        """As BlobStore."""
        _check_name(key)
        if if_absent:
            self._put_once(key, data)
        else:
            write = partial(self._client.put_object, bucket_name=self.bucket, object_name=key, length=len(data))
            self._try(key, lambda: write(data=io.BytesIO(data)))
        return BlobRef(key=key, sha256=digest(data), size=len(data))

    def get(self, ref: BlobRef) -> bytes:
        """As BlobStore."""
        return verified(ref, self.read(ref.key, limit=ref.size))

    def read(self, key: str, *, limit: int) -> bytes:
        """As BlobStore."""
        _check_name(key)
        return self._try(key, lambda: self._read(key, limit))

    def grant(self, key: str, method: Literal["GET", "PUT"], ttl_s: float) -> Grant:
        """As BlobStore: a presigned URL for the workers' endpoint. It lasts a week at most, and ends with its keys.

        Raises BlobUnavailable while the keys are known to have expired.
        """
        _check_name(key)
        if self._left_s(self._keys.get()) <= 0 and self._left_s(self._keys.renew()) <= 0:
            raise self._keys_refused("ExpiredToken")
        return self._grant(self._public, key, method, ttl_s, _WRITE_ONCE if method == "PUT" else {})

    def as_seen_by_pool(self) -> "S3Blobs":
        """The same store, whose grants are for the pool's endpoint."""
        seen = copy(self)
        seen._public = self._pool
        return seen

    def key_warning(self, task_s: float) -> str:
        """Why the keys may not last for a run whose tasks take up to so many seconds; empty if nothing says so."""
        keys = self._keys.get()
        if keys.token and not self._keys.source.has_files:
            cure = "set QUORATE_S3_CREDENTIALS_FILE, or give both keys and the token in files"
            return f"the temporary S3 keys cannot be renewed, so the run stops when they expire: {cure}"
        if self._left_s(keys) < task_s:
            return (
                f"the S3 keys expire at {datetime.fromtimestamp(keys.expires, UTC):%H:%M} UTC, but a task may take "
                f"{task_s:g} s; one that outlasts its keys is sent again, and may start over: use keys that last longer"
            )
        return ""

    def delete(self, *keys: str) -> None:
        """As BlobStore, with one request for up to a thousand keys."""
        for key in keys:
            _check_name(key)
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

    def _put_once(self, key: str, data: bytes) -> None:
        """Without a checksum, SeaweedFS stores an empty object if the writer dies before the first byte of the body."""
        checksum = base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()

        def write() -> None:
            headers = _WRITE_ONCE | {"content-md5": checksum}
            presigned.put(self._grant(self._own, key, "PUT", _OWN_GRANT_S, headers), data)

        try:
            write()
        except GrantRefused:
            self._try(key, lambda: self._has_bucket(self._client))  # updates the store's time and the keys
            try:
                write()
            except GrantRefused:
                hint = "check the rights of QUORATE_S3_ACCESS_KEY, also to the bucket's KMS key if it has one"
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

    def _try(self, key: str, call: Callable[[], T]) -> T:
        try:
            return self._signed(call)
        except S3Error as e:
            if e.code in _WRONG_KEYS and (self._keys.source.has_files or self._keys.current.token):
                raise self._keys_refused(e.code) from None
            raise _error_class(e)(f"{key}: S3 says {e.code}", hint=_hint(e)) from None
        except (urllib3.exceptions.HTTPError, ServerError, InvalidResponseError) as e:
            raise BlobUnavailable(f"{key}: S3 failed, {type(e).__name__}") from None
        except (MinioException, ValueError) as e:
            raise BlobError(f"{key}: S3 failed, {type(e).__name__}", hint="is QUORATE_BLOBS an S3?") from e

    def _signed(self, call: Callable[[], T]) -> T:
        """The result of the call. Calls again if the store refuses a request with a wrong time or outdated keys."""
        before, keys = self._clock.ahead_s, self._keys.get()
        try:
            return call()
        except S3Error as e:
            has_new_keys = e.code in (*_WRONG_KEYS, "AccessDenied") and self._keys.renew() != keys
            if not has_new_keys and abs(self._clock.ahead_s - before) < NOTABLE_S:
                raise
            return call()

    def _grant(
        self, address: BucketAddress, key: str, method: Literal["GET", "PUT"], ttl_s: float, headers: dict[str, str]
    ) -> Grant:
        """The URL itself keeps the whole lifetime, so that the store names the keys as the cause of an early end."""
        keys, now = self._keys.get(), self._clock.now()
        signer = Signer(address.endpoint, address.region, keys.access, keys.secret, keys.token)
        url = signer.presign(method, f"{address.root}/{key}", at=now, ttl_s=ttl_s, headers=headers)
        expires = min(now.timestamp() + min(ttl_s, LONGEST_S), keys.expires)
        return Grant(url=SecretStr(url), method=method, headers=headers, expires=expires)

    def _sdk(self, pool: urllib3.PoolManager, keys: Keys | None = None) -> Client:
        return Client(self._clock, self._own, lambda: keys or self._keys.current, pool)

    def _left_s(self, keys: Keys) -> float:
        return keys.expires - self._clock.now().timestamp()

    def _accepts(self, keys: Keys) -> bool:
        with suppress(MinioException, urllib3.exceptions.HTTPError, ValueError):
            self._sdk(presigned.pool(TRIAL_S, 0, redirects=False), keys).bucket_exists(bucket_name=self.bucket)
            return True
        return False

    def _keys_refused(self, code: str | None) -> BlobUnavailable:
        """An outage, because new keys may come. The cure is in the message, since a loop that waits shows no hint."""
        cure = "renew their files" if self._keys.source.has_files else "start again with new ones"
        return BlobUnavailable(f"the S3 keys have expired or are not valid ({code}): {cure}")

    def _has_bucket(self, client: Client) -> bool:
        """The answer to a HEAD has no body, so a listing has to tell whether it was refused for its keys."""
        try:
            return client.bucket_exists(bucket_name=self.bucket)
        except S3Error as refusal:
            try:
                if refusal.response.status in (400, 403):
                    client._execute("GET", self.bucket, query_params={"list-type": "2", "max-keys": "1"})
            except MinioException as e:
                if isinstance(e, S3Error) and e.code in _WRONG_KEYS:
                    raise
            raise

    def _make_bucket(self, url: str, notify: Notify) -> None:
        """Also corrects a guessed region, which AWS names when it refuses a request for the wrong one."""

        def make() -> None:
            client = self._sdk(presigned.pool(FIRST_S, 1, redirects=False))
            try:
                if not self._has_bucket(client):
                    self._create(client, where())
            except S3Error as e:
                if self._own.region_from == "guess" and _named_region(e) not in ("", self._own.region):
                    self._own = locate(url, _named_region(e))
                elif e.code not in _WRONG_KEYS or not self._keys.settle():
                    raise
                make()

        def where() -> str:
            return f"S3 at {self._own.endpoint}, bucket {self.bucket!r}"

        try:
            wait_until_ready(lambda: self._signed(make), _starting, where(), notify)
        except S3Error as e:
            if e.code not in _THERE_ALREADY:
                raise self._refusal(e, where()) from None
        except ServerError as e:
            raise BlobUnavailable(f"{where()}: not ready, it answers {e.status_code}") from None
        except ValueError as e:
            raise SettingsError(f"{where()}: {e}") from None
        except (MinioException, urllib3.exceptions.HTTPError) as e:
            if why := certificate_error(e):
                raise SettingsError(f"QUORATE_BLOBS: {why}", hint=HINT) from None
            hint = "is QUORATE_BLOBS right?"
            raise BlobUnavailable(f"{where()}: not reachable ({type(e).__name__})", hint=hint) from None

    def _create(self, client: Client, where: str) -> None:
        try:
            client.make_bucket(bucket_name=self.bucket)
        except S3Error as e:
            if e.code != "AccessDenied":
                raise
            hint = "create it, or check QUORATE_S3_ACCESS_KEY and its rights"
            raise SettingsError(f"{where}: it does not exist, and making it gives AccessDenied", hint=hint) from None

    def _refusal(self, error: S3Error, where: str) -> BlobError | SettingsError:
        """Why the store cannot be used, with the cure."""
        said, keys = f"{where}: {error.code}", self._keys.current
        if (region := _named_region(error)) not in ("", self._own.region):
            if self._own.region_from == "address":
                return SettingsError(said, hint=f"the bucket is in {region}: write that region into QUORATE_BLOBS")
            return SettingsError(said, hint=f"set QUORATE_S3_REGION={region}")
        if error.code in _WRONG_KEYS and keys.token:
            refused = self._keys_refused(error.code)
            return refused if self._keys.source.rotates else SettingsError(refused.message)
        if error.code in (*_WRONG_KEYS, "AccessDenied"):
            lacks_token = keys.access.startswith("ASIA") and not keys.token  # the prefix of AWS's temporary keys
            more = "a temporary key needs QUORATE_S3_SESSION_TOKEN" if lacks_token else self._clock.difference()
            what = f"its rights: {_RIGHTS}" if error.code == "AccessDenied" else "QUORATE_S3_SECRET_KEY"
            return SettingsError(said, hint="; ".join(filter(None, (f"check QUORATE_S3_ACCESS_KEY and {what}", more))))
        if error.code in _ELSEWHERE:
            return SettingsError(said, hint="is QUORATE_S3_REGION right, and is it http or https?")
        return _error_class(error)(said, hint=_hint(error))


def endpoint(url: str) -> str:
    """Scheme, host and port as in a client's Host header: in lower case, without the default port.

    >>> endpoint("http://MinIO:80/quorate")
    'http://minio'
    """
    parts = urllib3.util.parse_url(url)
    own = {"http": ":80", "https": ":443"}.get(parts.scheme or "", "")
    return f"{parts.scheme}://{(parts.netloc or '').removesuffix(own)}"


def _normal(url: str) -> str:
    return endpoint(url) + urlsplit(url).path


def _check_name(key: str) -> None:
    if any(part in ("", ".", "..") for part in key.split("/")) or len(key.encode()) > 1024 or not key.isprintable():
        raise BlobError(f"key {key[:80]!r} is not a valid name")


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


def _named_region(error: S3Error) -> str:
    region = str(error.response.headers.get("x-amz-bucket-region", ""))
    return region if re.fullmatch(r"[a-zA-Z0-9-]{1,40}", region) else ""
