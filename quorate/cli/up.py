"""`quorate up`: the whole stack on this machine without Docker.

Starts Valkey, an S3 server, a key holder, workers, the Celery monitor and the service that owns submitted runs; for
sites also the relay and the gateway. It prints what to type next, and stops what it started. It loads torch once for
all workers, while the servers start.
"""

import re
import shlex
import signal
import sys
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import IO

import click
from rich.console import Console

from quorate.cli.gateway import certificate_state, gateway_options, print_warnings
from quorate.cli.options import SiteName
from quorate.cli.up_sites import Federation, key_holder_option
from quorate.infra.access.keyring import FILE as KEYRING
from quorate.infra.access.permissions import acl_line
from quorate.infra.access.signatures import POOL
from quorate.infra.disk.file_locks import locked
from quorate.infra.disk.file_status import exists
from quorate.infra.local import local_flower
from quorate.infra.local._store_move import move_to_seaweedfs, runs_on_minio
from quorate.infra.local.child_process import Child, start, wait_for
from quorate.infra.local.disk_watch import DiskWatch
from quorate.infra.local.forked_process import FORKS, fork
from quorate.infra.local.local_flower import USER, Flower
from quorate.infra.local.local_servers import S3, Redis, listens, refuse_windows, start_redis, start_s3
from quorate.infra.local.orphans import orphans_of, stop_orphans
from quorate.infra.local.store_holes import refuse_known_holes
from quorate.infra.settings import read
from quorate.infra.site_access import FILE as ACCESS
from quorate.infra.site_access import UP_FOLDER, SiteAccess, is_public, write_environment
from quorate.infra.terminal.formatting import counted, print_lines, print_warning
from quorate.infra.terminal.status_line import Status
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import ConfigError
from quorate.workers import celery_worker

FOLDER = UP_FOLDER
READY_S = 900.0
"""Seconds until a worker must be ready. It imports torch first, which takes minutes from a slow disk."""
INSPECTIONS = 3
"""How often Flower looks for the queue of a new site. It waits only a second for the answer of a busy relay."""
_EPILOG = """\
It needs valkey-server or redis-server, and weed (SeaweedFS 4.17 or newer) or minio, on the PATH or beside Python.
--public needs SeaweedFS 4.34 or newer, or conda-forge's 4.18. Otherwise a new folder prefers MinIO, until its first
--public moves the store. After each start of SeaweedFS, writes wait for up to 15 seconds.

While it runs with --public, other commands in this folder use its settings, unless you have set your own.

Back up the whole folder. .quorate/up holds the secrets and the stored runs, .quorate/service the submitted runs, and
.quorate/key-holder the key of a local key holder. .quorate/deleted keeps the names of deleted runs from being reused.
If you lose the secrets, every site needs a new invitation. If you lose the key holder's key, runs with secure
aggregation cannot continue.
"""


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

    def start_command(self, name: str, *arguments: str, env: Mapping[str, str] | None = None) -> Child:
        """Start and add a command of Quorate, with an empty log, so that what an earlier one said does not count."""
        (self.folder / f"{name}.log").unlink(missing_ok=True)
        command = [sys.executable, "-m", "quorate.cli.app", *arguments]
        return self.add(start(name, command, self.folder, env=env, fds=[self.lock]))

    def write_pids(self) -> None:
        """List the children in the file `pids`."""
        lines = (f"{child.process.pid} {child.name}\n" for child in self.children)
        (self.folder / "pids").write_text("".join(lines), encoding="utf-8")

    def ended(self) -> dict[str, str]:
        """For each child that no longer runs, by name, how it ended."""
        return {child.name: message for child in self.children if (message := child.ended())}

    def can_work(self) -> bool:
        """Whether all servers run, and at least one worker. Sites behind a gateway go on without the pool."""
        workers = {child.name for child in self.children if child.name.startswith("worker")}
        has_gateway = any(child.name == "gateway" for child in self.children)
        return not set(self.ended()) - workers and (has_gateway or workers != set(self.ended()))

    def stop(self) -> None:
        """Stop the workers, all at once, and then the servers that they need. SIGTERM would wait for long tasks."""
        for child in self.children:
            if child.name.startswith("worker"):
                child.stop_signal = signal.SIGINT
                child.terminate()
        for child in reversed(self.children):
            child.stop()
        (self.folder / "env").unlink(missing_ok=True)
        (self.folder / "pids").unlink(missing_ok=True)


