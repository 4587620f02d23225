"""The memory that a process may use, and the errors that say it has run out."""

import sys

import click
import numpy as np
import pytest
import torch

from quorate.cli.app import program
from quorate.infra import memory
from quorate.workers.execution.failures import machine_fault

HUGE = 2**60
ALLOCATIONS = {
    "torch": lambda: torch.empty(HUGE, dtype=torch.uint8),
    "numpy": lambda: np.empty(HUGE, np.uint8),
    "python": lambda: bytes(HUGE),
}


@pytest.mark.parametrize("library", ALLOCATIONS)
def test_a_failed_allocation_is_the_fault_of_the_machine_and_has_a_cure(library):
    with pytest.raises((MemoryError, RuntimeError)) as failed:
        ALLOCATIONS[library]()
    assert str(machine_fault(failed.value)).endswith(f"failed: it is out of memory ({memory.CURE})")


@pytest.mark.parametrize("library", ALLOCATIONS)
def test_a_command_without_memory_ends_with_one_line(library, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["quorate"])
    monkeypatch.setattr("signal.signal", lambda *_: None)
    with pytest.raises(SystemExit, match="1"):
        program(click.Command("quorate", callback=ALLOCATIONS[library]))
    assert capsys.readouterr().err == f"quorate: this machine is out of memory ({memory.CURE})\n"


def test_other_errors_are_not_taken_for_a_lack_of_memory():
    errors = (RuntimeError("shapes cannot be multiplied"), ValueError("std::bad_alloc"), FileNotFoundError(2, "gone"))
    assert not any(map(memory.is_out_of_memory, errors))


@pytest.mark.parametrize(
    ("groups", "files"),
    [
        ("0::/jobs/mine", {"jobs/mine/memory.max": "max", "jobs/memory.max": "5000", "memory.max": "9000"}),
        ("0::/", {"memory.max": "5000\n"}),
        ("5:cpu:/a\n4:memory:/docker/1f", {"memory/memory.limit_in_bytes": "5000"}),
    ],
)
def test_the_lowest_limit_of_a_cgroup_counts(groups, files, tmp_path, monkeypatch):
    monkeypatch.setattr(memory, "CGROUPS", tmp_path)
    monkeypatch.setattr(memory, "PROC", tmp_path)
    assert memory.memory_limit() > 10**8 and memory.swap_bytes() == float("inf")
    for name, text in (files | {"self/cgroup": groups, "meminfo": "MemFree: 1 kB\nSwapTotal:   2 kB"}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert (memory.memory_limit(), memory.swap_bytes()) == (5000, 2048)
