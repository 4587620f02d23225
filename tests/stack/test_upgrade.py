"""Real parties of earlier releases are refused at once, and their runs go on when all are upgraded."""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from quorate import __version__
from quorate.infra.local.local_servers import minio, valkey
from tests.stack.processes import Process
from tests.stack.servers import eventually, needed, needs_haproxy
from tests.support.fork_server import run, start
from tests.support.product import free_port, wait_for
from tests.support.site_images import write_site_images
from tests.support.toys import paint

pytestmark = pytest.mark.timeout(1500)
ROOT = Path(__file__).parents[2]
OLD_COMMIT, VERSIONS, WITHIN_S = "99f64b21", 10, 400
EXPERIMENT = f"""
name: joint
sites: [north]
model: {{backbone: {{name: tiny}}}}
method: logistic
evaluate: {{personal: true}}
rounds: {{versions: {VERSIONS}, in_flight: 1, quorum: 1, floor: 1}}
"""
MASKED = """
name: masked
data: {params: {root: images}, partition: by_domain}
model: {backbone: {name: tiny}}
method: fedavg
secure_aggregation: true
rounds: {versions: 1, in_flight: 3, quorum: 3, floor: 3}
"""


@dataclass
class Machine:
    """A folder in which Quorate runs. source: the checkout that is installed there."""

    folder: Path
    source: Path
    processes: list[Process] = field(default_factory=list)

    def type(self, *words: str, status: int = 0) -> str:
        env = os.environ | {"PYTHONPATH": str(self.source)}
        done = run(self._command(words), cwd=self.folder, env=env, timeout=WITHIN_S)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr if status else done.stdout

    def keep_running(self, *words: str) -> Process:
        env = {"PYTHONPATH": str(self.source), "QUORATE_CACHE": str(self.folder / "cache")}
        name = f"shell-{len(self.processes)}"
        self.processes.append(Process(start(name, self._command(words), self.folder, cwd=self.folder, env=env)))
        return self.processes[-1]

    def _command(self, words: tuple[str, ...]) -> list[str]:
        package = "quorate.cli" if (self.source / "quorate/cli").is_dir() else "quorate.orchestrator.cli"
        return [sys.executable, "-m", f"{package}.app", *words]


def until(process: Process, text: str) -> Process:
    wait_for(lambda: text in process.text, process.child, WITHIN_S)
    return process


def last_version(site: Process) -> int:
    """The newest version that a site has been asked to train on."""
    return max(map(int, re.findall(r"\[joint:v(\d+)-north", site.text)))


def checkout(commit: str, folder: Path) -> Path:
    """The source of an earlier release."""
    archive = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"this checkout lacks the commit {commit}; tests/releases resumes stored runs of its release")
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder


def barrier(site: Machine, version: int) -> Path:
    """While this file exists, a site of 0.7 begins no task of that version. The whole run takes only seconds."""
    (file := site.folder / f"barrier-{version}").touch()
    module, line = site.source / "workers/celery_worker.py", "        worker.handle(text, sender)\n"
    wait = f"        while '\"v{version}-north' in text and os.path.exists({str(file)!r}): time.sleep(0.05)\n"
    before, after = module.read_text().split(line)
    module.write_text(before + wait + line + after)
    return file


@pytest.fixture
def of_0_7(tmp_path: Path) -> Path:
    source = checkout(OLD_COMMIT, tmp_path / "source")
    with (source / "workers/pixels/decoding.py").open("a") as module:  # it runs on today's Pillow, which asks for this
        module.write("import io\n_LimitedFile.fileno = lambda _: io.BytesIO().fileno()\n")
    return source


