"""The rules about plugins and settings that do not go together, each with the sentence that refuses them."""

from collections.abc import Iterator

from quorate.data.class_names import PUBLISHED
from quorate.learning.setting import ImageTower, TextTower
from quorate.orchestrator.experiment.following import against_all_labels
from quorate.orchestrator.experiment.opening_rules import against_opening
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.straggler_policy import against_latest_models
from quorate.schemas.experiment import Experiment, Simulate
from quorate.schemas.objective import DEFAULT_METHODS, IN_WORDS


def conflicts(plan: Plan) -> Iterator[str]:
    """Yield a sentence for each reason why these plugins and settings would give a wrong result together."""
    yield from (f"rounds: {text}" for text in plan.experiment.rounds.conflicts())
    yield from plan.protection.conflicts(plan.method, plan.selector)
    yield from _between_plugins(plan)


def incompatibility(plan: Plan) -> str | None:
    """Return the first conflict between plugins; None if there is none."""
    return next(_between_plugins(plan), None)


def _between_plugins(plan: Plan) -> Iterator[str]:
    if not plan.backbone.has_text and (need := _need_of_text(plan)):
        cause, cure = need
        backbone = plan.experiment.model.backbone.name
        yield f"{cause}, but backbone {backbone} has no text tower; {cure}, or use a CLIP such as {PUBLISHED}"
        return  # the other rules would advise methods that need text too
    for rules in (_objective, _updates, _aggregation, _selection, _images, _simulation):
        yield from rules(plan)


def _need_of_text(plan: Plan) -> tuple[str, str] | None:
    """What needs a text tower, and how to do without."""
    e, name = plan.experiment, plan.experiment.method.name
    if e.objective == "captions":
        return "a run on captions compares images with texts", "train on classes"
    if e.method_profile.needs_text:
        return f"method {name} compares images with the class texts", "use method logistic"
    if plan.method.unwrapped.adapter_needs_text:
        cure = "set its adapter to linear, use method logistic"
        return f"the adapter of method {name} compares images with the class texts", cure
    if e.model.zero_shot_for_visitors:
        return "model.zero_shot_for_visitors mixes zero-shot into a model", "leave it out"
    return None


def _objective(plan: Plan) -> Iterator[str]:
    """Rules about several labels and captions."""
    e, name = plan.experiment, plan.experiment.method.name
    if e.objective not in plan.method.traits.objectives:
        others = f"{DEFAULT_METHODS[e.objective]}, fedavg or fedclip"
        yield f"method {name} cannot learn from {IN_WORDS[e.objective]}; use another one, such as {others}"
    if e.objective == "captions" and plan.method.learns_words:
        yield f"method {name} learns a prompt for class names, but captions have none; use fedavg with another adapter"
    if e.objective == "captions" and e.method.params.get("class_weight") == "balanced":
        yield "a run on captions has no classes; leave out method.params.class_weight"
    if e.objective == "captions" and e.model.classes and not e.start_from:
        yield "a run on captions has no classes; leave out model.classes"
    if (e.objective, e.method.params.get("loss")) in (("multi_label", "contrastive"), ("captions", "cross_entropy")):
        yield f"objective {e.objective} has a loss of its own; leave out method.params.loss"
    if e.method_profile.sums_validation_images and e.evaluate.patience:
        yield f"method {name} ends by itself, and learns from the validation images; leave out evaluate.patience"
    if e.method_profile.sums_validation_images and plan.versions and e.start_from:
        yield f"method {name} keeps nothing of an earlier model; leave out start_from, and train on all images"
    if e.use_all_labels and against_all_labels(e, plan.method.traits):
        yield f"method {name} cannot use all labels in this experiment; leave out use_all_labels"
    if e.evaluate.error_rate and not plan.method._is_calibrated(e.objective):
        cure = "use method logistic" if e.objective == "single_label" else "leave it out"
        yield f"evaluate.error_rate needs one class per image and one model for all owners; {cure}"
    if e.evaluate.error_rate and not e.sites and (reason := _against_error_rate(plan)):
        yield f"{reason}; leave out one of the two"


