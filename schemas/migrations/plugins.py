"""Runs and exports up to format 6 may name a bundled plugin by its class, in a package that has since moved."""

import importlib.util

_PACKAGES = {
    "workers.methods": "learning.methods",
    "workers.adapters": "learning.adapters",
    "workers.codecs": "learning.codecs",
    "workers.transforms": "learning.transforms",
    "workers.datasets": "data.datasets",
    "workers.partitions": "data.partitions",
    "workers.models": "models",
    "orchestrator.aggregators": "orchestrator.aggregators",
    "orchestrator.selectors": "orchestrator.selectors",
    "orchestrator.latencies": "orchestrator.simulation.latencies",
    "orchestrator.presences": "orchestrator.simulation.presences",
}
"""Their names below `quorate`. The first releases had no such prefix."""


def module_today(module: str) -> str:
    """Return the present name of a bundled plugin's module. Any other name stays."""
    package, _, name = module.removeprefix("quorate.").rpartition(".")
    moved = f"quorate.{_PACKAGES.get(package)}.{name}"
    return moved if package in _PACKAGES and name and importlib.util.find_spec(moved) else module
