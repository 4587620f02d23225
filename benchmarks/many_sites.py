"""`python -m benchmarks.many_sites SITES`: what so many sites cost one coordinator. Linux only.

The sites join by invitation through the gateway, all from one address, and have the default policy. They do the run
that `quorate init --backbone tiny` writes. They are forks of this process, so they share one copy of torch.
"""

import gc
import importlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import click
import numpy as np
import psutil
from PIL import Image

from benchmarks.machine import here
from benchmarks.peers.processes import descendants
from benchmarks.stragglers import signals
from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.forked_process import fork
from quorate.infra.local.free_ports import free_port
from quorate.orchestrator.service.spool import FOLDER, Job, Spool
from quorate.workers import celery_worker

QUORATE = (sys.executable, "-m", "quorate")
SHARED = (
    "open_clip", "dp_accounting", "quorate.cli.app", "quorate.cli.join", "quorate.api.checks",
    "quorate.workers.child_device",
)  # fmt: skip
RUN = "many"
CLASSES, IMAGES_PER_CLASS = ("red", "green", "blue"), 30
JOIN_TOGETHER = 5
LOOK_EVERY_S, WEIGH_EVERY_S = 0.5, 5.0
IDLE_S, WITHIN_S = 20.0, 1800.0


@dataclass(frozen=True)
class Look:
    """The coordinator at one moment. cpu_s: used so far, by part. version: the last of the run, if it has one."""

    at_s: float
    cpu_s: Counter[str]
    connections: int
    version: int | None


@dataclass
class Federation:
    """`quorate up` and its sites. most_mb: memory of all processes at which the measurement is given up."""

    root: Path
    most_mb: float
    cleanup: ExitStack
    port: int = field(default_factory=free_port)
    members: list[Child] = field(default_factory=list)
    peak_mb: Counter[str] = field(default_factory=Counter)
    _weighed_at_s: float = 0.0

    def start(self, sites: list[str]) -> None:
        self.folder = self.root / "coordinator"
        self.folder.mkdir()
        words = ["up", f"--public=127.0.0.1:{self.port}", "--listen=127.0.0.1"]
        self.up = start("up", [*QUORATE, *words, *(f"--site={site}" for site in sites)], self.root, cwd=self.folder)
        self.cleanup.callback(signals.stop, self.up)
        wait_for(partial(_has_said, self.up, "Ctrl-C"), self.up, WITHIN_S)
        for first in range(0, len(sites), JOIN_TOGETHER):
            self._join(sites[first : first + JOIN_TOGETHER])

    def command(self, *words: str) -> str:
        done = subprocess.run([*QUORATE, *words], cwd=self.folder, capture_output=True, encoding="utf-8", check=False)
        if done.returncode:
            raise click.ClickException(f"quorate {' '.join(words)} failed:\n{done.stdout}{done.stderr}")
        return done.stdout

    @property
    def job(self) -> Job:
        return Spool(self.folder / FOLDER).job(RUN)

    def watch(self, is_over: Callable[[], bool]) -> list[Look]:
        """Look at the coordinator regularly. Raises ClickException if a process ends, or memory or time runs out."""
        looks = [self._look()]
        while not is_over():
            time.sleep(LOOK_EVERY_S)
            looks.append(self._look())
            if ending := next(filter(None, (child.ended() for child in (self.up, *self.members))), ""):
                raise click.ClickException(ending)
            if self.peak_mb.total() > self.most_mb or looks[-1].at_s > looks[0].at_s + WITHIN_S:
                raise click.ClickException(f"given up, with {self.peak_mb.total()} MB in use")
        return looks

    def _join(self, names: list[str]) -> None:
        for name in names:
            invitation = self.folder / ".quorate/up/sites" / f"{name}.invitation"
            work = partial(_be_member, self.root / name, invitation, len(self.members))
            self.members.append(fork(name, work, self.root, env={"QUORATE_CACHE": str(self.root / name / "cache")}))
            self.cleanup.callback(signals.kill, self.members[-1])
        self.watch(lambda: all(_has_said(child, '"event": "ready"') for child in self.members[-len(names) :]))
        click.echo(f"{names[-1]} has joined; {self.peak_mb.total()} MB", err=True)

    def _look(self) -> Look:
        lines = (self.folder / ".quorate/up/pids").read_text(encoding="utf-8").splitlines()
        parts = {name: int(pid) for pid, name in map(str.split, lines)}
        cpu_s = Counter({name: _cpu_seconds(pid) for name, pid in parts.items()})
        sockets = psutil.Process(parts["gateway"]).net_connections("tcp")
        progress = self.job.progress()
        self._weigh()
        connections = sum(bool(socket.raddr) and socket.laddr.port == self.port for socket in sockets)
        return Look(time.monotonic(), cpu_s, connections, progress.version if progress else None)

    def _weigh(self) -> None:
        """Only now and then, because the kernel has to walk through the memory of every process."""
        if time.monotonic() > self._weighed_at_s + WEIGH_EVERY_S:
            self.peak_mb |= Counter(coordinator=_megabytes(self.up), sites=sum(map(_megabytes, self.members)))
            self._weighed_at_s = time.monotonic()