@click.command(epilog=_EPILOG)
@click.option("--workers", type=click.IntRange(0, 64), help="Workers of the pool: 2, or 1 with GPUs or --public.")
@click.option(
    "--site", "sites", type=SiteName(), multiple=True, metavar="NAME", help="Let this site join from its own machine."
)
@click.option("--signed", is_flag=True, help="Sign tasks and answers, and let sites be added. --site implies it.")
@gateway_options
@click.option("--key-holder", metavar="NAME|URL", help="Invite a key holder, or use the one at this address.")
@click.option("--classes", default="", metavar="A,B", help="New invitations pass them on to `quorate label`.")
@click.option("--move-store", is_flag=True, help="First copy this folder's objects from MinIO to SeaweedFS.")
def up(
    workers: int | None,
    sites: tuple[str, ...],
    signed: bool,
    move_store: bool = False,
    classes: str = "",
    **given: str | Path | None,
) -> None:
    """Start Valkey, S3, a key holder, workers, Celery Flower and the service for `quorate submit`, until Ctrl-C.

    With --public, sites join by invitation through one TLS port. The folder keeps that address, the options after it,
    and all secrets. It then starts no key holder, because masks hide nothing from whoever has their key: name one with
    --key-holder. The exit code is 1 if a server ends by itself, or without --public the last worker. On Linux it first
    stops what a killed `quorate up` has left running in this folder.
    """
    refuse_windows("the stack")
    out, options = Console(), _remembered(given)
    names = _class_names(classes, is_public="public" in options or is_public(FOLDER))
    FOLDER.mkdir(mode=0o700, parents=True, exist_ok=True)
    FOLDER.chmod(0o700)  # a copy from a backup may be open to all, and the servers' files in it always are
    flower_port = local_flower.checked_port()
    with _exclusive(FOLDER, out) as lock, _stop_signal() as stopped, ExitStack() as cleanup:
        has_keys = sites or signed or options or is_public(FOLDER)
        if workers == 0 and not has_keys:
            raise ConfigError("with --workers 0 and no sites, nobody would work", hint="add --public or --site")
        if "public" in options and not is_public(FOLDER):  # a plain `quorate up` has chosen MinIO, and not its user
            move_store = move_store or runs_on_minio(FOLDER)
        if "public" in options or is_public(FOLDER):
            refuse_known_holes(FOLDER, moves=move_store)
        if move_store:  # before the folder becomes public, because it then cannot use MinIO
            Federation.checked(FOLDER, options)
            if not _move_store(out, lock, stopped):
                return
        federation = Federation.prepare(FOLDER, sites, options, names) if has_keys else None
        if workers is None:
            with Status(out, "looking for GPUs"):
                workers = _default_workers(federation)
        stack = Stack(FOLDER, lock)
        cleanup.callback(stack.stop)
        cleanup.callback(out.print, "stopping")
        with Status(out, "starting the servers" + f" and {counted(workers, 'worker')}" * bool(workers)):
            flower, s3, env = _start_all(stack, federation, workers, flower_port, stopped)
        if not stopped.is_set():
            _welcome(out, stack, env, flower)
            print_warnings(FOLDER, federation.warning if federation else "")
            print_lines(out, "\n".join(_next_steps(federation, sites)))
        disk = DiskWatch(FOLDER, s3, [lock], partial(print_lines, out, wrap=out.is_terminal), stopped)
        if not _watch(stack, stopped, out, flower, disk):
            sys.exit(1)


def _default_workers(federation: Federation | None) -> int:
    """A worker has a process for each GPU, so a second one would compete for their memory. For sites it distils."""
    return 1 if (federation and federation.gateway) or celery_worker.visible_gpus() else 2


def _class_names(text: str, *, is_public: bool) -> tuple[str, ...]:
    if not text:
        return ()
    if not is_public:
        raise ConfigError("--classes needs --public HOST[:PORT], because only invitations pass them on")
    from quorate.use.labelling.classes import checked_classes, split_classes  # noqa: PLC0415

    return checked_classes(split_classes(text))


def _remembered(given: dict[str, str | Path | None]) -> dict[str, str]:
    """The options that were given, as `access.json` keeps them."""
    options = {name: str(v.absolute() if isinstance(v, Path) else v) for name, v in given.items() if v is not None}
    if "certificate" in options:
        options.setdefault("key", "")
    if "key_holder" in options:
        options["key_holder"] = key_holder_option(options["key_holder"])
    return options


def _move_store(out: Console, lock: int, stopped: threading.Event) -> bool:
    """Move from MinIO to SeaweedFS, and say what happened. False after a signal."""
    if not runs_on_minio(FOLDER):
        print_lines(out, "nothing to move: this folder does not use MinIO")
        return True
    servers = Stack(FOLDER, lock)  # its file `pids` names them if this process is killed
    try:
        with Status(out, "copying the objects from MinIO to SeaweedFS"):
            count = move_to_seaweedfs(FOLDER, [lock], stopped.is_set, servers.add)
    finally:
        servers.stop()
    if count is None:
        print_lines(out, "stopped: this folder still uses MinIO")
        return False
    print_lines(out, f"copied {counted(count, 'object')} to SeaweedFS")
    print_lines(out, advise("delete {} once `{}` passes for your runs", FOLDER / "minio", Command("audit")))
    return True


