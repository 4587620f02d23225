"""The machine, the time and the versions of a measurement."""

import os
import platform
import subprocess
from datetime import UTC, datetime
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

from quorate import __version__
from quorate.infra.local.local_servers import minio, valkey, weed
from quorate.schemas.base import Frozen

PACKAGES = (
    "torch",
    "celery",
    "kombu",
    "redis",
    "minio",
    "pydantic",
    "pillow",
    "open_clip_torch",
)
ROOT = Path(__file__).parent.parent


class Where(Frozen):
    """load: mean number of running processes over the last minute, as a measurement began."""

    date: str
    commit: str
    cpu: str
    cores: int
    memory_gb: int
    system: str
    versions: dict[str, str]
    load: float


def here() -> Where:
    """This machine, now."""
    ours = {"python": platform.python_version(), "quorate-clip": __version__}  # an editable install's metadata lags
    return Where(
        date=f"{datetime.now(UTC):%Y-%m-%d}",
        commit=_commit(),
        cpu=_cpu(),
        cores=len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1,
        memory_gb=round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30),
        system=f"{platform.system()} {platform.machine()}",
        versions=ours | {p: _version(p) for p in PACKAGES} | _servers(),
        load=round(os.getloadavg()[0], 1),
    )


def _commit() -> str:
    """The commit, with a mark if product files differ from it."""
    head = _output_of("git", "-C", str(ROOT), "rev-parse", "--short=12", "HEAD")
    changed = _output_of(
        "git", "-C", str(ROOT), "status", "--porcelain", "--", "quorate", "schemas", "infra", "workers", "orchestrator"
    )
    return (head or "unknown") + ("+" if changed else "")


def _cpu() -> str:
    try:
        lines = Path("/proc/cpuinfo").read_text(encoding="utf-8").splitlines()
    except OSError:
        return platform.processor() or platform.machine()
    return next((line.partition(":")[2].strip() for line in lines if line.startswith("model name")), "unknown")


def _servers() -> dict[str, str]:
    """The versions of the S3 and of Valkey."""
    programs = {"valkey": (valkey(), "--version")} | (
        {"minio server": (found, "--version")} if (found := minio()) else {"seaweedfs": (weed(), "version")}
    )
    outputs = {name: _output_of(str(path), flag) for name, (path, flag) in programs.items() if path}
    return {name: _number(text) for name, text in outputs.items() if text}


def _number(text: str) -> str:
    words = [w.removeprefix("v=").removeprefix("RELEASE.") for w in text.split()]
    return next((w for w in words if w[:1].isdigit() and ("." in w or "-" in w)), "unknown")


def _output_of(*command: str) -> str:
    try:
        return subprocess.run(command, capture_output=True, timeout=30, check=False, encoding="utf-8").stdout.strip()
    except OSError:
        return ""


def _version(package: str) -> str:
    try:
        return version(package)
    except PackageNotFoundError:
        return "absent"
