"""Divides images among owners: clients, which train, and owners of held-out domains, which are only evaluated."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

import numpy as np

from quorate.data.central_test import with_central_test
from quorate.data.image_contents import with_contents
from quorate.data.image_copies import with_copies
from quorate.data.images import NO_DOMAIN, Images, Indices, Mask
from quorate.data.multimaps import lists_by_key
from quorate.data.partitions._shares import by_name
from quorate.data.reading.corrections import Corrections
from quorate.data.reading.review_tables import unlisted_images, with_listed_review
from quorate.data.splitting.drawn_tests import drawn_files, set_aside, with_drawn_tests
from quorate.data.splitting.group_split import (
    Overlap,
    ValidationUnits,
    kept_together,
    overlaps,
    units_of,
    validation_units,
    with_new_labels_placed,
)
from quorate.data.splitting.guard import may_test_on
from quorate.data.splitting.owner_names import owner_names
from quorate.data.train_test_split import (
    Parts,
    all_for_testing,
    grouped,
    permuted,
    predefined,
    stratified,
    with_independent_parts,
)
from quorate.infra.plugins import load
from quorate.schemas.base import Choice, derive
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Data
from quorate.schemas.from_events.short_names import short_names
from quorate.schemas.names import matching_name
from quorate.schemas.objective import IN_WORDS, Objective
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.validation_errors import suggestion


@dataclass(frozen=True, eq=False)
class Owner:
    """One owner's images and their split. Compared by identity.

    Whatever split it is given, the images that may only train are in no part that is scored.
    """

    name: str
    images: Images
    parts: Parts

    def __post_init__(self) -> None:
        if self.images.has_chosen:
            object.__setattr__(self, "parts", self.parts.scoring_only(self.images.may_test))

    @property
    def not_tested(self) -> int:
        """Of an owner that is only evaluated, the images that may test but are left out."""
        return int(self.images.may_test.sum()) - len(self.parts.test)

    def testing(self, images: Indices) -> "Owner":
        """The same owner with these test images, and without any other part."""
        return replace(self, parts=replace(all_for_testing(0), test=images))

    def scoring(self, is_scored: Mask | Sequence[bool]) -> "Owner":
        """The same owner, whose validation and test parts have only these images. is_scored: one value per image."""
        kept = np.flatnonzero(is_scored)
        val = np.intersect1d(self.parts.val, kept)
        test = np.intersect1d(self.parts.test, kept)
        return replace(self, parts=replace(self.parts, val=val, test=test))

    @property
    def domains(self) -> tuple[str, ...]:
        """The domains of its images, sorted."""
        return tuple(sorted(set(self.images.domains)))

    @cached_property
    def folders(self) -> tuple[Path, ...]:
        """The folders that contain its images."""
        return tuple(sorted({path.parent for path in self.images.paths}))

    def moved_to(self, paths: Sequence[Path | None]) -> "Owner":
        """The same owner with these files for its images, and without the images that have none."""
        rest = self.without([i for i, path in enumerate(paths) if path is None])
        return replace(rest, images=replace(rest.images, paths=tuple(filter(None, paths))))

    def without(self, removed: Collection[int]) -> "Owner":
        """The same owner without some of its images."""
        left = np.setdiff1d(np.arange(len(self.images)), list(removed))
        return Owner(self.name, self.images.take(left), self.parts.among(left))


@dataclass(frozen=True)
class Owners:
    """All owners in one place (the pool, or a site), by name.

    skipped: files left out because they cannot be read. ignored, notes, objective, warnings: as in Images.
    has_given_split: the data say what each image is for.
    not_tested: the test images of the clients that are left out, because the model learns from their units.
    """

    clients: dict[str, Owner]
    held_out: dict[str, Owner]
    classes: tuple[str, ...]
    skipped: tuple[Path, ...] = ()
    ignored: int = 0
    notes: tuple[str, ...] = ()
    objective: Objective = "single_label"
    warnings: tuple[str, ...] = ()
    has_given_split: bool = False
    not_tested: int = 0

    @property
    def image_count(self) -> int:
        """The images of the clients and of the held-out owners."""
        return sum(len(owner.images) for owner in (self.clients | self.held_out).values())

    @cached_property
    def _owners_per_group(self) -> dict[str, int]:
        """For each client that shares test groups with others, the most clients that test on one of its groups."""
        tested = {
            name: {owner.images.groups[i] for i in owner.parts.tested.tolist()}
            for name, owner in self.clients.items()
            if owner.images.groups
        }
        counts = Counter(group for groups in tested.values() for group in groups if group)
        most = {name: max((counts[group] for group in groups), default=1) for name, groups in tested.items()}
        return {name: count for name, count in most.items() if count > 1}

    @cached_property
    def _overlaps(self) -> dict[str, dict[str, Overlap]]:
        """The overlap of each client with groups, for the images that calibrate the model and those that test that."""
        found: dict[str, dict[str, list[str]]] = {"val": {}, "folds": {}, "test": {}}
        for name, owner in self.clients.items():
            if groups := owner.images.groups:
                own = owner.parts
                for part, images in (("val", own.tuning), ("folds", own.calibrating_folds), ("test", own.checking)):
                    found[part][name] = [groups[i] for i in images.tolist()]
        return {part: overlaps(groups) for part, groups in found.items()}

    @cached_property
    def _validation_units(self) -> ValidationUnits:
        """Found once for all tasks of a run."""
        return validation_units({name: (owner.images, owner.parts) for name, owner in self.clients.items()})

    def check_objective(self, wanted: Objective) -> None:
        """Raises ConfigError if the images do not have what a run wants to learn."""
        if wanted != self.objective:
            column = {"single_label": "label", "multi_label": "labels", "captions": "caption"}[wanted]
            hint = f"set `objective: {self.objective}`, or name the column to read as `{column}` in data.params"
            if (self.objective, wanted) == ("multi_label", "single_label"):
                hint += "; label_columns with one class for each image need `one_hot: true`"
            raise ConfigError(f"the data have {IN_WORDS[self.objective]}, but the objective is {wanted}", hint=hint)

    def short_names(self, data: Data | None) -> dict[str, str]:
        """Return the names that people see, by id."""
        return short_names(data.model_dump() if data else None, self.clients, self.held_out, self.classes)

    def for_display(self, data: Data | None) -> "Owners":
        """Return the owners under these names."""
        names = self.short_names(data)
        clients = (replace(owner, name=names.get(name, name)) for name, owner in self.clients.items())
        return replace(self, clients={owner.name: owner for owner in clients})

    @property
    def has_groups(self) -> bool:
        """Whether each image of the clients has a patient or another group."""
        return all(owner.images.groups and all(owner.images.groups) for owner in self.clients.values())

    def find(self, name: str) -> Owner:
        """A client or the owner of a held-out domain. Raises DataError."""
        owner = self.clients.get(name) or self.held_out.get(name)
        if owner is None:
            raise DataError(f"there is no owner {name!r} here")
        return owner


def read_owners(data: Data, *, seed: int, cache: Path, site: str | None = None) -> Owners:
    """The owners of the images that a data set holds now, as in a first run. Raises DataError, PluginError.

    cache: the folder for thumbnails, and data sets that are generated or downloaded. seed, site: as in `owners_of`.
    """
    return owners_of(with_copies(read_images(data, cache), cache), data, seed=seed, site=site)


def read_images(data: Data, cache: Path) -> Images:
    """Read the images that a data set holds now, and apply its corrections. Raises DataError, PluginError."""
    images = _images_of(Choice(name=data.name, params=data.params), cache)
    images = with_listed_review(images, data).with_findings(*unlisted_images(data, images.paths))
    if data.test:
        images = with_central_test(images, _images_of(data.test, cache))
    return Corrections(images, data, Path(data.corrections)).applied() if data.corrections else images


def _images_of(dataset: Choice, cache: Path) -> Images:
    images: Images = load("quorate.data.datasets", dataset).images(cache)
    if not len(images):
        raise DataError(f"data set {dataset.name} is empty")
    return images


def owners_of(
    images: Images, data: Data, *, seed: int, site: str | None = None, independent: bool = False, secret: int = 0,
    test_share: float | None = None,
) -> Owners:  # fmt: skip
    """Set held-out domains aside, divide the other images among clients, and split what each client has.

    Clients and a split that the data set itself gives are kept. In the pool, clients are named by the data set or by
    the partition; without either there is one, `client-0`. At a site, clients are called `<site>.<client>`, or `<site>`
    if there is only one, and owners of held-out domains `<site>.<domain>`. A domain such as `Real World` becomes
    `Real_World` in names. A group stays with one client of a partition, and groups and copies stay in one part.
    Depends only on the images and the seed. independent: see `with_independent_parts`.
    secret: takes the place of the seed there. test_share: as in `evaluate`. Raises DataError, PluginError.
    """
    hold_out = held_out_domains(data.hold_out, images)
    if data.test and CENTRAL_TEST in images.domains:
        hold_out = list(dict.fromkeys([*hold_out, CENTRAL_TEST]))
    images = with_split_or_domains(images, hold_out)
    has_given_split = bool(images.parts)
    if independent:
        images = with_independent_parts(with_contents(images), secret or seed, test_share)
    elif images.parts and images.selection:
        images = with_new_labels_placed(images, hold_out)
    kept = np.flatnonzero([d not in hold_out for d in images.domains])
    if not len(kept):
        raise DataError("every domain is held out: nothing is left to train on", hint="shorten hold_out")
    clients = _partition(data.partition, images.take(kept), seed)
    names = owner_names(filter(None, clients), site) | {"": site or "client-0"}
    mine = {names[k]: kept[v] for k, v in clients.items()}
    visitors = owner_names(hold_out, site, taken=mine)
    held = {name: np.flatnonzero([d == domain for d in images.domains]) for domain, name in visitors.items()}
    owners = Owners(
        clients={k: Owner(k, own := images.take(v), _split(data, k, own, seed)) for k, v in sorted(mine.items())},
        held_out={k: Owner(k, images.take(v), all_for_testing(len(v))) for k, v in sorted(held.items())},
        classes=images.classes,
        skipped=images.skipped,
        ignored=images.ignored,
        notes=images.notes,
        objective=images.objective,
        warnings=images.warnings,
        has_given_split=has_given_split,
    )
    deals_units = test_share or _has_units(images, data) or images.has_chosen
    drawn = set() if independent else drawn_files(images, units_of)
    owners = set_aside(owners, drawn)
    if deals_units:
        owners = _with_whole_units(owners, images, mine if independent else mine | held, seed, test_share)
    return with_drawn_tests(owners, drawn)


def _has_units(images: Images, data: Data) -> bool:
    """Whether some images must be in one part. Copies alone do not change the paper's split."""
    has_copies = len(set(images.copies)) < len(images.copies)
    return not images.is_pinned and (bool(images.groups) or (has_copies and data.split != "permutation"))


