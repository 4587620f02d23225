"""Says roughly how much accuracy privacy per image or group will cost, and for which data it does worse."""

from collections import Counter
from collections.abc import Iterator
from math import sqrt

from quorate.data.splitting.owners import Owners
from quorate.data.splitting.private_units import private_units
from quorate.infra.terminal.formatting import listed
from quorate.protection.budget import Budget
from quorate.schemas.experiment import Experiment
from quorate.schemas.policy import RUN_EPSILON
from quorate.schemas.privacy import Privacy

PRICES = ((200, "up to 5"), (100, "2 to 12"), (50, "5 to 18"), (15, "7 to 33"), (0, "10 or more"))
"""Points of accuracy, by the least training units per class and per standard deviation of the whole run's noise.
The ranges are rounded from the measurements on four small sets in docs/privacy.md. The last lies beyond them."""

RARE = 0.2
"""A class is rare if it has less than this share of the images of the commonest."""

TRAINED = 0.875
"""The share of the units that a private run trains on."""


def rough_cost(units: int, classes: int, epsilon: float = RUN_EPSILON, sites: int = 3) -> str:
    """Return the points that the joint model loses, such as "2 to 12", if so many sites each add all the noise.

    units: the patients or images of each site.
    """
    noise = Budget.of(Privacy(epsilon=epsilon, participations=1)).noise_multiplier * sqrt(sites)
    return _points(TRAINED * sites * units / max(1, classes) / noise)


def expected_price(experiment: Experiment, owners: Owners | None = None) -> str:
    """Return a sentence, or nothing for a run without such privacy. owners: None if the data are at sites."""
    privacy = experiment.unit_privacy
    if privacy is None:
        return ""
    count = len(owners.clients) if owners else len(experiment.sites or ())
    is_shared = experiment.secure_aggregation and experiment.method_profile.private_form_of  # noisy steps share none
    shares = min(count, experiment.rounds.floor) if is_shared else 1
    budget = Budget.of(privacy)
    noise = budget.noise_multiplier * sqrt(
        count / shares / max(1, min(experiment.rounds.versions, budget.participations))
    )
    start = "on photographs, this much noise has cost"
    kind = "patients or images" if privacy.unit == "auto" else f"{privacy.unit}s"
    if owners is None:
        few, some, many = (_points(TRAINED * units / noise) for units in (50, 200, 1000))
        return f"{start} {few} points with 50 {kind} per class in all, {some} with 200, and {many} with 1,000"
    if not any(any(owner.images.groups) for owner in owners.clients.values()):
        kind = "images"
    per_class = _training_units(owners, privacy.unit) / max(1, len(owners.classes))
    return f"{start} {_points(per_class / noise)} points with {per_class:,.0f} training {kind} per class"


def private_data_warnings(experiment: Experiment, owners: Owners) -> Iterator[str]:
    """Yield a warning of rare classes, unless the run will balance them."""
    if not experiment.unit_privacy:
        return
    images = [owner.images for owner in owners.clients.values()]
    sizes = Counter(own.classes[label] for own in images for label in own.labels)
    rare = [name for name, size in sizes.items() if size < RARE * max(sizes.values())]
    if rare and not _balances(experiment):
        yield f"the noise may wipe out rare classes: {listed(rare)} (use method logistic without class_weight)"


def _balances(experiment: Experiment) -> bool:
    return bool(experiment.method_profile.private_form_of) and experiment.method.params.get("class_weight") != "none"


def _training_units(owners: Owners, unit: str) -> int:
    trained = (owner.images.take(owner.parts.train) for owner in owners.clients.values())
    return sum(len(set(private_units(images, by_patient=unit != "image"))) for images in trained)


def _points(clarity: float) -> str:
    return next(points for least, points in PRICES if clarity >= least)
