"""The form of updates, and those of an `incremental` method, each of which changes a running sum."""

from dataclasses import replace

from quorate.compute.tensors import Tensors
from quorate.infra.terminal.formatting import listed
from quorate.learning.method import Method, State
from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.causes import Cause


def update_form(method: Method, model: Tensors, *, is_first: bool) -> Tensors:
    """The names and shapes of a client's first update, or of a later one."""
    form = method.form(model) if model else model
    return {name: t for name, t in form.items() if is_first or name not in method.traits.once}


def with_width(plan: Plan, model: State) -> State:
    """Return the version with a record of the form in which its updates travel."""
    return replace(model, server=model.server | plan.mechanism.version_marks(model))


def warn_of_unheard(context: Context, at: float) -> None:
    """Record a warning if the last version lacks the images of some clients that could have trained.

    Reports name the sites that were asked.
    """
    state = context.state
    willing = {client for group in state.rounds for client in owners.willing_clients(state, group)}
    asked_at_sites = {client for client in state.ledger.entries if state.roster.sites.get(client)}
    if missing := sorted(willing - state.private.keys() - asked_at_sites):
        reason = (
            f"no update of {listed(missing, 1)} was counted, so the model has not learned from their images (raise "
            "rounds.in_flight and rounds.quorum)"
        )
        context.journal.record("warned", at, state.version, **Cause.UNHEARD.reason(reason).facts)
