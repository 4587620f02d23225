"""Combines the answers for the images of a patient or another group. It keeps sums, and no single answer."""

from dataclasses import dataclass

import numpy as np
import torch

from quorate.learning.inference._answer import Answer
from quorate.learning.inference.classifier import Classifier
from quorate.schemas._prediction import GroupPrediction
from quorate.use.predicting.ranking import ranked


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
