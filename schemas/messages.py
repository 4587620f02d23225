"""The messages between orchestrator and workers: JSON with references to blobs, never tensors.

Both sides refuse unknown fields, so a new one needs a new number in `protocol`.
"""

import operator
from collections.abc import Sequence
from typing import Annotated, Literal

from pydantic import (
    Field,
    SecretStr,
    SerializerFunctionWrapHandler,
    StringConstraints,
    ValidationError,
    field_serializer,
    model_serializer,
    model_validator,
)

from quorate.schemas.base import Frozen, Label, Name, Sha256, Shown, canonical, digest
from quorate.schemas.causes import Cause, Reason, Rejection, WorkerCause
from quorate.schemas.migrations import messages as migrations
from quorate.schemas.policy import Level
from quorate.schemas.privacy import Instructions, SealedSeed
from quorate.schemas.protocol import WIRE, Speaker
from quorate.schemas.scores._doubt import Margins, PooledDoubt
from quorate.schemas.scores._paired import Asked, Paired
from quorate.schemas.scores._trust import Contradiction
from quorate.schemas.scores.benefit import Baselines
from quorate.schemas.scores.class_scores import ClassNumber, Predictions
from quorate.schemas.scores.noisy import NoisyCounts
from quorate.schemas.scores.retrieval import ReportedRecalls
from quorate.schemas.scores.review import ReviewCounts
from quorate.schemas.scores.thresholds import ThresholdTest
from quorate.schemas.scores.untested import Gaps
from quorate.schemas.scores.visitors import MixCounts
from quorate.schemas.splits import FOLDS, SplitChanges, SplitRecord

Kind = Literal["describe", "init", "encode", "train", "evaluate", "merge"]
STARTING = ("describe", "init", "encode")
"""The kinds of tasks that precede version 0."""
ALL = "all"
"""The group of all clients, unless the method forms groups."""
VISITORS = "visitors"
"""The group of held-out owners, if the method has a model for them."""

_OWN_MODEL, _EARLIER = "own_model", "earlier"
"""Inputs and outputs of an evaluation (see `Task`)."""
_MOST_VISITING = 16
"""The most own models of other owners that an owner scores."""

TaskId = Annotated[str, StringConstraints(pattern=r"^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,199}$")]
"""The id of a task, the same in all attempts. It is safe in a Celery id, an object key and a file name."""

Key = Annotated[str, StringConstraints(max_length=1024, pattern=r"^[^\p{Cc}]*$")]
"""A key in the object store, with the limit of S3."""

Count = Annotated[int, Field(ge=0, le=2**53)]
"""A number of items or bytes that JavaScript can represent exactly."""

Attempt = Annotated[int, Field(ge=1, le=2**31)]
Seconds = Annotated[float, Field(ge=0, le=1e9)]
Metrics = Annotated[dict[Shown, float], Field(max_length=64)]


class BlobRef(Frozen):
    """A reference to immutable bytes in the object store. size: in bytes."""

    key: Key
    sha256: Sha256
    size: Count


class Grant(Frozen):
    """Permission for one operation on one key until a certain time. The URL is secret. expires: Unix seconds."""

    url: SecretStr
    method: Literal["GET", "PUT"]
    headers: dict[str, str] = Field(default_factory=dict)
    expires: float

    @field_serializer("url", when_used="json")
    def _reveal(self, url: SecretStr) -> str:
        return url.get_secret_value()


class Ref(Frozen):
    """A blob, with a grant to read it if the reader has no credentials."""

    blob: BlobRef
    grant: Grant | None = None


class UploadTarget(Frozen):
    """The write-once key of an output, with grants to write it, and to read what an earlier attempt wrote."""

    key: Key
    put: Grant
    get: Grant


class ClientSlot(Frozen):
    """One client's part of a task. private: its private state as of its last accepted update."""

    client: Name
    private: Ref | None = None
    outputs: dict[str, UploadTarget] = {}


SHORTEST_SHARE = 0.2
"""The least share of a whole task. Workers refuse less, because tiny updates would not hide another in a masked sum."""


class Portion(Frozen):
    """The local steps that a task asks for. start, share: those before them, and their own, in whole tasks."""

    start: float = Field(default=0.0, ge=0, le=1e9)
    share: float = Field(default=1.0, ge=SHORTEST_SHARE, le=1)


def attempt_id(task_id: str, attempt: int) -> str:
    """The id of one attempt at a task, which heartbeats use."""
    return f"{task_id}.{attempt}"


