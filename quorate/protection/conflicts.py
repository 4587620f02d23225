"""The settings under which noise or masks would not hold, each with the sentence that refuses it. It loads torch.

Both need a model that depends on the owners only through the plain sum of their updates. Noisy steps are the
exception: each update is private by itself, so without masks the coordinator may do anything with it.
"""

from collections.abc import Iterator

from quorate.learning.local import LocalMethod
from quorate.learning.method import Method
from quorate.learning.orchestrator_plugins import Selector
from quorate.learning.privacy.routes import adds_own_noise, clips_each_unit, takes_noisy_steps, unsafe_hooks
from quorate.learning.unused_params import is_bundled
from quorate.schemas.experiment import Experiment
from quorate.schemas.names import joined
from quorate.schemas.objective import IN_WORDS
from quorate.schemas.privacy import MAX_IN_FLIGHT, Privacy, SecureAggregation, unit_word


def with_units(e: Experiment, privacy: Privacy, method: Method) -> Iterator[str]:
    """Yield why noise cannot hide one patient or image."""
    unit = unit_word(privacy.unit)
    if e.objective == "captions":
        yield (
            f"privacy per {unit} does not take {IN_WORDS[e.objective]}, whose loss compares the images with each "
            "other; use method fedavg with privacy.unit: client, or secure_aggregation without privacy"
        )
    elif not (clips_each_unit(method) or takes_noisy_steps(method)):
        why = _without_route(method.unwrapped)
        yield f"privacy per {unit} needs a method that clips each {unit}, but method {e.method.name} {why}"


def _without_route(method: Method) -> str:
    """Why a method can neither clip nor take noisy steps, and the cure."""
    if not is_bundled(method) and (hooks := unsafe_hooks(method)):
        own = joined([f"`{hook}`" for hook in hooks], None)
        cure = "inherit directly from LocalMethod, and leave `train` to it"
        return f"has its own {own}, for which Quorate cannot vouch; {cure}"
    return f"{_against_steps(method)}; use logistic, fedclip, or fedavg with an adapter on frozen features"


def _against_steps(method: Method) -> str:
    if method.against_noise:
        return method.against_noise
    if method.learns_words or not method.traits.cached:
        return "would need a pass back through a tower for each image"
    return _beyond_the_sum(method) if method.traits.pools or not method.traits.lossy else "takes no plain steps"


def with_noise(e: Experiment, method: Method, selector: Selector) -> Iterator[str]:
    """Yield what would let more out than the noise covers."""
    if method.traits.clips or not e.unit_privacy:
        yield from _only_sums(e, method, selector, "privacy covers only a noisy sum of clipped updates")
    is_independent = type(method.unwrapped).train_many in (Method.train_many, LocalMethod.train_many)
    if e.rounds.clients_per_task > 1 and not (is_independent or adds_own_noise(method, e)):
        yield (
            f"privacy covers each owner by itself, but method {e.method.name} may mix the owners of a task; "
            "use rounds.clients_per_task: 1"
        )
    if e.evaluate.patience:
        yield "privacy does not cover evaluations, but evaluate.patience lets them choose the result; leave it out"


def with_masks(e: Experiment, masks: SecureAggregation, method: Method, selector: Selector) -> Iterator[str]:
    """Yield what masked integers cannot do, unless `with_noise` has said the same."""
    if adds_own_noise(method, e) or not e.privacy:
        yield from _only_sums(e, method, selector, "secure_aggregation can only add up rounded updates")
    if e.codec.name != "raw":
        yield f"codec {e.codec.name} cannot pack the masked updates of secure_aggregation; use codec: raw"
    if e.rounds.floor < 2:
        yield "secure_aggregation cannot hide an update in a sum of one; use rounds.floor: 3 and at least 3 owners"
    if (sites := len(e.sites or ())) > MAX_IN_FLIGHT:
        yield f"secure_aggregation allows at most {MAX_IN_FLIGHT} sites, but `sites` names {sites}; name fewer"
    elif e.rounds.in_flight > MAX_IN_FLIGHT:
        yield f"secure_aggregation allows at most {MAX_IN_FLIGHT} owners at a time; lower rounds.in_flight"
    if masks.running_sum and e.privacy:
        yield "with privacy, each update may count only once; leave out secure_aggregation.running_sum"
    elif masks.running_sum and not method.averages_models:
        yield f"method {e.method.name} does not simply average models; leave out secure_aggregation.running_sum"


def _only_sums(e: Experiment, method: Method, selector: Selector, premise: str) -> Iterator[str]:
    traits = method.traits
    needs_only_sums = bool(e.unit_privacy) if e.privacy else traits.incremental or traits.probes
    needs = "" if needs_only_sums and not adds_own_noise(method, e) else _beyond_the_sum(method.unwrapped)
    if needs and e.privacy and (traits.clips or method.per_unit):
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
    traits = method.traits
    kind = type(method)
    if traits.pools:
        return "trains on the images of all owners at once"
    if not traits.lossy or traits.means:
        return "needs exact statistics of the owners"
    inspects = kind.fold is not Method.fold or kind.implausible is not Method.implausible
    if inspects or traits.sees_each or traits.groups or not (traits.sums and traits.aggregates):
        return "looks at each update"
    return "gives a worker each owner's model" if kind.refines is not Method.refines else ""
