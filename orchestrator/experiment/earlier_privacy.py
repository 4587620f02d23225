"""What a private run costs together with the private runs that its `start_from` descends from."""

from collections.abc import Iterator
from contextlib import suppress

from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.storage import _lineage
from quorate.protection.budget import composed
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import Ancestor
from quorate.schemas.experiment import Experiment
from quorate.schemas.privacy import Guarantee, rounded_up


def earlier_guarantee(experiment: Experiment) -> Guarantee | None:
    """Return that of the model that a private run starts from; None if it has none, or cannot be read."""
    if experiment.privacy and experiment.start_from:
        with suppress(ConfigError):
            facts = starting_model.read(experiment.start_from).facts
            return Ancestor.model_validate(_lineage.recorded(experiment.start_from, facts)[0]).privacy
    return None


def total_note(experiment: Experiment) -> str:
    """Return the total in words; empty unless all these runs are known to be private, with the same unit."""
    privacy = experiment.privacy
    total = privacy and composed(earlier_guarantee(experiment), privacy)
    if not (privacy and total):
        return ""
    return (
        f"the model of start_from is private too; with this run's epsilon {privacy.epsilon:g}, the new model has "
        f"epsilon {rounded_up(total.epsilon):g} in all"
    )


def privacy_warnings(plan: Plan) -> Iterator[str]:
    """Yield what epsilon leaves uncovered of the earlier model, and the warnings of the run's protection."""
    experiment = plan.experiment
    if experiment.privacy and experiment.start_from and not total_note(experiment):
        yield "epsilon does not cover what the model of start_from has learned, which the new model keeps"
    yield from plan.protection.warnings(plan.method)
