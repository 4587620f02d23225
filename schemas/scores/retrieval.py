"""The recall of a run on captions: what workers report, and the result. Each caption counts singly."""

from typing import Annotated

from pydantic import Field

from quorate.schemas.base import Frozen, Name
from quorate.schemas.scores.benefit import Question
from quorate.schemas.scores.class_scores import ImageCount, Share
from quorate.schemas.scores.intervals import Estimate

RANKS = (1, 5, 10)
RECALLS = (*(f"{way}_{rank}" for way in ("image_to_text", "text_to_image") for rank in RANKS), "mean")
Figures = Annotated[tuple[Share, ...], Field(min_length=len(RECALLS), max_length=len(RECALLS))]
"""One for each of RECALLS."""

MOST_POOLED = 5000
"""Test images of all owners that are searched together, as in COCO's test. The time grows with their square."""

LONG_CAPTIONS = ("long_captions", "images_with_long_captions", "images_without_long_captions")
"""Metrics of an owner that has captions which the text encoder cuts off."""


class ReportedRecalls(Frozen):
    """The recalls of up to three models among the same test images. variances: those of `joint`."""

    images: Annotated[ImageCount, Field(ge=1)]
    joint: Figures
    variances: Figures
    zero_shot: Figures | None = None
    alone: Figures | None = None


class Recalls(Frozen):
    """Shares from 0 to 1. The keys are `image_to_text_K` and `text_to_image_K` for K = 1, 5 and 10, and `mean`."""

    images: int = Field(description="number of test images among which a query searches; fewer give a higher recall")
    final: dict[str, Estimate] = Field(description="of the last version")
    zero_shot: dict[str, Share] = Field(description="of the frozen backbone; empty if unknown")
    alone: dict[str, Share] = Field(description="of an owner's own model, or the mean of several; empty if unknown")


class RetrievalScores(Frozen):
    """How well images and captions find each other. In such a run, `benefit` has mean recalls as its accuracies."""

    pooled: Recalls | None = Field(description="in a simulation with one model: among the images of all owners")
    within_owners: Recalls = Field(description="the mean of `owners`, each counting the same")
    owners: dict[Name, Recalls] = Field(description="per training owner, among its own images")
    held_out: dict[Name, Recalls] = Field(description="per held-out domain")
    earlier: Question | None = Field(description="the mean recall against that of the model of `start_from`")

    @property
    def main(self) -> Recalls:
        """The recalls that a result begins with."""
        return self.pooled or self.within_owners

    @property
    def is_zero_shot(self) -> bool:
        """Whether all these recalls equal those of the frozen backbone."""
        return all(abs(own.value - self.main.zero_shot.get(name, -1)) < 1e-6 for name, own in self.main.final.items())
