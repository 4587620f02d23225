"""The steps that only apply to files from before `defaults: "0.29"`. They must keep their results.

`init` spelled out the settings of one method in those files. Some of these steps guess which values it wrote.
"""

from collections.abc import Callable, Iterator
from math import ceil

from quorate.learning.method import Traits
from quorate.orchestrator.experiment.draft import Change, Draft, with_rounds
from quorate.orchestrator.experiment.privacy_rules import MAX_IN_FLIGHT
from quorate.schemas.advice import Flag, Wording, advise
from quorate.schemas.base import without_params
from quorate.schemas.experiment import Experiment, with_default, with_values
from quorate.schemas.rounds import COUNTS, FLOOR, Rounds, counts_for

WRITTEN_BY_INIT = {"precision": ("auto", "int8"), "reduced_decoding": (True,), "inspect_tower": (True,)}
"""Parameters of a published backbone."""

IsChosen = Callable[[str], bool]
"""See `Draft.is_chosen`."""


def raise_quorum_to_floor(draft: Draft) -> Iterator[Change]:
    """`init` wrote the quorum 2 for three owners, and `rounds.floor=3` must still work with it."""
    e, rounds = draft.experiment, draft.experiment.rounds
    are_written = {"floor", "quorum"} <= rounds.model_fields_set
    if are_written and rounds.min_updates and rounds.floor > rounds.quorum and not e.has_method_defaults:
        cure = f"set rounds.quorum: {rounds.floor}"
        yield Change(with_rounds(e, quorum=rounds.floor), "it cannot be below rounds.floor", cure)


def drop_backbone_params(draft: Draft) -> Iterator[Change]:
    """Drop the parameters that `init` wrote if an override names another backbone, which may lack them."""
    e, backbone = draft.experiment, draft.experiment.model.backbone
    if e.has_method_defaults or "model.backbone.name" not in draft.document.changed():
        return
    of_init = (name for name, value in backbone.params.items() if value in WRITTEN_BY_INIT.get(name, ()))
    dropped = (name for name in of_init if not draft.is_overridden(f"model.backbone.params.{name}"))
    changed = with_values(e, {"model.backbone": without_params(backbone, *dropped)})
    cure = advise("leave it out, or pass it {} too", Wording("with " + Flag("set"), python="as an argument"))
    yield Change(changed, "it was written for another backbone", cure)


def raise_protected_quorum(draft: Draft) -> Iterator[Change]:
    """See `with_protected_quorum`."""
    e = draft.experiment
    if not (e.has_method_defaults or draft.is_overridden("rounds.quorum")):
        raised = with_protected_quorum(e)
        cure = f"write {raised.rounds.quorum}, or insist with " + Flag("set", {"rounds.quorum": e.rounds.quorum})
        yield Change(raised, "so few owners must all answer with masks or privacy", cure)


def fit_counts(draft: Draft) -> Iterator[Change]:
    """See `fitting_counts`."""
    e, least = draft.experiment, draft.aggregator.least
    if not e.has_method_defaults:
        rounds = fitting_counts(e, draft.method.traits, least, draft.is_chosen)
        reason = f"aggregator {e.aggregator.name} needs at least {least} updates"
        yield Change(e.model_copy(update={"rounds": rounds}), reason, f"write {least} or more")


def with_protected_quorum(experiment: Experiment) -> Experiment:
    """With masks or privacy, undo the lower quorum that `init` writes for two or three simulated owners.

    Privacy divides each sum by the quorum, so a lower one would enlarge the steps and the noise. A user who wants it
    anyway must pass `--set rounds.quorum=N`, because the same number in the file looks like that of `init`.
    """
    rounds = experiment.rounds
    written = rounds.model_dump(include=set(COUNTS), exclude_unset=True)
    is_from_init = rounds.waits_for_slow_sites and written == counts_for(rounds.in_flight)
    if not (is_from_init and experiment.data and experiment.is_protected):
        return experiment
    return with_rounds(experiment, **counts_for(rounds.in_flight, spares_one=False))


def fitting_counts(experiment: Experiment, traits: Traits, least: int, is_chosen: IsChosen) -> Rounds:
    """The rounds with the numbers of owners that the method needs. least: the updates that the aggregator needs."""
    rounds, changes = experiment.rounds, dict[str, int]()
    if rounds.model_fields_set.isdisjoint(COUNTS):
        rounds = _with_fitting_counts(experiment, traits)
    elif rounds.waits_for_slow_sites and rounds.model_fields_set.intersection(COUNTS) == {"floor"}:
        fitted = _with_fitting_counts(experiment, traits)
        changes = {key: max(getattr(fitted, key), rounds.floor) for key in ("quorum", "in_flight")}
    too_low = [key for key in COUNTS if getattr(rounds, key) < least]
    if not any(is_chosen(f"rounds.{key}") for key in too_low):
        changes |= dict.fromkeys(too_low, least)
    return rounds.model_copy(update=changes)


def _with_fitting_counts(experiment: Experiment, traits: Traits) -> Rounds:
    """The rounds of an experiment that sets no counts.

    With secure aggregation and `min_updates`, the floor is at least 3 for `logistic`, and exactly 4 for methods that
    average, or all sites if there are fewer. With privacy, `min_updates` changes no count. A run that does not ask all
    sites keeps the defaults, but without protection its floor is half of the sites if there are fewer than 4.
    """
    rounds, sites = experiment.rounds, len(experiment.sites or ())
    spares_one = rounds.waits_for_slow_sites and not experiment.privacy
    if traits.incremental or traits.clips or (sites and spares_one):
        return rounds.model_copy(update=_asking_all(experiment, traits, spares_one=spares_one))
    if 0 < sites < rounds.floor and not experiment.is_protected:  # the round rule limits the quorum by itself
        return with_default(rounds, "floor", ceil(sites / 2))
    return rounds


def _asking_all(experiment: Experiment, traits: Traits, *, spares_one: bool) -> dict[str, int]:
    """The counts that ask all clients. If only the data tell their number, a round waits for all until its deadline."""
    least, clients = 3 if experiment.secure_aggregation else 1, named_owners(experiment)
    if not clients:
        return {"in_flight": MAX_IN_FLIGHT, "quorum": MAX_IN_FLIGHT, "floor": least}
    counts = counts_for(clients, least, spares_one=spares_one)
    if experiment.secure_aggregation and not (traits.incremental or traits.clips):  # such a run may get more sites
        floor = min(clients, FLOOR)
        counts |= {"floor": floor, "quorum": max(floor, counts["quorum"])}
    return counts


def named_owners(experiment: Experiment) -> int:
    """How many sites or simulated clients the experiment names; 0 if only the data can tell."""
    if experiment.data is None:
        return len(experiment.sites or ())
    partition = experiment.data.partition
    clients = partition.params.get("clients") if partition else None
    return clients if isinstance(clients, int) else 0
