"""Whole runs whose temporary S3 keys expire while sites work."""

import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from math import inf
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from quorate.infra.object_store.s3_blobs import S3Blobs
from quorate.infra.object_store.s3_keys import Keys, KeySource
from quorate.infra.queues.bus import SentTasks
from quorate.infra.runtime import CheckedStore
from quorate.orchestrator.engine.core.apply.tasks import OUTLASTED
from quorate.orchestrator.engine.core.state import ATTEMPTS
from quorate.orchestrator.storage import outages
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.withdrawals import SentTask
from quorate.workers.execution.blob_client import BlobClient
from quorate.workers.execution.client_tasks import ClientTask
from tests.support.aws_s3 import Aws, serving
from tests.support.embedded import Fuse
from tests.support.hospitals import SITES, Federation, Trouble, joint_only, painted
from tests.support.product import BlobUnavailable, Cause, Event, KeptResults, Runtime, plan
from tests.support.product import run as runs


@dataclass
class OnAws(Federation, SentTasks):
    """Withdrawn tasks leave their queues. lifetime_s: of new keys, as their file says."""

    aws: Aws = field(kw_only=True)
    keys: Keys = field(init=False)
    lifetime_s: float = inf

    def rotate(self) -> None:
        self.aws.expired = set(self.aws.keys)
        self.keys = Keys(*self.aws.issue(), time.time() + self.lifetime_s)

    def withdraw(self, run: str, reason: str, is_unwanted: Callable[[SentTask], bool] = lambda _: True) -> None:
        for site, queue in self.queues.items():
            sent = (task.model_dump(include=set(SentTask.model_fields)) for task, _ in queue)
            queue[:] = [one for one, s in zip(queue, sent, strict=True) if not is_unwanted(SentTask(site=site, **s))]

    def runtime(self, fuse: Fuse | None = None) -> Runtime:
        self.rotate()
        made: Any = super().runtime(fuse)
        source = KeySource(lambda: self.keys, lambda: self.keys, is_temporary=True)
        made.bus.blobs = S3Blobs("http://s3.amazonaws.com/data", keys=source)
        blobs: Any = CheckedStore(made.bus.blobs, lambda: None)
        blobs.grant = made.bus.grant
        return replace(made, blobs=blobs, sent=self)


@pytest.fixture
def sites(tmp_path: Path) -> Iterator[OnAws]:
    with serving(tmp_path / "blobs") as aws:
        yield OnAws(tmp_path, painted(tmp_path / "images"), aws=aws)


