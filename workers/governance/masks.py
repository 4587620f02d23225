"""The level `masks`: into which exact sums a site goes, and when its owner must agree again.

The site trusts the key holder with which it is enrolled, and not the coordinator. It seals the members of a sum with
the seed of its mask, and the key holder removes that mask only in the sum of exactly these members.
`rare_images` keeps small classes out of the sums, and `withheld_scores` keeps small counts at the site.
"""

from collections.abc import Collection, Iterator, Sequence
from itertools import chain, zip_longest
from typing import TYPE_CHECKING

from quorate.data.images import Images
from quorate.data.label_matrix import recorded_labels
from quorate.schemas.base import canonical, digest
from quorate.schemas.errors import Refused
from quorate.schemas.experiment import Experiment, Setting, SiteData
from quorate.schemas.messages import Task
from quorate.schemas.names import unknown_names
from quorate.schemas.policy import FEWEST_ADAM_STEPS, Policy
from quorate.schemas.privacy import MaskedSum, Weighting
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.questions import Questions
from quorate.workers.governance.rare_images import has_rare_images

if TYPE_CHECKING:
    from quorate.data.splitting.owners import Owner
    from quorate.learning.method import Method

FEWEST_SITES = 3
"""Of a sum of two, each site could work out the other's update."""

LATER_RUN = "a later run without this site reveals its sums"

_NEW_RUN = "start a new run while all sites are online"


def of_experiment(experiment: Experiment, *, is_enrolled: bool) -> Iterator[Refused]:
    """What a site at this level rules out, besides runs without masks."""
    if not experiment.rounds.versions:  # it only asks for scores
        return
    if not is_enrolled:
        hint = "invite a key holder, and let it send each site the output of `quorate key-holder enrol SITE`"
        yield Refused("this site is not enrolled, so the coordinator might hold the key to its masks", hint=hint)
    yield from _of_sites(experiment.sites or ())
    if experiment.method_profile.tunes_tower and not _has_running_sum(experiment):
        hint = "set secure_aggregation.running_sum: true"
        yield Refused("a sum of class shares with equal weights can show this site's images per class", hint=hint)


def _of_sites(names: Collection[str]) -> Iterator[Refused]:
    """The key holder vouches only for the names of owners. Those of one site begin with its name and a dot."""
    if len({name.partition(".")[0] for name in names}) < FEWEST_SITES:
        hint = "add a site; names that are equal up to a dot count as one"
        yield Refused(f"this site goes only into sums of {FEWEST_SITES} or more sites", hint=hint)


def of_members(task: Task, experiment: Experiment) -> Iterator[Refused]:
    """A training task must name the owners of its sum. This rule also holds at `noise` with `masks: true`."""
    members = set(task.protection.members if task.protection else ())
    if task.kind == "train" and not (experiment.rounds.versions and len(members) == experiment.rounds.floor):
        yield Refused("this site demands the same members in every sum", hint=_NEW_RUN)


def _of_owners(policy: Policy, members: Collection[str], owners: Sequence["Owner"]) -> Iterator[Refused]:
    """A class that this site's owners have together could be rare among some of them."""
    if any(owner.name not in members for owner in owners):
        yield Refused("this site demands that all its owners are in every sum", hint=_NEW_RUN)
    if has_rare_images(owners, policy):
        yield Refused("this site has too few images of a class left", hint=_NEW_RUN)


def _of_labels(setting: Setting, owners: Sequence["Owner"]) -> Iterator[Refused]:
    """The sums of a label differ from the others by the owners that do not record it."""
    learned = unknown_names(setting.classes or (), setting.left_out_labels)
    for owner in owners if setting.experiment.objective == "multi_label" else ():
        recorded = recorded_labels(owner.images.take(owner.parts.train))
        if recorded is not None and unknown_names(learned, recorded):
            yield Refused("this site learns only labels that all sites record", hint=_NEW_RUN)


def _of_steps(experiment: Experiment, method: "Method", owners: Sequence["Owner"]) -> Iterator[Refused]:
    """Equal weights leave only the number of owners that went up, so they need no third step."""
    steps = (method.unwrapped.adam_steps(experiment, len(owner.parts.train)) for owner in owners)
    if _weighting(experiment, method) == "images" and any(0 < count < FEWEST_ADAM_STEPS for count in steps):
        message = "this site would take only one or two steps of Adam in a round, which the sum can show"
        yield Refused(message, hint=f"set method.params.epochs: {FEWEST_ADAM_STEPS}")


