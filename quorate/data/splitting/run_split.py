"""The split of one run: decided when the run begins, and the same for every later task on every machine."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import zip_longest
from pathlib import Path
from typing import Self

import numpy as np
from pydantic import ValidationError

from quorate.data.image_contents import with_contents
from quorate.data.image_copies import with_copies
from quorate.data.images import Images
from quorate.data.near_copy_sets import with_near_copies
from quorate.data.pictures import with_pictures
from quorate.data.reading.part_names import part_named
from quorate.data.selection import TEST
from quorate.data.splitting.dealing import with_dealt_folds, with_dealt_parts, with_first_parts, with_more_training
from quorate.data.splitting.drawn_tests import drawn_files, with_drawn_tests
from quorate.data.splitting.guard import guarded
from quorate.data.splitting.owner_rows import table_of, whole_table, with_parts, with_rows, without_unscored
from quorate.data.splitting.owners import Owner, Owners, owners_of
from quorate.data.splitting.private_records import (
    on_recorded_sides,
    private_record,
    with_recorded_pictures,
    without_learned_tests,
)
from quorate.data.splitting.private_units import private_units
from quorate.data.splitting.record_keys import LEARNED_FROM, KnownKeys, key_set
from quorate.data.splitting.shared_tests import with_tests_once
from quorate.data.splitting.split_records import (
    fold_keys,
    keeps_groups,
    record_of,
    recorded_images,
    recorded_table,
    unscored_keys,
)
from quorate.data.splitting.table import Row, Table, row_units
from quorate.data.splitting.taking_over import kept_folds, kept_parts
from quorate.data.train_test_split import PARTS
from quorate.infra.disk.files import read_whole, write_whole
from quorate.schemas.base import canonical, derive
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Data, Experiment
from quorate.schemas.scores.central_test import CENTRAL_TEST
from quorate.schemas.splits import EarlierRun, SplitChanges, SplitRecord

LARGEST = 2**30
"""Bytes of the largest record that is read."""

RECORD, DRAFT = ".json", ".draft"


def ignoring_copies(images: Images) -> Images:
    """The images for the legacy `split`, which ignores copies, and the original names of files from the hub."""
    return replace(images, names=(), is_pinned=True)


@dataclass(frozen=True)
class Splitter:
    """Divides images as `owners_of` does, but keeps the parts that are on record. Raises DataError, PluginError.

    independent: no unit of privacy affects the part of another, so no record does either. No unit is both learned from
    and tested on. by_patient: these units are patients, where the data name any. usable: leaves images out first.
    secret: a site's seed for such parts. With seeds of its choice, the orchestrator could solve the counts for names.
    uses_all_labels: the run cross-validates, or with independent parts trains on the validation images too.
    keeps_val: cross-validation leaves the validation images alone, because they certify an error rate.
    test_share: as in `evaluate`.
    """

    data: Data
    seed: int
    site: str | None = None
    independent: bool = False
    secret: int = field(default=0, repr=False)
    uses_all_labels: bool = False
    keeps_val: bool = False
    test_share: float | None = None
    by_patient: bool = True
    usable: Callable[[Owner], Owner] = lambda owner: owner

    @classmethod
    def of(cls, experiment: Experiment, data: Data, site: str | None = None) -> Self:
        """The one that an experiment asks for."""
        privacy = experiment.unit_privacy
        return cls(
            data, experiment.seed, site, bool(privacy), uses_all_labels=bool(experiment.use_all_labels),
            keeps_val=bool(experiment.evaluate.error_rate), test_share=experiment.evaluate.test_share,
            by_patient=not privacy or privacy.unit != "image",
        )  # fmt: skip

    @property
    def cross_validates(self) -> bool:
        """Whether its records have folds."""
        return self.uses_all_labels and not self.independent

    def with_copies(self, images: Images, cache: Path, earlier: SplitRecord | None = None) -> Images:
        """The images with the copies that stay in one part.

        Near copies cannot move in a given split, or in a table of `quorate label`. There they only share a fold, or
        leave the test, so a false one costs no training image. It still biases the test, so they must be of one domain
        and client. With privacy only equal pictures count, because likeness depends on all the other images.
        """
        images = with_copies(images, cache)
        if self.independent:
            return with_pictures(images, cache)
        sides = _sides_in(earlier) if earlier else {}
        if not (self._is_fixed(images) or TEST in images.selection or not images.may_test.all()):
            return with_near_copies(images, cache, sides)
        near = with_near_copies(images, cache, sides, _sources(images)).copies
        return images if near == images.copies else replace(images, near_copies=near)

    def decide(
        self, images: Images, earlier: Sequence[SplitRecord] = (), namesake: SplitRecord | None = None
    ) -> tuple[SplitRecord, SplitChanges | None]:
        """The record of a run that begins, and what has changed since the earlier runs, if there are any.

        Copies stay in one part if the images come `with_copies`. Later tasks only need the record.
        namesake: the record of a run with the same name, which may be this one. Images keep their parts and folds.
        """
        images = with_contents(images)
        before = [*earlier, *filter(None, [namesake])]
        owners = self._drawn(images)
        if self.independent:
            record, changes = private_record(images, owners, before, by_patient=self.by_patient)
            return record, changes if before else None
        drawn = whole_table(owners, images)
        table = _continued(drawn, before) if before else with_first_parts(drawn)
        record = self._record(table, images, before)
        # Identical files share a key, so the folds and the guard need the parts that later tasks will read.
        stored = recorded_table(drawn, record)
        folds = fold_keys(self._folded(stored, images, earlier, namesake)) if self.cross_validates else ()
        seen = unscored_keys(guarded(stored)) if _has_units(images) else {}
        record = record.model_copy(update={"folds": folds, "seen": seen})
        return record, _changes(drawn, table, before) if before else None

    def _record(self, table: Table, images: Images, before: Sequence[SplitRecord]) -> SplitRecord:
        """The record of the parts in a table. A run that cross-validates trains on more of the images."""
        if self.cross_validates:
            table = with_more_training(table, keeps_val=self.keeps_val, keeps_test=TEST in images.selection)
        record = record_of(table, before, keeps_groups=keeps_groups(images))
        return record.model_copy(update={"had_folds": self.cross_validates or _had_folds(before)})

    def _folded(
        self, table: Table, images: Images, earlier: Sequence[SplitRecord], namesake: SplitRecord | None
    ) -> list[Row]:
        """The table with folds. Near copies share one."""
        units = row_units(table, with_near_copies=True)
        kept = kept_folds(table, units, earlier, namesake)
        generator = np.random.default_rng(derive(self.seed, "folds", self.site or ""))
        return with_dealt_folds(table, units, kept, generator, has_chosen=images.has_chosen)

    def guess(self, images: Images) -> SplitRecord:
        """Stands in for a missing record. It is right if that was a first run on exactly these images.

        Copies that this run would have had to move are left in several parts, so the next run tests on none of them.
        """
        return self.decide(replace(images, names=(), copies=(), near_copies=()))[0].model_copy(
            update={"is_complete": False}
        )

    def guess_of(self, earlier: EarlierRun, images: Images) -> SplitRecord:
        """As `guess`, for an earlier run.

        Without the models of its folds, these test nothing. If they had as many images as they would have here, the
        model counts as having learned from these very images. A private run must not depend on such a number.
        """
        if earlier.images_in_folds and not (earlier.has_folds or self.independent):
            folded = replace(self, seed=earlier.seed, uses_all_labels=True, independent=False)
            record = folded.guess(images)
            owners = folded.owners(images, record).clients.values()
            if sum(len(fold) for owner in owners for fold in owner.parts.whole_folds) == earlier.images_in_folds:
                return record.model_copy(update={"folds": ()})
        uses_all_labels = earlier.has_folds and self.uses_all_labels
        return replace(self, seed=earlier.seed, uses_all_labels=uses_all_labels).guess(images)

    def owners(self, images: Images, record: SplitRecord | None) -> Owners:
        """The owners in a run with this record. Without one, the seed decides."""
        if record is None:
            return self._drawn(images)
        images = recorded_images(with_contents(images), record)
        if images.groups and not record.keeps_groups:  # it was made without the groups of DICOM files
            images = replace(images, is_pinned=True, groups=images.groups if any(images.groups) else ())
        if self.independent:
            drawn = self._drawn(with_recorded_pictures(images, record, by_patient=self.by_patient))
            owners = on_recorded_sides(drawn, record, by_patient=self.by_patient)
        else:
            drawn = self._drawn(images)
            table = recorded_table(table_of(drawn), record)
            owners = without_unscored(with_rows(drawn, table, with_parts), table)
        return with_tests_once(owners, independent=self.independent)

    def first_owners(self, images: Images) -> Owners:
        """The owners in a first run. A record is made only if it can change them."""
        needs_record = self.cross_validates or images.near_copies or (self._is_fixed(images) and not self.independent)
        return self.owners(images, self.decide(images)[0] if needs_record else None)

    def _is_fixed(self, images: Images) -> bool:
        return bool(images.parts) or self.data.split == "permutation"

    def _drawn(self, images: Images) -> Owners:
        owners = owners_of(
            images, self.data, seed=self.seed, site=self.site, independent=self.independent, secret=self.secret,
            test_share=self.test_share,
        )  # fmt: skip
        if not self.independent:
            return owners
        owners = with_drawn_tests(owners, drawn_files(images, partial(private_units, by_patient=self.by_patient)))
        clients = {name: self._private(self.usable(owner)) for name, owner in owners.clients.items()}
        unlearned = partial(without_learned_tests, learners=clients.values(), by_patient=self.by_patient)
        held_out = {name: unlearned(self.usable(owner)) for name, owner in owners.held_out.items()}
        return replace(owners, clients=clients, held_out=held_out)

    def _private(self, owner: Owner) -> Owner:
        owner = without_learned_tests(owner, [owner], by_patient=self.by_patient)
        return replace(owner, parts=owner.parts.without_val()) if self.uses_all_labels else owner


def _continued(drawn: Table, before: Sequence[SplitRecord]) -> list[Row]:
    """The table of a run that follows others: units keep their parts, and the new ones are dealt."""
    units = row_units(drawn)
    kept = kept_parts(drawn, units, KnownKeys(*before))
    # After cross-validation all earlier images are for training. If they counted, no new image would be.
    return with_dealt_parts(drawn, units, kept, counts_kept=not _had_folds(before))


def _had_folds(records: Sequence[SplitRecord]) -> bool:
    return any(record.had_folds for record in records)


def _changes(drawn: Table, table: Table, before: Sequence[SplitRecord]) -> SplitChanges:
    """How the table of a run that follows others differs from the one that a first run would have."""
    known = KnownKeys(*before)
    rows = zip(drawn, table, strict=True)
    for_testing = [now for first, now in rows if first.may_test and first.is_given and first.part == "test"]
    return SplitChanges(
        new=sum(not known.uses(row.content) for row in table),
        not_tested=sum(row.use in LEARNED_FROM for row in for_testing),
        is_complete=all(record.is_complete for record in before),
    )


def _has_units(images: Images) -> bool:
    """Whether groups or copies connect any images. In a pinned split they do not count."""
    copies = images.near_copies or images.copies or images.contents
    return not images.is_pinned and (bool(images.groups) or len(set(copies)) < len(images))


def _sources(images: Images) -> list[tuple[str, str | None] | None]:
    """The domain and the client of each image. A folder such as `test` is no domain, and a central test has neither."""
    domains = {name: "" if part_named(name) else name for name in set(images.domains)}
    places = zip_longest(images.domains, images.clients)
    return [None if domain == CENTRAL_TEST else (domains[domain], client) for domain, client in places]


def _sides_in(record: SplitRecord) -> dict[str, str | int]:
    """The fold or else the part of each key, unless the run has left its image out."""
    sides: dict[str, str | int] = {key: part for part in PARTS for key in key_set(record.keys.get(part, ""))}
    sides |= {key: fold for fold, keys in enumerate(record.folds) for key in key_set(keys)}
    seen = key_set("".join(record.seen.values()))
    return {key: side for key, side in sides.items() if key not in seen}


@dataclass(frozen=True)
class SiteRecords:
    """The records of a site's runs. They hold hashes of files, so they stay in the site's private folder."""

    private: Path

    def read(self, run: str, *, draft: bool = False) -> SplitRecord | None:
        """The record of a run, if there is one. draft: its draft comes first. Raises ConfigError."""
        return (self._read(run, DRAFT) if draft else None) or self._read(run)

    def confirm(self, run: str) -> None:
        """Make the draft of a run its record, if there is one. Raises OSError."""
        with suppress(FileNotFoundError):
            self._path(run, DRAFT).replace(self._path(run))

    def _read(self, run: str, ending: str = RECORD) -> SplitRecord | None:
        try:
            return SplitRecord.model_validate_json(read_whole(self._path(run, ending), LARGEST))
        except FileNotFoundError, NotADirectoryError:
            return None
        except OSError, ValidationError:
            hint = f"restore {run}{ending} in .splits of the site's private folder, or delete it"
            raise ConfigError(f"the record of the split of run {run} cannot be read", hint=hint) from None

    def write(self, run: str, record: SplitRecord) -> None:
        """A record with folds is only a draft, because the run may still give them up. Raises OSError."""
        self._path(run).parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_whole(self._path(run, DRAFT if record.folds else RECORD), canonical(record))

    def _path(self, run: str, ending: str = RECORD) -> Path:
        return self.private / ".splits" / f"{run}{ending}"  # no run has this name