def _with_whole_units(
    owners: Owners, images: Images, owned: Mapping[str, Indices], seed: int, test_share: float | None
) -> Owners:
    """The owners with groups and copies in one part. Held-out images of units that clients learn from are not tested.

    owned: the images of each owner. A held-out owner that it lacks stays as it is.
    """
    before = {name: (owned[name], owner.parts.whole) for name, owner in owners.clients.items()}
    parts = kept_together(images, before, np.random.default_rng(derive(seed, "units")), test_share)
    units = units_of(images)
    learned = {units[i] for name, own in parts.items() for i in owned[name][np.concatenate([own.train, own.val])]}
    held_out = dict(owners.held_out)
    for name in held_out.keys() & owned.keys():
        held_out[name] = held_out[name].testing(np.flatnonzero(may_test_on((units[i] for i in owned[name]), learned)))
    clients = {name: replace(owner, parts=parts[name]) for name, owner in owners.clients.items()}
    return replace(owners, clients=clients, held_out=held_out)


def with_split_or_domains(images: Images, hold_out: Collection[str]) -> Images:
    """Take folders named like train and test as the split, or as domains if one of them is held out.

    Raises DataError for such a folder beside other domains, because it could be either.
    """
    if set(images.splits) & set(hold_out):
        return replace(images, parts=(), notes=())
    if images.parts or len(set(images.domains) - {CENTRAL_TEST}) == 1:  # a single folder `train` is no domain either
        return replace(images, domains=tuple(NO_DOMAIN if d in images.splits else d for d in images.domains))
    if images.splits:
        name, domains = images.splits[0], ", ".join(sorted(set(images.domains)))
        raise DataError(
            f"is {name!r} a domain, or part of a split? There are {domains}",
            hint=f"hold_out: [{name}] only tests on it; data.params.domains makes it a domain: "
            f"{{{name}: [{name}], ...}}",
        )
    return images


