"""Warns of labels and classes that an aggregator may not learn, because too few owners have them.

An owner that does not record a label sends no change for it, and one without images of a class votes against it.
A robust aggregator cannot tell the few others from hostile owners. If only they had a vote, one of them could set the
label's weights at will. So all votes count, and the run warns.

`trimmed_mean` needs a label in more updates than `hostile`, `median` in half of them, `krum` in all but `hostile`, and
`geometric_median` in over half of the weight. If 1 of 5 owners recorded a label, these reached an AUC of 23 to 26 %,
and `mean`, `centered_clipping` and `norm_bound` 95 %. With 1 of 10, the latter fell to 45 %. With 3 of 5, all reached
99 %. (15 versions of `fedavg` on 750 drawn pictures, `tiny`, one seed, CPU.)
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from quorate.data.label_matrix import present_classes, recorded_labels
from quorate.data.splitting.owners import Owners
from quorate.infra.settings import Settings
from quorate.infra.terminal.formatting import listed
from quorate.learning.codecs.cvlc import Cvlc
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.preflight import read_owners
from quorate.protection.label_rules import MOST_NAMED
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.messages import Description
from quorate.schemas.names import reading

SMALL_SHARE = 0.15
"""The share of the weight below which a mean learns a label slowly."""

FEW_BITS = 8
"""With so many bits per number, `cvlc` cost the median one point of accuracy; with 2 it cost five."""

CURE = "use aggregator: centered_clipping, which limits hostile updates but does not drop them"


@dataclass(frozen=True)
class Voter:
    """An owner that trains. classes: those that it may have images of. recorded: the labels it knows; None for all.

    images: 1 before a run with sites, when it is not known.
    """

    images: int
    classes: Sequence[str]
    recorded: Sequence[str] | None = None


def of_owners(owners: Owners) -> list[Voter]:
    """Return the voters of a simulation."""
    has_labels = owners.objective == "multi_label"
    training = (owner.images.take(owner.parts.train) for owner in owners.clients.values() if len(owner.parts.train))
    return [
        Voter(len(images), present_classes(images), recorded_labels(images) if has_labels else None)
        for images in training
    ]


def of_descriptions(sites: Iterable[Description]) -> list[Voter]:
    """Return the voters of a run. A site does not say which of its owners have which of its classes.

    One that names no class may have every class.
    """
    sites = list(sites)
    every = sorted({name for site in sites for name in site.classes})
    return [
        Voter(split.weight, site.client_classes.get(name, site.classes or every), (site.recorded or {}).get(name))
        for site in sites
        for name, split in site.clients.items()
        if split.weight
    ]


def of_announcements(sites: Iterable[str], classes: Mapping[str, Sequence[str]]) -> list[Voter]:
    """Return one voter for each site, before a run. A site that has announced nothing may have every class."""
    every = sorted({name for names in classes.values() for name in names})
    return [Voter(1, classes.get(site, every)) for site in sites]


def can_outvote(plan: Plan) -> bool:
    """Return whether the run's aggregator may ignore what some owners have learned."""
    return _combines_updates(plan) and plan.aggregator.votes_needed(plan.aggregator.least) > 0


def warnings(plan: Plan, voters: Sequence[Voter], before: Sequence[Voter] = ()) -> Iterator[str]:
    """Name the classes that too few voters have, and the cure. before: the voters when the run last warned."""
    find = _outvoted if can_outvote(plan) else _diluted
    found, known = find(plan, voters), set(map(reading, find(plan, before)))
    names = sorted((name for name in found if reading(name) not in known), key=lambda name: (found[name], name))
    if not names:
        return
    shown = listed([f"{name} ({found[name]} of {len(voters)} owners)" for name in names], MOST_NAMED)
    if can_outvote(plan):
        cause = "the owners without such images outvote those that have them"
        yield f"aggregator {plan.experiment.aggregator.name} may not learn {shown}: {cause} ({CURE})"
    else:
        cause = f"the owners that record such a label have less than {100 * SMALL_SHARE:g} % of the weight"
        yield f"the run may learn {shown} slowly: {cause} (use method: logistic, or raise rounds.versions)"


