"""The coordinator and the sites of one release, driven by that release's own commands."""

import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

import click

from benchmarks.peers import processes
from benchmarks.stragglers import signals
from benchmarks.stragglers.cases import LINE_BITS_PER_S, Case
from benchmarks.stragglers.line import Line
from quorate.infra import settings
from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.free_ports import free_port

QUORATE = (sys.executable, "-m", "quorate")
KEY_HOLDER, EXPERIMENT, HANGS_S = "keys", "joint.yaml", 3600.0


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


class Federation:
    """Its processes start when a case needs them, and end with `cleanup`. troubled: the site that is slow or dies."""

    def __init__(self, checkout: Path, images: Path, root: Path, overrides: Sequence[str], cleanup: ExitStack) -> None:
        self.images, self.root, self.overrides, self.cleanup = images, root, overrides, cleanup
        self.folder, self.sites, self.port = root / "coordinator", sites_in(images), free_port()
        self.troubled = self.sites[-1]
        cache = settings.read().cache.absolute()
        self.env = {"PYTHONPATH": str(checkout), "QUORATE_CACHE": str(cache), "COLUMNS": "300"}
        self.coordinator: Child | None = None
        self.members: dict[str, Child] = {}
        self._lines: dict[str, Line] = {}
        self._warm_methods: set[str] = set()
        self._numbers = count(1)
        self.folder.mkdir(parents=True)
        self._copy = Path(shutil.copytree(images, root / "images"))
        self.version, self.commit = self._identify(checkout)

    def command(self, *words: str) -> str:
        """The output of a command at the coordinator. Raises ClickException."""
        return self._output(*QUORATE, *words)

    def submit(self, label: str, method: str, *overrides: str) -> str:
        """Submit the experiment; the name of its run."""
        name = f"{label}-{next(self._numbers)}"
        changes = (f"--set={change}" for change in (*self.overrides, *overrides))
        self.command("submit", _experiment(method), "--name", name, *changes)
        return name

    def watch(self, run: str) -> Child:
        """A process that ends when it has printed the result."""
        child = start(run, [*QUORATE, "watch", run, "--verbose"], self.root / "logs", env=self.env, cwd=self.folder)
        self.cleanup.callback(signals.kill, child)
        return child

    def kill(self, site: str) -> None:
        if child := self.members.pop(site, None):
            signals.kill(child)

    @contextmanager
    def ready_for(self, case: Case) -> Iterator[None]:
        """Within the block the sites are warm, with empty queues. After it all processes are frozen, and use no CPU."""
        self._send(signal.SIGCONT)
        self.coordinator = self.coordinator or self._start_coordinator()
        if case.trouble == "slow-lines" and not self._lines:
            self._add_lines()
        if (case.masked_sites or self._lines) and KEY_HOLDER not in self.members:
            self._add_key_holder()
        if case.trouble != "off" or case.method not in self._warm_methods:
            self._join([site for site in self.sites if site not in self.members])
        if case.method not in self._warm_methods:
            self._warm_up(case.method)
        if case.trouble == "off":
            self.kill(self.troubled)
        for site in self.sites if case.is_first else [self.troubled] if case.trouble == "encodes" else []:
            self._change_files(site)
        for line in self._lines.values():
            line.bits_per_s = LINE_BITS_PER_S
        self._wait_until_idle()
        yield
        self._wait_until_idle()
        self._send(signal.SIGSTOP)

    def _change_files(self, site: str) -> None:
        """Append random bytes to a site's images, so that no cache knows them. Decoders ignore these."""
        for file in filter(Path.is_file, (self._copy / site).rglob("*")):
            file.write_bytes(file.read_bytes() + os.urandom(8))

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
            encoding="utf-8", timeout=HANGS_S, check=False,
        )  # fmt: skip
        if done.returncode:
            raise click.ClickException(f"{' '.join(command)} failed:\n{done.stderr[-2000:]}{done.stdout[-2000:]}")
        return done.stdout.strip()

    def _start_coordinator(self) -> Child:
        words = ["up", "--public", f"127.0.0.1:{self.port}", "--listen", "127.0.0.1", "--key-holder", KEY_HOLDER]
        words += [f"--site={site}" for site in self.sites]
        child = start("up", [*QUORATE, *words], self.root / "logs", env=self.env, cwd=self.folder)
        self.cleanup.callback(signals.stop, child)
        _wait_for_text(child, "Ctrl-C")
        return child

    def _add_lines(self) -> None:
        """Sites read their proxy only when they start."""
        for name in self.sites:
            self.kill(name)
            self._lines[name] = Line(self.port)
            self.cleanup.callback(self._lines[name].shut)

    def _add_key_holder(self) -> None:
        """With a key holder, `quorate init` turns masks on."""
        self._join([name for name in (*self.sites, KEY_HOLDER) if name not in self.members])
        for file in self.folder.glob("*.yaml"):
            file.unlink()

    def _join(self, names: Sequence[str]) -> None:
        for name in names:
            self.members[name] = self._start_member(name)
            self.cleanup.callback(signals.kill, self.members[name])
            self._warm_methods.clear()
        for name in names:
            _wait_for_text(self.members[name], "is connected" if name == KEY_HOLDER else '"event": "ready"')

    def _start_member(self, name: str) -> Child:
        folder, words = self.root / "sites" / name, ["join"]
        if not folder.exists():
            folder.mkdir(parents=True)
            words.append(str(shutil.copy(self.folder / ".quorate/up/sites" / f"{name}.invitation", folder)))
            words += [] if name == KEY_HOLDER else [str(self._copy / name)]
        line = self._lines.get(name)
        env = self.env | {"QUORATE_PROXY": f"http://127.0.0.1:{line.port}" if line else ""}
        return start(f"{name}-{next(self._numbers)}", [*QUORATE, *words], self.root / "logs", env=env, cwd=folder)

    def _warm_up(self, method: str) -> None:
        """Run one round that cannot do without a site that is still loading."""
        self._wait_until_idle()
        if not (self.folder / _experiment(method)).exists():
            self.command("init", "--to", _experiment(method), *(["--method", method] if method else []))
        rounds = {"versions": 1, "quorum": len(self.sites), "floor": len(self.sites), "deadline_s": 600}
        self.command("watch", self.submit("warm-up", method, *(f"rounds.{key}={n}" for key, n in rounds.items())))
        self._warm_methods.add(method)

    def _wait_until_idle(self) -> None:
        processes.wait_for(self._is_idle, "live sites are online without tasks, and dead ones offline", 600)

    def _is_idle(self) -> bool:
        for child in self._children():
            if ending := child.ended():
                raise click.ClickException(ending)
        online = [site for site in json.loads(self.command("site", "list", "--json")) if site["state"] == "online"]
        return {site["name"] for site in online} == set(self.members) and not any(site["waiting"] for site in online)

    def _children(self) -> list[Child]:
        return [self.coordinator, *self.members.values()] if self.coordinator else []

    def _send(self, number: signal.Signals) -> None:
        for child in self._children():
            signals.send(signals.processes_of(child), number)


def _experiment(method: str) -> str:
    """The file that `quorate init` writes for a method; an empty one is the default."""
    return f"{method}.yaml" if method else EXPERIMENT


def _wait_for_text(child: Child, text: str) -> None:
    wait_for(lambda: text.encode() in child.log.read_bytes(), child, HANGS_S)
