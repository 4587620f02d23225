"""A submitted run outlives the outage of a site and a killed service, on real processes."""

import sys
import urllib.request
from pathlib import Path

import yaml

from quorate.orchestrator.service.spool import FOLDER
from tests.stack.servers import environment, settings
from tests.support.fork_server import ROOT, clean_environment, run, start
from tests.support.hospitals import BACKBONE, painted
from tests.support.product import S3, Approvals, Child, Commits, Redis, Spool, connect, free_port, wait_for
from tests.support.run_audit import whole

CLI = [sys.executable, "-m", "quorate"]
WITHIN_S = 180.0


def test_a_submitted_run_waits_for_its_sites_and_its_service(
    redis_server: Redis, s3_server: S3, tmp_path: Path
) -> None:
    images, job = painted(tmp_path / "images"), Spool(tmp_path / FOLDER).job("study")
    env = {**environment(redis_server, s3_server, tmp_path / "cache"), "PYTHONPATH": str(ROOT)}
    env["QUORATE_SERVICE_METRICS"] = port = str(free_port())
    commits = Commits("study", connect(settings(redis_server, s3_server, tmp_path / "cache")).blobs)
    rounds = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2, "deadline_s": 5, "max_staleness": 0}
    rounds["tolerance"] = 0  # or the run settles before its fourth version
    rounds["keep_sums"] = True  # it gets more versions after its end
    asked = {"name": "study", "sites": ["north", "south"], "model": BACKBONE, "method": "logistic", "rounds": rounds}
    (tmp_path / "study.yaml").write_text(yaml.safe_dump(asked))
    children: list[Child] = []

    def begin(name: str, ready: str, *arguments: str) -> Child:
        children.append(start(f"{name}-{len(children)}", [*CLI, *arguments], tmp_path, env=env, cwd=tmp_path))
        wait_for(lambda: f'"event": "{ready}"' in children[-1].log.read_text(), children[-1], WITHIN_S)
        return children[-1]

    def site(name: str) -> Child:
        described = {"data": {"params": {"root": str(images / name)}}, "private": name, "plugins": [BACKBONE]}
        policy = {"protection": "none", "approve": name == "north"}
        (tmp_path / f"{name}.yaml").write_text(yaml.safe_dump(described | {"policy": policy}))
        return begin(name, "ready", "worker", "--site", name, "--data", f"{name}.yaml")

    def without_settings(*arguments: str) -> str:
        done = run([*CLI, *arguments], cwd=tmp_path, env=clean_environment())
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def metrics() -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=WITHIN_S) as answer:
            return str(answer.read().decode())

    def is_paused() -> bool:
        progress = job.progress()
        return bool(progress and progress.waiting and progress.waiting.facts.get("paused"))

    try:
        service, _, south = begin("service", "service ready", "service"), site("north"), site("south")
        without_settings("submit", "study.yaml")
        wait_for(lambda: '{kind="approval",run="study",who="north"} 1' in metrics(), service, WITHIN_S)
        assert "to do at north: approve or refuse run study" in without_settings("runs")
        approvals = Approvals(tmp_path / "north")
        approvals.approve(*approvals.requests())
        assert "version 2 of" in without_settings("watch", "study")
        south.stop()
        without_settings("submit", "study.yaml", "--name", "study", "--set", "rounds.versions=4")
        wait_for(is_paused, service, WITHIN_S)
        assert "paused: waiting for south" in without_settings("runs") and "north" not in metrics()
        service.process.kill()
        wait_for(lambda: not job.has_loop(), children[1], WITHIN_S)
        assert "waits for the service" in without_settings("runs")
        service = begin("service", "service ready", "service")
        wait_for(lambda: job.events.read_text().count('"event":"paused"') == 2, service, WITHIN_S)
        site("south")
        without_settings("watch", "study")
    finally:
        for child in reversed(children):
            child.stop()
    assert (whole(commits).versions, service.process.returncode) == (4, 0)
    assert [e.event for e in commits.journal() if e.event in ("paused", "resumed", "retried")] == ["paused", "resumed"]