def _weighting(experiment: Experiment, method: "Method") -> Weighting:
    """How the owners count in the run's sums."""
    sums_images = method.traits.incremental or method.traits.clips
    return (
        "images" if sums_images or (_has_running_sum(experiment) and not method.weights_owners_equally) else "uniform"
    )


def _digest(experiment: Experiment, owners: Sequence["Owner"]) -> str:
    """A digest of the images that a method gets, with their labels. An error rate keeps some validation images out."""
    parts = [owner.images.take(part) for owner in owners for part in (owner.parts.train, owner.parts.val)]
    return digest(canonical([list(map(_labelled, parts)), bool(experiment.evaluate.error_rate)]))


def _labelled(images: Images) -> list[str]:
    labels = images.texts or [(images.classes[label],) for label in images.labels]
    rows = zip_longest(images.contents, labels, images.unknown, fillvalue=())
    return sorted(ascii([content, sorted(own), sorted(unknown)]) for content, own, unknown in rows)


class MaskedSums:
    """Compares each new sum of a site with those in its ledger. Everything raises LedgerError."""

    def __init__(self, site: SiteData) -> None:
        self._policy = site.policy
        self._ledger = Ledger(site.private)
        self._questions = Questions(site.private)
        self._earlier: dict[MaskedSum | None, str] = {}  # with their runs, the latest last; None at another level

    def of_method(self, experiment: Experiment, method: "Method", owners: Sequence["Owner"]) -> Iterator[Refused]:
        """The rules that a site can check before it encodes its images. owners: all that train."""
        if experiment.rounds.versions and method.traits.trains:
            yield from _of_steps(experiment, method, owners)
            yield from self._of_weighting(_weighting(experiment, method))

    def admit(self, task: Task, setting: Setting, method: "Method", owners: Sequence["Owner"]) -> MaskedSum:
        """Return the sum of a training task. owners: all that train, as they are now. Raises as `confirm`."""
        experiment = setting.experiment
        members = tuple(sorted(task.protection.members if task.protection else ()))
        for refusal in chain(
            _of_sites(members),
            _of_owners(self._policy, members, owners),
            _of_labels(setting, owners),
            _of_steps(experiment, method, owners),
        ):
            raise refusal
        new = MaskedSum(members=members, images=_digest(experiment, owners), weighting=_weighting(experiment, method))
        self.confirm(task.run, experiment, new)
        return new

    def confirm(self, run: str, experiment: Experiment, new: MaskedSum) -> None:
        """Ask the owner, unless this is the site's first sum or like an earlier one. Raises Refused, StoreError."""
        for refusal in self._of_weighting(new.weighting):
            raise refusal
        earlier = self._read()
        if not earlier or new in earlier:
            return
        latest, its_run = next(reversed(earlier.items()))
        question = f"{'. '.join(_changes(latest, new, its_run))}. If you refuse, mind that {LATER_RUN}."
        reason = "the owner must agree again, because the sums differ from this site's earlier ones"
        self._questions.require(run, experiment, "masks", new.model_dump(), question=question, reason=reason)

    def _of_weighting(self, weighting: Weighting) -> Iterator[Refused]:
        """Sums of the same images with other weights are further equations about each site's part."""
        for earlier in filter(None, self._read()):
            if earlier.weighting != weighting:
                hint = f"use a method with weight: {earlier.weighting}, and a running sum"
                yield Refused("this site's earlier sums have another weighting, so both can show its part", hint=hint)

    def _read(self) -> dict[MaskedSum | None, str]:
        for record in self._ledger.new_records():
            if record.what == "update" and (record.masked_sum or not record.noise_multiplier):
                self._earlier.pop(record.masked_sum, None)
                self._earlier[record.masked_sum] = record.run
        return self._earlier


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


def _has_running_sum(experiment: Experiment) -> bool:
    return bool(experiment.secure_aggregation and experiment.secure_aggregation.running_sum)