class Header(Frozen):
    """The common fields of all messages to a worker.

    wire: the loop's protocol. attempt: counts from 1. base: the version that the task starts from.
    deadline_s: how long the loop waits for the result, in seconds since the work began.
    """

    wire: int = WIRE
    run: Name
    task_id: TaskId
    attempt: Attempt = 1
    kind: Kind
    base: Count
    deadline_s: Seconds

    @property
    def attempt_id(self) -> str:
        """The id of this attempt."""
        return attempt_id(self.task_id, self.attempt)

    @property
    def deadline_key(self) -> str:
        """The experiment's key for the deadline."""
        return "start_s" if self.kind in STARTING else "rounds.deadline_s"


def overdue(deadline_s: float, key: str = "rounds.deadline_s") -> str:
    """The message about a task that missed its deadline. key: the experiment's key for the deadline."""
    return f"did not finish within the deadline of {deadline_s:g} s ({key})"


class Task(Header):
    """A complete task.

    setting: the resolved experiment. inputs: for `train` and `evaluate` the `model` of `group` at version `base`; for
    `merge` the merged `model`, each counted update as `update/<base>/<client>`, and the models that the updates started
    from as `base/<base>`. protection: for `train`, in a run with differential privacy or secure aggregation.
    An evaluation may also get version 0 as `earlier`, and other sites' models as `own_model/<client>`. A client with
    the output `own_model` is asked for its own.
    stacked: the clients' updates go together into the output `updates`. Only the pool gets such tasks.
    portion: with `rounds.short_tasks`, for a task of one client. Its result then has `steps` and `training_s`.
    """

    group: str = ALL
    clients: tuple[ClientSlot, ...] = ()
    setting: Ref
    inputs: dict[str, Ref] = {}
    outputs: dict[str, UploadTarget] = {}
    seed: Count
    protection: Instructions | None = Field(default=None, exclude_if=operator.not_)
    stacked: bool = Field(default=False, exclude_if=operator.not_)
    portion: Portion | None = Field(default=None, exclude_if=operator.not_)

    _migrate = model_validator(mode="before")(migrations.task)

    @property
    def label(self) -> str:
        """The task as shown in the Celery monitor, e.g. `v7 client-3 train`."""
        return task_label(self.base, [slot.client for slot in self.clients], self.kind)

    @property
    def question(self) -> str:
        """A hash of what a training task asks. It leaves out the setting, whose deadlines may change in a resume."""
        protection = self.protection.model_dump() if self.protection else None
        return digest(canonical([self.inputs["model"].blob.sha256, self.base, protection]))


def task_label(base: int, clients: Sequence[str], kind: Kind) -> str:
    """As `Task.label`."""
    more = f"+{len(clients) - 1}" if len(clients) > 1 else ""
    return f"v{base} {clients[0] if clients else 'all'}{more} {kind}"


class TaskReference(Header):
    """Replaces a task that is too large for the bus. document: the task as JSON. label: that of the task."""

    label: Shown
    document: Ref


def read_message(text: str | bytes) -> Task | TaskReference:
    """Parse a message to a worker. Raises ValidationError."""
    try:
        return Task.model_validate_json(text)
    except ValidationError as e:
        if not any(error["loc"] == ("document",) for error in e.errors()):
            raise
        return TaskReference.model_validate_json(text)


class Address(Speaker, frozen=True):
    """The fields of a task that are needed to report a failure, whatever protocol the task has."""

    run: Name
    task_id: TaskId
    attempt: Attempt


