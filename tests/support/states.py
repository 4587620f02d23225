"""States of a run that a test makes by hand, without a loop or any store."""

from dataclasses import replace

from quorate.orchestrator.engine.core.apply import apply
from quorate.orchestrator.engine.core.facts import Committed, Loaded, Merged
from quorate.orchestrator.engine.core.rules import Rules
from quorate.orchestrator.engine.core.site import Site
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.experiment.straggler_policy import StragglerPolicy
from quorate.schemas.causes import Cause
from quorate.schemas.decisions import Asked, Closed, DecisionHeader, Expired, Retried, Sent, Started
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL, BlobRef
from quorate.schemas.rounds import Rounds
from quorate.schemas.run_records import Commit

BLOB = BlobRef(key="blob", sha256="0" * 64, size=1)
PLAIN = Experiment.model_validate({"name": "r", "data": {"params": {"root": "/nowhere"}}, "method": {"name": "fedavg"}})


class FirstFree:
    def pick(self, free, budget, random):
        return list(free[:budget])


class NoSimulation:
    scale = 1.0

    def due(self, task, arrived):
        return max(arrived, task.asked_at) if task.kind == "train" else arrived

    def drops(self, task):
        return False

    def away(self, clients, at):
        return {}


def rules_for(made, **rules):
    """The rules of a run `r`. made: an experiment, or only its rounds."""
    experiment = PLAIN.model_copy(update={"rounds": made}) if isinstance(made, Rounds) else made
    plain = Rules("r", experiment, StragglerPolicy(experiment.rounds), FirstFree(), NoSimulation())
    return replace(plain, **rules)


def commit_of(descriptions=(), version=0, **fields):
    given = {"run": "r", "at": 0.0, "setting": BLOB, "models": {version: {ALL: BLOB}}, "cursor": "0", "journal": BLOB}
    return Commit.model_construct(**given | fields, version=version, descriptions=tuple(descriptions))


def state_of(made, *, rules=None, descriptions=(), **fields):
    """A state in its rounds. rules: changes to `rules_for`. fields: those of the state."""
    state = RunState(rules_for(made, **(rules or {})), **fields)
    state.commit = commit_of(descriptions, state.version)
    state.model_blobs = state.model_blobs or {version: {ALL: BLOB} for version in range(state.version + 1)}
    return state


def set_site(state, site, *, signs=None, **status):
    """Change fields of a site's status, and of its signs."""
    state.sites[site] = Site(replace(state.status(site), **status), replace(state.signs(site), **(signs or {})))


def applied(state, *actions, at=0.0):
    """Apply facts and decisions, the latter as if they were made then. Returns the entries for the journal."""
    timed = (a.model_copy(update={"at": at}) if isinstance(a, DecisionHeader) and a.at is None else a for a in actions)
    return [entry for action in timed for entry in apply(state, action)]


def ask(state, *tasks, at=0.0, group=ALL):
    """Open these tasks as the next batch of a group."""
    return applied(
        state, Asked(version=state.version, group=group, batch=state.rounds[group].batches, tasks=tasks), at=at
    )


def expire(state, task_id):
    return applied(state, Expired(version=state.version, task_id=task_id, reason=Cause.GIVEN_UP.reason()))


def retry(state, at):
    return applied(state, Retried(version=state.version, number=state.rounds[ALL].retries + 1), at=at)


def mark_sent(state, *task_ids):
    return applied(state, Sent(version=state.version, task_ids=task_ids))


def mark_started(state, task_id, at):
    return applied(state, Started(version=state.version, task_ids=(task_id,)), at=at)


def open_next_round(state, at, counted=()):
    """Make and commit the next version of a run with one group. counted: the task and client of each update."""
    closed = Closed(version=state.version, counted=tuple(counted), without=())
    models = state.model_blobs | {state.version + 1: {ALL: BLOB}}
    commit = commit_of(state.descriptions, state.version + 1, models=models)
    return applied(state, Merged(closed, at, groups=[ALL], changed=[ALL]), Committed(commit))


def loaded(made, commit):
    """A new state that has loaded a commit. made: as for `rules_for`."""
    state = RunState(rules_for(made))
    applied(state, Loaded(commit))
    return state
