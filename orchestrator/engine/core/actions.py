"""What `decide` returns besides the decisions of `schemas.decisions`: commands for the effects, and waits."""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto

from quorate.orchestrator.engine.core.facts import Fact
from quorate.schemas.causes import Reason
from quorate.schemas.decisions import Decision
from quorate.schemas.errors import QuorateError
from quorate.schemas.messages import Manifest, TaskFailure
from quorate.schemas.run_records import OpenTask


class Command:
    """Something that only an effect can do. It is not logged."""


@dataclass(frozen=True)
class Send(Command):
    """Publish these tasks."""

    tasks: tuple[OpenTask, ...]


@dataclass(frozen=True)
class Admit(Command):
    """Check the results of the manifests that are due by then, and of the named tasks even if they are not."""

    at: float
    task_ids: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Register(Command):
    """Read the answer of a site that was late for version 0, and decide whether it joins."""

    task: OpenTask
    answer: Manifest | TaskFailure


@dataclass(frozen=True)
class CheckRefinement(Command):
    """Read what a worker has made of a group's merged model, and decide whether to use it."""

    group: str


@dataclass(frozen=True)
class ReportLost(Command):
    """Tell Celery's monitors that the run does without a task of which its worker has said nothing."""

    task: OpenTask
    reason: Reason


@dataclass(frozen=True)
class Show(Command):
    """Tell those who watch for whom the run waits."""

    at: float


@dataclass(frozen=True)
class EndStage(Command):
    """Go on with the answers that the start has got."""


@dataclass(frozen=True)
class Fail(Command):
    """End the run with this error."""

    error: QuorateError


class WaitCause(Enum):
    """What a run waits for."""

    FIRST_ANSWERS = auto()  # of a stage of the start
    UPDATES = auto()  # for the quorum, or during the grace period
    REQUIRED_OWNERS = auto()  # `stragglers.required_owners` says who they are, and why
    PAUSE = auto()  # absent sites, without which the run cannot go on
    JOINING_SITE = auto()  # the others do not reach the floor
    ABSENT_MEMBER = auto()  # of a simulation
    FREE_SLOT = auto()  # other groups hold all of them
    OTHER_VARIANT = auto()  # the next version is not for this one
    REFINEMENT = auto()
    HOLD = auto()  # an expected site, which alone could improve the model
    SCORES = auto()  # of the last version


@dataclass(frozen=True)
class Wait:
    """The run has nothing to do before `until`, unless an answer arrives or a site changes its status."""

    cause: WaitCause
    until: float


@dataclass(frozen=True)
class Read:
    """Take in all that has arrived before deciding more, so that a replay decides the same."""


@dataclass(frozen=True)
class Replay:
    """Apply what the stream holds after the last commit."""


@dataclass(frozen=True)
class End:
    """The run has its last version and its scores."""


Action = Decision | Fact | Command
Actions = Sequence[Action]
"""They are carried out in this order, with nothing in between."""

Step = Actions | Wait | Read | Replay | End