def _against_error_rate(plan: Plan) -> str:
    """Why simulated owners do not send the counts that certify an error rate; empty if they do."""
    uncounted = "evaluate.error_rate needs counts that owners do not send with evaluate.per_class: false"
    return plan.protection.obstacles.error_rate or ("" if plan.experiment.evaluate.per_class else uncounted)


def _updates(plan: Plan) -> Iterator[str]:
    """Rules about what happens to an update between client and model."""
    e, traits, name = plan.experiment, plan.method.traits, plan.experiment.method.name
    if e.model.standardise and (reason := against_opening(e, plan.method)):
        yield f"{reason}; leave out model.standardise"
    if not (traits.lossy or plan.codec.lossless):
        yield f"method {name} sends exact numbers, but codec {e.codec.name} changes them; use codec: raw"
    if plan.transforms and not traits.lossy:
        yield f"method {name} sends exact numbers, but transforms change them; leave out transforms"
    mixing = " and ".join(c.name for c, t in zip(e.transforms, plan.transforms, strict=True) if t.remembers)
    if mixing and traits.sees_each:
        yield (
            f"method {name} needs each update by itself, but transform {mixing} mixes it with earlier ones; "
            "leave it out"
        )
    if mixing and e.rounds.apply == "mix":
        yield (
            "rounds.apply is mix, which moves the model to what an owner has trained, but transform "
            f"{mixing} mixes that with earlier updates; use rounds.apply: delta"
        )
    if mixing and traits.means:
        yield f"method {name} averages moments, but transform {mixing} mixes them with earlier ones; leave it out"
    if not traits.sums and plan.aggregator.needs_sums:
        yield (
            f"updates of method {name} must not be added, but aggregator {e.aggregator.name} adds them; use another one"
        )
    if _discounts(e) and not traits.discounted:
        yield (
            f"updates of method {name} must not be discounted, but rounds.staleness is {e.rounds.staleness.name}; "
            "use rounds.staleness: constant or rounds.max_staleness: 0"
        )
    ignores_lr = e.rounds.server_lr != 1 and not traits.fast_server_lr
    if not traits.aggregates and (ignores_lr or (e.aggregator.name, e.rounds.apply) != ("mean", "delta")):
        yield f"method {name} combines updates itself; leave out aggregator, rounds.apply and rounds.server_lr"


def _aggregation(plan: Plan) -> Iterator[str]:
    """Rules about the aggregator and the round rule."""
    e, groups, name = plan.experiment, plan.method.traits.groups, plan.experiment.method.name
    if e.rounds.apply == "mix" and e.rounds.server_lr > 1:
        yield (
            f"rounds.server_lr is {e.rounds.server_lr:g}, but rounds.apply: mix moves the model no further than to "
            "what an owner has trained; use rounds.server_lr: 1 or less"
        )
    if e.rounds.keep_latest and (reason := against_latest_models(e, plan.method, plan.aggregator, plan.transforms)):
        yield f"{reason}; leave out rounds.keep_latest"
    aggregator, least = f"aggregator {e.aggregator.name}", plan.aggregator.least
    if e.rounds.floor < least:
        yield (
            f"rounds.floor is {e.rounds.floor}, but {aggregator} with these params needs at least {least} updates; "
            f"use rounds.floor: {least}"
        )
    if plan.method.traits.probes and e.aggregator.name != "mean":
        yield f"method {name} fits its head from the mean of the owners' moments; leave out aggregator"
    if groups and least > 1:
        yield (
            f"{aggregator} needs at least {least} updates, but a variant of method {name} may have fewer; "
            "use aggregator: mean"
        )
    corrects = not plan.aggregator.discounts
    if corrects and (_discounts(e) or e.rounds.apply != "delta"):
        yield f"{aggregator} corrects for staleness itself; use rounds.staleness: constant and rounds.apply: delta"
    if corrects and plan.method.traits.means:
        yield f"{aggregator} adds earlier updates, but method {name} averages moments; use aggregator: mean"
    if corrects and groups:
        yield f"{aggregator} works for a single model, but method {name} trains several variants; use aggregator: mean"