def codec_warnings(plan: Plan) -> Iterator[str]:
    """Warn if the numbers that a codec leaves out outvote those that it sends."""
    is_sparse = isinstance(plan.codec, Cvlc) and plan.codec.params.bits < FEW_BITS
    if is_sparse and plan.aggregator.per_number and can_outvote(plan):
        yield (
            f"aggregator {plan.experiment.aggregator.name} may lose accuracy with codec cvlc: each number that is not "
            "sent counts as a vote for no change (use codec: int8, or aggregator: geometric_median)"
        )


def submission_warnings(plan: Plan, environment: Settings) -> Iterator[str]:
    """Warn of the codec, and of the classes of a simulation. Reads its data only for a robust aggregator."""
    yield from codec_warnings(plan)
    if plan.experiment.data and can_outvote(plan):
        with suppress(ConfigError, DataError):  # perhaps only the workers can read the data; the run then warns
            yield from warnings(plan, of_owners(read_owners(plan.experiment, environment)))


def _combines_updates(plan: Plan) -> bool:
    traits, is_alone = plan.method.traits, plan.experiment.method_profile.baseline == "alone"
    return bool(plan.versions) and traits.aggregates and not (traits.pools or is_alone)


def _outvoted(plan: Plan, voters: Sequence[Voter]) -> dict[str, int]:
    """The classes that have too few votes in a typical version, each with the number of owners that have it."""
    rounds, aggregator = plan.experiment.rounds, plan.aggregator
    fewest = rounds.in_flight if rounds.keep_latest else rounds.quorum
    most = rounds.quorum if rounds.refill == "at_arrival" else rounds.in_flight
    sizes = [max(aggregator.least, min(size, len(voters))) for size in (fewest, most)]
    return {
        name: count
        for name, count, share in _tally(plan, voters, map(_known_classes, voters))
        if any(int(share * size + 0.5) < aggregator.votes_needed(size) for size in sizes)
    }


def _diluted(plan: Plan, voters: Sequence[Voter]) -> dict[str, int]:
    """The labels whose steps a mean shrinks a lot, each with the number of owners that record it."""
    if not _combines_updates(plan) or all(voter.recorded is None for voter in voters):
        return {}
    labels = sorted({name for voter in voters for name in voter.classes})
    recorded = (_known_classes(Voter(voter.images, labels, voter.recorded)) for voter in voters)
    least = plan.experiment.rounds.floor if plan.protection.limits.guards_rare_labels else 1  # others are left out
    tally = _tally(plan, voters, recorded)
    return {name: count for name, count, share in tally if share < SMALL_SHARE and count >= least}


def _known_classes(voter: Voter) -> Sequence[str]:
    if voter.recorded is None:
        return voter.classes
    recorded = set(map(reading, voter.recorded))
    return [name for name in voter.classes if reading(name) in recorded]


def _tally(plan: Plan, voters: Sequence[Voter], votes: Iterable[Sequence[str]]) -> Iterator[tuple[str, int, float]]:
    """Each class, how many vote for it, and their share of the weight. votes: the classes of each voter."""
    recipe = getattr(plan.method, "recipe", None)
    by_images = plan.aggregator.uses_weights and getattr(recipe, "weight", "images") == "images"
    weights = [voter.images if by_images else 1 for voter in voters]
    spellings, backers = dict[str, str](), defaultdict[str, list[int]](list)
    for weight, names in zip(weights, votes, strict=True):
        for name in {spellings.setdefault(reading(name), name) for name in names}:
            backers[name].append(weight)
    total = sum(weights)
    return ((name, len(own), sum(own) / total) for name, own in backers.items())
