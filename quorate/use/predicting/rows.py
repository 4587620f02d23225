"""The answers that `quorate predict` prints: one for each image, or one for each group.

Memory holds the names in the current folders, those of unreadable and skipped files, and a sum for each group.
`--table` also keeps the table and all paths. Groups are printed at the end.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
import torch

from quorate.infra.terminal.formatting import counted, path_text, print_note
from quorate.learning.inference.classifier import Answer, Classifier
from quorate.schemas._prediction import GroupPrediction, Prediction
from quorate.use.predicting.given_images import GivenImages
from quorate.use.predicting.group_names import GroupOf
from quorate.use.predicting.ranking import ranked


class Row(NamedTuple):
    """The name of an image or a group, and its answer or the reason why the image cannot be read."""

    name: str
    result: Prediction | str


@dataclass(slots=True)
class GroupAnswer:
    """sums: of the probabilities, (K,). votes: for each class, the images that have it first and are not unsure, (K,).

    unfamiliar, unsure: the number of images with that flag; None if the model does not have it.
    """

    sums: np.ndarray
    votes: np.ndarray
    images: int = 0
    unfamiliar: int | None = None
    unsure: int | None = None

    @classmethod
    def empty(cls, classes: int) -> "GroupAnswer":
        """A group without images."""
        return cls(np.zeros(classes), np.zeros(classes, np.int32))

    def add(self, answer: Answer) -> None:
        """Count one more image."""
        probabilities = answer.probabilities.numpy()
        self.sums += probabilities
        self.votes[probabilities.argmax()] += not answer.unsure
        self.images += 1
        if answer.unfamiliar is not None:
            self.unfamiliar = (self.unfamiliar or 0) + answer.unfamiliar
        if answer.unsure is not None:
            self.unsure = (self.unsure or 0) + answer.unsure

    def combined(self) -> Answer:
        """The mean of the probabilities, with flags by majority, because one odd slice of a hundred is normal.

        The group is unfamiliar if at least half of its images are. It is unsure unless more than half of its images
        give its likeliest class without being unsure, so images that contradict each other make it unsure too.
        """
        agreeing = int(self.votes[self.sums.argmax()])
        return Answer(
            torch.from_numpy(self.sums / self.images).float(),
            unfamiliar=None if self.unfamiliar is None else 2 * self.unfamiliar >= self.images,
            unsure=None if self.unsure is None else 2 * agreeing <= self.images,
        )

    def prediction(self, model: Classifier, top: int) -> GroupPrediction:
        """The combined answer as users see it."""
        return GroupPrediction(
            **dict(ranked(model, self.combined(), top)),
            images=self.images,
            unfamiliar_images=self.unfamiliar,
            unsure_images=self.unsure,
        )


def image_rows(model: Classifier, files: GivenImages, top: int) -> Iterator[Row]:
    """A row for each image."""
    for path, answer in files.answers(model):
        yield Row(path_text(path), answer if isinstance(answer, str) else ranked(model, answer, top))


def group_rows(model: Classifier, files: GivenImages, group_of: GroupOf, top: int) -> Iterator[Row]:
    """The unreadable images, and then the groups. An image without a group is one of its own, named by its path."""
    groups: dict[tuple[str, str], GroupAnswer] = {}
    for path, answer in files.answers(model):
        if isinstance(answer, str):
            yield Row(path_text(path), answer)
            continue
        key = (name, "") if (name := group_of(path)) else ("", str(path))
        groups.setdefault(key, GroupAnswer.empty(len(model.facts.classes))).add(answer)
    if alone := sum(not name for name, _ in groups):
        print_note(f"found no group for {counted(alone, 'image')}: each has an answer of its own")
    for (name, image), group in groups.items():
        yield Row(path_text(name or image), group.prediction(model, top))
