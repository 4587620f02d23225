"""The icons of the demo for other owners than the teams that drew them: real pictures for studies of methods.

Data like any other, named in an experiment as `benchmarks.icon_owners:Pooled`. A partition divides them, so owners can
have few classes, or a long tail.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from statistics import mean
from typing import Any

import numpy as np

from benchmarks import process
from quorate.data.datasets.icons import Icons
from quorate.data.images import Images
from quorate.schemas.experiment import Experiment
from quorate.schemas.report import Report

OWNERS = 12


class Pooled(Icons):
    """The icons without their owners."""

    class Params(Icons.Params):
        """without: a team that is left out. only: the one team that is not."""

        without: str = ""
        only: str = ""

    params: Params

    def images(self, cache: Path) -> Images:
        """Those of the chosen teams, without clients."""
        found, p = super().images(cache), self.params
        chosen = [team != p.without and p.only in ("", team) for team in found.clients]
        return replace(found.take(np.flatnonzero(chosen)), clients=(), is_pinned=False)


PUBLIC: dict[str, Any] = {"name": "benchmarks.icon_owners:Pooled", "params": {"only": "lucide"}}
"""Images that are nobody's, for methods that need some, if that team is left out elsewhere."""


def divided(partition: str, without: str = "", **params: Any) -> dict[str, Any]:
    """The pooled icons, divided among 12 owners by this partition. The emoji are held out."""
    split = {"name": partition, "params": {"clients": OWNERS, **params}}
    chosen = {"name": "benchmarks.icon_owners:Pooled", "params": {"without": without}}
    return {**chosen, "hold_out": ["emoji"], "partition": split}


def run(
    method: Mapping[str, Any], data: Mapping[str, Any], seed: int, versions: int, cache: Path, **more: Any
) -> Report:
    """A run with the demo's backbone in which every owner takes part in each version, all in one task."""
    everybody = {"in_flight": OWNERS, "quorum": OWNERS, "floor": OWNERS, "clients_per_task": OWNERS}
    asked = {
        "name": "icons", "seed": seed, "method": method, "data": data, "codec": {"name": "fp16"},
        "model": {"backbone": {"name": "small"}, "prompts": ["a picture of a {}"]},
        "rounds": {"versions": versions, **everybody, "grace_s": 0, "max_staleness": 0},
        "evaluate": {"every": 0, "final": True, "alone": False},
    }  # fmt: skip
    return process.run(Experiment.model_validate(asked | more), cache)[1].report


def numbers(report: Report) -> dict[str, float]:
    """Accuracies in percent: on the owners' own tests, of the worst owner, and on the held-out emoji. Megabytes up."""
    reached = report.accuracy
    assert reached.mean is not None and reached.worst is not None, report.status
    found = {"own tests": 100 * reached.mean, "worst": 100 * reached.worst}
    held_out = [h.final for h in reached.held_out.values() if h.final is not None]
    return found | ({"held out": 100 * mean(held_out)} if held_out else {}) | {"MB up": report.bytes_up / 1e6}
