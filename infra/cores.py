"""How many cores this process may use. In a container, Python and torch count those of the host."""

import os
from math import ceil

from quorate.infra.memory import cgroup_values


def usable_cores() -> int:
    """The cores on which this process may run, or its container's CPU quota if that is lower, rounded up."""
    version_2 = [text.partition(" ")[::2] for text in cgroup_values("", "cpu.max")]
    version_1 = zip(cgroup_values("cpu", "cpu.cfs_quota_us"), cgroup_values("cpu", "cpu.cfs_period_us"), strict=False)
    limits = [(quota, period) for quota, period in (*version_2, *version_1) if quota.isdecimal() and period.isdecimal()]
    quotas = [ceil(int(quota) / int(period)) for quota, period in limits if int(quota) and int(period)]
    return min([_allowed_cores(), *quotas])


def thread_limit() -> int | None:
    """The most threads that torch should have; None if the whole machine is usable, or the user has set a number."""
    if os.environ.get("OMP_NUM_THREADS") or os.environ.get("MKL_NUM_THREADS"):
        return None
    cores = usable_cores()
    return cores if cores < (os.cpu_count() or 1) else None


def limit_threads() -> None:
    """Apply `thread_limit` to this program and its children. Torch and numpy read it when they are loaded."""
    if limit := thread_limit():
        os.environ["OMP_NUM_THREADS"] = str(limit)


def _allowed_cores() -> int:
    """The kernel applies a cpuset to the affinity of its processes."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
