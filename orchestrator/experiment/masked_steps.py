"""The step that gives a masked run enough steps of Adam for sites at the level `masks`."""

from collections.abc import Iterator

from quorate.orchestrator.experiment.draft import Change, Draft
from quorate.schemas.experiment import with_unset
from quorate.schemas.policy import FEWEST_ADAM_STEPS, MASKS_MIN_COUNT


def raise_epochs(draft: Draft) -> Iterator[Change]:
    """The sites are not known yet, so the smallest possible one counts. Epochs through the tower cost too much."""
    e = draft.experiment
    method = draft.method.unwrapped
    is_weighted = e.has_running_sum and not method.weights_owners_equally
    is_cheap = method.traits.cached and "epochs" in type(method.params).model_fields
    if e.sites and is_weighted and is_cheap and 0 < method.adam_steps(e, MASKS_MIN_COUNT) < FEWEST_ADAM_STEPS:
        raised = with_unset(e, {"method.params.epochs": FEWEST_ADAM_STEPS})
        yield Change(raised, "a masked sum can show updates of one or two steps of Adam")
