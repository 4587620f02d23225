"""The steps by which keys follow the earlier model, the method, the aggregator and the protection.

`resolution` has their order.
"""

from collections.abc import Iterator

from quorate.infra import plugins
from quorate.learning.linear.visitors import can_mix
from quorate.learning.method import Traits
from quorate.orchestrator.experiment import presets, starting_model
from quorate.orchestrator.experiment.adjustments import as_reason, first_reason
from quorate.orchestrator.experiment.draft import LEAVE_OUT, Change, Conflict, Draft, Note, Respelling, with_rounds
from quorate.orchestrator.experiment.fold_rules import PLAIN_SPLIT
from quorate.orchestrator.experiment.inherited_params import inheriting
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.orchestrator.experiment.straggler_policy import against_latest_models
from quorate.protection.choice import protection_of
from quorate.schemas.base import Choice
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment, with_fit, with_unset, with_values
from quorate.schemas.rounds import COUNTS, MAX_CLIENTS_PER_TASK
from quorate.schemas.staleness import Constant
from quorate.schemas.zero_shot_share import unmixed

GPU_TASKS = 4
"""How many tasks the clients of a round are divided into if they train on GPUs: several GPUs can then share them."""


def inherit_from_earlier_model(draft: Draft) -> Iterator[Change]:
    """Take its prompts, its fit, its inner blocks and the parameters of its model. Raises ConfigError."""
    e, backbone = draft.experiment, draft.experiment.model.backbone
    if e.start_from is None:
        return
    facts = starting_model.read(e.start_from).facts
    inputs = {"model.inner_blocks": facts.inner_blocks, "model.standardise": facts.standardised}
    e = with_unset(e, {"model.prompts": facts.prompts, **inputs})
    if facts.fit and backbone.name == facts.backbone.name and not backbone.params.get("fit"):
        e = with_values(e, {"model.fit": facts.fit, "model.backbone": with_fit(backbone, facts.fit)})
    e = with_values(e, {"method": inheriting(e.method, facts.method)})
    yield Change(e, f"the run starts from the model of {facts.run}")


def choose_thresholds(draft: Draft) -> Iterator[Change]:
    """Set `evaluate.thresholds: auto` where that is the default."""
    e = draft.experiment
    if e.is_logistic_on_labels and e.evaluate.per_class and not e.evaluate.all_images:
        reason = "with a threshold of one half, a model finds almost no rare label"
        yield Change(with_unset(e, draft.protection.tuned({"evaluate.thresholds": "auto"})), reason)


def take_method_of_protection(draft: Draft) -> Iterator[Respelling | Note | Conflict]:
    """Let the protection put its own form of the method in place. After a conflict, go on without the parameters."""
    e = draft.experiment
    try:
        settled, note = draft.protection.with_own_method()
    except ConfigError as error:
        yield Conflict(str(error))
        bare = e.model_copy(update={"method": Choice(name=e.method.name)})
        settled, note = protection_of(bare).with_own_method()
    yield Respelling(settled)
    if note:
        yield Note(note)


def take_defaults_of_protection(draft: Draft) -> Iterator[Change]:
    """Give the defaults that the protection chooses for the settled method."""
    values = draft.protection.settled_defaults(draft.method)
    yield Change(with_unset(draft.experiment, values), "the protection needs these settings")


def drop_latest_models(draft: Draft) -> Iterator[Change]:
    """Turn `keep_latest` off if an owner's latest model cannot stand in for it."""
    e, transforms = draft.experiment, draft.transforms
    if e.rounds.keep_latest and (reason := against_latest_models(e, draft.method, draft.aggregator, transforms)):
        yield Change(with_rounds(e, keep_latest=False), reason)


def drop_folds(draft: Draft) -> Iterator[Change]:
    """Turn `use_all_labels` off if the run cannot do that."""
    e = draft.experiment
    if e.use_all_labels and (obstacle := against_all_labels(e, draft.method.traits)):
        yield Change(e.with_all_labels(False), *obstacle)


def against_all_labels(experiment: Experiment, traits: Traits) -> tuple[str, str] | None:
    """Return why the run cannot learn from the validation images, and the cure; None if it can."""
    spec = experiment.evaluate
    protection = protection_of(experiment)
    reasons = {
        "evaluate.patience needs validation images": spec.patience,
        "evaluate.thresholds: true needs validation images": spec.thresholds is True,
        "evaluate.all_images trains nothing": spec.all_images,
    }
    if reason := first_reason(reasons) or protection.obstacles.all_labels:
        return reason, LEAVE_OUT
    lacks_folds = protection.makes_folds and not traits.cross_validates
    return presets.lacking(experiment, "cannot cross-validate") if lacks_folds else None


