"""docs/tutorial.md, typed as it stands, on four network namespaces with a folder each.

The coordinator has a certificate of its own, with 20 days left. The test draws a fifth of the images, and adds a
shorter deadline, and fewer versions for the later runs. North has no terminal, so it confirms no classes. In the first
run, south and east are cut off for ten deadlines, and the coordinator loses its power. In the second month the
coordinator is restored from its backup, and renews too late.

No machine reaches the Hugging Face hub. All but south have a miniature CLIP in their cache under the name of SigLIP,
as if they had downloaded it.
"""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from quorate.infra.local.child_process import start
from quorate.infra.local.local_servers import s3_program, valkey
from quorate.infra.sites.gateway import haproxy
from quorate.models._recommended import REVISION, SIGLIP
from tests.stack.network import HUB_NAME, Host, network
from tests.stack.servers import eventually, needed, needs_haproxy
from tests.support import fork_server
from tests.support.own_certificate import issue
from tests.support.product import Child, wait_for

pytestmark = pytest.mark.timeout(2400)
DOCS = Path(__file__).parents[2] / "docs"
SITES = ("north", "south", "east")
READY = {"quorate up": "Ctrl-C stops all", "quorate join": '"event": "ready"'}
"""Commands that keep running, and what they print when they are ready."""
FORKED = re.compile(r"quorate (?!delete|join east)")
"""These lines start as forks, which need not load torch. The others start in a shell."""
DEADLINE_S = 12
WITHIN_S = 400


@dataclass
class Machine:
    """Where somebody follows the page. said: what each line has printed first. running: the commands that stay."""

    host: Host
    folder: Path
    said: dict[str, str] = field(default_factory=dict)
    running: dict[str, Child] = field(default_factory=dict)

    @property
    def hub_cache(self) -> Path:
        return self.folder.parent / ("empty-hub" if self.folder.name == "south" else "hub")

    @property
    def log(self) -> str:
        """What the command that keeps running has printed."""
        return (self.folder / "shell.log").read_text()

    def stop(self) -> None:
        """Press Ctrl-C, and keep what the command has printed."""
        for line, child in self.running.items():
            child.stop(WITHIN_S)
            self.said.setdefault(line, child.log.read_text())
        self.running.clear()

    def type(self, line: str, status: int = 0) -> str:
        """What a line prints. A command that keeps running is only started."""
        if line.startswith(tuple(READY)) and "--health" not in line and status == 0:
            (self.folder / "shell.log").unlink(missing_ok=True)
            self.running[line] = self._start(line)
            return ""
        done = self._run(line)
        said = done.stdout + done.stderr
        assert done.returncode == status, f"{line}\n{said}"
        self.said.setdefault(line, said)
        return said

    @property
    def _env(self) -> dict[str, str]:
        own = {"QUORATE_CACHE": str(self.folder.parent / "cache"), "HF_HUB_CACHE": str(self.hub_cache)}
        return os.environ | own | fork_server.READ_AT_START

    def _start(self, line: str) -> Child:
        if not FORKED.match(line):
            return start("shell", self._in_shell(line), self.folder, cwd=self.folder, env=self._env)
        with self.host.resident() as pid:
            return fork_server.start("shell", as_module(line), self.folder, cwd=self.folder, env=self._env, beside=pid)

    def _run(self, line: str) -> subprocess.CompletedProcess[str]:
        where = {"cwd": self.folder, "env": self._env, "timeout": WITHIN_S}
        if not FORKED.match(line):  # `quorate delete` asks
            return subprocess.run(
                self._in_shell(line), input="y\n", capture_output=True, text=True, check=False, **where
            )
        with self.host.resident() as pid:
            return fork_server.run(as_module(line), beside=pid, **where)

    def _in_shell(self, line: str) -> list[str]:
        return self.host.command("sh", "-c", f"exec {line}")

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


def as_module(line: str) -> list[str]:
    return [sys.executable, "-m", *shlex.split(line)]


