"""Presigned S3 URLs by AWS Signature Version 4 (query form), with headers that the request must contain.

The SDK's `presign_v4` signs only the host. With `if-none-match: *` signed too, the store answers 403 if a writer leaves
it out, so nobody can overwrite an object. So we write the query, and let the SDK's general signer sign it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from urllib.parse import quote, urlencode, urlsplit

from minio.credentials.credentials import Credentials
from minio.signer import SIGN_V4_ALGORITHM, get_credential_string, sign_v4_s3
from minio.time import to_amz_date

LONGEST_S = 604_800
"""S3 accepts no presigned URL that lasts longer than a week."""


@dataclass(frozen=True)
class Signer:
    """Credentials for an endpoint (`http(s)://HOST[:PORT]`). token: of temporary keys. The repr has no secret."""

    endpoint: str
    region: str
    access_key: str
    secret_key: str
    token: str = ""

    def __repr__(self) -> str:
        return f"Signer({self.endpoint!r}, {self.region!r})"

    def presign(
        self, method: str, path: str, *, at: datetime, ttl_s: float, headers: Mapping[str, str] | None = None
    ) -> str:
        """The URL that allows `method` on `path` (not quoted) until at + ttl_s (1 s to a week).

        at: aware, UTC. headers: lower-case names; the request must carry exactly these values.
        """
        signed = {"host": urlsplit(self.endpoint).netloc, **(headers or {})}
        query = {
            "X-Amz-Algorithm": SIGN_V4_ALGORITHM,
            "X-Amz-Credential": get_credential_string(self.access_key, at, self.region),
            "X-Amz-Date": to_amz_date(at),
            "X-Amz-Expires": max(1, min(LONGEST_S, int(ttl_s))),
            **({"X-Amz-Security-Token": self.token} if self.token else {}),
            "X-Amz-SignedHeaders": ";".join(sorted(signed)),
        }
        url = f"{self.endpoint}{quote(path)}?{urlencode(query, quote_via=quote)}"
        authorization = sign_v4_s3(
            method=method, url=urlsplit(url), region=self.region, headers={**signed}, date=at,
            credentials=Credentials(self.access_key, self.secret_key), content_sha256="UNSIGNED-PAYLOAD",
        )["Authorization"]  # fmt: skip
        return f"{url}&X-Amz-Signature={str(authorization).rpartition('Signature=')[2]}"