class ClientResult(Frozen):
    """The result of one client in a task.

    private: its private state: in a simulation a blob of the run, at a site an opaque id whose key starts with OWN.
    payload_bytes: the size of the update blob, or its share of a stack. encodes: images passed through the backbone.
    failed: why this client has no result, although others in the task may have one. unreadable: its data caused that.
    predictions, zero_shot_predictions: of the evaluated model and of the frozen backbone, for the client's test images.
    validation_predictions: for the validation images of all clients of the task; only the first client has them.
    baselines: at the end of a run. With `evaluate.personal` it comes with `personal_predictions`, and `private` is the
    personal model. comparisons: the answers for the verdict. own_model: of the client's images alone, for other sites.
    class_changes: by class, version 0 and this one, for all clients of the task; only the first client has them.
    doubt: what calibrates the model and sets its flags, for all clients of the task; only the first client has it.
    margins: with `evaluate.error_rate`, of the client's test images.
    thresholds: with `evaluate.thresholds: auto`, for all clients of the task; only the first client has them.
    noisy_counts: with `evaluate.noisy_scores`, of the last version.
    visitors: by class, what the model for visitors finds at all clients of the task; only the first client has them.
    recalls: with captions. pooled_recalls: among the images of all simulated clients; only the first has them.
    exchanges: of labels among simulated clients, at version 0; only the last result of the task has them.
    steps, training_s: if the task has a portion, the local steps that the client took, and their time.
    """

    client: Name
    update: BlobRef | None = None
    private: BlobRef | None = None
    weight: float = Field(default=0.0, ge=0)
    metrics: Metrics = {}
    payload_bytes: Count = 0
    encodes: Count = 0
    failed: str = Field(default="", max_length=2000)
    unreadable: bool = Field(default=False, exclude_if=operator.not_)
    predictions: Predictions | None = Field(default=None, exclude_if=operator.not_)
    zero_shot_predictions: Predictions | None = Field(default=None, exclude_if=operator.not_)
    validation_predictions: Predictions | None = Field(default=None, exclude_if=operator.not_)
    personal_predictions: Predictions | None = Field(default=None, exclude_if=operator.not_)
    baselines: Baselines | None = Field(default=None, exclude_if=operator.not_)
    comparisons: dict[Asked, Paired] = Field(default_factory=dict, exclude_if=operator.not_)
    class_changes: dict[ClassNumber, Paired] = Field(default_factory=dict, exclude_if=operator.not_)
    own_model: BlobRef | None = Field(default=None, exclude_if=operator.not_)
    doubt: PooledDoubt | None = Field(default=None, exclude_if=operator.not_)
    margins: Margins | None = Field(default=None, exclude_if=operator.not_)
    thresholds: tuple[ThresholdTest, ...] = Field(default=(), max_length=1 + FOLDS, exclude_if=operator.not_)
    noisy_counts: NoisyCounts | None = Field(default=None, exclude_if=operator.not_)
    visitors: dict[ClassNumber, MixCounts] = Field(default_factory=dict, exclude_if=operator.not_)
    recalls: ReportedRecalls | None = Field(default=None, exclude_if=operator.not_)
    pooled_recalls: ReportedRecalls | None = Field(default=None, exclude_if=operator.not_)
    exchanges: tuple[Contradiction, ...] = Field(default=(), max_length=64, exclude_if=operator.not_)
    steps: Count = Field(default=0, exclude_if=operator.not_)
    training_s: Seconds = Field(default=0.0, exclude_if=operator.not_)


class Manifest(Frozen):
    """The result of a finished task.

    seconds: wall time on the worker. device: where it trained, evaluated or merged: `cpu`, or the name of the GPU;
    followed by `with bf16 features` or `with int8 features` where the backbone's `precision` has chosen that.
    early: the task is an evaluation that goes on. These are its scores without the verdict; the answer repeats them.
    encodes_on: a site that does not tell its `encodes` has more to encode after this `encode` task.
    """

    run: Name
    task_id: TaskId
    attempt: Attempt
    worker: Shown
    results: tuple[ClientResult, ...] = ()
    outputs: dict[str, BlobRef] = {}
    encodes: Count = 0
    seconds: Seconds
    device: Shown = Field(default="cpu", exclude_if=lambda device: device == "cpu")
    early: bool = Field(default=False, exclude_if=operator.not_)
    encodes_on: bool = Field(default=False, exclude_if=operator.not_)

    _migrate = model_validator(mode="before")(migrations.manifest)


class TaskFailure(Frozen):
    """A failed task.

    wire: the protocol of the task, so that its sender can read this.
    code: `client` is final; after `infra` (a store, a lost process) and `grant` (expired) the task is sent again.
    cause: what has happened, as a code. It is left out by default, so that a party with another protocol can read this.
    unreadable: the data caused the failure, so no other worker can execute the task either.
    refused: the site does not agree to this run, so sending the task again is of no use.
    pending: the refusal only lasts until the site's owner has approved the experiment, so ask again.
    """

    wire: int = WIRE
    run: Name
    task_id: TaskId
    attempt: Attempt
    code: Literal["client", "infra", "grant"]
    cause: WorkerCause = Field(default=Cause.FAILED, exclude_if=lambda cause: cause == Cause.FAILED)
    message: str = Field(max_length=2000)
    unreadable: bool = Field(default=False, exclude_if=operator.not_)
    refused: bool = Field(default=False, exclude_if=operator.not_)
    pending: bool = Field(default=False, exclude_if=operator.not_)

    _migrate = model_validator(mode="before")(migrations.failure)

    @property
    def reason(self) -> Reason:
        """The cause with the message."""
        return self.cause.reason(self.message)


