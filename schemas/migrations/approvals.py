"""The form of an experiment that a site hashes. It is that of formats 3 to 11.

The hash names approvals and refusals, and the runs that the ledger has charged. With another form, a site would forget
its owner's answers, and charge an interrupted run twice. Add each new key to `_OFF` unless it belongs to the schedule.
"""

from typing import Any

from quorate.schemas.base import without_params
from quorate.schemas.experiment import Experiment, with_values

_OFF: dict[str, Any] = {
    "objective": "single_label",
    "model": {"fit": None, "inner_blocks": False, "standardise": False, "zero_shot_for_visitors": 0},
    "start_from": None,
    "use_all_labels": False,
    "augment": [],
    "privacy": {"unit": "client"},
    "secure_aggregation": {"running_sum": False},
    "evaluate": {
        "per_class": True, "patience": None, "score": "accuracy", "thresholds": False, "alone": True, "personal": False,
        "error_rate": None, "all_images": False, "tuning_images": None, "test_share": None, "noisy_scores": False,
    },
    "device": "auto",
}  # fmt: skip
"""A key is left out while it has this value, and a section while it is null."""


def hashed_form(experiment: Experiment, exclude: set[str]) -> dict[str, Any]:
    """Return the values to hash, without the keys of `exclude`."""
    values = _as_sent(experiment).model_dump(mode="json", exclude=exclude | {"legacy"})
    values = _without(values, _OFF)
    if experiment.privacy:
        values["privacy"]["noise_by"] = "server" if "server_noise" in experiment.legacy else "clients"
    if experiment.is_logistic_on_labels:
        values["evaluate"].setdefault("thresholds", False)
    return values | {"defaults": "0.3" if {"split", "steps"} & set(experiment.legacy) else "0.4"}


def as_refused(experiment: Experiment) -> Experiment:
    """Return the experiment under whose hash an owner may have refused this one, before visitors counted."""
    return with_values(experiment, {"model.zero_shot_for_visitors": 0.0})


def _as_sent(experiment: Experiment) -> Experiment:
    """`zero_shot_for_visitors` never counted. In a new run it does, if it alone makes the site send more counts."""
    model, changes = experiment.model, dict[str, object]()
    if experiment.legacy or (model.inner_blocks and not model.standardise):
        changes["model.zero_shot_for_visitors"] = 0.0
    if model.backbone.name == "open_clip" and model.backbone.params.get("reduced_decoding") is False:
        changes["model.backbone"] = without_params(model.backbone, "reduced_decoding")
    return with_values(experiment, changes)


def _without(values: dict[str, Any], off: dict[str, Any]) -> dict[str, Any]:
    kept = {}
    for key, value in values.items():
        if isinstance(off.get(key), dict):
            if value is not None:
                kept[key] = _without(value, off[key])
        elif key not in off or value != off[key]:
            kept[key] = value
    return kept
