"""Where a bucket is: the one host, path and region for the SDK's requests and for our own signatures.

An address is used as it is written, so that it is the host that a firewall has to allow. The SDK would put the bucket
in front of the host, even of a load balancer such as `s3-own.elb.REGION.amazonaws.com`. AWS has these exceptions:

- The general address serves only us-east-1, and newer regions lack the form `s3-REGION`. Both become `s3.REGION`.
- A FIPS address gets the bucket in the host name, as from AWS's own SDK.
- A bucket with a dot always goes into the path, because AWS's certificates would not cover the host name.
"""

import re
from dataclasses import dataclass
from urllib.parse import urlsplit

from quorate.schemas.errors import SettingsError

DEFAULT_REGION = "us-east-1"

_DOMAIN = r"\.amazonaws\.(?:com|com\.cn|eu)"
_REGION = r"[a-z]{2,4}(?:-[a-z]+)+-\d+"
_AWS = re.compile(
    r"(?:(?P<bucket>.+?)\.)??(?P<vpc>bucket\.vpce-[a-z0-9-]+\.)?(?P<service>s3(?:-fips)?(?:\.dualstack)?)"
    rf"(?:-external-1|[.-](?P<region>{_REGION}))?(?(vpc)\.vpce)(?P<domain>{_DOMAIN})"
)
_OTHER_S3 = re.compile(rf"(?!.*\.elb\.)(?:.*\.)?s3[\w.-]*{_DOMAIN}")
"""Access points, directory buckets, acceleration and websites. A load balancer may have any store behind it."""
_DOMAINS = {"cn": ".amazonaws.com.cn", "eusc": ".amazonaws.eu"}


@dataclass(frozen=True)
class BucketAddress:
    """endpoint: `http(s)://HOST[:PORT]`. root: the path of the bucket there; empty if the host names it.

    region_from: `address` or `setting`; `guess` if only AWS can say; `default` for any other store.
    """

    endpoint: str
    root: str
    bucket: str
    region: str
    region_from: str


def bucket_of(url: str) -> str:
    """The bucket that a URL names in its host or else in its path; empty if it names none.

    Raises ValueError for an address of AWS's S3 that is not that of a whole, ordinary bucket.
    """
    parts = urlsplit(url)
    aws, path = _AWS.fullmatch(host := parts.hostname or ""), parts.path.strip("/")
    if not aws and _OTHER_S3.fullmatch(host):
        start = "bucket.vpce-ID.s3.REGION.vpce" if ".vpce." in host else "s3.REGION"
        raise ValueError(f"this kind of AWS address is not supported; write https://{start}.amazonaws.com/BUCKET")
    if aws and aws["bucket"] and path:
        raise ValueError("the host names the bucket, and Quorate needs all of it; leave out the path")
    bucket = (aws and aws["bucket"]) or path
    if aws and bucket.endswith(("--x-s3", "--xa-s3")):
        raise ValueError("directory buckets are not supported; use a general purpose bucket")
    return bucket


def locate(url: str, region: str, *, bucket: str = "", variable: str = "QUORATE_BLOBS") -> BucketAddress:
    """The address of the bucket at a URL. region: empty if unset. bucket: if the URL need not name it.

    Raises SettingsError, which names the variable that has the URL.
    """
    parts, bucket = urlsplit(url), bucket or bucket_of(url)
    aws = _AWS.fullmatch(parts.hostname or "")
    if not aws:
        source = "setting" if region else "default"
        return BucketAddress(f"{parts.scheme}://{parts.netloc}", f"/{bucket}", bucket, region or DEFAULT_REGION, source)
    if aws["region"] and region not in ("", aws["region"]):
        hint = "correct the wrong one; an address with a region needs no QUORATE_S3_REGION"
        raise SettingsError(f"{variable} is in {aws['region']}, but the region of the store is {region}", hint=hint)
    if region and not re.fullmatch(_REGION, region):
        hint = "leave out QUORATE_S3_REGION, or set it to a region such as eu-central-1"
        raise SettingsError(f"{variable} is at AWS, which has no region {region[:40]!r}", hint=hint)
    if not (aws["region"] or region) and aws["domain"] != ".amazonaws.com":
        raise SettingsError(f"{variable} names no region", hint="set QUORATE_S3_REGION")
    source = "address" if aws["region"] else "setting" if region else "guess"
    region, is_fips = aws["region"] or region or DEFAULT_REGION, "fips" in aws["service"]
    origin = _host(aws, region) + (f":{parts.port}" if parts.port else "")
    if (is_fips or aws["bucket"]) and "." not in bucket:
        return BucketAddress(f"{parts.scheme}://{bucket}.{origin}", "", bucket, region, source)
    return BucketAddress(f"{parts.scheme}://{origin}", f"/{bucket}", bucket, region, source)


def _host(aws: re.Match[str], region: str) -> str:
    """The host of the region, without the bucket."""
    if aws["vpc"]:
        return f"{aws['vpc']}{aws['service']}.{region}.vpce{aws['domain']}"
    if aws["service"] == "s3" and not aws["region"] and region == DEFAULT_REGION:
        return "s3.amazonaws.com"
    return f"{aws['service']}.{region}{_DOMAINS.get(region.partition('-')[0], '.amazonaws.com')}"
