"""The split for scoring a finished model: every image is a test image, unless the model has learned from it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import numpy as np

from quorate.data.image_contents import with_contents
from quorate.data.images import Images, Mask
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.owners import Owner, Owners, owners_of
from quorate.data.splitting.run_split import Splitter
from quorate.data.splitting.split_records import LEARNED_FROM, _keys, _Uses, group_aliases
from quorate.schemas.splits import SplitChanges, SplitRecord


def learned_from(images: Images, record: SplitRecord) -> tuple[Mask, Mask]:
    """The images that are training or validation images of a record, or copies; and the others of their groups.

    Names of files do not count, because next month's `cat/1.png` is another image. The images need their `contents`.
    """
    uses = _Uses(record)
    learned = set[str]().union(*(keys for use, keys in uses.keys.items() if use in LEARNED_FROM))
    contents, _, _, copies = zip(*(_keys(images, i) for i in range(len(images))), strict=True)
    pictures = {copy for copy, content in zip(copies, contents, strict=True) if content in learned}
    same = np.array([copy in pictures for copy in copies])
    units = np.array(units_of(images))
    related = np.isin(units, units[same | np.array([not learned.isdisjoint(own) for own in group_aliases(images)])])
    return same, related & ~same


@dataclass(frozen=True)
class ScoringSplitter(Splitter):
    """For `evaluate.all_images`. Such a run learns nothing, so its record is that of the run that it starts from."""

    def decide(
        self, images: Images, earlier: Sequence[SplitRecord] = (), namesake: SplitRecord | None = None
    ) -> tuple[SplitRecord, SplitChanges | None]:
        """The earlier records as one, and how many images they keep out of the test."""
        earlier = [*earlier, *filter(None, [namesake])]
        is_complete, keeps_groups = all(r.is_complete for r in earlier), any(r.keeps_groups for r in earlier)
        record = _Uses(*earlier).updated([], is_complete=is_complete, keeps_groups=keeps_groups)
        owners = self.owners(images, record)
        left_out = sum(own.not_tested for own in (owners.clients | owners.held_out).values())
        return record, SplitChanges(new=0, not_tested=left_out, is_complete=is_complete)

    def guess(self, images: Images) -> SplitRecord:
        """A site without a record of the model's run has taken no part in it."""
        return SplitRecord(keys={})

    def owners(self, images: Images, record: SplitRecord | None) -> Owners:
        """The owners with test images only. Later tasks do not know near copies, so these do not count here either."""
        images = replace(with_contents(images), copies=())
        owners = owners_of(images, self.data, seed=self.seed, site=self.site)
        same, related = learned_from(images, record or self.guess(images))
        seen = {images.contents[i] for i in np.flatnonzero(same | related)}

        def tested(owner: Owner) -> Owner:
            return owner.testing(np.flatnonzero([content not in seen for content in owner.images.contents]))

        return replace(
            owners,
            clients={name: tested(owner) for name, owner in owners.clients.items()},
            held_out={name: tested(owner) for name, owner in owners.held_out.items()},
        )
