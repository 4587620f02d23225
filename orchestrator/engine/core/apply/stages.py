"""The stages of the start, and what the run learns in them."""

from collections.abc import Iterator
from dataclasses import replace

from quorate.orchestrator.engine.core import facts
from quorate.orchestrator.engine.core.actions import Show
from quorate.orchestrator.engine.core.apply import records
from quorate.orchestrator.engine.core.facts import JournalEntry, entry
from quorate.orchestrator.engine.core.start import after_pause_s, sites_without_answer, start_of
from quorate.orchestrator.engine.core.state import Pause, RunState
from quorate.schemas.messages import Description, Manifest
from quorate.schemas.run_records import OpenTask
from quorate.schemas.waiting import Trouble


def begin(state: RunState, begun: facts.StageBegun) -> None:
    """Replace the open tasks. Those that the stage before has asked too go on as they are."""
    start = start_of(state)
    start.stage = begun.stage
    start.setting = begun.setting
    start.asked = begun.tasks
    start.answers = {}
    start.read = {}
    start.given_up = {}
    start.began = begun.at
    start.end = begun.at + state.rules.experiment.start_s
    state.pause = None
    state.expired = {}
    state.open.clear()
    state.open.update({task.task_id: task for task in begun.tasks})
    state.task_notes = {task_id: notes for task_id, notes in state.task_notes.items() if task_id in state.open}


def answer(state: RunState, answered: facts.StageAnswered) -> Iterator[JournalEntry]:
    """Keep the answer to a task."""
    start = start_of(state)
    task_id = answered.task.task_id
    records.remove_task(state, task_id)
    start.answers[task_id] = answered.answer
    if answered.description is not None:
        start.read[task_id] = answered.description
    if isinstance(answered.description, Description):
        yield from _take_back_refusal(state, answered.task.site, answered.at)
    if isinstance(answered.answer, Manifest):
        details = answered.answer.model_dump(include={"encodes", "seconds", "worker"})
        yield entry("answered", answered.at, 0, task=task_id, **details)
    elif answered.drops_out:
        _show_dropout(state, answered.task, answered.answer)


def _take_back_refusal(state: RunState, site: str | None, at: float) -> Iterator[JournalEntry]:
    if state.status(site).has_refused:
        records.set_status(state, site, replace(state.status(site), refusal=None))
        yield entry("invited", at, 0, sites=[site])


def give_up(state: RunState, task: OpenTask) -> None:
    """Keep why a task has failed in its last attempt."""
    setback = state.undecided[task.task_id]
    assert isinstance(setback, facts.Setback), "the start gives a task up only after a setback"
    start = start_of(state)
    start.given_up[task.task_id] = setback.reason.words
    _show_dropout(state, task, setback.reason.words)


def _show_dropout(state: RunState, task: OpenTask, words: str) -> None:
    """Name a site that cannot describe its data at once, because the wait for the others may take days."""
    if task.site and task.kind == "describe" and not state.signs(task.site).trouble:
        trouble = Trouble(kind="refusal", reason=words[: records.LONGEST_REASON])
        records.change_signs(state, task.site, trouble=trouble)


def reconsider(state: RunState, now: float) -> None:
    """Work out what the answers so far mean, and so how long the stage waits for each site."""
    start = start_of(state)
    assert start.stage is not None, "the loop listens only in a stage"
    start.outlook = start.stage.outlook(state, sites_without_answer(state), now)
    records.derive_statuses(state, now)


def refresh(state: RunState, show: Show) -> None:
    """Let the display of the start know what the heartbeats have just shown."""
    if state.start:
        records.derive_statuses(state, show.at)


def pause(state: RunState, paused: facts.StagePaused) -> Iterator[JournalEntry]:
    """Wait longer for the sites that the run needs."""
    yield from records.begin_pause(state, paused.sites, paused.limit_s, paused.words, paused.at)
    reconsider(state, paused.at)


def resume(state: RunState, resumed: facts.StageResumed) -> Iterator[JournalEntry]:
    """End the pause, and wait once more, because the outage may be over for the other sites too."""
    start = start_of(state)
    now = resumed.at
    if state.pause and state.paused_for(now):  # else it was in vain
        yield entry("resumed", now, 0, seconds=now - state.pause.since)
    records.set_pause(state, Pause(frozenset(), now, now))  # this stage has had its pause
    for site in state.offline_sites():
        records.change_signs(state, site, silent_since=now, seems_offline=False)
        records.set_status(state, site, replace(state.status(site), is_offline=False))
    start.began = now
    start.end = max(start.end, now + after_pause_s(state))
    reconsider(state, now)


def replan(state: RunState, replanned: facts.Replanned) -> None:
    """Adopt the rules that suit the sites."""
    state.rules = replanned.rules


def note_descriptions(state: RunState, described: facts.Described) -> None:
    """Keep the descriptions that fit together."""
    start = start_of(state)
    start.descriptions = described.descriptions


def agree(state: RunState, agreed: facts.Agreed) -> None:
    """Keep what the run has agreed on."""
    start = start_of(state)
    start.agreed = agreed.setting
    start.descriptions = agreed.descriptions
    start.absent = agreed.absent


def plan_restart(state: RunState, planned: facts.RestartPlanned) -> None:
    """Keep the restart for the commit of version 0."""
    state.restart = planned.restart
