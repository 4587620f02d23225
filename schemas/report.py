"""The result of a run (report.json). The description of each number gives its unit."""

import operator
from collections.abc import Callable
from statistics import fmean
from typing import Literal

from pydantic import Field, NonNegativeInt

from quorate.schemas.base import Frozen, Label, Name, Sha256
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.objective import StoredObjective
from quorate.schemas.policy import Level
from quorate.schemas.privacy import PrivacySpent
from quorate.schemas.run_records import LedgerEntry
from quorate.schemas.scores._doubt import Reliability
from quorate.schemas.scores._trust import Trust
from quorate.schemas.scores.benefit import Benefit, Change, Question
from quorate.schemas.scores.central_test import CentralTest
from quorate.schemas.scores.class_scores import Cell, ClassScores, Scores
from quorate.schemas.scores.decline import Decline
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.noisy import NoisyScores
from quorate.schemas.scores.overall import Overall
from quorate.schemas.scores.ranking import Ranking
from quorate.schemas.scores.retrieval import RetrievalScores
from quorate.schemas.scores.review import Review
from quorate.schemas.scores.untested import Untested
from quorate.schemas.scores.visitors import Visitors

Accuracy = float | None
"""The share of images that are classified correctly, 0 to 1; null if it is unknown."""

ScoredWith = Literal["joint", "variants", "personal"]


class HeldOut(Frozen):
    """A domain that nobody trains on."""

    zero_shot: Accuracy = Field(None, description="accuracy of the frozen backbone, 0 to 1")
    final: Accuracy = Field(None, description="accuracy of the last version, 0 to 1")


class Accuracies(Frozen):
    """Accuracy on the test splits, 0 to 1."""

    zero_shot: dict[Name, Accuracy] = Field({}, description="per training owner, frozen backbone, 0 to 1")
    final: dict[Name, Accuracy] = Field({}, description="per training owner, last version, 0 to 1")
    held_out: dict[Name, HeldOut] = Field({}, description="per held-out domain, 0 to 1")
    mean: Accuracy = Field(None, description="mean of `final` over the training owners, 0 to 1")
    worst: Accuracy = Field(None, description="lowest of `final` over the training owners, 0 to 1")
    tail: Accuracy = Field(
        None,
        description="last version, on the test images of all owners' rare classes together, 0 to 1. A class is rare "
        "for an owner that has less than half as many training images of it as of its most common class",
    )
    zero_shot_tail: Accuracy = Field(None, description="as `tail`, for the frozen backbone")

    def change(self, summary: Callable[[list[float]], float] = fmean) -> tuple[Accuracy, Accuracy]:
        """The mean (or `min`) for the frozen backbone and for the last version, over the clients that have both.

        If no client has both, at most one of the two is known.
        """
        before, after = ({c: a for c, a in of.items() if a is not None} for of in (self.zero_shot, self.final))
        if both := [client for client in after if client in before]:
            return summary([before[c] for c in both]), summary([after[c] for c in both])
        if after:
            return None, summary(list(after.values()))
        return summary(list(before.values())) if before else None, None

    def only_final(self) -> list[str]:
        """The clients that are in `mean`, but that `change` leaves out because their zero-shot accuracy is unknown."""
        scored = [client for client, accuracy in self.final.items() if accuracy is not None]
        lacking = [client for client in scored if self.zero_shot.get(client) is None]
        return lacking if lacking != scored else []

    def unpaired(self) -> int:
        """How many clients `change` leaves out although they have one of the two accuracies."""
        before, after = ({c for c, a in of.items() if a is not None} for of in (self.zero_shot, self.final))
        return len(before ^ after) if before & after else 0


class Best(Frozen):
    """The evaluated version with the highest validation score."""

    version: NonNegativeInt
    score: str = Field(
        "accuracy",
        exclude_if=lambda score: score == "accuracy",
        description="`evaluate.score`. By default it is `auc` with several labels, and `recall` with captions",
    )
    validation: float = Field(description="that score over the validation images of all training owners, 0 to 1")
    headline: Headline | None = Field(None, exclude_if=operator.not_, description="its score on the test images")
    mean: Accuracy = Field(None, description="mean over the training owners on their test splits, 0 to 1")
    held_out: dict[Name, float] = Field({}, exclude_if=operator.not_, description="per held-out domain, 0 to 1")
    left_out: tuple[Name, ...] = Field((), exclude_if=operator.not_, description="who is missing from `mean`")


class RecallChange(Frozen):
    """A class, at the owners that have scored both versions."""

    name: Label
    images: NonNegativeInt = Field(description="number of test images")
    since: NonNegativeInt = Field(description="the earlier version")
    before: float = Field(description="recall, 0 to 1")
    after: float = Field(description="recall, 0 to 1")


