"""The level `masks`: into which exact sums a site goes, and when its owner must agree again.

The site trusts the key holder with which it is enrolled, and not the coordinator. It seals the members of a sum with
the seed of its mask, and the key holder removes that mask only in the sum of exactly these members.
`rare_images` keeps small classes out of the sums, and `withheld_scores` keeps small counts at the site.
"""

from collections.abc import Collection, Iterator, Sequence
from itertools import zip_longest
from pathlib import Path
from typing import TYPE_CHECKING

from quorate.data.images import Images
from quorate.data.label_matrix import recorded_labels
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import Refused
from quorate.schemas.experiment import Experiment, Setting
from quorate.schemas.names import unknown_names
from quorate.schemas.privacy import MaskedSum, Weighting
from quorate.workers.governance.ledger import Ledger

if TYPE_CHECKING:
    from quorate.data.splitting.owners import Owner
    from quorate.learning.method import Method

FEWEST_SITES = 3
"""Of a sum of two, each site could work out the other's update."""

FEWEST_ADAM_STEPS = 3
"""Adam's first step moves each number up or down by the learning rate, and a weighted sum tells who went which way.

Three owners with 29 to 56 images trained FedCLIP's gate on `small`. After 1, 2 and 3 steps, the sum gave 98 to 99 %,
79 to 92 % and 70 to 89 % of an owner's signs. The sign of the sum alone gave 69 to 89 %. (One seed, CPU.)
"""

LATER_RUN = "a later run without this site reveals its sums"


def of_experiment(experiment: Experiment, *, is_enrolled: bool) -> Iterator[Refused]:
    """What a site at this level rules out, besides runs without masks."""
    if not is_enrolled:
        hint = "invite a key holder, and let it send each site the output of `quorate key-holder enrol SITE`"
        yield Refused("this site is not enrolled, so the coordinator might hold the key to its masks", hint=hint)
    if not experiment.rounds.versions:
        return
    yield from _of_sites(experiment.sites or ())
    if experiment.method_profile.tunes_tower and not experiment.has_running_sum:
        hint = "set secure_aggregation.running_sum: true"
        yield Refused("a sum of class shares with equal weights can show this site's images per class", hint=hint)


def _of_sites(names: Collection[str]) -> Iterator[Refused]:
    """The key holder vouches only for the names of owners. Those of one site begin with its name and a dot."""
    if len({name.partition(".")[0] for name in names}) < FEWEST_SITES:
        hint = "add a site; names that are equal up to a dot count as one"
        yield Refused(f"this site goes only into sums of {FEWEST_SITES} or more sites", hint=hint)


def of_members(members: Collection[str], own: Collection[str], experiment: Experiment) -> Iterator[Refused]:
    """The rules for the owners that a training task names for its sum. own: those of this site that train."""
    if not set(own) <= set(members) or len(set(members)) != experiment.rounds.floor:
        hint = "start a new run while it is online"
        yield Refused("this site demands the same members in every sum", hint=hint)


def of_sum(setting: Setting, members: Collection[str], owners: Sequence["Owner"]) -> Iterator[Refused]:
    """The rules for a training task. A label's sums would differ from the others by the owners that lack it."""
    yield from _of_sites(members)
    learned = unknown_names(setting.classes or (), setting.left_out_labels)
    for owner in owners if setting.experiment.objective == "multi_label" else ():
        recorded = recorded_labels(owner.images.take(owner.parts.train))
        if recorded is not None and unknown_names(learned, recorded):
            yield Refused("this site learns only labels that all sites record", hint="start a new run")


def of_steps(experiment: Experiment, method: "Method", owners: Sequence["Owner"]) -> Iterator[Refused]:
    """Equal weights leave only the number of owners that went up, so they need no third step."""
    steps = (method.unwrapped.adam_steps(experiment, len(owner.parts.train)) for owner in owners)
    if weighting_of(experiment, method) == "images" and any(0 < count < FEWEST_ADAM_STEPS for count in steps):
        message = "this site would take only one or two steps of Adam in a round, which the sum can show"
        yield Refused(message, hint=f"set method.params.epochs: {FEWEST_ADAM_STEPS}")


def weighting_of(experiment: Experiment, method: "Method") -> Weighting:
    """How the owners count in the run's sums."""
    sums_images = method.traits.incremental or method.traits.clips
    return "images" if sums_images or (experiment.has_running_sum and not method.weights_owners_equally) else "uniform"


def summed_images(experiment: Experiment, owners: Sequence["Owner"]) -> str:
    """A digest of the images that a method gets, with their labels. An error rate keeps some validation images out."""
    parts = [owner.images.take(part) for owner in owners for part in (owner.parts.train, owner.parts.val)]
    return digest(canonical([list(map(_labelled, parts)), bool(experiment.evaluate.error_rate)]))


def _labelled(images: Images) -> list[str]:
    labels = images.texts or [(images.classes[label],) for label in images.labels]
    rows = zip_longest(images.contents, labels, images.unknown, fillvalue=())
    return sorted(ascii([content, sorted(own), sorted(unknown)]) for content, own, unknown in rows)


class EarlierSums:
    """What the ledger says of the exact updates that have left. It raises LedgerError."""

    def __init__(self, private: Path) -> None:
        self._ledger = Ledger(private)
        self._sums: dict[MaskedSum | None, str] = {}  # with their runs, the latest last; None at another level

    def of_weighting(self, weighting: Weighting) -> Iterator[Refused]:
        """Sums of the same images with other weights are further equations about each site's part."""
        if any(earlier and earlier.weighting != weighting for earlier in self._read()):
            hint = f"use a method with weight: {'images' if weighting == 'uniform' else 'uniform'}, and a running sum"
            yield Refused("this site's earlier sums have another weighting, so the two can show its part", hint=hint)

    def question(self, new: MaskedSum) -> str:
        """What the owner must agree to before this sum; empty for the first one, and for one like an earlier one."""
        sums = self._read()
        if not sums or new in sums:
            return ""
        latest, run = next(reversed(sums.items()))
        return f"{'. '.join(_changes(latest, new, run))}. Whatever you answer, {LATER_RUN}."

    def _read(self) -> dict[MaskedSum | None, str]:
        for record in self._ledger.new_records():
            if record.what == "update" and (record.masked_sum or not record.noise_multiplier):
                self._sums.pop(record.masked_sum, None)
                self._sums[record.masked_sum] = record.run
        return self._sums


def _changes(earlier: MaskedSum | None, new: MaskedSum, run: str) -> Iterator[str]:
    if earlier is None:
        yield f"Run {run} got exact updates, and the ledger does not say of which images and with which sites"
        yield "If these have changed, the coordinator can read the change from the new sums"
        return
    if earlier.members != new.members:
        before, now = (", ".join(one.members) for one in (earlier, new))
        yield f"The sums of run {run} were of {before}, and the new ones are of {now}"
        yield "Their difference shows the part of those who join or leave"
    if earlier.images != new.images:
        yield f"This site's images or labels in the sums are not those of run {run}"
        yield "Another split or seed changes them too"
        yield "The difference of the sums shows what has changed, even a single image with its label"
