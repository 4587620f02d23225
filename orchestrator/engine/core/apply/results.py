"""The answer to a task: it is held, released when it is due, and then each of its results counts or not."""

from collections.abc import Iterator

from quorate.orchestrator.engine.core import admission, facts, short_tasks, stragglers, validation
from quorate.orchestrator.engine.core.apply import records, tasks
from quorate.orchestrator.engine.core.facts import JournalEntry, entry
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Cause
from quorate.schemas.messages import Manifest
from quorate.schemas.run_records import Accepted, Held, OpenTask


def hold(state: RunState, arrived: facts.Arrived) -> Iterator[JournalEntry]:
    """Ignore a manifest, drop it (a simulated dropout), or hold it until it is due. A late site's needs a decision."""
    manifest = arrived.manifest
    if state.awaits_description(manifest.task_id):
        records.await_decision(state, manifest.task_id, manifest)
        return
    is_duplicate = manifest.task_id in state.held or manifest.task_id in state.finished
    queries = sum(max(0, int(result.metrics.get("queries", 0))) for result in manifest.results)
    if queries and not is_duplicate:  # they were made, even if the answer does not count
        yield entry("queried", arrived.at, state.version, task=manifest.task_id, queries=queries)
    task = state.find(manifest)
    if task is None or not admission.is_awaited(state, manifest):
        cause = Cause.DUPLICATE if is_duplicate else Cause.UNKNOWN_TASK
        yield entry("ignored", arrived.at, state.version, task=manifest.task_id, **cause.reason().facts)
        return
    _note_answer(state, task, manifest, arrived.at)
    due = state.rules.simulation.due(task, arrived.at)
    if due < float("inf") and not state.rules.simulation.drops(task):
        records.hold(state, Held(due=due, manifest=manifest))


def _note_answer(state: RunState, task: OpenTask, manifest: Manifest, at: float) -> None:
    state.undecided.pop(task.task_id, None)
    if task.kind == "encode" and _may_encode_more(state, task, manifest):
        records.await_decision(state, task.task_id, manifest)
    if state.spec.task_s:
        records.change_signs(state, task.site, answered_at=at)
    if task.started_at is None:
        tasks.begin(state, task.task_id, task.asked_at)  # a worker has begun it, so its deadline counts


def _may_encode_more(state: RunState, task: OpenTask, manifest: Manifest) -> bool:
    """Whether one process of a site has encoded some images, while another works on its invitation."""
    begun = (invitation for invitation in stragglers.joining_tasks(state) if invitation.started_at is not None)
    has_encoded = bool(manifest.encodes) or manifest.encodes_on
    return has_encoded and task.task_id in state.open and any(other.site == task.site for other in begun)


def fail(state: RunState, failed: facts.Failed) -> Iterator[JournalEntry]:
    """Give up a task that its worker cannot do. A late site's answer needs a decision."""
    task = failed.task
    if task.kind == "describe":
        records.await_decision(state, task.task_id, failed.failure)
    elif task.kind == "merge":
        records.remove_task(state, task.task_id)
        state.closing[task.group] = state.closing[task.group].model_copy(update={"reason": failed.failure.message})
    else:
        if task.site and failed.failure.refused:
            yield from records.refuse_site(state, task.site, failed.failure.message, failed.at)
        records.finish_task(state, task)
        for client in task.clients:
            yield from lose(state, facts.ResultLost(task, client, failed.failure.reason, failed.at))


def release(state: RunState, released: facts.Released) -> Iterator[JournalEntry]:
    """End the task of a manifest that is due."""
    held = state.held.pop(released.task_id)
    if (task := state.find(held.manifest)) is None:
        yield entry("ignored", held.due, state.version, task=released.task_id, **Cause.UNKNOWN_TASK.reason().facts)
        return
    records.finish_task(state, task)
    yield answered(state, task, held.manifest, held.due)