def _start_all(
    stack: Stack, federation: Federation | None, workers: int, flower_port: int, stopped: threading.Event
) -> tuple[Flower, S3, dict[str, str]]:
    """Start all parts, and wait until they are ready. Returns Flower, the store and the settings of the loop."""
    access = federation.access if federation else SiteAccess(redis_port=0, s3_port=0, password="")
    env = _worker_settings(_start_redis(stack, access, federation), access, federation)
    key_holder = None if access.key_holder or access.public else _start_key_holder(stack, access, env)
    s3 = _start_s3_and_load(stack, access, loads=workers > 0)
    loop_env = env | _loop_settings(s3, _url_of(key_holder) if key_holder else access.key_holder, federation)
    write_environment(FOLDER / "env", loop_env)
    starting = [(_worker(stack, n + 1, env), "ready") for n in range(workers)]  # they get no storage credentials
    flower = Flower(FOLDER, loop_env, [stack.lock], flower_port, access.flower_password)
    stack.add(flower.child)
    if federation:
        starting.append((stack.start_command("relay", "relay", env=loop_env), "relay ready"))
        _start_gateway(stack, federation, s3)
    starting.append((stack.start_command("service", "service", env=loop_env), "service ready"))
    for child, event in starting:
        wait_for(partial(_has_logged, child, event, stopped), child, READY_S)
    flower.wait(READY_S, stopped.is_set)
    stack.write_pids()  # Flower may have been started again
    return flower, s3, loop_env


def _start_redis(stack: Stack, access: SiteAccess, federation: Federation | None) -> Redis:
    users = [acl_line(*site) for site in federation.keys.sites().items()] if federation else []
    redis = start_redis(stack.folder, fds=[stack.lock], port=access.redis_port, password=access.password, users=users)
    stack.add(redis.child)
    return redis


def _start_gateway(stack: Stack, federation: Federation, s3: S3) -> None:
    if gateway := federation.gateway:
        command = gateway.command(federation.access.redis_url, s3.url)
        child = stack.add(start("gateway", command, stack.folder, fds=[stack.lock]))
        wait_for(partial(listens, *gateway.bound), child)


def _worker_settings(redis: Redis, access: SiteAccess, federation: Federation | None) -> dict[str, str]:
    url = access.redis_url if federation else redis.url
    env = {"QUORATE_STATE": url, "QUORATE_BUS": url, "QUORATE_CACHE": str(read().cache.absolute())}
    key = str(federation.keys.file_of(POOL).absolute()) if federation else ""
    # Empty values replace those that a shell may have from an earlier stack.
    env |= {f"QUORATE_S3_{name}{end}": "" for name in ("SESSION_TOKEN", "CREDENTIALS") for end in ("", "_FILE")}
    return env | {"QUORATE_REDIS_PASSWORD": access.password, "QUORATE_WORKER_KEY_FILE": key}


def _loop_settings(s3: S3, key_holder: str, federation: Federation | None) -> dict[str, str]:
    return {
        "QUORATE_BLOBS": s3.url,
        "QUORATE_S3_POOL": s3.url if federation and federation.gateway else "",
        "QUORATE_S3_ACCESS_KEY": s3.access_key,
        "QUORATE_S3_SECRET_KEY": s3.secret_key,
        "QUORATE_KEY_HOLDER": key_holder,
        "QUORATE_KEYS": "",
        **(federation.loop_settings() if federation else {}),
    }


def _start_key_holder(stack: Stack, access: SiteAccess, env: Mapping[str, str]) -> Child:
    """It uses its default folder, so that `quorate key-holder enrol` finds the key."""
    port = str(access.key_holder_port)
    return stack.start_command("key-holder", "key-holder", "serve", "--monitor", "--port", port, env=env)


def _url_of(key_holder: Child) -> str:
    """The address that the key holder prints when it is ready."""

    def printed() -> list[bytes]:
        return re.findall(rb"QUORATE_KEY_HOLDER=(\S+)\n", key_holder.log.read_bytes())

    wait_for(lambda: bool(printed()), key_holder, READY_S)
    return printed()[0].decode()


def _start_s3_and_load(stack: Stack, access: SiteAccess, *, loads: bool) -> S3:
    """Start the S3 and, meanwhile, load here what the workers need."""

    def start_storage() -> S3:
        s3 = start_s3(
            stack.folder,
            fds=[stack.lock],
            port=access.s3_port or None,
            secret=access.s3_secret,
            access_key=access.s3_access_key,
            public=bool(access.public),
            notify=print_warning,
        )
        stack.add(s3.child)
        return s3

    with ThreadPoolExecutor(1) as thread:
        storage = thread.submit(start_storage)
        if FORKS and loads:
            celery_worker.load()
    return storage.result()


