"""The form of updates, and those of an `incremental` method, each of which changes a running sum."""

from dataclasses import replace

import torch

from quorate.compute.tensors import Tensors
from quorate.infra.terminal.formatting import listed
from quorate.learning.method import Method, State
from quorate.learning.privacy.wide import has_wide_numbers
from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.causes import Cause
from quorate.schemas.privacy import WIDTH


def update_form(method: Method, model: Tensors, *, is_first: bool) -> Tensors:
    """The names and shapes of a client's first update, or of a later one."""
    form = method.form(model) if model else model
    return {name: t for name, t in form.items() if is_first or name not in method.traits.once}


def needs_64_bits(plan: Plan, model: State) -> bool:
    """Whether the updates of this version are masked, and have numbers that need more than 32 bits."""
    names = (name for tensors in model.tensors.values() for name in update_form(plan.method, tensors, is_first=True))
    return has_wide_numbers(plan.experiment, names, incremental=plan.method.traits.incremental)


def with_width(plan: Plan, model: State) -> State:
    """Return the version with a record of that."""
    return replace(model, server=model.server | {WIDTH: torch.tensor(64.0)}) if needs_64_bits(plan, model) else model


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