def _selection(plan: Plan) -> Iterator[str]:
    """Rules about the selector."""
    e, traits, name = plan.experiment, plan.method.traits, plan.experiment.method.name
    selector = f"selector {e.selector.name}"
    if plan.selector.in_rounds and e.rounds.refill == "at_arrival":
        yield (
            f"{selector} asks only some owners per round, but rounds.refill is at_arrival; use rounds.refill: at_close"
        )
    if plan.selector.in_rounds and traits.groups:
        yield (
            f"{selector} asks only some owners per round, but each variant of method {name} has its own rounds; "
            "use selector: uniform"
        )
    if plan.selector.observe is not None and not (traits.sums and traits.aggregates):
        yield (
            f"{selector} compares updates with the step of the model, but updates of method {name} are no such steps; "
            "use selector: uniform"
        )


def _images(plan: Plan) -> Iterator[str]:
    """Rules about the backbone and about whose images the method needs."""
    e, traits, name = plan.experiment, plan.method.traits, plan.experiment.method.name
    adapted, backbone = f"method {name} with this adapter", f"backbone {e.model.backbone.name}"
    if not traits.cached and not isinstance(plan.backbone, ImageTower):
        yield f"{adapted} trains the image tower, but {backbone} has none that can be trained; use another adapter"
    untrained = plan.backbone.untrained
    if not traits.cached and untrained:
        yield f"{adapted} trains the image tower, but that of {backbone} {untrained}"
    learns_words, prompt = plan.method.learns_words, e.model.prompts[0]
    if learns_words and not isinstance(plan.backbone, TextTower):
        yield f"{adapted} learns a prompt, but {backbone} has no text tower; use another adapter"
    if learns_words and not prompt.partition("{}")[0].strip():
        yield (
            f"{adapted} learns the words before the class, but {prompt!r} has none; "
            "use model.prompts: ['a picture of a {}']"
        )
    if traits.needs_public and e.public is None:
        yield f"method {name} needs public images: set `public` to a data set"
    if traits.needs_public and not traits.cached:
        yield f"method {name} refines merged models on features, but this adapter needs images; use another adapter"
    if traits.pools and e.sites is not None:
        yield (
            f"method {name} trains on the images of all owners at once, but sites keep theirs; use it with `data`, in "
            "simulations only"
        )
    if traits.pools and e.rounds.in_flight > 1:
        yield (
            f"method {name} lets one owner train for all, but rounds.in_flight is {e.rounds.in_flight}; use "
            "in_flight: 1, quorum: 1 and floor: 1"
        )


def _simulation(plan: Plan) -> Iterator[str]:
    """Rules about simulated clients."""
    e, simulate = plan.experiment, plan.experiment.simulate or Simulate()
    if e.simulate is not None and simulate.time_scale == 0 and simulate.presence.name != "always":
        yield (
            f"presence {simulate.presence.name} needs time to pass, but simulate.time_scale is 0; "
            "use a time_scale above 0"
        )
    simulated = (simulate.latency.name, simulate.presence.name, simulate.dropout)
    if e.rounds.clients_per_task > 1 and simulated != ("none", "always", 0):
        yield (
            f"rounds.clients_per_task is {e.rounds.clients_per_task}, so owners answer together, and none can be "
            "late, away or silent alone; use rounds.clients_per_task: 1, or leave out latency, presence and dropout"
        )


def _discounts(experiment: Experiment) -> bool:
    """Whether late updates are counted, and for less."""
    return experiment.rounds.max_staleness > 0 and experiment.rounds.staleness.name != "constant"
