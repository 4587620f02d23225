"""What `quorate evaluate` finds on images with captions. Shares are 0 to 1."""

import operator
from typing import Literal

from pydantic import Field

from quorate.schemas.base import Frozen
from quorate.schemas.scores._scored import Seen
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.retrieval import Recalls


class RecallGain(Frozen):
    """The mean recall of the model minus that of another one, among the same images."""

    images: int
    mean: Estimate
    p: float = Field(description="two-sided; below 0.05 the interval excludes 0")


class RetrievalEvaluation(Frozen):
    """A model on images with captions. `model_dump()` gives what `quorate evaluate --json` prints.

    Each set of recalls searches only among its own images, and fewer images give a higher recall.
    """

    model: str = Field(description="its run and version, and its variant or owner if it has one")
    sha256: str = Field(description="of its tensors")
    objective: Literal["captions"] = "captions"
    headline: Headline = Field(description="on the images that the model has not learned from")
    images: int = Field(description="all that can be read, each once; of over 5,000, a sample is searched")
    captions: int
    recalls: Recalls = Field(description="among all images; `final` has the model's, and `alone` is empty")
    unseen: Recalls | None = Field(description="without those of `seen`; null if that leaves all images, or none")
    by: dict[str, dict[str, Recalls]] = Field(description="on all images, for each value of each column")
    over_zero_shot: RecallGain = Field(description="the gain over the frozen backbone, on `unseen` if it is there")
    seen: Seen | None = Field(description="null if the record of the run's split is not on this machine")
    is_vouched_for: bool = Field(
        default=False, exclude_if=operator.not_, description="with --unseen: the user states that no image was learned"
    )
    unreadable: tuple[str, ...] = Field(description="why files were left out, a line for each")
    notes: tuple[str, ...] = Field(description="on the model, and on how the images were read")
    other: "RetrievalEvaluation | None" = Field(default=None, description="a second model on the same images")
    gain: RecallGain | None = Field(default=None, description="over the second model")
    unseen_gain: RecallGain | None = Field(default=None, description="the same among images that neither has seen")

    @property
    def main(self) -> Recalls:
        """The recalls that the result names: those of `unseen` if it is there."""
        return self.unseen or self.recalls

    @property
    def recall(self) -> float:
        """The mean of these recalls."""
        return self.main.final["mean"].value

    def __repr__(self) -> str:
        return f"<evaluation of {self.model}: mean recall {100 * self.recall:.1f} % among {self.main.images:,} images>"
