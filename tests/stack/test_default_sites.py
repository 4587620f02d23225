"""Two sites join with their folders and choose nothing, and the coordinator runs what `quorate init` writes."""

import os
import re
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from quorate.cli.key_holder import DEFAULT_FOLDER
from quorate.orchestrator.service.spool import FOLDER
from tests.stack.public_coordinator import Coordinator, ready
from tests.stack.servers import eventually, needs_haproxy
from tests.stack.small_disk import fill, small_disk
from tests.support.product import Ledger, Spool, free_port
from tests.support.site_federation import ledger_of
from tests.support.site_images import write_site_images
from tests.support.up_process import up

pytestmark = pytest.mark.timeout(900)
OPTIONS = {"north": "", "south": " --yes"}
"""Only south confirms its classes."""


@pytest.fixture(scope="module")
def coordinator(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Coordinator]:
    needs_haproxy()
    found = Coordinator(tmp_path_factory.mktemp("defaults"), free_port())
    (found.root / "coordinator").mkdir()
    public = ("--public", f"127.0.0.1:{found.port}", "--listen", "127.0.0.1", "--workers", "0")
    with up(found.root / "coordinator", *public, "--site", "north", "--site", "south"):
        try:
            for seed, (name, options) in enumerate(OPTIONS.items()):
                found.hand_over(f"{name}.invitation", name)
                write_site_images(found.root / name / "images", seed=seed)
                found.keep_running(f"quorate join {name}.invitation images{options}", name)
            for child in found.children:
                ready(child)
            shutil.copytree(found.root / "south", found.root / "backup")
            found.type("quorate init --backbone tiny")
            found.type("quorate run joint.yaml --name joint --set rounds.versions=2")
            yield found
        finally:
            for child in found.children:
                child.stop()


def test_a_public_coordinator_starts_no_key_holder(coordinator: Coordinator) -> None:
    started = (coordinator.keys / "pids").read_text().split()
    assert "service" in started and "key-holder" not in started
    assert not (coordinator.root / "coordinator" / DEFAULT_FOLDER).exists()


def test_no_update_leaves_without_noise(coordinator: Coordinator) -> None:
    for name, child in zip(OPTIONS, coordinator.children, strict=False):
        lines = ledger_of(coordinator.root / name)
        updates = [line for line in lines if line.what == "update"]
        assert updates and all(line.epsilon == 8 and line.noise_multiplier for line in updates)
        assert {line.protection for line in lines} == {"noise"}
        assert "Policy: protection noise" in child.log.read_text()


def test_classes_that_nobody_has_confirmed_are_not_named(coordinator: Coordinator) -> None:
    for site, names in (("north", []), ("south", sorted(os.listdir(coordinator.root / "south/images")))):
        described = [line.content for line in ledger_of(coordinator.root / site) if line.what == "description"]
        assert described and all(list(content.get("classes", ())) == names for content in described)
    assert "quorate join --yes" in coordinator.children[0].log.read_text()


def test_a_site_that_loses_its_ledger_stops_and_waits_for_its_owner_in_sight_of_the_coordinator(
    coordinator: Coordinator,
) -> None:
    (coordinator.root / "north/private/.ledger.jsonl").unlink()
    assert coordinator.children[0].process.wait(120) == 1
    north = coordinator.keep_running("quorate join", "north")
    ready(north, "quorate approve --changes north")
    eventually(lambda: coordinator.states()["north"]["state"] == "waiting", "the coordinator sees that it waits")
    assert "to do at north: choose or confirm" in coordinator.type("quorate site list")
    assert "ledger is gone" in coordinator.type("quorate approve --changes north --yes", "north")
    eventually(lambda: coordinator.states()["north"]["state"] == "online", "it works again")


def test_a_backup_cannot_work_beside_its_site_and_pays_for_what_it_has_missed(coordinator: Coordinator) -> None:
    assert "another private folder" in coordinator.type("quorate join", "backup", status=2)
    coordinator.children[1].stop()
    backup = coordinator.keep_running("quorate join", "backup")
    try:
        ready(backup, "quorate approve --changes south")
        assert "releases" in coordinator.type("quorate approve --changes south --yes", "backup")
        ready(backup)
    finally:
        backup.stop()
    spent, charged = (Ledger(coordinator.root / name / "private").spending().tally() for name in ("south", "backup"))
    assert charged.releases == spent.releases > 0 and charged.cost == pytest.approx(spent.cost)


@pytest.fixture
def disk(coordinator: Coordinator) -> Iterator[Path]:
    """South's private folder, on a disk of its own."""
    private = coordinator.root / "south/private"
    coordinator.children[1].stop()
    kept = shutil.copytree(private, coordinator.root / "kept")
    with small_disk(private, "4m"):
        shutil.copytree(kept, private, dirs_exist_ok=True)
        coordinator.children[1].log.unlink()  # it says "ready" already
        south = coordinator.keep_running("quorate join", "south")
        try:
            ready(south)  # while it starts it frees room, so a disk that is filled earlier does not stay full
            eventually(lambda: coordinator.states()["south"]["state"] == "online", "south works again")
            yield private
        finally:
            south.stop()


def test_a_run_names_a_full_disk_and_a_frozen_loop_and_outlasts_both(coordinator: Coordinator, disk: Path) -> None:
    def said() -> str:
        return " ".join(coordinator.type("quorate runs").split())

    filling = fill(disk)
    eventually(lambda: coordinator.states()["south"]["state"] == "disk full", "the idle site says so")
    assert "to do at south: make room" in coordinator.type("quorate site list")
    assert "disk is full: make room" in coordinator.type("quorate join --health", "south", status=1)
    changes = "--set rounds.versions=2 --set rounds.floor=2 --set rounds.quorum=2 --set start_s=5"
    coordinator.type(f"exec quorate submit joint.yaml --name full {changes}")  # in a shell, so the spare loop runs it
    job = Spool(coordinator.root / "coordinator" / FOLDER).job("full")
    eventually(lambda: (progress := job.progress()) and progress.waiting_now().paused, "the run pauses")
    assert re.search(r"full paused .*south \(its disk is full\).*to do at south: make room", said())

    os.kill(loop := int((job.folder / "loop.lock").read_text()), signal.SIGSTOP)
    eventually(lambda: not psutil.pid_exists(loop), "the service has killed the frozen loop")
    filling.unlink()
    coordinator.type("quorate watch full")
    assert "none missing" in coordinator.type("quorate audit full") and "to do" not in said()
    assert "worker gone" not in job.events.read_text()