def _worker(stack: Stack, number: int, env: dict[str, str]) -> Child:
    name = f"worker-{number}"
    if not FORKS:
        return stack.start_command(name, "worker", "--pool", env=env)
    (stack.folder / f"{name}.log").unlink(missing_ok=True)  # an old `ready` must not count
    return stack.add(fork(name, lambda: sys.exit(celery_worker.run(["--pool"])), stack.folder, env=env))


def _has_logged(child: Child, event: str, stopped: threading.Event) -> bool:
    return stopped.is_set() or f'"event": "{event}"'.encode() in child.log.read_bytes()


def _welcome(out: Console, stack: Stack, env: dict[str, str], flower: Flower) -> None:
    """Lines are never wrapped, so that addresses can be copied."""
    rows = {"workers": f"{sum(c.name.startswith('worker') for c in stack.children)}, logs in {stack.folder}"}
    public = env.get("QUORATE_S3_PUBLIC")
    is_logged = public and not out.is_terminal  # as under systemd, whose journal others can read
    password = f"in {stack.folder / ACCESS}" if is_logged else flower.password
    rows["Celery Flower"] = f"{flower.url}   user {USER}, password {password}"
    rows["live page"] = f"{flower.url}/federation"
    if public:
        rows["sites connect to"] = public.removeprefix("https://") + " (TLS)"
        rows["certificate"] = certificate_state(stack.folder)
    else:
        rows["S3"] = env["QUORATE_BLOBS"]
        rows["Valkey"] = env["QUORATE_BUS"]
    width = max(map(len, rows))
    print_lines(out, "\n".join(f" {name:{width}}  {value}" for name, value in rows.items()))


def _next_steps(federation: Federation | None, sites: tuple[str, ...]) -> list[str]:
    lines = ["", *federation.explain(sites)] if federation else []
    command = f". {shlex.quote(str(FOLDER / 'env'))} && " + Command("run", "experiments/demo.yaml")
    if federation and federation.gateway:
        command = Command("submit", "EXPERIMENT.yaml")
    return [*lines, "", f"In another shell:  {command}", "Ctrl-C stops all of it."]


def _watch(stack: Stack, stopped: threading.Event, out: Console, flower: Flower, disk: DiskWatch) -> bool:
    """Print which children end; False as soon as the others cannot work without them, True after a signal."""
    printed: set[str] = set()
    keyring, shown_ns, warned_on = stack.folder / KEYRING, 0, datetime.now(UTC).date()
    inspections = 0
    while not stopped.wait(0.5):
        if disk.check():
            with suppress(OSError):  # the disk may be full again
                stack.write_pids()
        if warned_on != (today := datetime.now(UTC).date()):  # a coordinator runs for months
            warned_on = today
            print_warnings(stack.folder)
        if exists(keyring) and (changed_ns := keyring.stat().st_mtime_ns) != shown_ns:
            shown_ns, inspections = changed_ns, INSPECTIONS
        if inspections:
            inspections -= 1
            flower.refresh()  # it lists only the queues of its last inspection
        ended = stack.ended()
        for name in sorted(set(ended) - printed):
            out.print(ended[name], style="red", markup=False)
        printed = set(ended)
        if ended and not stack.can_work():
            return False
    return True


@contextmanager
def _exclusive(folder: Path, out: Console) -> Iterator[int]:
    """A lock on the folder. Every child inherits it, so those that outlive `up` can be found and stopped."""
    lock: IO[str] = (folder / "lock").open("a", encoding="utf-8")
    with lock:
        if not locked(lock) and (orphans := orphans_of(folder / "lock")):
            print_lines(
                out,
                advise("stopping {} that an earlier `{}` has left", counted(len(orphans), "process"), Command("up")),
            )
            stop_orphans(orphans)
            stop_orphans(orphans_of(folder / "lock"), within_s=1.0)  # those that they have started meanwhile
        if not locked(lock):
            pids = folder / "pids"
            left = ", ".join(pids.read_text(encoding="utf-8").splitlines()) if exists(pids) else "unknown"
            raise ConfigError(f"{folder} is in use already", hint=f"stop it first; its processes: {left}")
        yield lock.fileno()


@contextmanager
def _stop_signal() -> Iterator[threading.Event]:
    """An event that SIGINT, SIGTERM and SIGHUP set while the block runs."""
    stopped = threading.Event()
    with ExitStack() as undo:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            before = signal.signal(number, lambda *_: stopped.set())
            undo.callback(signal.signal, number, before)
        yield stopped
