"""The split for scoring a finished model: every image is a test image, unless the model has learned from it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import compress

import numpy as np

from quorate.data.image_contents import with_contents
from quorate.data.images import Images, Mask
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.guard import may_test_on
from quorate.data.splitting.owners import Owner, Owners, owners_of
from quorate.data.splitting.record_keys import KnownKeys, group_aliases, key_set, key_text
from quorate.data.splitting.run_split import Splitter
from quorate.data.splitting.split_records import record_of
from quorate.schemas.splits import SplitChanges, SplitRecord


def learned_from(images: Images, record: SplitRecord) -> tuple[Mask, Mask]:
    """The images that are training or validation images of a record, or copies; and the others of their groups.

    Names of files do not count, because next month's `cat/1.png` is another image. The images need their `contents`.
    """
    known = KnownKeys(record)
    copies = images.copies or images.contents
    learned = {copy for copy, content in zip(copies, images.contents, strict=True) if known.has_learned([content])}
    same = np.array([copy in learned for copy in copies])
    is_learned = same | np.array([known.has_learned(aliases) for aliases in group_aliases(images)])
    units = units_of(images)
    is_seen = ~may_test_on(units, compress(units, is_learned))
    return is_seen & same, is_seen & ~same


@dataclass(frozen=True)
class ScoringSplitter(Splitter):
    """For `evaluate.all_images`. Such a run learns nothing, so its record is that of the run that it starts from."""

    def decide(
        self, images: Images, earlier: Sequence[SplitRecord] = (), namesake: SplitRecord | None = None
    ) -> tuple[SplitRecord, SplitChanges | None]:
        """The earlier records as one, and how many images they keep out of the test."""
        earlier = [*earlier, *filter(None, [namesake])]
        record = record_of((), earlier, keeps_groups=any(record.keeps_groups for record in earlier))
        if not self.independent:  # with privacy, no copy may join two units
            record = _with_seen_copies(record, with_contents(images))
        owners = self.owners(images, record)
        left_out = sum(own.not_tested for own in (owners.clients | owners.held_out).values())
        return record, SplitChanges(new=0, not_tested=left_out, is_complete=record.is_complete)

    def guess(self, images: Images) -> SplitRecord:
        """A site without a record of the model's run has taken no part in it."""
        return SplitRecord(keys={})

    def owners(self, images: Images, record: SplitRecord | None) -> Owners:
        """The owners with test images only. Later tasks do not know copies, so only those in the record count."""
        images = replace(with_contents(images), copies=())
        owners = owners_of(images, self.data, seed=self.seed, site=self.site)
        record = record or self.guess(images)
        seen = _seen_files(images, record) | key_set(record.seen.get("test", ""))

        def tested(owner: Owner) -> Owner:
            return owner.testing(np.flatnonzero([content not in seen for content in owner.images.contents]))

        return replace(
            owners,
            clients={name: tested(owner) for name, owner in owners.clients.items()},
            held_out={name: tested(owner) for name, owner in owners.held_out.items()},
        )


def _with_seen_copies(record: SplitRecord, images: Images) -> SplitRecord:
    """The record that lists as `seen` the images that only a copy or a near copy connects with what was learned."""
    joined = _seen_files(replace(images, copies=images.near_copies or images.copies or images.contents), record)
    further = joined - _seen_files(replace(images, copies=()), record)
    return record.model_copy(update={"seen": {"test": key_text(further)}}) if further else record


def _seen_files(images: Images, record: SplitRecord) -> set[str]:
    """The contents of the images whose units the model of a record has learned from."""
    same, related = learned_from(images, record)
    return set(compress(images.contents, same | related))
