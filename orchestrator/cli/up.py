"""`quorate up`: the whole stack on this machine without Docker.

Starts Valkey, an S3 server, a key holder, workers and the Celery monitor, prints what to type next, and stops what it
started. It loads torch once for all workers, while the servers start.
"""

import re
import shlex
import signal
import sys
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import FrameType
from typing import IO

import click
from rich.console import Console
from rich.table import Table

from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.access.permissions import acl_line
from quorate.infra.access.signatures import POOL
from quorate.infra.file_locks import locked
from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.forked_process import FORKS, fork
from quorate.infra.local.local_flower import USER, Flower
from quorate.infra.local.local_servers import S3, Redis, refuse_windows, start_redis, start_s3
from quorate.infra.settings import read
from quorate.infra.site_access import SiteAccess, site_access, write_environment
from quorate.orchestrator.cli.options import SiteName
from quorate.orchestrator.formatting import counted
from quorate.orchestrator.status_line import Status
from quorate.schemas.errors import ConfigError

FOLDER = Path(".quorate/up")
READY_S = 900.0
"""Seconds until a worker must be ready. It imports torch first, which takes minutes from a slow disk."""


@dataclass
class Stack:
    """The child processes, in the order in which they were started."""

    folder: Path
    lock: int
    children: list[Child] = field(default_factory=list)

    def add(self, child: Child) -> Child:
        """Add a child that `stop` will end."""
        self.children.append(child)
        self.write_pids()
        return child

    def write_pids(self) -> None:
        """List the children in the file `pids`."""
        lines = (f"{child.process.pid} {child.name}\n" for child in self.children)
        (self.folder / "pids").write_text("".join(lines), encoding="utf-8")

    def ended(self) -> dict[str, str]:
        """For each child that no longer runs, by name, how it ended."""
        return {child.name: message for child in self.children if (message := child.ended())}

    def can_work(self) -> bool:
        """Whether all servers run, and at least one worker."""
        workers = {child.name for child in self.children if child.name.startswith("worker")}
        return not set(self.ended()) - workers and workers != set(self.ended())

    def stop(self) -> None:
        """Stop the workers, all at once, and then the servers that they need."""
        for child in self.children:
            if child.name.startswith("worker"):
                child.terminate()
        for child in reversed(self.children):
            child.stop()
        (self.folder / "env").unlink(missing_ok=True)
        (self.folder / "pids").unlink(missing_ok=True)


@click.command()
@click.option("--workers", default=2, show_default=True, type=click.IntRange(1, 64))
@click.option(
    "--site", "sites", type=SiteName(), multiple=True, metavar="NAME", help="Let this site join from its own machine."
)
@click.option("--signed", is_flag=True, help="Sign tasks and answers, and let sites be added. --site implies it.")
def up(workers: int, sites: tuple[str, ...], signed: bool) -> None:
    """Start Valkey, S3, a key holder, workers and Celery Flower on this machine, until Ctrl-C.

    The exit code is 1 if a server or the last worker ends by itself.
    """
    refuse_windows("the stack")
    out = Console()
    FOLDER.mkdir(mode=0o700, parents=True, exist_ok=True)
    with _exclusive(FOLDER) as lock, _stop_signal() as stopped, ExitStack() as cleanup:
        stack = Stack(FOLDER, lock)
        cleanup.callback(stack.stop)
        cleanup.callback(out.print, "stopping")
        with Status(out, f"starting the servers and {counted(workers, 'worker')}"):
            access = _let_sites_join(stack, sites) if sites or signed else None
            redis = _start_redis(stack, access)
            env = _worker_settings(stack, redis, access)
            key_holder = _start_key_holder(stack, access.key_holder_port if access else 0)
            flower = Flower(FOLDER, env, [lock], password=access.flower_password if access else "")
            stack.add(flower.child)
            s3 = _start_s3_and_load(stack, access)
            write_environment(FOLDER / "env", env | _loop_settings(stack, s3, _url_of(key_holder), access))
            _start_workers(stack, env, workers, stopped)  # workers get no storage credentials
            flower.wait(READY_S, stopped.is_set)
            stack.write_pids()  # Flower may have been started again
        if not stopped.is_set():
            _welcome(out, stack, {"S3": s3.url, "Valkey": env["QUORATE_BUS"]}, flower)
            if access:
                _explain_sites(out, sites, access)
        if not _watch(stack, stopped, out):
            sys.exit(1)


def _let_sites_join(stack: Stack, sites: Sequence[str]) -> SiteAccess:
    """Make the keys that are missing, and the file of each new site."""
    access, keys = site_access(stack.folder), KeyFolder(stack.folder)
    keys.init()
    for site in sorted(set(sites) - set(keys.sites())):
        keys.add(site, access.redis_url, access.redis_url)
    return access


def _start_redis(stack: Stack, access: SiteAccess | None) -> Redis:
    port, password = (access.redis_port, access.password) if access else (0, "")
    users = [acl_line(*site) for site in KeyFolder(stack.folder).sites().items()] if access else []
    redis = start_redis(stack.folder, fds=[stack.lock], port=port, password=password, users=users)
    stack.add(redis.child)
    return redis


def _worker_settings(stack: Stack, redis: Redis, access: SiteAccess | None) -> dict[str, str]:
    url = access.redis_url if access else redis.url
    env = {"QUORATE_STATE": url, "QUORATE_BUS": url, "QUORATE_CACHE": str(read().cache.absolute())}
    key = str(KeyFolder(stack.folder.absolute()).file_of(POOL)) if access else ""
    # Empty values replace those that a shell may have from an earlier stack.
    return env | {"QUORATE_REDIS_PASSWORD": access.password if access else "", "QUORATE_WORKER_KEY_FILE": key}


