"""Takes from a plan what the core needs to know of it."""

from quorate.learning.opening_round import Opening
from quorate.orchestrator.engine.core.rules import Rules
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.simulation.simulator import Simulator


def rules_of(plan: Plan, run: str, simulator: Simulator, *, is_instant: bool) -> Rules:
    """Return the rules without those parts that need the store: the modes and the earlier models."""
    traits = plan.method.traits
    budget = plan.protection.budget
    return Rules(
        run=run,
        experiment=plan.experiment,
        policy=plan.straggler_policy,
        selector=plan.selector,
        simulation=simulator,
        least=plan.least,
        max_updates=budget.participations if budget else None,
        is_instant=is_instant,
        may_stack=may_stack(plan),
        trains=traits.trains,
        is_incremental=traits.incremental,
        begins_with_moments=plan.method.begins_with_moments,
        opening_rounds=plan.method.rounds if isinstance(plan.method, Opening) else 0,
        preparing_rounds=plan.method.preparing_rounds,
        ensembles=traits.ensembles,
        keeps_latest=plan.aggregator.recalls or traits.ensembles or plan.experiment.rounds.keep_latest,
        has_moving_averages=bool(plan.moving_averages),
    )


def may_stack(plan: Plan) -> bool:
    """Whether tasks of the pool with several clients may upload their updates as one blob.

    The clients must keep no private state, and nothing may need a single update after its version.
    """
    experiment = plan.experiment
    if experiment.rounds.clients_per_task == 1 or experiment.sites or not plan.mechanism.changes_nothing:
        return False
    keeps_state = not plan.method.sends_plain_updates or not plan.codec.lossless or bool(plan.transforms)
    return not (keeps_state or plan.aggregator.recalls or experiment.rounds.keep_latest)