def _partition(choice: Choice | None, images: Images, seed: int) -> dict[str, Indices]:
    """The images of each client: as the data set says, by a partition, or all of one client without a name."""
    if images.clients:
        if choice is not None:
            message = f"the data set names the owner of each image, so partition {choice.name} has nothing to divide"
            raise DataError(message, hint="leave out the partition, or the owners in the data set")
        return by_name(images.clients)
    if choice is None:
        return {"": np.arange(len(images), dtype=np.int64)}
    generator = np.random.default_rng(derive(seed, "partition"))
    partition = load("quorate.data.partitions", choice)
    if images.groups and not images.is_pinned:
        return partition_groups(partition, images, generator)
    shares: dict[str, Indices] = partition.split(images, generator)
    return shares


def _split(data: Data, name: str, images: Images, seed: int) -> Parts:
    if images.parts:
        return predefined(images.parts)
    if data.split == "permutation":
        return _in_order_of_names(permuted(len(images), seed), images)
    generator = np.random.default_rng(derive(seed, name, "split"))
    if images.groups and images.is_pinned:
        return grouped(images.groups, generator)
    return stratified(images.labels, generator)


def _in_order_of_names(parts: Parts, images: Images) -> Parts:
    """The parts that the images would have in folders, where they are sorted by domain, class and name."""
    if not images.names:
        return parts
    order = np.lexsort((np.array(images.names), images.labels, np.array(images.domains)))
    return Parts(*(np.sort(order[part]) for part in (parts.train, parts.val, parts.test)))


