"""The modes, which change the rules of some runs. The core knows only their base class, `core.mode.Mode`.

Each file here is one mode, and needs no entry anywhere else. It has a function `modes(setup)`, which returns its `Mode`
objects for a run, or none if the run does not need it. For example, this file lets the site `north` skip round 1:

    from quorate.orchestrator.engine.core.mode import NO_DEMAND, Demand, Mode

    class NorthWaits(Mode):
        def demand(self, state):
            if not state.is_first_round:
                return NO_DEMAND
            return Demand(excluded={client for client, site in state.roster.sites.items() if site == "north"})

    def modes(setup):
        return [NorthWaits()] if "north" in (setup.plan.experiment.sites or ()) else []

tests/runs/test_modes.py runs this example. `same_members` shows how to require owners, from the start on.
"""

import importlib
import pkgutil
from dataclasses import dataclass

from quorate.orchestrator.engine.core.mode import Mode
from quorate.orchestrator.experiment.plan import Plan


@dataclass(frozen=True)
class Setup:
    """What `modes` may look at."""

    plan: Plan


def load_modes(setup: Setup) -> tuple[Mode, ...]:
    """Return the modes of a run, in the order of their files' names."""
    names = sorted(file.name for file in pkgutil.iter_modules(__path__))
    return tuple(mode for name in names for mode in importlib.import_module(f"{__name__}.{name}").modes(setup))