def to_loop(message: Manifest | TaskFailure) -> str:
    """The message as JSON without defaults."""
    return message.model_dump_json(exclude_defaults=True)


class Split(Frozen):
    """Numbers of images of one client or held-out domain.

    cross_validated: the training images that are in folds. They take the place of test images if there are none.
    unscored: those of them that may only train.
    chosen, drawn, earlier: in a table of `quorate label`, those that a model chose, the random ones, and the others.
    uncounted: the site keeps all these numbers to itself. They are then 0 here, and missing in JSON.
    """

    train: Count = 0
    val: Count = 0
    test: Count = 0
    cross_validated: Count = Field(default=0, exclude_if=operator.not_)
    unscored: Count = Field(default=0, exclude_if=operator.not_)
    chosen: Count = Field(default=0, exclude_if=operator.not_)
    drawn: Count = Field(default=0, exclude_if=operator.not_)
    earlier: Count = Field(default=0, exclude_if=operator.not_)
    uncounted: bool = Field(default=False, exclude_if=operator.not_)

    @model_serializer(mode="wrap")
    def _omit_unknown(self, serialise: SerializerFunctionWrapHandler):  # type: ignore[no-untyped-def]
        """It has no return type, which would replace the fields in the JSON schema."""
        return {"uncounted": True} if self.uncounted else serialise(self)

    @property
    def weight(self) -> int:
        """What a client counts beside others: its training images, or 1 if it does not tell. 0: it does not train."""
        return 1 if self.uncounted else self.train

    _migrate = model_validator(mode="before")(migrations.split)

    @property
    def images(self) -> int:
        """How many images there are in all."""
        return self.train + self.val + self.test

    @property
    def tested(self) -> int:
        """How many images the scores are about."""
        return self.test or max(0, self.cross_validated - self.unscored)


class Description(Frozen):
    """The data of a site, or of the pool, in numbers: it contains no paths, no images and no labels of images.

    level: the protection that a site enforces.
    clients: those that train. held_out: owners that are only evaluated. domains: those of each owner. skipped: files
    left out because they cannot be read. fingerprint: of the backbone.
    split: of the pool only; the run moves it into its setting. split_changes: since the run that this one starts from.
    client_classes: of the pool only, unless the aggregator is `mean`: the classes of each client's training images.
    recorded: with several labels, those that each client knows for some training images. A client without an entry
    knows all, because it lists labels.
    review, gaps: None if the site withholds them, whatever they are.
    trial_seeds: with masks and privacy, one for each client. The run tries them at the key holder, and drops them.
    same_members: the site's level needs the same owners in every sum.
    """

    site: Name | None = None
    level: Level | None = Field(default=None, exclude_if=operator.not_)
    clients: dict[Name, Split]
    held_out: dict[Name, Split] = {}
    classes: tuple[Label, ...]
    skipped: Count = 0
    domains: dict[Name, tuple[Label, ...]] = {}
    fingerprint: Shown
    split: SplitRecord | None = Field(default=None, exclude_if=lambda split: split is None)
    split_changes: SplitChanges | None = Field(default=None, exclude_if=lambda changes: changes is None)
    client_classes: dict[Name, tuple[Label, ...]] = Field(default={}, exclude_if=operator.not_)
    recorded: dict[Name, tuple[Label, ...]] | None = Field(default=None, exclude_if=lambda recorded: recorded is None)
    review: ReviewCounts | None = Field(default=None, exclude_if=operator.not_)
    gaps: Gaps | None = Field(default=None, exclude_if=operator.not_)
    trial_seeds: tuple[SealedSeed, ...] = Field(default=(), exclude_if=operator.not_)
    same_members: bool = Field(default=False, exclude_if=operator.not_)

    _migrate = model_validator(mode="before")(migrations.description)


class Rejected(Frozen):
    """Why an update is not counted. It is recorded in the journal, never raised."""

    reason: Rejection
    detail: str = ""

    @property
    def facts(self) -> dict[str, str]:
        """The rejection in an event of the journal."""
        return {"cause": self.reason, "reason": self.reason, "detail": self.detail}


OWN = "private:"
"""The prefix of keys of private state that stays at its site."""