@pytest.fixture(scope="module")
def of_0_39(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """One folder, so that its commands share a fork server."""
    return checkout("6aef4b13", tmp_path_factory.mktemp("earlier") / "0.39")


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[tuple[Machine, Machine]]:
    """The coordinator and the site north."""
    needed(valkey(), "Valkey"), needed(minio(), "MinIO"), needs_haproxy()
    for name in ("coordinator", "north"):
        (tmp_path / name).mkdir()
    both = Machine(tmp_path / "coordinator", ROOT), Machine(tmp_path / "north", ROOT)
    try:
        yield both
    finally:
        for process in (*both[1].processes, *both[0].processes):
            process.stop()


def test_a_run_of_0_7_outlasts_the_upgrade_of_its_coordinator_and_of_its_site(
    machines: tuple[Machine, Machine], of_0_7: Path
) -> None:
    coordinator, north = machines
    coordinator.source = north.source = of_0_7
    before_upgrade = barrier(north, 6)
    public = ("--public", f"127.0.0.1:{free_port()}", "--listen", "127.0.0.1")
    up = until(coordinator.keep_running("up", *public, "--site", "north"), "Ctrl-C stops")
    shutil.copy(coordinator.folder / ".quorate/up/sites/north.invitation", north.folder)
    write_site_images(north.folder / "images")
    site = until(north.keep_running("join", "north.invitation", "images"), '"event": "ready"')
    (coordinator.folder / "joint.yaml").write_text(EXPERIMENT)
    coordinator.type("submit", "joint.yaml")
    with until(site, "[joint:v3-north").frozen():  # so that the run cannot end
        up.child.stop(WITHIN_S)
    before_upgrade.unlink()

    coordinator.source = ROOT
    up = until(coordinator.keep_running("up", "--move-store"), "Ctrl-C stops")
    assert "objects to SeaweedFS" in up.text
    assert "warning" not in up.text
    assert "upgrade the worker" in coordinator.type("watch", "joint", status=1)
    site.stop()  # it is killed if it hangs, as one of 0.7 can when the signal arrives together with a task
    assert re.search(r"(?s)north .* 0\.7\.0 .*to do at north: upgrade", coordinator.type("site", "list"))

    north.source = ROOT
    site = until(north.keep_running("join"), "waits until its owner chooses")
    eventually(
        lambda: re.search(r"(?s)north +waiting .*to do at north: choose", coordinator.type("site", "list")),
        "it says why",
    )
    coordinator.type("submit", "--resume", "joint")
    with (north.folder / "site.yaml").open("a") as file:
        file.write("policy: {protection: none}\n")
    report = json.loads(coordinator.type("watch", "joint", "--json"))
    assert (report["status"], report["version"]) == ("finished", VERSIONS)
    assert report["ledger"]["north"]["accepted"] == VERSIONS
    assert last_version(site) == VERSIONS - 1  # the upgraded site has trained the last one
    assert "none missing (finished)" in coordinator.type("audit", "joint")
    assert re.search(rf"north +online .* {re.escape(__version__)} ", coordinator.type("site", "list"))
    assert re.search(r"^joint +logistic", north.type("ledger"), re.MULTILINE)


@pytest.mark.parametrize(
    ("older", "cure"), [("coordinator", "upgrade the coordinator"), ("north", "upgrade the worker")]
)
def test_a_party_of_protocol_1_is_refused_at_once(
    machines: tuple[Machine, Machine], of_0_39: Path, older: str, cure: str
) -> None:
    coordinator, north = machines
    for machine in machines:
        machine.source = of_0_39 if machine.folder.name == older else ROOT
    public = ("--public", f"127.0.0.1:{free_port()}", "--listen", "127.0.0.1")
    until(coordinator.keep_running("up", *public, "--site", "north"), "Ctrl-C stops")
    shutil.copy(coordinator.folder / ".quorate/up/sites/north.invitation", north.folder)
    write_site_images(north.folder / "images")
    site = until(north.keep_running("join", "north.invitation", "images"), '"event": "ready"')
    (coordinator.folder / "joint.yaml").write_text(EXPERIMENT + f"start_s: {10 * WITHIN_S}\n")
    coordinator.type("submit", "joint.yaml")
    assert cure in " ".join(coordinator.type("watch", "joint", status=1).split())
    if older == "north":
        assert "to do at north: upgrade" in coordinator.type("runs")
        assert "upgrade north" in until(coordinator.keep_running("check", "joint.yaml"), "north)").text
    else:
        until(site, cure)


@pytest.mark.parametrize("older", ["coordinator", "key holder"])
def test_a_key_holder_and_a_coordinator_of_other_protocols_make_no_sum(
    tmp_path: Path, of_0_39: Path, older: str
) -> None:
    sources = {"coordinator": ROOT, "key holder": ROOT} | {older: of_0_39}
    coordinator, holder = (Machine(tmp_path, source) for source in sources.values())
    paint(tmp_path / "images", domains=("a", "b", "c"))
    (tmp_path / "masked.yaml").write_text(MASKED)
    serving = holder.keep_running("key-holder", "serve", "--port=0", "--folder", "keys")
    try:
        url = re.findall(r"QUORATE_KEY_HOLDER=(\S+)", until(serving, "QUORATE_KEY_HOLDER=").text)[0]
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("QUORATE_KEY_HOLDER", url)
            said = coordinator.type("run", "masked.yaml", status=2 if older == "key holder" else 1)
        assert f"upgrade the {older}" in " ".join(said.split())
        assert "masks summed" not in serving.text
        if older == "coordinator":
            assert "upgrade the coordinator" in serving.text
    finally:
        serving.stop()
