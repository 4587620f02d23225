"""What is remembered of a run's split, so that each image keeps its part when files change.

The record of a simulation is stored with its run. That of a site stays at the site.
"""

import operator
from typing import Annotated, Literal

from pydantic import Field, StringConstraints

from quorate.schemas.base import Frozen, Label, Name
from quorate.schemas.privacy import Guarantee

Use = Literal["train", "val", "test", "free"]
"""The part of an image. `free`: it is held out or belongs to no client, so a later run may put it into any part."""

Scored = Literal["val", "test"]

FOLDS = 5
"""Of cross-validation (see `learning.linear.folds`)."""

FOLDS_ISOLATE = "the masked sums of a fold could show single images"
"""Why a masked run needs three sites for each class in every fold."""

KEY_LENGTH = 8
Keys = Annotated[str, StringConstraints(pattern=rf"^([A-Za-z0-9+/]{{{KEY_LENGTH}}})*$")]
"""Short hashes in base64, one after the other."""

Relabelled = dict[Label, tuple[Label, ...]]
"""For classes of an earlier run, the name that nearly all their remaining images have now, or else all their names.

A class that the data no longer have is among its own names if these images are only a hint.
"""


class SplitRecord(Frozen):
    """The parts of the images of a run, and of the runs that it started from.

    keys: by use, the hashes of the images' contents, names and groups, and of the pictures that are units of privacy.
    is_complete: no earlier run lacked a record.
    keeps_groups: the images have groups, and the partition kept each with one client.
    had_folds: this run or an earlier one has cross-validated, so far more than 60 % of the images are for training.
    folds: if the run cross-validates, the hashes of the contents, names and groups of the training images in each fold.
    labels: by class, the hashes of its images' contents. A stored record may lack them.
    seen: the hashes of the contents and names of the images that these parts leave out (see `splitting.guard`).
    copies: for each set of copies or near copies, the hashes of its contents. Only intervals need them.
    central_test: the hashes of the contents, names and groups of the images that it scores (see `central_images`).
    pictures: those of the keys that stand for pictures. They do not count when the data of two runs are compared.
    """

    keys: dict[Use, Keys] = Field(repr=False)
    is_complete: bool = True
    keeps_groups: bool = Field(default=False, exclude_if=lambda keeps: not keeps)
    had_folds: bool = Field(default=False, exclude_if=lambda had_folds: not had_folds)
    folds: tuple[Keys, ...] = Field(default=(), repr=False, exclude_if=lambda folds: not folds)
    labels: dict[str, Keys] = Field(default={}, repr=False, exclude_if=lambda labels: not labels)
    seen: dict[Scored, Keys] = Field(default={}, repr=False, exclude_if=lambda seen: not seen)
    copies: tuple[Keys, ...] = Field(default=(), repr=False, exclude_if=lambda copies: not copies)
    central_test: Keys | None = Field(default=None, repr=False, exclude_if=lambda keys: keys is None)
    pictures: Keys = Field(default="", repr=False, exclude_if=lambda pictures: not pictures)

    @property
    def leaves_images_out(self) -> bool:
        """Whether an image may be in a validation or test part without being scored."""
        return bool(self.seen) or self.central_test is not None

    def without_labels(self) -> "SplitRecord":
        """Only the split."""
        return self.model_copy(update={"labels": {}})


class EarlierRun(Frozen):
    """The run that another one starts from. split: its record, if it was a simulation and the record was found.

    has_folds: both runs cross-validate. classes: those of its model, in a simulation whose record lacks them.
    images_in_folds: how many it has cross-validated on, in a simulation without its record.
    new_sites: those of the present run that are known to have trained neither in it nor in any of its ancestors.
    privacy: that of its model, for the sites of a private run.
    """

    run: Name
    seed: int = Field(ge=0)
    split: SplitRecord | None = None
    has_folds: bool = Field(default=False, exclude_if=lambda has_folds: not has_folds)
    classes: tuple[str, ...] = Field(default=(), exclude_if=lambda classes: not classes)
    images_in_folds: int = Field(default=0, ge=0, le=2**53, exclude_if=lambda count: not count)
    new_sites: tuple[Name, ...] = Field(default=(), exclude_if=lambda sites: not sites)
    privacy: Guarantee | None = Field(default=None, exclude_if=operator.not_)


def shared_tests_warning(images: int) -> str:
    """Return the sentence on test images that the data give to several owners."""
    return (
        f"several owners have the same test images ({images:,}); each is counted once, at one of them, so an owner's "
        "score and its gain from joining cover only its share (for one score on all of them, make them the central "
        "test set: `test` of init and train)"
    )


class SplitChanges(Frozen):
    """How the split of a run relates to that of the run that it starts from, and what weakens its test.

    new: images that no earlier run had. not_tested: images that the data set aside for testing, but that a model
    learns or has learned from. is_complete: as in SplitRecord.
    copied, grouped: test images with a copy, or with an image of their group, in training. Only privacy per image or
    group leaves such images in the test, and only the pool tells them.
    shared: test images that the data give to several owners. Only the pool tells them too.
    relabelled: the classes that were renamed, merged or split; None if that is unknown or withheld.
    """

    new: int = Field(ge=0, le=2**53)
    not_tested: int = Field(ge=0, le=2**53)
    is_complete: bool
    copied: int = Field(default=0, ge=0, le=2**53, exclude_if=lambda count: not count)
    grouped: int = Field(default=0, ge=0, le=2**53, exclude_if=lambda count: not count)
    shared: int = Field(default=0, ge=0, le=2**53, exclude_if=lambda count: not count)
    relabelled: Relabelled | None = Field(default=None, exclude_if=lambda relabelled: relabelled is None)
