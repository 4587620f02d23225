"""Which images a site uses in a run that hides each image or patient.

An error would tell the run of a single image. So the site leaves out what it cannot use, and says so only in its log.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

import numpy as np
import structlog

from quorate.data.findings import examples
from quorate.data.images import Images, Mask, why_unreadable
from quorate.data.pictures import with_pictures
from quorate.data.reading.data_params import recipe_of
from quorate.data.reading.group_rules import patients_apart
from quorate.data.reading.strays import stray_patterns
from quorate.data.splitting.owners import Owner, held_out_domains, read_images, with_split_or_domains
from quorate.schemas.collected_errors import raise_or_skip, skipping_errors
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data, Setting, SiteData
from quorate.schemas.names import unknown_names

AS_ONE_OWNER = "with noise this site takes part as one owner, so that each patient or image is protected once"

MOST_NAMED = 100
"""Reasons for leaving something out that the owner gets to read."""

log = structlog.get_logger()


def images_of_one_owner(site: SiteData, cache: Path) -> Images:
    """Return the site's images, whatever owners its data name. Raises DataError."""
    images = site_images(site, cache)
    if site.data.partition or len(set(images.clients)) > 1:
        log.warning(AS_ONE_OWNER)
    return replace(images, clients=())


def site_images(site: SiteData, cache: Path) -> Images:
    """Return the images that a site has now. At the level `noise`, `unusable` says what it has left out.

    Raises DataError, at that level only if no reading leaves an image.
    """
    if site.policy.level != "noise":
        return read_images(site.data, cache)
    with patients_apart(), skipping_errors() as errors:
        images = with_pictures(_without_strays(site.data, cache), cache)
    reasons = list(dict.fromkeys(map(str, errors)))[:MOST_NAMED]
    reasons += (str(own) for own in images.findings if own.level == "left out")
    images = replace(images, unusable=tuple(reasons))
    is_readable = np.array(images.pictures) != ""
    if not is_readable.any():
        raise DataError(f"none of the {len(images):,} images can be read: {why_unreadable(images.paths[0])}")
    damaged = (images.paths[i] for i in np.flatnonzero(~is_readable).tolist())
    return replace(images.keeping(np.flatnonzero(is_readable)), skipped=(*images.skipped, *damaged))


def _without_strays(data: Data, cache: Path) -> Images:
    """The images of the first reading that succeeds. Class folders are read again without files at odd levels."""
    try:
        return _read(data, cache)
    except DataError as e:
        recipe = recipe_of(data, opens_tables=False)
        if not (recipe and recipe.root and recipe.has_usual_folders):
            raise
        for strays in stray_patterns(recipe.root, recipe.exclude):
            params = data.params | {"exclude": [*recipe.exclude, *strays]}
            with suppress(DataError):
                images = _read(data.model_copy(update={"params": params}), cache)
                raise_or_skip(DataError(f"what does not fit the class folders: {examples(strays)}"))
                return images
        raise e from None


def _read(data: Data, cache: Path) -> Images:
    """Raises DataError also for a folder such as `test` that may be a domain or a part of the split."""
    images = read_images(data, cache)
    with_split_or_domains(images, held_out_domains(data.hold_out, images))
    return images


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
        for reason in images.unusable:
            log.warning("passed over what this site cannot use", reason=reason)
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
