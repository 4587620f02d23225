"""The result of a multi-label run, in terms of how well it ranks images. Shares are 0 to 1."""

from pydantic import Field

from quorate.schemas.base import Frozen, Name
from quorate.schemas.scores._scored import ScoresOfClass
from quorate.schemas.scores.benefit import Question
from quorate.schemas.scores.class_scores import Share
from quorate.schemas.scores.intervals import Estimate

AUC, AUC_VARIANCE, ZERO_SHOT_AUC = "auc", "auc_variance", "zero_shot_auc"
"""Metrics of an owner: the mean AUC over its labels, the variance of that, and the mean AUC of the frozen backbone."""


class OwnerRanking(Frozen):
    """The mean AUC over the labels that some test images of an owner have, and others lack."""

    zero_shot: Share | None = Field(None, description="of the frozen backbone")
    final: Share = Field(description="of the last version")


class Ranking(Frozen):
    """The AUC in place of the accuracy. Unknown labels count in no score.

    The figures of single owners, and so the questions, compare only images of the same owner and fold.
    """

    auc: Estimate = Field(description="`scores.auc` with its interval; without scores per class, the owners' mean")
    zero_shot: Share | None = Field(None, description="the same for the frozen backbone")
    owners: dict[Name, OwnerRanking] = Field(description="per training owner that has reported it")
    held_out: dict[Name, OwnerRanking] = Field({}, description="per held-out domain")
    labels: tuple[ScoresOfClass, ...] = Field(
        (), description="each label at its threshold. Each fold is tested at one that was chosen without that fold"
    )
    own_images: Question = Field(description="joint against alone on the owner's images")
    other_owners: Question = Field(description="joint against the own models of the other owners")
    personal: Question | None = Field(None, description="with `evaluate.personal`: personal against alone")
    earlier: Question | None = Field(None, description="against the model of `start_from`")
