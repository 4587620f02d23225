"""Each address of AWS works for the SDK, for commits and for grants alike, or is refused at the start with the cure."""

from pathlib import Path

import pytest

from quorate import SettingsError
from quorate.infra.network import server_readiness
from quorate.infra.object_store import blobs
from quorate.infra.object_store.s3_address import locate
from quorate.infra.runtime import connect_blobs
from quorate.schemas.errors import BlobExists, BlobMissing
from tests.support.aws_s3 import Handler, error, serving
from tests.support.product import settings

EU, COM = "eu-central-1", "amazonaws.com"
VPC = f"bucket.vpce-1a2b3c4d-5e6f.s3.{EU}.vpce.{COM}"


def connect(url: str, **variables: str) -> blobs.BlobStore:
    with pytest.MonkeyPatch.context() as patch:
        for name, value in {"BLOBS": url, "S3_ACCESS_KEY": "AKIA", "S3_SECRET_KEY": "secret", **variables}.items():
            patch.setenv(f"QUORATE_{name}", value)
        return connect_blobs(settings.read())


@pytest.mark.parametrize(
    ("address", "setting", "region", "host"),
    [
        (f"s3.{COM}/data", EU, EU, f"s3.{EU}.{COM}"),
        (f"s3.{COM}/data", "", EU, f"s3.{EU}.{COM}"),
        (f"s3.{COM}/data", "", "us-east-1", f"s3.{COM}"),
        (f"s3-external-1.{COM}/data", "us-east-1", "us-east-1", f"s3.{COM}"),
        (f"data.s3.{COM}", "", EU, f"data.s3.{EU}.{COM}"),
        (f"S3.{EU}.{COM}:80/data/", "", EU, f"s3.{EU}.{COM}"),
        (f"s3-eu-west-1.{COM}/data", "eu-west-1", "eu-west-1", f"s3.eu-west-1.{COM}"),
        (f"data.s3.{EU}.{COM}/", "", EU, f"data.s3.{EU}.{COM}"),
        (f"my.data.s3.{EU}.{COM}", "", EU, f"s3.{EU}.{COM}"),
        (f"s3.dualstack.{EU}.{COM}/my.data", "", EU, f"s3.dualstack.{EU}.{COM}"),
        (f"s3-fips.us-east-2.{COM}/my.data", "", "us-east-2", f"s3-fips.us-east-2.{COM}"),
        (f"s3-fips.dualstack.us-east-2.{COM}/data", "", "us-east-2", f"data.s3-fips.dualstack.us-east-2.{COM}"),
        (f"s3-fips-us-gov-west-1.{COM}/data", "", "us-gov-west-1", f"data.s3-fips.us-gov-west-1.{COM}"),
        (f"s3.cn-north-1.{COM}.cn/data", "", "cn-north-1", f"s3.cn-north-1.{COM}.cn"),
        (f"s3.{COM}/data", "cn-north-1", "cn-north-1", f"s3.cn-north-1.{COM}.cn"),
        ("s3.eusc-de-east-1.amazonaws.eu/data", "", "eusc-de-east-1", "s3.eusc-de-east-1.amazonaws.eu"),
        (f"{VPC}/data", "", EU, VPC),
        (f"data.{VPC}", EU, EU, f"data.{VPC}"),
        (f"s3-own.elb.{EU}.{COM}/data", EU, EU, f"s3-own.elb.{EU}.{COM}"),
    ],
)
def test_all_requests_go_to_one_host_and_are_signed_for_its_region(
    address: str, setting: str, region: str, host: str, tmp_path: Path
) -> None:
    with serving(tmp_path, "my.data" if "my.data" in address else "data", region) as aws:
        store = connect(f"http://{address}", S3_REGION=setting)
        aws.seen.clear()
        first = store.put("runs/a/first.json", b"{}", if_absent=True)
        with pytest.raises(BlobExists):
            store.put(first.key, b"other", if_absent=True)
        assert blobs.get(blobs.readable(store, store.put("runs/a/plain", b"plain"), 60)) == b"plain"
        assert store.get(blobs.put(blobs.upload_target(store, "runs/a/update", 60), b"update")) == b"update"
        store.delete(first.key)
        with pytest.raises(BlobMissing):
            store.get(first)
        assert list(store.keys("runs/")) == ["runs/a/plain", "runs/a/update"] and set(aws.seen) == {host}


@pytest.mark.parametrize(
    ("public", "host"), [(f"s3.{COM}", f"s3.{EU}.{COM}"), (f"data.s3.{COM}", f"data.s3.{EU}.{COM}")]
)
def test_workers_get_the_regional_form_of_their_own_address(public: str, host: str, tmp_path: Path) -> None:
    with serving(tmp_path) as aws:
        store = connect(f"http://{VPC}/data", S3_PUBLIC=f"http://{public}")
        assert blobs.get(blobs.readable(store, store.put("k", b"data"), 60)) == b"data" and aws.seen[-1] == host


