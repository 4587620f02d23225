"""docs/tutorial.md, typed as it stands there, on five machines: network namespaces with a folder each.

The only changes are a shorter deadline, and an undisturbed run beforehand. Between `submit` and `watch`, south is cut
off for ten deadlines, and the coordinator loses its power.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.local_servers import s3_program, valkey
from tests.stack.network import Host, network
from tests.stack.servers import eventually, needed, needs_haproxy

pytestmark = [pytest.mark.stack, pytest.mark.timeout(1500)]
PAGE = Path(__file__).parents[2] / "docs/tutorial.md"
SITES = ("north", "south", "east")
READY = {"quorate up": "Ctrl-C stops all", "quorate join keys": "is connected", "quorate join": '"event": "ready"'}
"""Commands that keep running, and what they print when they are ready."""
DEADLINE_S = 12
WITHIN_S = 400


@dataclass
class Machine:
    """Where somebody follows the page. said: what each line has printed first. running: the commands that stay."""

    host: Host
    folder: Path
    said: dict[str, str] = field(default_factory=dict)
    running: dict[str, Child] = field(default_factory=dict)

    def type(self, line: str, status: int = 0) -> str:
        """What a line prints. A command that keeps running is only started."""
        command = self.host.command("sh", "-c", f"exec {line}")
        env = {"QUORATE_CACHE": str(self.folder.parent / "cache")}
        if line.startswith(tuple(READY)) and "--health" not in line:
            (self.folder / "shell.log").unlink(missing_ok=True)
            self.running[line] = start("shell", command, self.folder, cwd=self.folder, env=env)
            return ""
        done = subprocess.run(
            command,
            cwd=self.folder,
            env=os.environ | env,
            capture_output=True,
            text=True,
            timeout=WITHIN_S,
            check=False,
        )
        said = done.stdout + done.stderr
        assert done.returncode == status, f"{line}\n{said}"
        self.said.setdefault(line, said)
        return said

    def wait(self) -> None:
        """Wait until the commands that keep running are ready."""
        for line, child in self.running.items():
            ready = next(text for command, text in READY.items() if line.startswith(command))
            wait_for(lambda ready=ready, child=child: ready in child.log.read_text(), child, WITHIN_S)

    def events(self, run: str) -> list[dict]:
        """The journal of a run that has ended."""
        return [json.loads(line) for line in (self.folder / "runs" / run / "journal.jsonl").read_text().splitlines()]

    def report(self, run: str) -> dict:
        return json.loads((self.folder / "runs" / run / "report.json").read_text())


def steps() -> Iterator[tuple[str, str, str]]:
    """(who, language, text) of each block; the heading says who types."""
    for section in PAGE.read_text().split("\n## ")[1:-1]:
        who = re.search("coordinator|north|south|east|key", section.lower())[0]
        for language, text in re.findall(r"^```(\w+)\n(.*?)^```$", section, flags=re.DOTALL | re.MULTILINE):
            yield who, language, text


def follow(line: str, who: str, machines: dict[str, Machine]) -> None:
    """Do what a line of the page says."""
    coordinator, machine = machines["coordinator"], machines[who]
    if invitation := re.search(r"\w+\.invitation", line):
        coordinator.wait()
        shutil.copy(coordinator.folder / ".quorate/up/sites" / invitation[0], machine.folder)
    if line == "quorate site list":
        for each in machines.values():
            each.wait()
    if line == "quorate submit joint.yaml":  # for comparison; the sites also load their libraries, which takes long
        coordinator.type("quorate submit joint.yaml --name calm")
        coordinator.type("quorate watch calm")
    if line == "quorate watch joint":
        disturb(coordinator, machines["south"])
    shorter = f" --set rounds.deadline_s={DEADLINE_S}" if line.startswith("quorate submit") else ""
    machine.type(line + shorter, status=1 if line == "quorate watch unmasked" else 0)


def disturb(coordinator: Machine, south: Machine) -> None:
    """Cut south off in the middle of the rounds. While the run waits for it, kill and restart the coordinator."""

    def shows(command: str, pattern: str) -> bool:
        time.sleep(2)  # each look starts a Python
        return re.search(pattern, coordinator.type(command)) is not None

    eventually(lambda: "[joint:v2-south" in (south.folder / "shell.log").read_text(), "the rounds have begun", WITHIN_S)
    south.host.plug(is_in=False)
    cut_at = time.monotonic()
    eventually(lambda: shows("quorate site list", r"south +offline"), "south is offline", WITHIN_S)
    eventually(lambda: shows("quorate runs", r"paused[\s\S]*south"), "the run pauses", WITHIN_S)
    ((line, up),) = coordinator.running.items()
    settings = (coordinator.folder / ".quorate/up/env").read_text()
    kill_all(coordinator.host)
    up.stop()
    coordinator.type(line)
    coordinator.wait()
    assert (coordinator.folder / ".quorate/up/env").read_text() == settings
    time.sleep(max(0.0, cut_at + 10 * DEADLINE_S - time.monotonic()))
    assert not (coordinator.folder / "runs/joint/report.json").exists()
    south.host.plug(is_in=True)


def kill_all(host: Host) -> None:
    def pids() -> list[str]:
        listed = subprocess.run([host.ip, "netns", "pids", host.namespace], capture_output=True, text=True, check=True)
        return listed.stdout.split()

    while left := pids():
        for pid in left:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Machine]]:
    """The machines at the end of the page."""
    needed(valkey(), "Valkey"), needed(s3_program(), "MinIO"), needs_haproxy()
    root = tmp_path_factory.mktemp("tutorial")
    with network("coordinator", (*SITES, "key")) as hosts:
        found = {name: Machine(host, root / name) for name, host in hosts.items()}
        try:
            for who, language, text in steps():
                found[who].folder.mkdir(exist_ok=True)
                if language == "yaml":
                    (found[who].folder / ("site.yaml" if text.startswith("data:") else "joint.yaml")).write_text(text)
                for line in text.splitlines() if language == "sh" else []:
                    follow(line.partition("  #")[0].strip(), who, found)
            yield found
        finally:
            for machine in reversed(found.values()):
                for child in machine.running.values():
                    child.stop()
                kill_all(machine.host)


def test_only_the_coordinator_opens_a_port(machines: dict[str, Machine]) -> None:
    listening = {name: machine.host.listening() for name, machine in machines.items()}
    assert listening == {"coordinator": ["0.0.0.0:8443"], "north": [], "south": [], "east": [], "key": []}


def test_the_operator_sees_the_sites(machines: dict[str, Machine]) -> None:
    listed = machines["coordinator"].said["quorate site list"]
    assert all(re.search(rf"^{site} +online +\d+ s ago +\d\.\d\.\d +CPU +0 ", listed, re.MULTILINE) for site in SITES)
    assert "is online" in machines["south"].type("quorate join --health")


def test_the_disturbed_run_ends_with_the_bytes_of_an_undisturbed_one(machines: dict[str, Machine]) -> None:
    coordinator = machines["coordinator"]
    disturbed, calm = coordinator.report("joint"), coordinator.report("calm")
    assert (disturbed["status"], disturbed["version"]) == ("finished", 20)
    assert disturbed["adapter_sha256"] == calm["adapter_sha256"]
    assert "none missing (finished)" in coordinator.type("quorate audit joint")
    assert "paused" in {event["event"] for event in coordinator.events("joint")}
    assert "tent" in coordinator.type("quorate predict joint ../north/images/owner-1/test/tent --version 10")
    assert "masked" in coordinator.said["quorate watch joint"]
    assert (machines["key"].folder / "shell.log").read_text().count("masks summed") >= 40


def test_the_policy_of_east_stops_the_run_without_masks(machines: dict[str, Machine]) -> None:
    coordinator = machines["coordinator"]
    assert re.search(r"east.*mask", coordinator.said["quorate watch unmasked"], re.DOTALL)
    assert not [e for e in coordinator.events("unmasked") if e["event"] == "accepted"]
    assert "unmasked" in machines["east"].type("quorate ledger")


def test_a_site_has_its_ledger_and_the_model_and_nothing_about_the_others(machines: dict[str, Machine]) -> None:
    north = machines["north"]
    said = "".join(north.said.values())
    assert re.search(r"^joint +logistic", north.said["quorate ledger"], re.MULTILINE)
    assert re.search(r"^images/owner-1/test/tent/\S+\.png  \w", said, flags=re.MULTILINE)
    assert (north.folder / "exported/adapter.pt2").exists()
    assert "south" not in said