def answered(state: RunState, task: OpenTask, manifest: Manifest, at: float) -> JournalEntry:
    """Return the entry for a task that was answered."""
    return entry(
        "answered",
        at,
        state.version,
        task=task.task_id,
        kind=task.kind,
        attempt=manifest.attempt,
        worker=manifest.worker,
        device=manifest.device,
        seconds=manifest.seconds,
        encodes=manifest.encodes,
    )


def accept(state: RunState, accepted: facts.UpdateAccepted) -> list[JournalEntry]:
    """Count an update in the open round, and advance the client's private state."""
    task = accepted.task
    result = accepted.result
    client = result.client
    lag = state.lag(task)
    state.accepted[task.task_id, client] = _as_stored(accepted)
    state.seen.add((client, task.base, task.group))
    if result.private is not None and state.private.get(client) == task.private.get(client):
        state.private[client] = result.private  # a late answer to an older state must not undo it
    event = "late" if lag else "accepted"
    state.ledger.count((client,), **{event: 1})
    state.ledger.failures.pop(client, None)
    details = _about_update(task, accepted.size) | {"weight": result.weight, "lag": lag, "metrics": result.metrics}
    if task.portion and result.steps:
        details |= {"steps": result.steps, "share": task.portion.share}
    return [entry(event, accepted.at, state.version, client, **details)]


def _as_stored(accepted: facts.UpdateAccepted) -> Accepted:
    task = accepted.task
    result = accepted.result
    assert result.update is not None, "admission refuses a result without an update"
    loss = result.metrics.get("loss", -1.0)
    return Accepted(
        task_id=task.task_id,
        client=result.client,
        base=task.base,
        group=task.group,
        update=result.update,
        weight=result.weight,
        at=accepted.at,
        private=result.private,
        seconds=accepted.at - task.asked_at,
        loss=loss if loss >= 0 else None,
        replaces=accepted.replaces,
    )


def reject(state: RunState, rejected: facts.UpdateRejected) -> list[JournalEntry]:
    """Record an update that does not count. The ledger knows only clients that were asked."""
    if rejected.client in rejected.task.clients:
        state.ledger.count((rejected.client,), rejected=1)
    details = _about_update(rejected.task, rejected.size) | rejected.rejection.facts
    return [entry("rejected", rejected.at, state.version, rejected.client, **details)]


def _about_update(task: OpenTask, size: int) -> dict[str, object]:
    return {"task": task.task_id, "base": task.base, "group": task.group, "bytes": size}


def lose(state: RunState, lost: facts.ResultLost) -> Iterator[JournalEntry]:
    """Record that a client has no result. It counts as failing at once if it has used up its time."""
    yield from records.count_as_lost(state, lost.task, (lost.client,), lost.reason, lost.at)
    if lost.task.kind == "train" and lost.reason.code == Cause.OVERDUE:
        state.ledger.give_up((lost.client,))


def add_scores(state: RunState, scored: facts.Scored) -> list[JournalEntry]:
    """Count a client's evaluation in the search for the best version, and keep its own model."""
    result = scored.result
    version = scored.task.base
    site = scored.task.site or ""
    score = state.rules.experiment.evaluate.score
    if (accuracy := result.metrics.get("validation")) is not None:
        state.validation = validation.add(state.validation, version, site, accuracy)
        state.validation = validation.add_by_images(state.validation, version, site, result.metrics)
    if score != "accuracy" and (counts := result.validation_predictions):
        state.validation = validation.add_predictions(state.validation, version, site, counts, score)
    if result.own_model:
        state.own_models[result.client] = result.own_model
    return [entry("evaluated", scored.at, version, result.client, **scored.scores)]


def note_pace(state: RunState, timed: facts.Timed) -> None:
    """Keep what an accepted update shows of its owner's speed."""
    if pace := short_tasks.pace_after(state, timed):
        state.paces[timed.result.client] = pace
