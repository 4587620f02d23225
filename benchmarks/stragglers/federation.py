"""The coordinator and the sites of one release, driven by that release's own commands."""

import json
import math
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import click

from benchmarks.peers import processes
from benchmarks.stragglers import signals
from benchmarks.stragglers.cases import BACKBONES, LINE_BITS_PER_S, Case
from benchmarks.stragglers.line import Line
from quorate.infra import settings
from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.free_ports import free_port

QUORATE = (sys.executable, "-m", "quorate")
KEY_HOLDER, STARTS_WITHIN_S = "keys", 180.0
QUIET_CORES, QUIET_FOR_S, QUIET_WITHIN_S = 0.3, 2.0, 15.0
"""A run begins when all processes together have used less than this for so long, or else after the last time."""


def sites_in(images: Path) -> list[str]:
    return sorted(path.name for path in images.iterdir() if path.is_dir() and not path.name.startswith("."))


def with_largest_split(images: Path, to: Path) -> Path:
    """A copy of the images, in which two sites take the files of the largest one in turns."""
    files = {site: sorted(filter(Path.is_file, (images / site).rglob("*"))) for site in sites_in(images)}
    largest = max(files, key=lambda site: len(files[site]))
    both = files.pop(largest)
    files |= {f"{largest}-a": both[::2], f"{largest}-b": both[1::2]}
    for site, own in files.items():
        for file in own:
            copy = to.joinpath(images.name, site, *file.relative_to(images).parts[1:])
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
    return to / images.name


def thinned(images: Path, every: int, to: Path) -> Path:
    """A copy with every so many files of each site."""
    copy = to / f"{images.name}, one image in {every}"
    for site in sites_in(images):
        for file in sorted(filter(Path.is_file, (images / site).rglob("*")))[::every]:
            (copy / file.parent.relative_to(images)).mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy / file.relative_to(images))
    return copy