def follow_part(title: str, machines: dict[str, Machine]) -> None:
    """Do what each block in a part of the tutorial says. The heading of its step says who types."""
    part = (DOCS / "tutorial.md").read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]
    for section in part.split("\n### ")[1:]:
        machine = machines[re.search("coordinator|north|south|east", section.lower())[0]]
        for text in re.findall(r"^```sh\n(.*?)^```$", section, flags=re.DOTALL | re.MULTILINE):
            for line in text.splitlines():
                follow(line.partition("  #")[0].strip(), machine, machines)


def follow(line: str, machine: Machine, machines: dict[str, Machine]) -> None:
    """Type a line, and first do what the page says in words, or what the test adds."""
    coordinator = machines["coordinator"]
    if invitation := re.search(r"\w+\.invitation", line):
        coordinator.wait()
        shutil.copy(coordinator.folder / ".quorate/up/sites" / invitation[0], machine.folder)
    match line.split():
        case ["quorate", "up", "--public", *_]:
            certify(coordinator, days=20)
            line += " --certificate chain.pem --key key.pem"
        case ["quorate", "data", "shapes", folder, "--per-class", count]:
            line = drawing(folder, int(count) // 5, machines["north"])
        case ["quorate", "site", "list"] | ["quorate", "weights"]:
            for each in machines.values():
                each.wait()
            eventually(lambda: has_heard_all(coordinator), "the first event of each site has arrived", WITHIN_S)
        case ["quorate", "watch", "joint"]:
            disturb(coordinator, machines["south"], machines["east"])
        case ["quorate", "approve", run]:
            line += " --yes"
            for owner in (machines["north"], machines["south"]):
                eventually(lambda owner=owner: run in owner.type("quorate approve"), "the owner is asked", WITHIN_S)
            machines["south"].type(line)
        case ["tar", *_]:
            coordinator.stop()
        case ["quorate", "up"]:
            restore(coordinator)
            renew_too_late(coordinator, machines["north"], machines["south"])
        case ["quorate", "init", *_, "photos.yaml"]:
            shutil.copytree(coordinator.folder / "weights", machines["south"].folder / "weights")
    if line.startswith("quorate submit"):
        line += f" --set rounds.deadline_s={DEADLINE_S}" if "joint.yaml" in line else " --set rounds.versions=2"
    machine.type(line, status=2 if "privacy=null" in line else 0)


def drawing(folder: str, per_class: int, north: Machine) -> str:
    """The line that gives a site its images. Those of north are copied, because all would draw the same."""
    drawn = north.folder / folder
    return f"cp -r {drawn} ." if drawn.exists() else f"quorate data shapes {folder} --per-class {per_class}"


def has_heard_all(coordinator: Machine) -> bool:
    """A site sends its version in the background, and may say that it is ready before that."""
    sites, _ = json.JSONDecoder().raw_decode(coordinator.type("quorate site list --json"))  # a warning may follow
    return all(site["version"] for site in sites)


def certify(coordinator: Machine, days: int) -> None:
    """Give the coordinator a certificate from the CA of its organisation."""
    issuer = issue(coordinator.folder.parent / "issuer", HUB_NAME, days).parent
    for name in ("chain.pem", "key.pem"):
        shutil.copy(issuer / name, coordinator.folder)


def restore(coordinator: Machine) -> None:
    """Keep nothing but the backup."""
    shutil.rmtree(coordinator.folder)
    coordinator.folder.mkdir()
    coordinator.type("tar -xzf ../coordinator.tar.gz")


def renew_too_late(coordinator: Machine, north: Machine, south: Machine) -> None:
    """Let the gateway show an expired certificate to a site that is running, and to one that starts."""
    certify(coordinator, days=-1)
    coordinator.type("quorate up", status=2)
    gateway = shutil.copytree(coordinator.folder / ".quorate/up/gateway", coordinator.folder.parent / "expired")
    (gateway / "server.pem").write_text("".join((coordinator.folder / f).read_text() for f in ("chain.pem", "key.pem")))
    command = coordinator.host.command(str(haproxy()), "-db", "-f", "haproxy.cfg")
    expired = start("gateway", command, gateway, cwd=gateway)
    try:
        eventually(lambda: "must renew" in north.log, "the running site names the cure", WITHIN_S)
        south.stop()
        south.type("quorate join")
        eventually(lambda: "waiting for it" in south.log, "the starting site waits", WITHIN_S)
    finally:
        expired.stop()
    certify(coordinator, days=365)


def fill_hub_cache(cache: Path) -> None:
    from tests.support.transformers_clip import save_clip  # it takes seconds to import

    save_clip(folder := cache / f"models--{SIGLIP.replace('/', '--')}" / "snapshots" / REVISION)
    (folder / "preprocessor_config.json").write_text(json.dumps({"size": 32, "crop_size": 32}))


def disturb(coordinator: Machine, south: Machine, east: Machine) -> None:
    """Cut two sites off in the middle of the rounds. While the run waits for them, kill and restart the coordinator."""

    def shows(command: str, pattern: str) -> bool:
        return re.search(pattern, coordinator.type(command)) is not None

    eventually(lambda: re.search(r"\[joint:v[1-9]\d*-south", south.log), "the rounds have begun", WITHIN_S)
    for site in (south, east):
        site.host.plug(is_in=False)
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
    for site in (south, east):
        site.host.plug(is_in=True)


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
    """The machines at the end of the first page."""
    needed(valkey(), "Valkey"), needed(s3_program(), "MinIO"), needs_haproxy()
    root = tmp_path_factory.mktemp("tutorial")
    with network("coordinator", SITES) as hosts:
        found = {name: Machine(host, root / name) for name, host in hosts.items()}
        try:
            for machine in found.values():
                machine.folder.mkdir()
            follow_part("The first model", found)
            yield found
        finally:
            for machine in reversed(found.values()):
                for child in machine.running.values():
                    child.stop()
                kill_all(machine.host)


def test_only_the_coordinator_opens_a_port(machines: dict[str, Machine]) -> None:
    listening = {name: machine.host.listening() for name, machine in machines.items()}
    assert listening == {"coordinator": ["0.0.0.0:8443"], "north": [], "south": [], "east": []}


def test_the_operator_sees_the_sites(machines: dict[str, Machine]) -> None:
    listed = machines["coordinator"].said["quorate site list"]
    assert all(
        re.search(rf"^{site} +online +\d+ s ago +\d+\.\d+\.\d+ +CPU +0 ", listed, re.MULTILINE) for site in SITES
    )
    assert "is online" in machines["south"].type("quorate join --health")


def ledger(site: Machine) -> dict[str, dict]:
    return {row["run"]: row for row in json.loads(site.type("quorate ledger --json"))}


def test_the_disturbed_run_makes_all_versions_and_charges_no_site_twice(machines: dict[str, Machine]) -> None:
    coordinator = machines["coordinator"]
    report = coordinator.report("joint")
    assert (report["status"], report["version"], report["levels"]) == ("finished", 20, dict.fromkeys(SITES, "noise"))
    assert "none missing (finished)" in coordinator.type("quorate audit joint")
    assert "paused" in {event["event"] for event in coordinator.events("joint")}
    assert "%" in coordinator.type("quorate predict joint ../north/images/cartoon/boat --version 10")
    assert "epsilon 8 of 8" in coordinator.said["quorate watch joint"]
    for site in SITES:
        spent = re.search(r"all runs with privacy: ([\d.]+) of 16", machines[site].type("quorate ledger"))
        assert 0 < float(spent[1]) <= 8


def test_the_run_without_noise_is_refused_before_any_site_is_asked(machines: dict[str, Machine]) -> None:
    (said,) = (text for line, text in machines["coordinator"].said.items() if "privacy=null" in line)
    assert re.search(r"east, north, south.*differential privacy", said, re.DOTALL)
    assert "plain" not in ledger(machines["east"])


def test_a_site_has_its_ledger_and_the_model_and_nothing_about_the_others(machines: dict[str, Machine]) -> None:
    north = machines["north"]
    said = "".join(north.said.values())
    assert re.search(r"^joint +clipped_logistic\s+noise", north.said["quorate ledger"], re.MULTILINE)
    assert re.search(r"^images/cartoon/boat/\S+\.png  \w", said, flags=re.MULTILINE)
    assert "personal model of north" in " ".join(said.split())
    assert (north.folder / "exported/adapter.pt2").exists()
    assert "south" not in said


@pytest.fixture(scope="module")
def later(machines: dict[str, Machine]) -> dict[str, Machine]:
    """The machines at the end of the second month. It deletes runs, so its tests come last."""
    fill_hub_cache(machines["north"].hub_cache)
    follow_part("The second month", machines)
    return machines


def test_the_second_run_starts_from_the_first_and_is_compared_with_it(later: dict[str, Machine]) -> None:
    said = later["coordinator"].said
    assert len(list((later["north"].folder / "images/cartoon").rglob("*.png"))) == 12 * 120 // 5
    assert "starting with version 20 of run joint" in said["quorate watch february"]
    assert "3 owners, 12 classes" in said["quorate watch february"]
    assert "from noisy counts" in said["quorate compare joint february"]


def test_only_the_fourth_run_exceeds_the_budget(later: dict[str, Machine]) -> None:
    north = later["north"]
    assert "all runs spend up to" in " ".join(north.said["quorate approve photos --yes"].split())
    assert [run for run, row in ledger(north).items() if "refusal" in row["sent"]] == ["photos"]


def test_a_removed_site_says_so_and_stops(later: dict[str, Machine]) -> None:
    (worker,) = later["east"].running.values()
    assert worker.process.wait(WITHIN_S) == 2
    assert f"east stops, because {HUB_NAME}:8443 has removed it" in later["east"].log.splitlines()[-1]
    assert "east was removed" in later["east"].type("quorate join --health", status=2)


def test_no_run_is_left_that_has_learned_from_east(later: dict[str, Machine]) -> None:
    coordinator, north = later["coordinator"], later["north"]
    holders = re.findall(r"^(\w+): ", coordinator.said["quorate runs --owner east"], re.MULTILINE)
    assert sorted(holders) == ["february", "joint"]
    assert [run["run"] for run in json.loads(coordinator.type("quorate runs --json"))] == ["march", "photos"]
    assert sorted(coordinator.report("march")["ledger"]) == ["north", "south"]
    assert not re.search(r"^(joint|february) ", north.type("quorate runs"), re.MULTILINE)
    assert re.search(r"^february +clipped_logistic", north.type("quorate ledger"), re.MULTILINE)


def test_the_end_of_the_certificate_is_announced_and_sites_outlast_it(later: dict[str, Machine]) -> None:
    coordinator = later["coordinator"]
    first_start = next(text for line, text in coordinator.said.items() if line.startswith("quorate up --public"))
    for said in (first_start, coordinator.said["quorate site list"]):
        assert re.search(r"warning: the certificate ends on .*, in 19 days \(renew it", said)
    assert re.search(r"the certificate expired on .*\(renew it", coordinator.said["quorate up"])
    assert re.search(r"certificate +ends on", coordinator.log) and "warning: the certificate" not in coordinator.log
    assert re.search(r"certificate has expired.*must renew.*waiting for it\n.*south is connected", later["south"].log)


def test_the_backup_holds_the_runs_of_the_coordinator(later: dict[str, Machine]) -> None:
    assert "none missing (finished)" in later["coordinator"].type("quorate audit march")


def test_a_site_that_never_reaches_the_hub_trains_with_a_copy_of_the_weights(later: dict[str, Machine]) -> None:
    report = later["coordinator"].report("photos")
    assert {site: entry["accepted"] for site, entry in report["ledger"].items()} == {"north": 2, "south": 2}
    assert f"{SIGLIP}@{REVISION}" in (later["coordinator"].folder / "photos.yaml").read_text()
    assert not list(later["south"].hub_cache.rglob("*.safetensors"))
