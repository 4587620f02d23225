"""A loop takes up a run: it loads a commit, replays the stream, and resumes."""

from quorate.orchestrator.engine.core import facts, groups
from quorate.orchestrator.engine.core.apply import records
from quorate.orchestrator.engine.core.ledger import Ledger
from quorate.orchestrator.engine.core.site import Signs, Site, Status
from quorate.orchestrator.engine.core.state import Phase, RunState
from quorate.schemas.messages import ALL
from quorate.schemas.run_records import Commit, Round


def load(state: RunState, loaded: facts.Loaded) -> list[facts.JournalEntry]:
    """Fill a new state from a commit."""
    commit = loaded.commit
    state.phase = Phase.REPLAY
    state.commit = commit
    state.cursor = commit.cursor
    state.invites_again = loaded.invites_again
    state.deleted_behaviour = loaded.deleted_behaviour
    _load_versions(state, commit)
    _load_clients(state, commit)
    _load_sites(state, commit)
    _load_tasks(state, commit)  # last, because their deadlines depend on the rest
    asked = {client: task.task_id for task in commit.open if task.kind == "train" for client in task.clients}
    accepted = [(update.client, update.task_id, update.base) for update in commit.accepted]
    anew = {"first_version": state.first_version} if state.first_version else {}
    return [facts.entry("loaded", commit.at, commit.version, open=asked, accepted=accepted, **anew)]


def _load_versions(state: RunState, commit: Commit) -> None:
    bases = tuple(range(max(0, commit.version - state.spec.kept_versions), commit.version + 1))
    fresh = Round(bases=bases, since=commit.at, opened_at=commit.at)
    models = commit.models.get(commit.version, {ALL: None})
    state.version = commit.version
    state.rounds = {group: commit.rounds.get(group, fresh) for group in models}
    state.roster = groups.Roster.of(commit.descriptions, commit.assignment, models)
    state.model_blobs = dict(commit.models)
    state.closing = {refining.group: refining for refining in commit.refining}
    state.changes = dict(commit.changes)
    state.first_changes = commit.first_changes
    state.validation = commit.validation
    state.restart = commit.restart


def _load_clients(state: RunState, commit: Commit) -> None:
    state.accepted = {(update.task_id, update.client): update for update in commit.accepted}
    state.seen = set(commit.seen)
    state.latest = dict(commit.table)
    state.private = dict(commit.private)
    state.own_models = dict(commit.own_models)
    state.paces = dict(commit.paces)
    state.placed = dict(commit.placed)
    state.ledger = Ledger(
        max_updates=state.rules.max_updates,
        entries=dict(commit.ledger),
        staleness=dict(commit.staleness),
        revealed=dict(commit.revealed),
        failures=dict(commit.failures),
    )


def _load_sites(state: RunState, commit: Commit) -> None:
    for site in (*commit.refused, *commit.offline):
        is_offline = site in commit.offline
        status = Status(is_offline=is_offline, refusal=commit.refused.get(site))
        state.sites[site] = Site(status, Signs(seems_offline=is_offline))


def _load_tasks(state: RunState, commit: Commit) -> None:
    state.seq = commit.seq
    state.open.update({task.task_id: task for task in commit.open})
    state.expired = {task.task_id: task for task in commit.expired}
    for held in commit.held:  # when it is due depends on its task
        records.hold(state, held)
    state.finished = dict(commit.finished)


def end_replay(state: RunState, replayed: facts.Replayed) -> None:
    """From now on, the loop makes its own decisions."""
    state.phase = Phase.RESUME
    state.resumed_at = replayed.at


def resume(state: RunState, resumed: facts.Resumed) -> None:
    """Begin the rounds, and send what may not have been sent."""
    state.phase = Phase.ROUNDS
    state.outbox = tuple(task.task_id for task in state.unsent(resumed.at))
    state.observation = None


def start_over(state: RunState, emptied: facts.StoreEmptied) -> None:
    """Have all tasks sent again. Invited sites get their whole time again, because the run may have ended long ago."""
    state.cursor = emptied.cursor
    for task in list(state.open.values()):
        records.change_task(state, task.task_id, sent=False)
        if task.kind == "describe":
            records.change_task(state, task.task_id, asked_at=max(emptied.at, task.asked_at), started_at=None)


def move_cursor(state: RunState, moved: facts.CursorMoved) -> None:
    """Note how far the stream was read."""
    state.cursor = moved.cursor
