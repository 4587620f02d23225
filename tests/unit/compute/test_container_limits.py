"""In a container its limits count, with both versions of cgroups. The host has 64 cores and 8,192 bytes of swap."""

import os
from unittest import mock

import click
import pytest
import torch

from quorate.cli import app
from quorate.compute.standard_settings import standard_settings
from quorate.data.encoding.prefetch import decoder_count
from quorate.infra import cores, memory

NO_LIMIT = "9223372036854771712"


@pytest.fixture
def container(tmp_path, monkeypatch):
    def enter(groups, files, cpuset=64):
        monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(cpuset)), raising=False)
        for name, text in (files | {"self/cgroup": groups, "meminfo": "SwapTotal: 8 kB"}).items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(f"{text}\n")

    monkeypatch.setattr(memory, "CGROUPS", tmp_path)
    monkeypatch.setattr(memory, "PROC", tmp_path)
    monkeypatch.setattr(os, "cpu_count", lambda: 64)
    with mock.patch.dict(os.environ, OMP_NUM_THREADS="", MKL_NUM_THREADS=""):
        yield enter


def quota(folder, microseconds):
    return {f"{folder}/cpu.cfs_quota_us": microseconds, f"{folder}/cpu.cfs_period_us": 50_000}


@pytest.mark.parametrize(
    ("groups", "files", "cpuset", "expected"),
    [
        ("", {}, 64, 64),
        ("0::/", {"cpu.max": "max 100000"}, 3, 3),
        ("0::/", {"cpu.max": "800000 100000"}, 3, 3),
        ("0::/", {"cpu.max": "10000 100000"}, 64, 1),
        ("0::/pod/a", {"pod/a/cpu.max": "max 100000", "pod/cpu.max": "250000 100000"}, 64, 3),
        ("3:cpuset:/\n2:cpu,cpuacct:/docker/1f\n0::/", quota("cpu,cpuacct", 100_000), 64, 2),
        ("2:cpuacct,cpu:/a", quota("cpu/a", 200_000) | quota("cpu", -1), 64, 4),
        *[("0::/", {"cpu.max": text}, 64, 64) for text in ("", "2000", "1 0", "a b c", f"{NO_LIMIT} 1")],
    ],
)
def test_the_lower_of_quota_and_cpuset_counts(container, groups, files, cpuset, expected):
    container(groups, files, cpuset)
    assert (cores.usable_cores(), decoder_count()) == (expected, min(16, expected))


@pytest.mark.parametrize(("limit", "chosen", "threads"), [("200000", "", "2"), ("200000", "5", "5"), ("max", "", "")])
def test_a_command_limits_its_threads_unless_the_user_has_chosen(container, monkeypatch, limit, chosen, threads):
    container("0::/", {"cpu.max": f"{limit} 100000"})
    monkeypatch.setattr("sys.argv", ["nothing"])
    os.environ["OMP_NUM_THREADS"] = chosen
    with mock.patch("signal.signal"):
        app.program(click.Command("nothing"))
    assert os.environ["OMP_NUM_THREADS"] == threads


def test_a_call_from_python_keeps_to_the_quota_and_restores_the_threads(container):
    container("0::/", {"cpu.max": "100000 100000"})
    before = torch.get_num_threads()
    torch.set_num_threads(2)
    try:
        with standard_settings():
            assert torch.get_num_threads() == 1
        assert torch.get_num_threads() == 2
    finally:
        torch.set_num_threads(before)


def version_1(limit, with_swap):
    return {"memory/memory.limit_in_bytes": limit, "memory/memory.memsw.limit_in_bytes": with_swap}


@pytest.mark.parametrize(
    ("groups", "files", "expected"),
    [
        ("0::/", {"memory.swap.max": 0}, 0),
        ("0::/a", {"a/memory.swap.max": "max", "memory.swap.max": 100}, 100),
        ("0::/", {"memory.swap.max": 10**9}, 8192),
        ("4:memory:/docker/1f", version_1(5000, 5000), 0),
        ("4:memory:/docker/1f", version_1(5000, 6000), 1000),
        ("4:memory:/", version_1(NO_LIMIT, NO_LIMIT), 8192),
    ],
)
def test_the_swap_of_the_container_counts(container, groups, files, expected):
    container(groups, files)
    assert memory.swap_bytes() == expected
