"""`apply` is the only writer of a run's state. WRITERS says which function handles each fact and decision.

A writer changes the state, and yields the entries for the journal. The loop calls nothing else in this folder.
"""

from collections.abc import Callable, Iterable
from typing import Any

from quorate.orchestrator.engine.core import actions, facts
from quorate.orchestrator.engine.core.actions import Action
from quorate.orchestrator.engine.core.apply import loading, results, sites, stages, tasks, versions
from quorate.orchestrator.engine.core.facts import JournalEntry
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas import decisions

WRITERS: dict[type, Callable[[RunState, Any], Iterable[JournalEntry] | None]] = {
    # A loop takes up a run.
    facts.Loaded: loading.load,
    facts.Replayed: loading.end_replay,
    facts.Resumed: loading.resume,
    facts.StoreEmptied: loading.start_over,
    facts.CursorMoved: loading.move_cursor,
    # Tasks.
    decisions.Asked: tasks.ask,
    actions.Send: tasks.empty_outbox,
    decisions.Sent: tasks.mark_sent,
    decisions.Started: tasks.mark_started,
    facts.Heartbeats: tasks.note_heartbeats,
    facts.HealthChecked: tasks.send_unsent,
    facts.Waiting: tasks.send_due,
    facts.Setback: tasks.note_setback,
    decisions.Resent: tasks.resend,
    decisions.Postponed: tasks.postpone,
    decisions.Expired: tasks.expire,
    facts.Withdrawn: tasks.withdraw,
    facts.EvaluationPlanned: tasks.plan_evaluation,
    # Answers and their results.
    facts.Arrived: results.hold,
    facts.Failed: results.fail,
    facts.Released: results.release,
    facts.UpdateAccepted: results.accept,
    facts.UpdateRejected: results.reject,
    facts.ResultLost: results.lose,
    facts.Scored: results.add_scores,
    facts.Timed: results.note_pace,
    # Sites.
    facts.Heard: sites.hear,
    facts.Listened: sites.note_silence,
    facts.Observed: sites.observe,
    facts.Suspected: sites.suspect,
    facts.Removed: sites.note_removed,
    facts.Hung: sites.note_hung,
    facts.DiskFaults: sites.note_disk_faults,
    decisions.Offline: sites.set_offline,
    decisions.Paused: sites.pause,
    decisions.Invited: sites.invite,
    decisions.Joined: sites.join,
    facts.Refused: sites.refuse,
    # Rounds and versions.
    decisions.Retried: versions.retry,
    facts.RefinementBegun: versions.begin_refinement,
    facts.RefinementAnswered: versions.note_refinement,
    facts.RefinementEnded: versions.end_refinement,
    facts.Merging: versions.end_pause,
    facts.Revealed: versions.reveal,
    facts.Merged: versions.open_next_round,
    facts.Voided: versions.void,
    facts.Outdated: versions.expire_outdated,
    facts.StartedAnew: versions.start_anew,
    facts.Committed: versions.adopt,
    facts.FinishFlag: versions.note_finish_flag,
    decisions.Stopped: versions.stop,
    facts.Warned: versions.warn,
    # The start.
    facts.StageBegun: stages.begin,
    facts.StageAnswered: stages.answer,
    facts.StagePaused: stages.pause,
    facts.StageResumed: stages.resume,
    actions.Show: stages.refresh,
    facts.Replanned: stages.replan,
    facts.Described: stages.note_descriptions,
    facts.Agreed: stages.agree,
    facts.RestartPlanned: stages.plan_restart,
}

NEED_NEW_OBSERVATION = {
    decisions.Asked,
    decisions.Retried,
    decisions.Closed,
    decisions.Refined,
    decisions.Stopped,
    facts.CursorMoved,
    facts.StageBegun,
}
"""After these, the loop reads the stream again before it gives up a task or closes a round."""

PROBLEMS = ("resent", "lost", "rejected")
"""The events that may explain why a round has too few updates."""


def apply(state: RunState, action: Action) -> list[JournalEntry]:
    """Change the state by a fact or a decision, and return what the journal is to record.

    Most commands change nothing. Nor do `Closed` and `Refined`: their effects report the new version in facts.
    """
    if type(action) in NEED_NEW_OBSERVATION:
        state.observation = None
    writer = WRITERS.get(type(action))
    entries = list(writer(state, action) or ()) if writer else []
    state.problems += [entry for entry in entries if entry.event in PROBLEMS]
    return entries