@pytest.mark.parametrize("failures", [1, 3])
def test_the_region_is_found_although_aws_is_busy_at_first(
    failures: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    busy, answer = [error(503, "SlowDown")] * failures, Handler.answer
    monkeypatch.setattr(Handler, "answer", lambda handler: busy.pop() if busy else answer(handler))
    monkeypatch.setattr(server_readiness, "EVERY_S", 0.0)
    with serving(tmp_path) as aws:
        connect(f"http://s3.{COM}/data").put("k", b"data")
        assert aws.seen[-1] == f"s3.{EU}.{COM}" and not busy


def test_another_store_may_have_any_region() -> None:
    assert locate("https://store.example/data--x-s3", "auto").region == "auto"


def test_https_and_a_port_are_kept() -> None:
    assert locate(f"https://s3.{COM}:8443/data", EU).endpoint == f"https://s3.{EU}.{COM}:8443"


FORM = "https://s3.REGION.amazonaws.com/BUCKET"


@pytest.mark.parametrize(
    ("url", "variables", "cure"),
    [
        (f"http://s3.{COM}/data", {"S3_REGION": "us-east-1"}, f"QUORATE_S3_REGION={EU}"),
        (f"http://data.s3.{COM}", {"S3_REGION": "us-east-1"}, f"QUORATE_S3_REGION={EU}"),
        (f"http://s3.us-west-2.{COM}/data", {}, f"{EU}: write that region into QUORATE_BLOBS"),
        (f"http://s3.{EU}.{COM}/data", {"S3_REGION": "us-west-2"}, "needs no QUORATE_S3_REGION"),
        (f"http://s3.{COM}.cn/data", {}, "set QUORATE_S3_REGION"),
        (
            f"http://s3.{EU}.{COM}/data",
            {"S3_PUBLIC": f"http://s3.us-west-2.{COM}"},
            "QUORATE_S3_PUBLIC is in us-west-2",
        ),
        (f"http://s3.{EU}.{COM}/data", {"S3_PUBLIC": f"http://other.s3.{EU}.{COM}"}, "other bucket"),
        (f"http://s3.{EU}.{COM}/data", {"S3_PUBLIC": f"http://data.s3-accelerate.{COM}"}, FORM),
        (f"http://s3.{EU}.{COM}/data", {"S3_SECRET_KEY": "wrong"}, "QUORATE_S3_SECRET_KEY"),
        (f"http://s3.{EU}.{COM}/data", {"S3_ACCESS_KEY": "ASIA1"}, "QUORATE_S3_SESSION_TOKEN"),
        (f"http://data.s3.{EU}.{COM}/folder", {}, "leave out the path"),
        (f"http://{VPC.removeprefix('bucket.')}/data", {}, "https://bucket.vpce-"),
        ("s3://data", {}, FORM),
        ("arn:aws:s3:::data", {}, FORM),
        (f"http://s3.{EU}.{COM}", {}, FORM),
        (f"http://{EU}.console.aws.amazon.com/s3/buckets/data", {}, FORM),
        (f"http://s3-accelerate.{COM}/data", {}, FORM),
        (f"http://data.s3-website-us-east-1.{COM}", {}, FORM),
        (f"http://point-123456789012.s3-accesspoint.{EU}.{COM}/data", {}, FORM),
        (f"http://s3express-euc1-az1.{EU}.{COM}/data--euc1-az1--x-s3", {}, FORM),
        (f"http://s3.{EU}.{COM}/data--euc1-az1--x-s3", {}, "general purpose bucket"),
        (f"http://data--euc1-az1--x-s3.s3.{EU}.{COM}", {}, "general purpose bucket"),
        *((f"http://s3.{COM}/data", {"S3_REGION": name}, "leave out QUORATE_S3_REGION") for name in ("auto", "EU")),
        (f"http://s3.{COM}/data", {"S3_REGION": f"{EU}.example.org/"}, "leave out QUORATE_S3_REGION"),
    ],
)
def test_what_cannot_work_is_refused_at_the_start(
    url: str, variables: dict[str, str], cure: str, tmp_path: Path
) -> None:
    with serving(tmp_path) as aws, pytest.raises(SettingsError) as caught:
        connect(url, **variables)
    assert cure in str(caught.value) and "\n" not in str(caught.value)
    assert len(set(aws.seen)) <= 1, "no redirect is followed"


@pytest.mark.parametrize(("head", "cure"), [(403, "s3:ListBucket"), (404, "create it")])
def test_missing_rights_are_named_at_the_start(head: int, cure: str, tmp_path: Path) -> None:
    """Without ListBucket, AWS would answer 403 for every object that is merely absent."""
    with serving(tmp_path) as aws, pytest.raises(SettingsError, match=cure):
        aws.before = lambda method, _: error(head if method == "HEAD" else 403, "AccessDenied")
        connect(f"http://s3.{EU}.{COM}/data")


@pytest.mark.parametrize(("status", "code"), [(409, "ConditionalRequestConflict"), (503, "SlowDown")])
def test_a_commit_is_repeated_when_aws_asks_for_that(status: int, code: str, tmp_path: Path) -> None:
    with serving(tmp_path) as aws:
        store, answers = connect(f"http://s3.{EU}.{COM}/data"), [None, None, error(status, code)]
        aws.before = lambda *_: answers.pop()
        assert store.get(store.put("commit", b"once", if_absent=True)) == b"once" and not answers
