"""Which images a site uses in a run that hides each image or patient.

An error would tell the run of a single image. So the site leaves out what it cannot use, and says so only in its log.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

import numpy as np
import structlog

from quorate.data.image_contents import with_contents
from quorate.data.images import Images, Mask
from quorate.data.splitting.owners import Owner, read_images
from quorate.data.thumbnails import Thumbnails
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data, Setting, SiteData
from quorate.schemas.names import unknown_names

AS_ONE_OWNER = "with noise this site takes part as one owner, so that each patient or image is protected once"

log = structlog.get_logger()


def images_of_one_owner(site: SiteData, cache: Path) -> Images:
    """Return the site's images, whatever owners its data name. Raises DataError."""
    images = _readable(site.data, cache) if site.policy.level == "noise" else read_images(site.data, cache)
    if site.data.partition or len(set(images.clients)) > 1:
        log.warning(AS_ONE_OWNER)
    return replace(images, clients=())


def _readable(data: Data, cache: Path) -> Images:
    """The images whose files can be decoded. The cache of thumbnails remembers that, and `skip` would not."""
    try:
        images = read_images(data, cache)
    except DataError:
        if data.name not in ("folder", "csv", "huggingface"):
            raise
        images = read_images(data.model_copy(update={"params": data.params | {"on_unreadable": "skip"}}), cache)
    images = with_contents(images)
    decoded = Thumbnails(cache).sketches(dict(zip(images.contents, images.paths, strict=True)))
    is_readable = np.array([content in decoded for content in images.contents])
    damaged = (images.paths[i] for i in np.flatnonzero(~is_readable).tolist())
    return replace(images.keeping(np.flatnonzero(is_readable)), skipped=(*images.skipped, *damaged))


@dataclass(frozen=True)
class Usable:
    """Reduces an owner to its usable images.

    listed: the classes of site.yaml. learned: those of the run. None allows any. needs_groups: the unit is the group.
    """

    listed: Sequence[str] | None = None
    learned: Sequence[str] | None = None
    needs_groups: bool = False

    @classmethod
    def of(cls, site: SiteData, setting: Setting) -> Self:
        """Return the rules of a site in a run. Below the level `noise`, an unknown class is an error."""
        privacy = setting.experiment.privacy
        needs_groups = "group" in (site.policy.unit, privacy and privacy.unit)
        if site.policy.level != "noise":
            return cls(needs_groups=needs_groups)
        return cls(site.classes, setting.classes, needs_groups)

    def __call__(self, owner: Owner) -> Owner:
        """Return the owner without the other images, and without labels that the run does not learn."""
        images = owner.images
        is_left_out = self._has_other_class(images)
        if self.needs_groups and any(images.groups):
            is_left_out |= np.array(images.groups) == ""
        if is_left_out.any():
            owner = owner.without(np.flatnonzero(is_left_out).tolist())
        return replace(owner, images=self._with_learned_labels(owner.images))

    def note(self, images: Images) -> None:
        """Tell the site's owner what is left out."""
        if count := int(self._has_other_class(images).sum()):
            others = sorted(self._other_classes(images))
            log.warning("left out images of classes that site.yaml or the run lacks", count=count, classes=others[:100])
        if self.needs_groups and (count := images.groups.count("")):
            log.warning("left out images without a patient, because the unit of privacy is the group", count=count)

    def _other_classes(self, images: Images) -> set[str]:
        lists = (names for names in (self.listed, self.learned) if names is not None)
        return {name for names in lists for name in unknown_names(images.classes, names)}

    def _has_other_class(self, images: Images) -> Mask:
        others = self._other_classes(images) if images.objective == "single_label" else set()
        return np.isin(images.labels, [label for label, name in enumerate(images.classes) if name in others])

    def _with_learned_labels(self, images: Images) -> Images:
        if images.objective != "multi_label" or self.learned is None:
            return images
        others = set(unknown_names(images.classes, self.learned))
        return replace(images, texts=tuple(tuple(name for name in own if name not in others) for own in images.texts))