class Federation:
    """Its processes start when a case needs them, and end with `close`.

    troubled: the site that is slow or dies. It always connects through `line`, so that a slow line needs no restart.
    limit_s: for each run and command. caches: of the sites that were last restarted with empty ones.
    """

    def __init__(self, checkout: Path, images: Path, root: Path, overrides: Sequence[str], limit_s: float) -> None:
        self.images, self.root, self.overrides, self.limit_s = images, root, overrides, limit_s
        self.folder, self.sites, self.port = root / "coordinator", sites_in(images), free_port()
        self.troubled = self.sites[-1]
        cache = settings.read().cache.absolute()
        self.env = {"PYTHONPATH": str(checkout), "QUORATE_CACHE": str(cache), "COLUMNS": "300"}
        self.coordinator: Child | None = None
        self.members: dict[str, Child] = {}
        self.caches: dict[str, Path] = {}
        self._warm_method, self._is_frozen, self._numbers, self._cleanup = "", False, count(1), ExitStack()
        self.folder.mkdir(parents=True)
        self.version, self.commit = self._identify(checkout)
        self.line = Line(self.port)
        self._cleanup.callback(self.line.shut)

    def close(self) -> None:
        self._cleanup.close()

    def command(self, *words: str) -> str:
        """The output of a command at the coordinator. Raises ClickException."""
        return self._output(*QUORATE, *words)

    def submit(self, label: str, method: str, *overrides: str) -> str:
        """Submit the experiment; the name of its run."""
        name = f"{label}-{next(self._numbers)}"
        changes = (f"--set={change}" for change in (*self.overrides, *overrides))
        self.command("submit", f"{method}.yaml", "--name", name, *changes)
        return name

    def watch(self, run: str) -> Child:
        """A process that ends when it has printed the result."""
        child = start(run, [*QUORATE, "watch", run, "--verbose"], self.root / "logs", env=self.env, cwd=self.folder)
        self._cleanup.callback(signals.kill, child)
        return child

    def kill(self, site: str) -> None:
        if child := self.members.pop(site, None):
            signals.kill(child)

    def prepare(self, case: Case) -> None:
        """Return when the sites are warm and idle, and have the policy, the cache and the line of the case."""
        self.line.bits_per_s = math.inf
        if self._is_frozen:
            self._send(signal.SIGCONT)
            self._is_frozen = False
        self.coordinator = self.coordinator or self._start_coordinator()
        if case.trouble == "first-run":
            self._join([] if KEY_HOLDER in self.members else [KEY_HOLDER])
            self._restart_with_empty_caches(self.sites)
            self._warm_method = ""
        else:
            self._make_warm(case)
        if case.trouble == "encodes":
            self._restart_with_empty_caches([self.troubled])
        self._write_experiment(case.method)
        self._wait_until_idle()
        if case.trouble == "slow-line":
            self.line.bits_per_s = LINE_BITS_PER_S

    def _make_warm(self, case: Case) -> None:
        warm_method = case.method if case.method in BACKBONES else "fedclip"  # the fastest with the same features
        if missing := [name for name in (*self.sites, KEY_HOLDER) if name not in self.members]:
            self._join(missing)
        if missing or self._warm_method != warm_method:
            self._warm_up(warm_method)

    def _restart_with_empty_caches(self, sites: Sequence[str]) -> None:
        self._wait_until_idle()  # a task of an earlier run would fill a new cache
        for site in sites:
            self.kill(site)
        self.caches = {site: self.root / f"cache-{next(self._numbers)}" for site in sites}
        self._join(sites, self.caches)

    def freeze(self) -> None:
        """Use no CPU until the next case."""
        if self.coordinator and not self._is_frozen:
            self._wait_until_idle()
            self._send(signal.SIGSTOP)
            self._is_frozen = True

    def _identify(self, checkout: Path) -> tuple[str, str]:
        """The version and the commit of what a child process imports. Raises ClickException if it is other code."""
        program = "import quorate as q; print(q.__file__); print(q.__version__)"
        file, version = self._output(sys.executable, "-c", program).splitlines()
        if Path(file).parent.parent != checkout:
            raise click.ClickException(f"{checkout} is no checkout of Quorate: Python imports {file}")
        if not (checkout / ".git").exists():
            return version, "unknown"
        git = ("git", "-C", str(checkout))
        changed = self._output(
            *git, "status", "--porcelain", "--", "quorate", "schemas", "infra", "workers", "orchestrator"
        )
        return version, self._output(*git, "rev-parse", "--short=12", "HEAD") + ("+" if changed else "")

    def _output(self, *command: str) -> str:
        done = subprocess.run(
            command, cwd=self.folder, env=os.environ | self.env, stdin=subprocess.DEVNULL, capture_output=True,
            encoding="utf-8", timeout=self.limit_s, check=False,
        )  # fmt: skip
        if done.returncode:
            raise click.ClickException(f"{' '.join(command)} failed:\n{done.stderr[-2000:]}{done.stdout[-2000:]}")
        return done.stdout.strip()

    def _start_coordinator(self) -> Child:
        words = ["up", "--public", f"127.0.0.1:{self.port}", "--listen", "127.0.0.1", "--key-holder", KEY_HOLDER]
        words += [f"--site={site}" for site in self.sites]
        child = start("up", [*QUORATE, *words], self.root / "logs", env=self.env, cwd=self.folder)
        self._cleanup.callback(signals.stop, child)
        _wait_for_text(child, "Ctrl-C")
        return child

    def _join(self, names: Sequence[str], caches: Mapping[str, Path] | None = None) -> None:
        for name in names:
            env = {"QUORATE_CACHE": str(caches[name])} if caches else {}
            self.members[name] = self._start_member(name, env)
            self._cleanup.callback(signals.kill, self.members[name])
        for name in names:
            _wait_for_text(self.members[name], "is connected" if name == KEY_HOLDER else '"event": "ready"')
        processes.wait_for(self._are_online_without_tasks, "the sites are online", STARTS_WITHIN_S)

    def _start_member(self, name: str, env: dict[str, str]) -> Child:
        folder, words = self.root / "sites" / name, ["join"]
        if not folder.exists():
            folder.mkdir(parents=True)
            words.append(str(shutil.copy(self.folder / ".quorate/up/sites" / f"{name}.invitation", folder)))
            words += [] if name == KEY_HOLDER else self._set_up(name, folder)
        env = self.env | env | {"QUORATE_PROXY": f"http://127.0.0.1:{self.line.port}" if name == self.troubled else ""}
        return start(f"{name}-{next(self._numbers)}", [*QUORATE, *words], self.root / "logs", env=env, cwd=folder)

    def _set_up(self, site: str, folder: Path) -> list[str]:
        """Prepare the folder of a new site. Returns what its first `join` needs besides the invitation."""
        return [str(self.images / site), "--protection=none"]

    def _write_experiment(self, method: str) -> None:
        """With a key holder, `quorate init` turns masks on."""
        if not (self.folder / f"{method}.yaml").exists():
            self.command("init", f"--to={method}.yaml", f"--method={method}", *self._options_of_init(method))

    def _options_of_init(self, method: str) -> list[str]:
        return [f"--backbone={BACKBONES[method]}"] if method in BACKBONES else []

    def _warm_up(self, method: str) -> None:
        """Let every site encode and train once. `lora` trains from its second round on."""
        self._write_experiment(method)
        everybody = {"quorum": len(self.sites), "floor": len(self.sites), "deadline_s": 600}
        rounds = everybody | {"versions": 2 if method == "lora" else 1}
        self.command("watch", self.submit("warm-up", method, *(f"rounds.{key}={n}" for key, n in rounds.items())))
        self._warm_method = method

    def _wait_until_idle(self) -> None:
        """A run leaves work behind, such as the start of a spare loop."""
        until = time.monotonic() + QUIET_WITHIN_S

        def is_idle() -> bool:
            began, used_s = time.monotonic(), self._cpu_seconds()
            are_free = self._are_online_without_tasks()
            time.sleep(max(0.0, began + QUIET_FOR_S - time.monotonic()))
            now = time.monotonic()
            is_quiet = 0 <= self._cpu_seconds() - used_s < QUIET_CORES * (now - began)  # negative if a loop has ended
            return are_free and (is_quiet or now > until)

        processes.wait_for(is_idle, "live sites are online without tasks", STARTS_WITHIN_S)

    def _cpu_seconds(self) -> float:
        return signals.cpu_seconds(pid for child in self._children() for pid in signals.processes_of(child))

    def _are_online_without_tasks(self) -> bool:
        for child in self._children():
            if ending := child.ended():
                raise click.ClickException(ending)
        sites = json.loads(self.command("site", "list", "--json"))
        return set(self.members) <= {
            site["name"] for site in sites if site["state"] == "online" and not site["waiting"]
        }

    def _children(self) -> list[Child]:
        return [self.coordinator, *self.members.values()] if self.coordinator else []

    def _send(self, number: signal.Signals) -> None:
        for child in self._children():
            signals.send(signals.processes_of(child), number)


def _wait_for_text(child: Child, text: str) -> None:
    wait_for(lambda: text.encode() in child.log.read_bytes(), child, STARTS_WITHIN_S)
