"""How much memory this process may use, and whether an error says that it has run out."""

import errno
import os
import re
from collections.abc import Iterator
from math import inf
from pathlib import Path

OUT_OF_MEMORY = "it is out of memory"
CURE = "stop other programs, or use a machine with more memory"

CGROUPS, PROC = Path("/sys/fs/cgroup"), Path("/proc")

_FAILED_ALLOCATION = re.compile(
    r"DefaultCPUAllocator: (can't allocate|not enough) memory|std::bad_alloc|Cannot allocate memory"
)
"""Torch raises a plain RuntimeError when the memory of a CPU runs out, so only the wording tells."""


def is_out_of_memory(error: BaseException) -> bool:
    """Whether Python, numpy, torch or the operating system could not allocate memory, other than a GPU's."""
    if isinstance(error, OSError):
        return error.errno == errno.ENOMEM
    return isinstance(error, MemoryError) or (
        isinstance(error, RuntimeError) and bool(_FAILED_ALLOCATION.search(str(error)))
    )


def memory_limit() -> float:
    """The bytes of memory of this machine, or the lower limit of this process or its container. Without swap."""
    try:
        import resource  # noqa: PLC0415
    except ImportError:  # Windows has neither this module nor `os.sysconf`
        return inf
    limits = [resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_DATA, resource.RLIMIT_AS)]
    physical = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limits += _cgroup_limits("", "memory.max") + _cgroup_limits("memory", "memory.limit_in_bytes")
    return min((limit for limit in (physical, *limits) if limit > 0), default=inf)


def swap_bytes() -> float:
    """The swap space of this machine, or the lower limit of its container. Infinite on a Mac, which adds swap."""
    found = re.search(r"^SwapTotal:\s*(\d+) kB", system_text(PROC / "meminfo"), re.MULTILINE)
    with_memory = _cgroup_limits("memory", "memory.memsw.limit_in_bytes")
    limits = [*_cgroup_limits("", "memory.swap.max"), *(max(0, both - memory_limit()) for both in with_memory)]
    return min([1024 * int(found[1]) if found else inf, *limits])


def cgroup_values(controller: str, file: str) -> Iterator[str]:
    """The text of a file in this process's cgroup and in each one above it; empty where there is no such file.

    controller: its name in version 1 of cgroups, or empty for version 2.
    """
    for controllers, group in re.findall(r"^\d+:([^:\n]*):/(.*)$", system_text(PROC / "self/cgroup"), re.MULTILINE):
        if controller in controllers.split(","):
            for mount in sorted({controller, controllers}):  # such as `cpu`, or `cpu,cpuacct`
                for folder in (Path(group), *Path(group).parents):
                    yield system_text(CGROUPS / mount / folder / file)


def _cgroup_limits(controller: str, file: str) -> list[int]:
    return [int(text) for text in cgroup_values(controller, file) if text.isdecimal()]


def system_text(file: Path) -> str:
    """The text of a file in /proc or /sys; empty if it cannot be read."""
    try:
        return file.read_text(encoding="utf-8", errors="replace").strip()
    except OSError:
        return ""
