"""Lets a state that was made by hand look at the claims of its sites, as its loop would."""

from types import SimpleNamespace

from quorate.orchestrator.engine.core.facts import Listened, Observed
from quorate.orchestrator.engine.effects.context import Effects
from quorate.orchestrator.engine.effects.inbox import Inbox
from quorate.orchestrator.experiment.loader import plan
from tests.support.states import applied, state_of


def state_at_sites(made):
    """A state with the straggler policy of this experiment."""
    return state_of(made, rules={"policy": plan(made).straggler_policy})


def observe(state, store, now):
    context = SimpleNamespace(state=state, clock=None, runtime=SimpleNamespace(state=store))
    applied(state, Listened(now))
    applied(state, Observed(now, Inbox(context, Effects())._claims(now), is_drained=True))
