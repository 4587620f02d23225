"""The classes and owners that a run cannot test, and why."""

import operator
from collections.abc import Collection, Iterable, Mapping
from typing import Annotated, Literal

from pydantic import Field

from quorate.schemas.base import Frozen, Label, Name
from quorate.schemas.names import reading
from quorate.schemas.scores.review import ReviewCounts
from quorate.schemas.splits import FOLDS

Cause = Literal["few", "given", "privacy", "start_from", "learned", "unknown"]
"""Why an owner has no test image. `learned`: the model learns from the groups or copies of all that it had."""


class Gaps(Frozen):
    """What the split of a site, or of the pool, lacks. Other sites may make up for a class.

    owners: those without a test image. without_test, without_training: classes without such images.
    one_fold: the classes whose training images are all in one fold that is tested, with its number.
    chosen: those of the owners whose images a model chose for labelling, so that they only train.
    """

    owners: dict[Name, Cause] = {}
    without_test: tuple[Label, ...] = ()
    without_training: tuple[Label, ...] = ()
    one_fold: dict[Label, Annotated[int, Field(ge=0, lt=FOLDS)]] = {}
    chosen: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_)


class SiteTest(Frozen):
    """What a journal knows of the test images of a site, or of the pool. None: it has not said.

    left_out: those that do not count, because the model has learned from them, their copies or their groups.
    """

    classes: tuple[Label, ...] = ()
    review: ReviewCounts | None = None
    gaps: Gaps | None = None
    left_out: int = Field(default=0, ge=0, exclude_if=operator.not_)


class Untested(Frozen):
    """What the run cannot test."""

    owners: dict[Name, Cause] = Field(default={}, description="why an owner has no test image")
    without_test: tuple[Label, ...] = Field(default=(), description="classes without test images")
    without_training: tuple[Label, ...] = Field(default=(), description="tested classes without training images")
    one_fold: tuple[Label, ...] = Field(default=(), description="classes whose images are all in one fold")
    chosen: tuple[Name, ...] = Field(
        default=(), exclude_if=operator.not_, description="those of the owners whose images were all chosen by a model"
    )

    @classmethod
    def of(cls, sites: Collection[SiteTest], classes: Iterable[str], owners: Mapping[str, Cause]) -> "Untested":
        """Join the gaps of all sites. owners: without test images, also those whose sites do not say why."""
        found: dict[str, list[str]] = {"without_test": [], "without_training": [], "one_fold": []}
        by_class = list(map(_by_class, sites))
        for name in classes if sites else ():
            if gap := _common_gap([own[reading(name)] for own in by_class if reading(name) in own]):
                found[gap].append(name)
        found["chosen"] = [name for site in sites if site.gaps for name in site.gaps.chosen if name in owners]
        causes = {name: cause for site in sites if site.gaps for name, cause in site.gaps.owners.items()}
        return cls.model_validate(found | {"owners": {name: causes.get(name, own) for name, own in owners.items()}})


_EVERY_FOLD = -1
_Place = tuple[bool, int | None]
"""Whether a site tests a class, and the fold of its training images: None without any, or `_EVERY_FOLD`."""


def _by_class(site: SiteTest) -> dict[str, _Place]:
    """A site that does not name its gaps counts as having none."""
    gaps = site.gaps or Gaps()
    untested, folds = set(gaps.without_test), {**gaps.one_fold, **dict.fromkeys(gaps.without_training)}
    return {reading(name): (name not in untested, folds.get(name, _EVERY_FOLD)) for name in site.classes}


def _common_gap(places: Collection[_Place]) -> str:
    """The field of `Untested` for a class that has these places; empty if it can be tested."""
    if not any(is_tested for is_tested, _ in places):
        return "without_test"
    folds = {fold for _, fold in places if fold is not None}
    if not folds:
        return "without_training"
    return "one_fold" if len(folds) == 1 and _EVERY_FOLD not in folds else ""
