"""What a site records in its private folder: what has left, what waits for approval, and the results of its runs."""

import operator
from typing import Any, Literal

from pydantic import AwareDatetime, ConfigDict, Field

from quorate.schemas.base import Frozen, Name, Sha256
from quorate.schemas.experiment import Setting, StoredExperiment
from quorate.schemas.messages import ClientResult, Count, Split
from quorate.schemas.policy import Level
from quorate.schemas.privacy import MaskedSum
from quorate.schemas.scores.untested import SiteTest

Sent = Literal["description", "model", "update", "answer", "refusal", "failure", "images", "own_model"]
"""What can leave a site. model: version 0, made without images. answer: a manifest. images: for a black box.
own_model: of one client's images alone, for other sites."""

NOWHERE = "nowhere"
"""Where the line of a stopped task says that it went. Nothing is sent for it. The same holds for the charge for noisy
counts, which then leave in an answer, and for a stored line that says that the sums have singled the site out."""


class SentRecord(Frozen):
    """One line of the ledger. It is written before the bytes leave, so it also stands for a transfer that failed.

    kind, version: of the task. method, experiment: its name and its hash; empty if the task could not be read.
    protection: the site's level at that time. A stored line may lack it.
    to: the key in the object store, `stream`, or the URL of a black box. bytes, sha256: of exactly what was sent.
    epsilon: the budget of the whole run, in the lines that may spend of it. content: all that was sent except tensors.
    noise_multiplier, release: of a Gaussian release per image or group, and its id, which a repetition shares.
    delta: that of the run, in the line of such an update.
    masked_sum: of an update at the level `masks`. It stays at the site.
    split_numbers: the masked numbers left in parts, whose sums show more than the total. Only stored lines have it.
    lost_releases: set if this failure stands for releases whose own lines are lost (see `workers.governance.tally`).
    """

    model_config = ConfigDict(extra="ignore")  # an unknown field must not hide a line's charge

    time: AwareDatetime
    run: Name
    task_id: str = ""
    kind: str = ""
    version: Count | None = None
    method: str = ""
    experiment: str = ""
    protection: Level | None = Field(default=None, exclude_if=operator.not_)
    what: Sent
    to: str
    bytes: Count
    sha256: Sha256
    masked: bool = False
    masked_sum: MaskedSum | None = Field(default=None, exclude_if=operator.not_)
    split_numbers: bool = Field(default=False, exclude_if=operator.not_)
    epsilon: float | None = Field(default=None, ge=0)
    noise_multiplier: float | None = Field(default=None, gt=0, exclude_if=operator.not_)
    delta: float | None = Field(default=None, gt=0, exclude_if=operator.not_)
    release: str = Field(default="", exclude_if=operator.not_)
    lost_releases: Count | None = Field(default=None, exclude_if=lambda count: count is None)
    content: dict[str, Any] = Field(default={}, exclude_if=operator.not_)

    @property
    def cost(self) -> float:
        """That of its release (see `workers.governance.spending`)."""
        return self.noise_multiplier**-2 if self.noise_multiplier else 0.0

    @property
    def exposure(self) -> str:
        """How the sums single this site out, if this line records that; else empty."""
        return str(self.content.get("exposure", "")) if self.to == NOWHERE else ""

    @property
    def stop_reason(self) -> str:
        """Why the run has withdrawn the task, if this line records that; else empty."""
        return str(self.content.get("message", "")) if self.to == NOWHERE else ""


class Tally(Frozen):
    """The totals of a ledger, whatever the policy is (see `workers.governance.spending`).

    releases: the lines that spend. cost: of all Gaussian releases. summed: the epsilons of all runs.
    whole: those of the runs that are charged their whole epsilon.
    """

    releases: Count = 0
    cost: float = Field(default=0.0, ge=0, le=1e12)
    summed: float = Field(default=0.0, ge=0, le=1e12)
    whole: float = Field(default=0.0, ge=0, le=1e12)


class ApprovalRequest(Frozen):
    """An experiment that a site was asked to work for. run, time: of the first task that asked."""

    run: Name
    time: AwareDatetime
    experiment: StoredExperiment


class Question(Frozen):
    """What a run needs of the owner besides an approval. experiment: its hash. key: what a yes holds for."""

    run: Name
    experiment: Sha256
    key: Sha256
    text: str


class KeptEvaluation(Frozen):
    """What a site knows of one version of one group's model. It is stored with the tensors.

    time: Unix seconds. model: the hash of the model's blob. clients, held_out, domains: as in a Description.
    results: of the owners in this group, with the scores that did not leave. test: a stored file may lack it.
    split_numbers: as in the ledger, for any update of the run. level: the site's protection at that time.
    """

    run: Name
    site: Name
    version: Count
    group: str
    time: float
    code_version: str
    setting: Setting
    model: Sha256
    clients: dict[Name, Split]
    held_out: dict[Name, Split]
    domains: dict[Name, tuple[str, ...]]
    results: tuple[ClientResult, ...]
    test: SiteTest | None = Field(default=None, exclude_if=operator.not_)
    level: Level | None = Field(default=None, exclude_if=operator.not_)
    split_numbers: bool = Field(default=False, exclude_if=operator.not_)

    @property
    def is_delivered(self) -> bool:
        """Whether the run has stopped at this version, for good or to wait for other sites."""
        return self.version >= self.setting.last_version

    @property
    def is_early(self) -> bool:
        """Whether the run meant to make a final model after this one."""
        return bool(self.setting.lacks or self.setting.uses_half)
