"""What does not go with differential privacy or secure aggregation, each with the sentence that refuses it.

Both need a model that depends on the clients only through the plain sum of their updates. Noisy steps are the
exception: each update is private by itself, so without masks the coordinator may do anything with it.
"""

from collections.abc import Iterator
from math import ceil, sqrt

from quorate.learning.local import LocalMethod
from quorate.learning.method import Method
from quorate.learning.orchestrator_plugins import Selector
from quorate.orchestrator.experiment.best_settings import MASKS_FROM
from quorate.orchestrator.experiment.earlier_privacy import total_note
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.objective import IN_WORDS
from quorate.schemas.privacy import unit_word

MAX_IN_FLIGHT = 1000
FEW_VERSIONS = 10
"""With fewer, the steps of a private head are so long that they may overshoot."""
LOUD = 0.05
"""Noise per number of a step, in clipping norms. On icons 0.03 beat zero-shot and 0.08 did not (study `private`)."""


def privacy_conflicts(plan: Plan) -> Iterator[str]:
    """Why the guarantees would not hold."""
    e = plan.experiment
    if e.unit_privacy:
        yield from _per_unit(plan, unit_word(e.unit_privacy.unit))
    has_own_noise = plan.method.adds_own_noise(e)
    if e.privacy:
        yield from _budget(plan)
    if e.privacy and (plan.method.traits.clips or not e.unit_privacy):
        yield from _only_sums(plan, "privacy covers only a noisy sum of clipped updates")
    independent = type(plan.method.unwrapped).train_many in (Method.train_many, LocalMethod.train_many)
    if e.privacy and e.rounds.clients_per_task > 1 and not (independent or has_own_noise):
        yield (
            f"privacy covers each owner by itself, but method {e.method.name} may mix the owners of a task; "
            "use rounds.clients_per_task: 1"
        )
    if e.privacy and e.evaluate.patience:
        yield "privacy does not cover evaluations, but evaluate.patience lets them choose the result; leave it out"
    if e.secure_aggregation and (has_own_noise or not e.privacy):  # or else privacy has named the same conflicts
        yield from _only_sums(plan, "secure_aggregation can only add up rounded updates")
    if e.secure_aggregation:
        yield from _masks(e)
    if e.has_running_sum and e.privacy:
        yield "with privacy, each update may count only once; leave out secure_aggregation.running_sum"
    elif e.has_running_sum and not plan.method.averages_models:
        yield f"method {e.method.name} does not simply average models; leave out secure_aggregation.running_sum"


def privacy_warnings(plan: Plan) -> Iterator[str]:
    """Warnings if masks hide too little, if the budget may be wasted, or if the noise may outweigh the updates."""
    budget = plan.privacy_budget
    if budget and plan.experiment.start_from and not total_note(plan.experiment):
        yield "epsilon does not cover what the model of start_from has learned, which the new model keeps"
    if budget and len(plan.experiment.sites or ()) > 1 == plan.experiment.fewest_at_start:
        yield "if the others stay away, one site spends its privacy budget alone (to prevent it, set rounds.floor: 2)"
    if budget and len(plan.experiment.sites or ()) == 1 and budget.spec.is_per_unit:
        yield "the only site spends its privacy budget on a model of its own images (add a site)"
    if budget and budget.spec.is_per_unit:
        if 0 < plan.versions < FEW_VERSIONS:
            yield "so few versions cost the same epsilon, and can spoil the model (leave out rounds.versions)"
        if plan.method.traits.clips and plan.experiment.secure_aggregation:
            yield from _needless_noise(plan.experiment)
        return
    if budget:
        yield from _loud_noise(plan.experiment, budget.noise_multiplier)


def _loud_noise(e: Experiment, multiplier: float) -> Iterator[str]:
    """With privacy per owner."""
    quorum = e.rounds.quorum
    if multiplier / quorum > LOUD:
        yield (
            f"the noise of this privacy budget needs about {ceil(multiplier / LOUD)} owners per version, but "
            f"rounds.quorum is {quorum}, so the result may be worse than zero-shot (use more owners, a larger epsilon "
            "or fewer participations)"
        )
    shares = e.rounds.floor if e.secure_aggregation else 1
    if (excess := sqrt(quorum / shares)) > max(1, LOUD * quorum / multiplier):
        cure = "raise rounds.floor" if e.secure_aggregation else "set secure_aggregation: true, and raise rounds.floor"
        yield (
            f"{quorum} owners add {excess:.2g} times the noise that is needed, because their shares must suffice in "
            f"a sum of {shares}, so the result may be worse than zero-shot ({cure})"
        )