def _be_member(folder: Path, invitation: Path, seed: int) -> None:
    from quorate.cli.app import main  # noqa: PLC0415

    folder.mkdir()
    os.chdir(folder)
    _draw(folder / "images", seed)
    sys.argv = ["quorate", "join", str(invitation), "images", "--yes"]
    main()


def _draw(folder: Path, seed: int) -> None:
    random = np.random.default_rng(seed)
    for channel, name in enumerate(CLASSES):
        (folder / name).mkdir(parents=True)
        for number in range(IMAGES_PER_CLASS):
            pixels = random.integers(0, 128, (32, 32, 3), dtype=np.uint8)
            pixels[..., channel] += 127
            Image.fromarray(pixels).save(folder / name / f"{number}.png")


def _has_said(child: Child, text: str) -> bool:
    return text.encode() in child.log.read_bytes()


def _cpu_seconds(pid: int) -> float:
    """Of a process and its descendants, including those that have ended."""
    seconds = 0.0
    for process in (parent := psutil.Process(pid), *parent.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            seconds += sum(process.cpu_times()[:4])
    return seconds


def _megabytes(child: Child) -> int:
    """The proportional set size, which counts a shared page once among those that share it."""
    total = 0
    for pid in descendants(child.process.pid):
        with suppress(OSError):
            found = re.search(r"Pss:\s+(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="utf-8"))
            total += int(found[1]) if found else 0
    return round(total * 1024 / 1e6)


def _cpu_per(unit: float, first: Look, last: Look) -> dict[str, float]:
    used = last.cpu_s - first.cpu_s
    return {name: round(seconds / unit, 3) for name, seconds in {"all": used.total(), **used}.items()}


def _measure(federation: Federation, sites: int) -> dict[str, object]:
    federation.start([f"site{number:03}" for number in range(sites)])
    federation.command("init", "--backbone=tiny")
    until = time.monotonic() + IDLE_S
    idle = federation.watch(lambda: time.monotonic() > until)
    federation.command("submit", "joint.yaml", f"--name={RUN}")
    busy = federation.watch(lambda: not federation.job.is_open())
    rounds = {look.version: look for look in reversed(busy) if look.version}  # the first look at each version
    first, last = min(rounds), max(rounds)
    report = json.loads((federation.folder / "runs" / RUN / "report.json").read_text(encoding="utf-8"))
    return {
        "sites": sites,
        "run": {"status": report["status"], "versions": last, "audit": federation.command("audit", RUN).strip()},
        "connections": {"idle": idle[-1].connections, "most": max(look.connections for look in busy)},
        "most_mb": federation.peak_mb,
        "idle_cpu_s_per_s": _cpu_per(idle[-1].at_s - idle[0].at_s, idle[0], idle[-1]),
        "cpu_s_per_version": _cpu_per(last - first, rounds[first], rounds[last]),
        "cpu_s_of_the_run": _cpu_per(1, busy[0], busy[-1]),
        "seconds_per_version": round((rounds[last].at_s - rounds[first].at_s) / (last - first), 1),
    }


@click.command(help=__doc__)
@click.argument("sites", type=click.IntRange(3))
@click.option("--most-gb", default=11.0, help="Give up if all processes together need more memory.")
@click.option("--keep", type=click.Path(path_type=Path), help="Work in this new folder, and keep it.")
def main(sites: int, most_gb: float, keep: Path | None) -> None:
    where = here()
    celery_worker.load()
    for module in SHARED:
        importlib.import_module(module)
    gc.freeze()  # or the collector of each fork would copy the shared pages
    with ExitStack() as cleanup:
        cleanup.callback(gc.unfreeze)
        root = keep or Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        root.mkdir(exist_ok=not keep)
        found = _measure(Federation(root.absolute(), 1000 * most_gb, cleanup), sites)
    click.echo(json.dumps(found | {"where": where.model_dump()}, indent=1))


if __name__ == "__main__":
    main()
