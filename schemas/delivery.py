"""Which tensors of a trained model are delivered: only those that predict.

The others, such as the candidates of a solver, show who was trained on far better than the model does. The rule goes by
names, so it needs neither torch nor the method's code.
"""

from collections.abc import Mapping
from typing import Any

from quorate.schemas.method_profile import profile_of
from quorate.schemas.migrations import experiments

SOLVER = "solver."
"""How the names of those tensors of a model begin that only serve its training. A profile may name further ones."""


def for_predicting[T](method: str, tensors: Mapping[str, T]) -> dict[str, T]:
    """Return the tensors without those that only serve the training. A name may begin with `<group>/`."""
    prefixes = (SOLVER, *profile_of(method).training_only)
    return {name: t for name, t in tensors.items() if not name.rpartition("/")[2].startswith(prefixes)}


def as_result[T](experiment: Mapping[str, Any], tensors: Mapping[str, T]) -> dict[str, T]:
    """Return what a run with this stored experiment leaves of a model.

    A migrated run leaves all of it, because its folder, its report and its sites know the model by that hash.
    """
    if experiments.stored(experiment).get("legacy"):
        return dict(tensors)
    return for_predicting(experiment["method"]["name"], tensors)
