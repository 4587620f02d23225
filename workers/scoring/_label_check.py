"""Compares the labels of simulated owners before they train. A site has no other owners' images, so it never does."""

from quorate.data._near_copies import evenly
from quorate.data.encoding.half_features import dense, embedding
from quorate.data.splitting.owners import Owner
from quorate.learning.linear.label_transfer import Sample, exchanges
from quorate.schemas.scores._trust import Contradiction
from quorate.workers.execution.resources import select
from quorate.workers.execution.task_inputs import TaskInputs
from quorate.workers.scoring._pairing import units_in

MOST_IMAGES, FEWEST_OF_OWNER = 10_000, 50
"""Of more images only a sample is compared, unless that leaves an owner too few."""

MOST_CLASSES = 500
"""With more, the sample has too few images of a class to show anything."""


def exchanged_labels(inputs: TaskInputs, owners: dict[str, Owner]) -> tuple[Contradiction, ...]:
    """Return the exchanges among these training clients, if this is the first evaluation of one model for all."""
    experiment = inputs.setting.experiment
    method = inputs.method
    has_one_model = method.traits.trains and not (method.has_personal_models or method.traits.groups)
    has_classes = experiment.objective == "single_label" and len(inputs.setting.classes) <= MOST_CLASSES
    is_asked = has_one_model and has_classes and experiment.evaluate.per_class and not experiment.privacy
    if inputs.task.base or inputs.resources.site or len(owners) < 2 or not is_asked:
        return ()
    most = max(FEWEST_OF_OWNER, MOST_IMAGES // len(owners))
    samples = {name: _sample(inputs, owner, most) for name, owner in owners.items() if len(owner.images)}
    return exchanges(samples, tuple(inputs.setting.classes))


def _sample(inputs: TaskInputs, owner: Owner, most: int) -> Sample:
    places = evenly(len(owner.images), most).numpy()
    examples = select(inputs.resources.examples_in_chunks(inputs.setting, owner)[0], places)
    return Sample(dense(embedding(examples.x, inputs.setting.dim)), examples.y, units_in(owner, places))