def _needless_noise(e: Experiment) -> Iterator[str]:
    """The warning if the shares of the noise are sized for a much smaller sum than the usual one."""
    clients = len(e.sites) if e.sites else e.rounds.in_flight
    shares = e.rounds.floor
    if clients < MASKS_FROM:
        return
    if shares < clients - clients // 5 and clients < MAX_IN_FLIGHT:
        yield (
            f"{clients} owners add {sqrt(clients / shares):.2g} times the noise that one sum of all needs, which "
            f"costs accuracy (raise rounds.floor and rounds.quorum to {clients})"
        )


def _budget(plan: Plan) -> Iterator[str]:
    """The conflict if the budget allows no update."""
    try:
        _ = plan.privacy_budget
    except ConfigError as error:
        yield str(error)


def _per_unit(plan: Plan, unit: str) -> Iterator[str]:
    e = plan.experiment
    method = plan.method.unwrapped
    if e.objective == "captions":
        yield (
            f"privacy per {unit} does not take {IN_WORDS[e.objective]}, whose loss compares the images with each "
            "other; use method fedavg with privacy.unit: client, or secure_aggregation without privacy"
        )
    elif not (method.traits.clips or plan.method.traits.noisy_steps):
        yield (
            f"privacy per {unit} needs a method that clips each {unit}, but method {e.method.name} "
            f"{_without_noisy_steps(method)}; use logistic, fedclip, or fedavg with an adapter on frozen features"
        )


def _without_noisy_steps(method: Method) -> str:
    if method.against_noise:
        return method.against_noise
    if method.learns_words or not method.traits.cached:
        return "would need a pass back through a tower for each image"
    return _beyond_the_sum(method) if method.traits.pools or not method.traits.lossy else "lacks the trait noisy_steps"


def _only_sums(plan: Plan, premise: str) -> Iterator[str]:
    e, selector, traits = plan.experiment, plan.selector, plan.method.traits
    needs_only_sums = bool(e.unit_privacy) if e.privacy else traits.incremental or traits.probes
    needs_only_sums = needs_only_sums and not plan.method.adds_own_noise(e)
    needs = "" if needs_only_sums else _beyond_the_sum(plan.method.unwrapped)
    if needs and e.privacy and (traits.clips or plan.method.per_unit):
        per_image = "privacy.unit: image, or " if e.objective == "single_label" else ""
        yield f"{premise}, but method {e.method.name} {needs}; use {per_image}a method such as fedavg"
    elif needs:
        yield f"{premise}, but method {e.method.name} {needs}; use another method, such as fedclip or fedavg"
    if e.aggregator.name != "mean":
        yield f"{premise}, but aggregator {e.aggregator.name} looks at each update; use aggregator: mean"
    if selector.observe is not None or getattr(type(selector), "learn", Selector.learn) is not Selector.learn:
        yield f"{premise}, but selector {e.selector.name} looks at each owner's results; use selector: uniform"
    if e.rounds.apply == "mix":
        yield f"{premise}, but rounds.apply: mix needs each owner's model; use rounds.apply: delta"
    if e.rounds.max_norm is not None:
        yield f"{premise}, but rounds.max_norm looks at each update; leave it out"


def _beyond_the_sum(method: Method) -> str:
    traits, own = method.traits, type(method)
    if traits.pools:
        return "trains on the images of all owners at once"
    if not traits.lossy or traits.means:
        return "needs exact statistics of the owners"
    inspects = own.fold is not Method.fold or own.implausible is not Method.implausible
    if inspects or traits.sees_each or traits.groups or not (traits.sums and traits.aggregates):
        return "looks at each update"
    return "gives a worker each owner's model" if own.refines is not Method.refines else ""


def _masks(e: Experiment) -> Iterator[str]:
    if e.codec.name != "raw":
        yield f"codec {e.codec.name} cannot pack the masked updates of secure_aggregation; use codec: raw"
    if e.rounds.floor < 2:
        yield "secure_aggregation cannot hide an update in a sum of one; use rounds.floor: 3 and at least 3 owners"
    if (sites := len(e.sites or ())) > MAX_IN_FLIGHT:
        yield f"secure_aggregation allows at most {MAX_IN_FLIGHT} sites, but `sites` names {sites}; name fewer"
    elif e.rounds.in_flight > MAX_IN_FLIGHT:
        yield f"secure_aggregation allows at most {MAX_IN_FLIGHT} owners at a time; lower rounds.in_flight"