@pytest.mark.parametrize("changes", [{}, {"secure_aggregation": True}], ids=["plain", "masked"])
def test_no_work_is_lost_or_repeated_and_no_site_is_blamed(
    sites: OnAws, changes: dict[str, Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    experiment, uploads, trained = (
        joint_only({"versions": 2}, evaluate={"every": 0}, **changes),
        Counter[str](),
        Counter[str](),
    )
    undisturbed = Federation(tmp_path / "undisturbed", sites.images).run(experiment).report
    train = ClientTask._train_batch

    def counted(self: ClientTask, ready: Any) -> Any:
        trained[self.task.task_id] += 1
        return train(self, ready)

    def before(method: str, key: str) -> None:
        if method == "PUT" and "north" in key and (folder := key.split("/")[2]) in ("start", "updates"):
            uploads[folder] += 1
            if uploads[folder] <= ATTEMPTS + 1:
                sites.rotate()

    monkeypatch.setattr(ClientTask, "_train_batch", counted)
    monkeypatch.setattr(Lease, "renewal_due", lambda _: True)  # so that the loop withdraws at every turn
    sites.seconds["north"] = 1  # and finds the new attempt in its queue
    sites.aws.before = before
    outcome = sites.run(experiment)
    assert outcome.report.warnings.count(OUTLASTED) == 1
    assert (outcome.report.status, outcome.report.adapter_sha256) == ("finished", undisturbed.adapter_sha256)
    assert outcome.report.ledger == undisturbed.ledger and list(trained.values()) == [1] * 2 * len(SITES)
    reasons = [event.facts["reason"] for event in outcome.events if event.event in ("resent", "postponed", "lost")]
    assert len(reasons) > ATTEMPTS and set(reasons) == {Cause.KEYS_RENEWED.words()}
    assert not [path for path in tmp_path.rglob("*") if path.is_file() and b"a%2Bb" in path.read_bytes()], "a token"


def test_a_run_waits_for_new_keys_and_says_so(sites: OnAws, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outages, "FIRST_S", 0.0)
    away: list[str] = []

    def before(method: str, key: str) -> None:
        if "/updates/" in key and not away:
            sites.aws.expired = set(sites.aws.keys)

    def watch(event: Event) -> None:
        if event.event == "away":
            away.append(event.facts["reason"])
            if len(away) > ATTEMPTS:
                sites.rotate()

    sites.aws.before = before
    report = runs.execute(plan(joint_only({"versions": 1})), sites.runtime(), "r", watch, patience_s=300).report
    assert report.status == "finished" and {(s.accepted, s.lost) for s in report.ledger.values()} == {(1, 0)}
    assert len(away) > ATTEMPTS and all("ExpiredToken" in reason for reason in away)


def test_a_kept_update_outlasts_a_failed_upload(sites: OnAws, monkeypatch: pytest.MonkeyPatch) -> None:
    upload, sent = BlobClient.upload, list[bytes]()

    def troubled(client: BlobClient, target: Any, data: bytes, *more: Any) -> Any:
        if "/updates/" in target.key and "north" in target.key:
            sent.append(data)
            if len(sent) == 1:
                sites.rotate()
            elif len(sent) == 2:
                monkeypatch.setattr(ClientTask, "_train_batch", None)
                raise BlobUnavailable("PUT failed: the connection was cut")
        return upload(client, target, data, *more)

    monkeypatch.setattr(BlobClient, "upload", troubled)
    report = sites.run(joint_only({"versions": 1})).report
    assert (report.status, report.ledger["north"].lost, len(sent)) == ("finished", 0, 3)
    assert sent[0] not in [path.read_bytes() for path in (sites.root / "north").rglob("*.safetensors")]


@pytest.mark.parametrize(("deadline_s", "warnings"), [(60, 0), (600, 1)])
def test_the_report_warns_of_keys_that_end_before_a_slow_sites_task(
    sites: OnAws, deadline_s: int, warnings: int
) -> None:
    sites.lifetime_s, shown = 3000, list[Event]()
    rounds = {"versions": 1, "deadline_s": deadline_s}
    report = sites.run(joint_only(rounds), watch=shown.append).report
    longest = max(task.deadline_s for task in sites.sent if task.kind == "train")
    warned = [event.facts["reason"] for event in shown if event.event == "warned" and "S3" in event.facts["reason"]]
    assert len(warned) == warnings and all(f"{longest:g} s" in w and w in report.warnings for w in warned)


def test_a_site_that_returns_after_its_keys_gets_the_model_from_a_resumed_run(sites: OnAws) -> None:
    def work() -> str:
        with capture_logs() as logged:
            while sites.queues["south"]:
                bus._worker("south").handle(sites.queues["south"].pop(0)[0].model_dump_json())
        return str(logged)

    experiment, kept = joint_only({"versions": 1, "quorum": 2, "floor": 2}), KeptResults(sites.root / "south")
    sites.troubles = [Trouble("south", "evaluate", 1, inf)]
    sites.run(experiment)
    bus: Any = sites.runtime().bus  # with new keys
    assert "--resume r" in work() and 1 not in kept.versions("r")
    sites.sent.clear()
    sites.run(experiment)
    assert [task.task_id for task in sites.sent if "deliver" in task.task_id] == ["v1-deliver-south"]
    assert "--resume" not in work() and kept.has_final("r")