def held_out_domains(hold_out: tuple[str, ...], images: Images) -> list[str]:
    """The held-out domains in the spelling of the data: `sketch` finds a folder `Sketch`. Raises DataError."""
    known = sorted(set(images.domains))
    matches = []
    for domain in hold_out:
        if (match := matching_name(domain, known)) is None:
            raise DataError(f"hold_out: the data has no domain {domain!r}", hint=suggestion(domain, known))
        matches.append(match)
    return matches


def partition_groups(partition: Any, images: Images, generator: np.random.Generator) -> dict[str, Indices]:
    """The images of each client, with whole groups: the partition sees one image of each. Raises DataError.

    Shares count groups, so `iid` gives each client equally many groups, not equally many images.
    A partition with `keeps_domains` has clients that are bound to a domain. It gets a group once for each domain.
    """
    groups = _groups(images, by_domain=getattr(partition, "keeps_domains", False))
    try:
        shares = partition.split(images.take(np.array([_typical(images, group) for group in groups])), generator)
    except DataError as e:
        hint = e.hint or "a group stays with one owner, so it counts as one image here; use fewer owners"
        raise DataError(e.message, hint=hint) from None
    return {
        name: np.array(sorted(i for index in share for i in groups[index]), dtype=np.int64)
        for name, share in shares.items()
    }


def _groups(images: Images, *, by_domain: bool) -> list[list[int]]:
    """The images of each group. An image with an empty name is a group of its own."""
    keys = (((name or i, by_domain and images.domains[i]), i) for i, name in enumerate(images.groups))
    return list(lists_by_key(keys).values())


def _typical(images: Images, group: list[int]) -> int:
    """The first image of the commonest class in a group."""
    labels: list[int] = images.labels[group].tolist()
    return group[labels.index(Counter(labels).most_common(1)[0][0])]