def _loop_settings(stack: Stack, s3: S3, key_holder: str, access: SiteAccess | None) -> dict[str, str]:
    return {
        "QUORATE_BLOBS": s3.url,
        "QUORATE_S3_ACCESS_KEY": s3.access_key,
        "QUORATE_S3_SECRET_KEY": s3.secret_key,
        "QUORATE_KEY_HOLDER": key_holder,
        "QUORATE_KEYS": str(stack.folder.absolute()) if access else "",
    }


def _start_key_holder(stack: Stack, port: int) -> Child:
    """It uses its default folder, so that `quorate key-holder enrol` finds the key."""
    (stack.folder / "key-holder.log").unlink(missing_ok=True)  # an old address must not count
    command = [sys.executable, "-m", "quorate.orchestrator.cli.app", "key-holder", "serve", "--port", str(port)]
    return stack.add(start("key-holder", command, stack.folder, fds=[stack.lock]))


def _url_of(key_holder: Child) -> str:
    """The address that the key holder prints when it is ready."""

    def printed() -> list[bytes]:
        return re.findall(rb"QUORATE_KEY_HOLDER=(\S+)\n", key_holder.log.read_bytes())

    wait_for(lambda: bool(printed()), key_holder, READY_S)
    return printed()[0].decode()


def _start_s3_and_load(stack: Stack, access: SiteAccess | None) -> S3:
    """Start the S3 and, meanwhile, load here what the workers need."""

    def start_storage() -> S3:
        port, secret = (access.s3_port, access.s3_secret) if access else (None, None)
        s3 = start_s3(stack.folder, fds=[stack.lock], port=port, secret=secret)
        stack.add(s3.child)
        return s3

    with ThreadPoolExecutor(1) as thread:
        storage = thread.submit(start_storage)
        if FORKS:
            from quorate.workers import celery_worker  # noqa: PLC0415

            celery_worker.load()
    return storage.result()


def _start_workers(stack: Stack, env: dict[str, str], workers: int, stopped: threading.Event) -> None:
    started = [stack.add(_worker(stack, n + 1, env)) for n in range(workers)]
    for child in started:
        wait_for(partial(_is_ready, child, stopped), child, READY_S)


def _worker(stack: Stack, number: int, env: dict[str, str]) -> Child:
    name = f"worker-{number}"
    (stack.folder / f"{name}.log").unlink(missing_ok=True)  # an old `ready` must not count
    if FORKS:
        return fork(name, _serve_pool, stack.folder, env=env)
    command = [sys.executable, "-m", "quorate.orchestrator.cli.app", "worker", "--pool"]
    return start(name, command, stack.folder, env=env, fds=[stack.lock])


def _serve_pool() -> None:
    from quorate.workers import celery_worker  # noqa: PLC0415

    sys.exit(celery_worker.run(["--pool"]))


def _is_ready(child: Child, stopped: threading.Event) -> bool:
    return stopped.is_set() or b'"event": "ready"' in child.log.read_bytes()


def _welcome(out: Console, stack: Stack, urls: dict[str, str], flower: Flower) -> None:
    table = Table(show_header=False, box=None)
    table.add_row("workers", f"{sum(c.name.startswith('worker') for c in stack.children)}, logs in {stack.folder}")
    table.add_row("Celery Flower", f"{flower.url}   user {USER}, password {flower.password}")
    for name, url in urls.items():
        table.add_row(name, url)
    out.print(table)
    command = f". {shlex.quote(str(stack.folder / 'env'))} && quorate run experiments/demo.yaml"
    out.print(f"\nIn another shell:  {command}\nCtrl-C stops all of it.", markup=False, highlight=False, soft_wrap=True)


def _explain_sites(out: Console, sites: Sequence[str], access: SiteAccess) -> None:
    """Print what the owner of a site does on the machine with the images."""
    site = sites[0] if sites else "NAME"
    lines = ["\nTasks and answers are signed. `quorate site add NAME` adds a site.",
             f"The settings of each site are in {FOLDER / 'sites'}/. On the machine of {site}, with its file:",
             f"  {access.tunnel()}",
             f"  . ./{site}.env && quorate worker --site {site} --data site.yaml"]  # fmt: skip
    out.print("\n".join(lines), markup=False, highlight=False, soft_wrap=True)


def _watch(stack: Stack, stopped: threading.Event, out: Console) -> bool:
    """Print which children end; False as soon as the others cannot work without them, True after a signal."""
    printed: set[str] = set()
    while not stopped.wait(0.5):
        ended = stack.ended()
        for name in sorted(set(ended) - printed):
            out.print(ended[name], style="red", markup=False)
        printed = set(ended)
        if ended and not stack.can_work():
            return False
    return True


@contextmanager
def _exclusive(folder: Path) -> Iterator[int]:
    """A lock on the folder. Every child inherits it, so one that outlives `up` still protects its data."""
    lock: IO[str] = (folder / "lock").open("a", encoding="utf-8")
    with lock:
        if not locked(lock):
            pids = folder / "pids"
            left = ", ".join(pids.read_text(encoding="utf-8").splitlines()) if pids.exists() else "unknown"
            raise ConfigError(f"{folder} is in use already", hint=f"stop it first; its processes: {left}")
        yield lock.fileno()


@contextmanager
def _stop_signal() -> Iterator[threading.Event]:
    """An event that SIGINT, SIGTERM and SIGHUP set while the block runs."""
    stopped = threading.Event()

    def handler(_: int, __: FrameType | None) -> None:
        stopped.set()

    previous = {s: signal.signal(s, handler) for s in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    try:
        yield stopped
    finally:
        for number, old in previous.items():
            signal.signal(number, old)