class Departure(Frozen):
    """An owner left for good."""

    version: NonNegativeInt = Field(description="the last in which it counted")
    kept: bool = Field(description="the model still holds its update")
    fell: tuple[RecallChange, ...] = Field(description="its classes whose recall fell")
    at_risk: tuple[Label, ...] = Field(description="other classes that mostly it has")


class Absence(Frozen):
    """An owner that is missing from versions of the model, or from its scores."""

    name: Name = Field(description="of the owner, or of a site that never said which owners it has")
    site: str = Field(description="empty for a simulated owner")
    counted: NonNegativeInt = Field(description="number of versions in which an update of it counted")
    versions: NonNegativeInt = Field(description="versions of its variant, or else of the run; 0 if it does not train")
    unscored: bool = Field(description="its scores of the last version were due, and did not arrive")
    refused: bool = Field(description="its site has refused, or was refused; `warnings` has the reason")
    left: Departure | None = Field(default=None, exclude_if=operator.not_, description="if it did not come back")
    unready: bool = Field(default=False, exclude_if=operator.not_, description="its site was not ready in time")
    warned: bool = Field(default=False, exclude_if=operator.not_, description="`warnings` says that it never counted")

    @property
    def never_counted(self) -> bool:
        """Whether the model was trained wholly without it."""
        return self.versions > 0 and not self.counted


class Pace(Frozen):
    """A site's speed."""

    name: Name = Field(description="of the site")
    task_s: float | None = Field(description="median seconds per task")
    rounds: NonNegativeInt = Field(description="all rounds")
    held_up: tuple[int, ...] = Field(description="versions that it held up")
    held_up_s: float = Field(description="seconds lost")
    first_task_s: float = Field(0.0, description="of these, in its first task")
    start_s: float = Field(0.0, exclude_if=operator.not_, description="seconds that the start waited for it alone")


class Hold(Frozen):
    """The run delivered a model, and then waited for sites."""

    version: NonNegativeInt = Field(description="of that model")
    sites: tuple[Name, ...] = Field(description="for which it waited")
    came: tuple[Name, ...] = Field(description="those of them that took part afterwards")
    model_s: float = Field(description="seconds from the start of the run to that model")
    later_s: float = Field(description="seconds from there to the final model, or else to the end of the run")