def keep_validation_images(draft: Draft) -> Iterator[Change]:
    """Turn `evaluate.test_share` off if the run needs another split."""
    e, spec = draft.experiment, draft.experiment.evaluate
    if e.use_all_labels and not draft.protection.makes_folds:  # it has neither folds nor validation images
        return
    needs_val = {f"evaluate.{key}": getattr(spec, key) for key in ("patience", "thresholds", "error_rate", "personal")}
    reasons = {
        "use_all_labels tests by cross-validation": e.use_all_labels,
        "evaluate.all_images trains nothing": spec.all_images,
        **as_reason(draft.protection.obstacles.test_share),
        "data.split: permutation keeps the split of FedCLIP's code": e.data and e.data.split == "permutation",
        f"method {e.method.name} chooses its penalty on validation images": e.method_profile.tunes_by_validation,
        **{f"{key} needs validation images": value for key, value in needs_val.items()},
    }
    if spec.test_share and (reason := first_reason(reasons)):
        yield Change(with_values(e, {"evaluate.test_share": None}), reason)


def drop_long_tasks(draft: Draft) -> Iterator[Change]:
    """Turn `rounds.task_s` off if the run must not wait that long."""
    e = draft.experiment
    if e.rounds.task_s and e.simulate and (e.simulate.dropout or e.simulate.presence.name != "always"):
        yield Change(with_rounds(e, task_s=None), "a simulated owner that drops out would hold its round up for hours")


def drop_zero_shot(draft: Draft) -> Iterator[Change]:
    """Leave zero-shot out of the model for visitors if the method has no such model."""
    e = draft.experiment
    if e.model.zero_shot_for_visitors and not can_mix(draft.method):
        yield Change(unmixed(e), f"method {e.method.name} has no single model on frozen features to mix it into")


def inspect_tower(draft: Draft) -> Iterator[Change]:
    """Set the backbone's `inspect_tower` if its inner blocks or int8 need that.

    The coordinator may lack the weights, so a run with sites only inherits it from the model that it starts from.
    """
    e, backbone = draft.experiment, draft.experiment.model.backbone
    is_wanted = e.model.inner_blocks or backbone.params.get("precision") == "int8"
    if backbone.name != "open_clip" or "inspect_tower" in backbone.params or not is_wanted:
        return
    earlier = starting_model.read(e.start_from).facts.backbone.params if e.start_from else {}
    is_needed = e.data and plugins.load(FAMILIES["backbone"], backbone).needs_inspection()
    if is_needed or earlier.get("inspect_tower"):
        yield Change(with_unset(e, {"model.backbone.params.inspect_tower": True}), "the image tower comes from timm")


def pool_owners(draft: Draft) -> Iterator[Change]:
    """Ask a single owner if the method pools the images of all."""
    e = draft.experiment
    if draft.method.traits.pools:
        yield Change(with_rounds(e, **dict.fromkeys(COUNTS, 1)), f"method {e.method.name} lets one owner train for all")


def fit_server_lr(draft: Draft) -> Iterator[Change]:
    """See `Traits.fast_server_lr`."""
    e, server_lr = draft.experiment, draft.method.traits.fast_server_lr
    if server_lr and e.rounds.tolerance is not None and e.model.inner_blocks:
        yield Change(with_unset(e, {"rounds.server_lr": server_lr}), "the solver converges sooner with longer steps")


def fit_staleness(draft: Draft) -> Iterator[Change]:
    """Give the defaults for how late an update may be, and for its discount."""
    yield Change(_with_staleness(draft), "late updates count in full with this method, aggregator and round rule")


def _with_staleness(draft: Draft) -> Experiment:
    experiment, traits = draft.experiment, draft.method.traits
    rounds = experiment.rounds
    discounts = traits.discounted and draft.aggregator.discounts and not rounds.keep_latest
    if rounds.max_staleness and not discounts and not draft.is_written("rounds.staleness"):
        experiment = with_rounds(experiment, staleness=Constant(name="constant"))
    return with_unset(experiment, draft.protection.staleness_defaults(draft.method))


def share_tasks(draft: Draft) -> Iterator[Change]:
    """Put several owners into a task if they train on GPUs and the file does not say how many.

    Only `device: cuda` changes the number, because owners that train together give other bytes, by rounding.
    """
    e = draft.experiment
    is_open = e.device == "cuda" and not e.simulate and not draft.is_written("rounds.clients_per_task")
    if is_open and draft.method.trains_together:
        count = min(max(1, e.rounds.in_flight // GPU_TASKS), MAX_CLIENTS_PER_TASK)
        yield Change(with_rounds(e, clients_per_task=count), "a GPU trains several owners at once")


def drop_unsafe_folds(draft: Draft) -> Iterator[Respelling | Note]:
    """Turn `use_all_labels` off if folds would undo the protection. The key only asks for folds where they are safe."""
    experiment = draft.experiment
    if not (experiment.use_all_labels and (reason := draft.protection.obstacles.folds)):
        return
    yield Respelling(experiment.with_all_labels(False))
    if draft.is_written("use_all_labels") and not experiment.chooses_folds:
        yield Note(f"{PLAIN_SPLIT}, because {reason} (leave out use_all_labels)")
