"""Names of the engine up to release 0.38. Their former modules still offer them.

Some were parts of a loop that shared and changed its state. They mean nothing without it, so they can only be imported,
and a call says what has replaced them.
"""

from typing import Any, NoReturn

from quorate.orchestrator.engine.core.decide.training import LARGEST_STACKED_ROUND
from quorate.orchestrator.engine.core.pauses import DELAY_S, LONGEST_DELAY_S
from quorate.orchestrator.engine.core.state import ATTEMPTS, RunState
from quorate.orchestrator.engine.effects.older_workers import EXPLANATIONS
from quorate.orchestrator.engine.loop import Loop
from quorate.schemas.causes import Cause, OlderWorker
from quorate.schemas.errors import ConfigError
from quorate.schemas.run_records import Commit

TaskState = RunState

ALL_ATTEMPTS = Cause.ALL_ATTEMPTS.words("", ATTEMPTS)
GIVEN_UP = Cause.GIVEN_UP.words()
KEY_GONE = Cause.KEYS_RENEWED.words()
WORKER_GONE = Cause.WORKER_GONE.words()
LARGEST_ROUND = LARGEST_STACKED_ROUND
PAUSE_S = DELAY_S
LONGEST_PAUSE_S = LONGEST_DELAY_S

UNKNOWN_PRECISION = OlderWorker.NO_AUTO_PRECISION.words("")
OTHER_VERSION = OlderWorker.OTHER_VERSION.words("")
OLDER_GATE = EXPLANATIONS[OlderWorker.NO_TRAINING_ERROR]
EARLIER_REFUSALS = ("this site sends only ", "this site needs sums of ", "this site is enrolled with ", OTHER_VERSION)
CURES_OF_OLD_WORKERS = {
    cause.words(""): EXPLANATIONS[cause].partition("upgrade it, or ")[2]
    for cause in (
        OlderWorker.NO_AUTO_PRECISION,
        OlderWorker.NO_INT8,
        OlderWorker.NO_REDUCED_DECODING,
        OlderWorker.NO_TOWER_INSPECTION,
    )
}
REASONS_OF_OLD_WORKERS = {
    (cause.words(""),): EXPLANATIONS[cause]
    for cause in (
        OlderWorker.NO_THRESHOLDS,
        OlderWorker.NO_NARROW_PRESET,
        OlderWorker.NO_GATE_WIDTH,
        OlderWorker.NO_TRAINING_ERROR,
        OlderWorker.NO_AUTO_GATE_WIDTH,
        OlderWorker.NO_CCA,
    )
}


class Startup(Loop):
    """The start of a run, which is now the first phase of its loop."""

    def commit(self, code_version: str, since: float | None = None) -> Commit:
        """Make and commit version 0."""
        return self.start(code_version, since)


def _replaced(name: str, successor: str) -> type:
    def refuse(*_: Any, **__: Any) -> NoReturn:
        message = f"{name} was a part of the engine's loop, and `engine.{successor}` has replaced it"
        raise ConfigError(message, hint="start runs with quorate.run")

    return type(name, (), {"__new__": refuse, "__doc__": f"Replaced by `engine.{successor}`."})


Attendance = _replaced("Attendance", "core.decide.attendance")
DecisionLog = _replaced("DecisionLog", "loop")
Dispatcher = _replaced("Dispatcher", "effects.inbox")
Encoding = _replaced("Encoding", "effects.encoding.encode")
Listener = _replaced("Listener", "effects.inbox")
Scheduler = _replaced("Scheduler", "core.decide")
SiteMonitor = _replaced("SiteMonitor", "core.site_status")
StartupTasks = _replaced("StartupTasks", "core.start")
StartWait = _replaced("StartWait", "core.start")

at_start = _replaced("at_start", "core.start.statuses")
end_joint_start = _replaced("end_joint_start", "modes.same_members")
must_start_anew = _replaced("must_start_anew", "modes.early_start")
needs_other_versions = _replaced("needs_other_versions", "core.stragglers")
next_step = _replaced("next_step", "core.decide.decide")
note_pace = _replaced("note_pace", "core.short_tasks.pace_after")
phase = _replaced("phase", "core.decide.decide")
read = _replaced("read", "effects.inbox")
record_answered = _replaced("record_answered", "core.apply")
record_lost = _replaced("record_lost", "core.apply")
record_postponed = _replaced("record_postponed", "core.apply")
void_updates = _replaced("void_updates", "core.apply")
warn_of_latecomers = _replaced("warn_of_latecomers", "modes.same_members")
with_earlier_models = _replaced("with_earlier_models", "effects.comparisons.earlier_models")
with_models = _replaced("with_models", "core.decide.evaluation")
