"""Resolves a written experiment into the one that runs, by one ordered list of steps.

A step yields what it has changed and why. This module compares the experiment before and after each change, so no
step can replace a written value unnoticed. That is a conflict.
`engine.effects.first_version` makes the few decisions that need the sites' answers.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from quorate.learning.unused_params import is_changed
from quorate.orchestrator.experiment import (
    backbone_choice,
    following,
    method_defaults,
    opening_rules,
    presets,
    spelling,
    unused_keys,
)
from quorate.orchestrator.experiment.adjustments import Adjustment, Resolved
from quorate.orchestrator.experiment.compatibility import conflicts
from quorate.orchestrator.experiment.draft import Change, Conflict, Draft, Note, Respelling, leaves
from quorate.orchestrator.experiment.plan import load_plan
from quorate.schemas.base import Frozen
from quorate.schemas.errors import Conflicts
from quorate.schemas.no_effect import NoEffect

Outcome = Change | Respelling | Adjustment | Note | Conflict

STEPS: tuple[Callable[[Draft], Iterable[Outcome]], ...] = (
    # Read what is written.
    spelling.find_contradictions,
    presets.match_method,
    backbone_choice.find_image_model,
    spelling.parse_params,
    spelling.name_owners,
    spelling.find_earlier_model,
    # Fill in what is not.
    backbone_choice.choose,
    following.inherit_from_earlier_model,
    method_defaults.fill_in,
    following.choose_thresholds,
    # Settle the method, and then drop what it cannot use.
    presets.fall_back,
    method_defaults.fit_narrow_gate,
    presets.keep_width,
    following.take_method_of_protection,
    opening_rules.drop_opening,
    method_defaults.fit_to_standardised,
    following.take_defaults_of_protection,
    following.drop_latest_models,
    following.drop_unsafe_folds,
    following.drop_folds,
    following.keep_validation_images,
    following.drop_long_tasks,
    following.drop_zero_shot,
    unused_keys.find,
    following.inspect_tower,
    # Fit the round rule to the method, the aggregator and the protection.
    following.pool_owners,
    following.fit_server_lr,
    following.fit_staleness,
    unused_keys.find_discount,
    unused_keys.drop_restart,
    unused_keys.drop_short_tasks,
    following.share_tasks,
)


def run_steps(draft: Draft) -> Resolved:
    """Return the experiment after all steps. Raises PluginError, ConfigError.

    If a step finds a conflict, the error also has those that `loader.plan` would find.
    """
    found: list[Outcome] = []
    for step in STEPS:
        for outcome in step(draft):
            found += _overruled(draft, outcome) if isinstance(outcome, Change) else [outcome]
            if isinstance(outcome, Change | Respelling):
                draft = replace(draft, experiment=outcome.experiment)
    refusals = [outcome.text for outcome in found if isinstance(outcome, Conflict)]
    refusals += [outcome.refusal for outcome in found if isinstance(outcome, Adjustment)]
    refusals += _unused_params(draft)
    if refusals:
        raise Conflicts.of([*refusals, *conflicts(load_plan(draft.experiment))])
    notes = tuple(outcome.text for outcome in found if isinstance(outcome, Note))
    return Resolved(draft.experiment.resolved_from(draft.written), notes)


def _overruled(draft: Draft, change: Change) -> Iterator[Adjustment]:
    """The written values that a change replaces. A null leaves the choice to Quorate."""
    old, new = vars(draft.experiment), vars(change.experiment)
    replaced = [section for section in old if old[section] is not new[section]]
    after = dict(leaves({section: new[section] for section in replaced}))
    for key, value in leaves({section: old[section] for section in replaced}):
        if key in draft.written and value not in (None, after.get(key)):
            yield Adjustment(key.removesuffix(".name"), value, change.reason, change.cure)


def _unused_params(draft: Draft) -> Iterator[str]:
    """The written parameters that the plugins will ignore. A file may spell out all defaults."""
    params = getattr(draft.method, "params", Frozen())
    plain = {f"method.params.{name}" for name in type(params).model_fields if not is_changed(params, name)}
    for warning in load_plan(draft.experiment).warnings:
        if isinstance(warning, NoEffect) and draft.is_written(warning.key) and warning.key not in plain:
            yield f"{warning}; change that, or leave the key out"