class Report(Frozen):
    """What a run did, and its result."""

    run: Name
    status: Literal["finished", "failed", "cancelled", "unfinished"]
    reason: str = Field("", description="why, if the run ended before its last version")
    code: str = Field("", exclude_if=operator.not_, description="the kind of failure, for programs (docs/python.md)")
    version: NonNegativeInt = Field(description="number of the last committed version")
    seconds: float = Field(ge=0, description="wall seconds from the first to the last event, pauses included")
    virtual_seconds: float | None = Field(None, description="virtual seconds; null for a run on the wall clock")
    objective: StoredObjective = Field("single_label", description="decides what accuracy means (docs/data.md)")
    headline: Headline = Field(Headline(unstated="untested"), description="of the last version")
    decline: Decline | None = Field(
        None, exclude_if=operator.not_, description="if the model clearly loses to its start; it then needs its version"
    )
    accuracy: Accuracies
    scored_with: ScoredWith = Field(
        "joint",
        exclude_if=lambda models: models == "joint",
        description="whether all owners were scored with one joint model, or each with its variant or personal model",
    )
    untrained_shared: bool = Field(False, exclude_if=operator.not_, description="only the personal models have learned")
    overall: Overall | None = Field(None, exclude_if=operator.not_, description="accuracy over all test images")
    ranking: Ranking | None = Field(None, exclude_if=operator.not_, description="if multi-label: the AUC")
    retrieval: RetrievalScores | None = Field(None, exclude_if=operator.not_, description="with captions: the recalls")
    central_test: CentralTest | None = Field(None, exclude_if=operator.not_, description="the score on `data.test`")
    long_captions: NonNegativeInt = Field(
        0, exclude_if=operator.not_, description="number of captions that the text encoder cut off, if owners tell it"
    )
    missing: tuple[Absence, ...] = Field((), exclude_if=operator.not_, description="who missed versions or scores")
    pace: tuple[Pace, ...] = Field((), exclude_if=operator.not_, description="if a site cost much time")
    hold: Hold | None = Field(None, exclude_if=operator.not_, description="if the run waited after an early model")
    early: EarlyModel | None = Field(None, exclude_if=operator.not_, description="if this version is an early model")
    refusals: dict[str, str] = Field({}, exclude_if=operator.not_, description="why sites took no part")
    why_waited: str = Field("", exclude_if=operator.not_, description="if secure aggregation made all sites wait")
    cross_validated: tuple[Name, ...] = Field(
        (),
        exclude_if=operator.not_,
        description="the owners whose scores are of models that leave out one fold each. The delivered model has "
        "learned from all their folds",
    )
    benefit: Benefit | None = Field(None, exclude_if=operator.not_, description="against each owner alone")
    not_compared: str = Field("", exclude_if=operator.not_, description="why there is no `benefit`")
    change: Change | None = Field(None, exclude_if=operator.not_, description="against the model of `start_from`")
    tuning: Question | None = Field(None, exclude_if=operator.not_, description="with `lora`: against a frozen probe")
    trust: Trust | None = Field(None, exclude_if=operator.not_, description="near-duplicates, contradicting labels")
    review: Review | None = Field(None, exclude_if=operator.not_, description="if one has or may have shaped the test")
    untested: Untested | None = Field(None, exclude_if=operator.not_, description="owners and classes without a test")
    scores: Scores = Field(Scores(), description="of the last version, on the test images of all training owners")
    classes: tuple[ClassScores, ...] = Field((), description="as `scores`, for each class; empty if they are unknown")
    confusion: tuple[Cell, ...] = Field(
        (), description="[class, predicted class, number of images], as positions in `classes`, without zeros"
    )
    visitors: Visitors | None = Field(None, exclude_if=operator.not_, description="the model for new owners")
    reliability: Reliability | None = Field(None, exclude_if=operator.not_, description="calibration and flags")
    best: Best | None = Field(None, exclude_if=operator.not_, description="the best version by validation")
    privacy: PrivacySpent | None = Field(None, exclude_if=operator.not_, description="up to the last version")
    levels: dict[Name, Level] = Field({}, exclude_if=operator.not_, description="each site's level of protection")
    noisy_scores: NoisyScores | None = Field(None, exclude_if=operator.not_, description="of a private run at sites")
    warnings: tuple[str, ...] = Field((), exclude_if=operator.not_, description="what the run has warned of")
    bytes_up: NonNegativeInt = Field(description="bytes of the updates that arrived (updates only)")
    bytes_down: NonNegativeInt = Field(description="bytes of the models sent with training tasks (models only)")
    bytes_key_holder: NonNegativeInt = Field(
        0, exclude_if=operator.not_, description="bytes that the key holder sent to unmask the sums (masks only)"
    )
    split_numbers: bool = Field(
        False, exclude_if=operator.not_, description="masked numbers were summed in parts, which can show single owners"
    )
    wasted_share: float = Field(ge=0, le=1, description="updates asked for and not counted, or replaced / asked for")
    mean_staleness: float = Field(ge=0, description="versions that a counted update lagged, mean over updates")
    ledger: dict[Name, LedgerEntry] = Field(description="numbers of updates per owner; weight without unit")
    weights_anew: dict[Name, float] = Field(
        {}, exclude_if=operator.not_, description="if the training started anew: each owner's weight since then"
    )
    closed_without: dict[int, tuple[Name, ...]] = Field(description="per version, owners asked and not waited for")
    encodes: NonNegativeInt = Field(description="images passed through the backbone; only sites at `none` tell theirs")
    queries: NonNegativeInt = Field(
        0, exclude_if=operator.not_, description="images sent to a black box, by all answers that arrived"
    )
    adapter_sha256: Sha256 | None = Field(
        description="over sorted (name, dtype, shape, raw bytes) of the final tensors; null before version 0"
    )
    adapters: dict[Name, Name] = Field(
        {}, description="per training owner, the name of its adapter; empty if all train the same"
    )
    trained_on: dict[str, NonNegativeInt] = Field({}, description="number of admitted updates per device")
    skipped: dict[str, NonNegativeInt] = Field({}, description="files left out as unreadable, per site (or `pool`)")
    seed: NonNegativeInt
    code_version: str
    backbone_fingerprint: str

    @property
    def model_name(self) -> str:
        """What commands call its model: the name of the run, and after a decline its version too."""
        return f"{self.run}@{self.version}" if self.decline else self.run

    @property
    def unlearned(self) -> set[str]:
        """The classes that are tested with a model that has not learned them in this run."""
        return {*self.untested.without_training, *self.untested.one_fold} if self.untested else set()

    @property
    def left_out(self) -> list[str]:
        """The owners and sites that are missing from the mean accuracy."""
        return [a.name for a in self.missing if a.unscored and a.name not in self.accuracy.held_out]
