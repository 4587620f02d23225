"""Two sites join with their folders and choose nothing, and the coordinator runs what `quorate init` writes."""

import os
from collections.abc import Iterator

import pytest

from quorate.infra.local.free_ports import free_port
from tests.stack.public_coordinator import Coordinator, ready
from tests.stack.servers import eventually, needs_haproxy
from tests.support.site_federation import ledger_of
from tests.support.site_images import write_site_images
from tests.support.up_process import up

pytestmark = [pytest.mark.stack, pytest.mark.timeout(900)]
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
            found.type("quorate init --backbone tiny")
            found.type("quorate run joint.yaml --name joint --set rounds.versions=2")
            yield found
        finally:
            for child in found.children:
                child.stop()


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
