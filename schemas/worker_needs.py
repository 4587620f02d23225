"""What the keys of an experiment need of a worker, and what a run does without them (docs/upgrade.md).

`check`, the start of a run and the admission of a late site all read this table.
"""

from collections.abc import Callable
from dataclasses import dataclass

from quorate.schemas.base import without_params
from quorate.schemas.experiment import Setting, with_values
from quorate.schemas.presets import NARROW_PARAMS, has_narrow_preset
from quorate.schemas.releases import CONSTANTS_ONCE, UNKNOWN_LABELS, Since
from quorate.schemas.zero_shot_share import may_unmix, unmixed


@dataclass(frozen=True)
class Need:
    """One row of the table. cure: how the user can do without it.

    without: returns the setting with which a run that begins does without it, or None if it cannot.
    loss: what that costs. is_harmless: it costs only time, so the run does not warn.
    """

    name: str
    since: Since
    is_used: Callable[[Setting], object]
    cure: str = ""
    without: Callable[[Setting], Setting | None] = lambda _: None
    loss: str = ""
    is_harmless: bool = False


def lacking(setting: Setting, version: str) -> list[Need]:
    """Return what a worker of this version lacks for the setting."""
    return [need for need in NEEDS if not need.since.is_known_to(version) and need.is_used(setting)]


def obstacles(setting: Setting, version: str) -> list[Need]:
    """Return those of them that not even a new run can do without."""
    return [need for need in lacking(setting, version) if need.without(setting) is None]


def _turning_off(key: str, value: object = False) -> Callable[[Setting], Setting]:
    return lambda setting: with_values(setting, {key: value})


def _with_plain_gate(setting: Setting) -> Setting:
    method = setting.experiment.method
    newer = (name for name, value in NARROW_PARAMS.items() if method.params.get(name) == value)
    return with_values(setting, {"experiment.method": without_params(method, *newer)})


def _repeating_constants(setting: Setting) -> Setting | None:
    """That is safe only if every round needs all sites anyway."""
    rounds = setting.experiment.rounds
    needs_all = 0 < len(setting.experiment.sites or ()) <= rounds.floor
    return setting.model_copy(update={"constants_once": False}) if needs_all or not rounds.versions else None


def _of_method(setting: Setting) -> dict[str, object]:
    return dict(setting.experiment.method.params)


def _of_backbone(setting: Setting) -> dict[str, object]:
    return dict(setting.experiment.model.backbone.params)


NEEDS = (
    Need("data.test", Since("0.39"), lambda s: s.experiment.data and s.experiment.data.test, "leave that key out"),
    Need(
        "method cca", Since("0.38"), lambda s: s.experiment.method_profile.sums_validation_images, "use method fedavg"
    ),
    Need(
        "model.standardise",
        Since("0.37"),
        lambda s: s.experiment.model.standardise,
        cure="set model.standardise: false, without start_from",
    ),
    Need(
        "rounds.restart",
        Since("0.36"),
        lambda s: s.experiment.may_restart,
        without=_turning_off("experiment.rounds.restart"),
        loss="the training does not start anew for a late site",
        is_harmless=True,
    ),
    Need("evaluate.noisy_scores", Since("0.32"), lambda s: s.experiment.evaluate.noisy_scores, 'use defaults: "0.31"'),
    Need(
        "adaptive",
        Since("0.32"),
        lambda s: s.experiment.method_profile.has_adaptive_head and "adaptive" in _of_method(s),
    ),
    Need("fast_attention", Since("0.32"), lambda s: "fast_attention" in _of_method(s), 'use defaults: "0.31"'),
    Need(
        "secure_aggregation.running_sum", Since("0.31"), lambda s: s.experiment.has_running_sum, 'use defaults: "0.29"'
    ),
    Need(
        "sending its mean feature only once",
        CONSTANTS_ONCE,
        lambda s: s.constants_once,
        cure="set rounds.floor and quorum to the number of sites",
        without=_repeating_constants,
        loss="no site can join later",
        is_harmless=True,
    ),
    Need(
        "FedCLIP's newer settings",
        Since("0.31"),
        lambda s: has_narrow_preset(_of_method(s)) and _of_method(_with_plain_gate(s)) != _of_method(s),
        without=_with_plain_gate,
        loss="the run makes all versions, and `hidden: auto` is 8",
    ),
    Need("method.params.penalty_unit", Since("0.25"), lambda s: "penalty_unit" in _of_method(s), "leave that key out"),
    Need(
        "penalty_unit",
        Since("0.25"),
        lambda s: s.penalty_unit,
        without=_turning_off("penalty_unit", None),
        loss="the method's penalty has next to no effect",
    ),
    Need("preset: narrow", Since("0.23"), lambda s: has_narrow_preset(_of_method(s)), "set preset: default"),
    Need(
        "model.zero_shot_for_visitors",
        Since("0.23"),
        lambda s: s.experiment.model.zero_shot_for_visitors,
        without=lambda s: with_values(s, {"experiment": unmixed(s.experiment)}) if may_unmix(s.experiment) else None,
        loss="the sites' models for visitors and their scores of held-out owners lack zero-shot's share",
    ),
    Need("logistic with several labels", UNKNOWN_LABELS, lambda s: s.experiment.is_logistic_on_labels),
    Need(
        "evaluate.tuning_images",
        Since("0.19"),
        lambda s: s.experiment.evaluate.tuning_images,
        without=_turning_off("experiment.evaluate.tuning_images", None),
        loss="own models are tuned on all images",
        is_harmless=True,
    ),
    Need("inspect_tower", Since("0.17"), lambda s: "inspect_tower" in _of_backbone(s)),
    Need("precision: int8", Since("0.11"), lambda s: _of_backbone(s).get("precision") == "int8"),
    Need("reduced_decoding", Since("0.11"), lambda s: _of_backbone(s).get("reduced_decoding")),
    Need(
        "use_all_labels",
        Since("0.10"),
        lambda s: s.experiment.use_all_labels,
        without=_turning_off("experiment.use_all_labels"),
        loss="all owners keep the plain split, without folds",
    ),
    Need("evaluate.error_rate", Since("0.9"), lambda s: s.experiment.evaluate.error_rate),
    Need("model.inner_blocks", Since("0.8"), lambda s: s.experiment.model.inner_blocks),
    Need("precision: auto", Since("0.7"), lambda s: _of_backbone(s).get("precision") == "auto"),
    Need(
        "the key `defaults`",
        Since("0.4"),
        lambda s: s.experiment.switches.names_defaults,
        cure='add defaults: "0.3" to the experiment',
    ),
)
"""The newest first."""
