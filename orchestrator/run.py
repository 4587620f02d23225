"""One run from its experiment to its report: start reading here. This module holds the order of the steps."""

import contextlib
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Literal, NamedTuple

import structlog
from pydantic import TypeAdapter, ValidationError

from quorate import __version__
from quorate.compute.tensors import fingerprint
from quorate.data.reading.part_names import part_named
from quorate.infra.object_store.presigned import WRITE_ONCE
from quorate.infra.queues.bus import LocalBus
from quorate.infra.runtime import CheckedStore, Runtime
from quorate.infra.state_store.stream_copy import CopiedStream
from quorate.learning.inference.adapter_file import flatten_groups
from quorate.orchestrator.engine.core.errors import exchange_error
from quorate.orchestrator.engine.effects import awaited_clients, lost_tasks
from quorate.orchestrator.engine.effects.final_model import awaits_evaluation, send_to_absent_sites
from quorate.orchestrator.engine.effects.protected_rounds import keeping_lease, require_key_holder
from quorate.orchestrator.engine.effects.registration import sites_joined_later
from quorate.orchestrator.engine.effects.unwanted_tasks import withdraw_at_end
from quorate.orchestrator.engine.loop import Loop
from quorate.orchestrator.experiment import loader, preflight, refused_changes
from quorate.orchestrator.experiment.loader import normalised
from quorate.orchestrator.experiment.outside_plugins import plugin_code
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.monitoring.broadcast import Broadcast
from quorate.orchestrator.outcome import summary
from quorate.orchestrator.outcome.exchanged_labels import exchanges_at_end
from quorate.orchestrator.storage import clearing, keys, more_versions, personal_models
from quorate.orchestrator.storage.cleanup import sweep
from quorate.orchestrator.storage.commits import LARGEST_EXPERIMENT, Commits, put_once
from quorate.orchestrator.storage.lease import Lease, LeasedBlobs, loop_name
from quorate.orchestrator.storage.outages import TRANSIENT, Backoff, OutageLog, with_retries
from quorate.orchestrator.storage.places import moved_setting
from quorate.orchestrator.storage.run_folder import Outcome, Version
from quorate.orchestrator.storage.waiting import save_waiting
from quorate.schemas.advice import Command, Flag
from quorate.schemas.base import canonical
from quorate.schemas.causes import Stop
from quorate.schemas.delivery import as_result
from quorate.schemas.errors import (
    BlobCorrupt,
    BlobError,
    BlobExists,
    BlobMissing,
    Cancelled,
    ConfigError,
    KeyHolderUnavailable,
    QuorateError,
    RunFailed,
    SettingsError,
    StoreError,
)
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.experiment import Experiment, Setting, StoredExperiment
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.messages import OWN
from quorate.schemas.migrations.domains import as_begun
from quorate.schemas.privacy import PrivacySpent
from quorate.schemas.run_records import Commit, Event, Final
from quorate.schemas.validation_errors import main_error
from quorate.schemas.waiting import KEY_HOLDER

SWEEP_S = 30.0
"""How long a run that has ended waits for a store that does not answer, to delete unneeded objects."""

log = structlog.get_logger()


class Ending(NamedTuple):
    """How a run has ended, as in `Final`."""

    status: Literal["finished", "failed", "cancelled"]
    reason: str = ""
    code: str = ""
    cause: str = ""


def execute(
    plan: Plan,
    runtime: Runtime,
    run: str,
    watch: Callable[[Event], None],
    *,
    wait_s: float = 0.0,
    patience_s: float = 0.0,
    reopen: bool = False,
    is_submitted: bool = False,
) -> Outcome:
    """Start or continue a run, and return its outcome when it has ended. Raises LeaseLost.

    If a store does not answer, the run waits for it and then goes on from the last commit, as after a crash. After a
    KeyboardInterrupt it can be resumed.

    wait_s: how long to wait until another loop gives the run up. patience_s: how long a store may be away.
    reopen: go on although the run has failed for lack of sites, and ask those again that have refused.
    is_submitted: the key holder may be away for any time, because the service would only start the loop again.
    """
    lease = Lease(run, loop_name(), runtime.state)
    backoff = Backoff(lease, patience_s, outlasts_key_holder=is_submitted)
    broadcast = Broadcast(watch, partial(save_waiting, runtime.state, run))
    owned = _under_lease(runtime, lease)
    outages = OutageLog(time.time())
    try:
        while True:
            try:
                lease.acquire(wait_s=wait_s)
                wait_s = 0.0
                with keeping_lease(lease):
                    return _run(plan, owned, lease, broadcast, outages, reopen=reopen)
            except TRANSIENT as e:
                outages.note(e)
                _show_outage(broadcast, e, outages.away, backoff, runtime.bus.clock.now())
                backoff.wait(e)
                runtime.bus.clock.restart()
    finally:
        with contextlib.suppress(StoreError):  # then the lease ends by itself
            lease.release()


def _under_lease(runtime: Runtime, lease: Lease) -> Runtime:
    stream = runtime.stream if isinstance(runtime.bus, LocalBus) else CopiedStream(runtime.stream)
    stream = CheckedStore(stream, lease.touch, "append", "trim", "delete")
    return replace(runtime, blobs=LeasedBlobs(runtime.blobs, lease), stream=stream)


def _show_outage(broadcast: Broadcast, error: QuorateError, store: str, backoff: Backoff, now: float) -> None:
    version, facts = broadcast.version or backoff.lease.version, {"reason": error.message, "store": store}
    broadcast.watch(Event(event="away", at=now, wall=time.time(), version=version, facts=facts))
    if store == KEY_HOLDER:
        broadcast.watch(awaited_clients.for_key_holder(backoff.lease.run, now, version, backoff.left_s(error)))


def _run(
    plan: Plan, runtime: Runtime, lease: Lease, broadcast: Broadcast, outages: OutageLog, *, reopen: bool
) -> Outcome:
    if outages.away == KEY_HOLDER:
        require_key_holder(runtime, lease)
    commits = Commits(lease.run, runtime.blobs)
    experiment = continued(plan.experiment, runtime, lease.run)
    if experiment != plan.experiment:  # its plugins may have other parameters
        plan = loader.plan(experiment)
    store_experiment(plan.experiment, runtime, lease.run)
    if reopen and (final := commits.final()) and more_versions.is_resumable(final.code):
        more_versions.reopen(commits, plan.experiment)
    if not (had_ended := commits.final() is not None):
        require_write_once(runtime, lease.run)
        broadcast.catch_up(_events_so_far(commits))
        _run_to_end(plan, runtime, commits, lease, broadcast.watch, outages=outages, reopened=reopen)
    if final := commits.final():
        is_cleared = clearing.is_due(plan.experiment, final)
        has_personal_models = plan.method.has_personal_models  # at a site, the joint model would hide them
        if is_cleared:
            is_needed = awaits_evaluation(plan.experiment, commits, final, has_personal_models=has_personal_models)
            clearing.clear(commits, plan.experiment, keeps_models=is_needed)
        again = (had_ended or is_cleared) and not has_personal_models
        send_to_absent_sites(plan.experiment, runtime, commits, final, again=again)
        withdraw_at_end(runtime.sent, final)
    _clean(commits, runtime)
    found = outcome(commits)
    runtime.state.forget(lease.run)  # last of all, because long reads renew the lease, which stores a value
    return found


def _events_so_far(commits: Commits) -> list[Event]:
    """What a watcher that starts now must know: the events up to version 0, and the sites that joined since."""
    last = commits.last()
    if last is None:
        return []
    events = commits.beginning()
    known = Evaluations(events)
    return [*events, *sites_joined_later({*known.clients, *known.held_out}, last)]


def continued(experiment: Experiment, runtime: Runtime, run: str) -> Experiment:
    """The experiment with the defaults that the run began with; unchanged for a new run. Raises ConfigError."""
    stored = _stored(runtime, run)
    if stored is None:
        return experiment
    asked = experiment.continuing(stored)
    return stored if stored.legacy and _is_same(stored, asked) else asked  # its journal has the stored spelling


def store_experiment(experiment: Experiment, runtime: Runtime, run: str) -> None:
    """Store the experiment with the run. If it extends the stored one, the run goes on with it.

    Raises ConfigError if the run was started with another experiment.
    """
    if _stored(runtime, run) is None:  # read before the write, because some stores would overwrite it
        put_once(runtime.blobs, keys.experiment(run), canonical(experiment))
    known = stored_experiment(runtime, run)
    if _is_same(known, experiment):
        return
    commits = Commits(run, runtime.blobs)
    if not is_extension(known, experiment):
        raise refused_changes.refusal(run, known, experiment, spent_so_far(commits) if known.privacy else None)
    last, final = commits.last(), commits.final()
    preflight.check_extension(known, loader.plan(experiment), run, last.version if last else 0)
    is_longer = experiment.rounds.versions > known.rounds.versions
    if final and final.status == "finished" and not commits.cleared() and not is_longer and not _has_ended_early(final):
        hint = "raise rounds.versions too, or choose another " + Flag("name")
        raise ConfigError(f"run {run} has finished", hint=hint)
    more_versions.reopen(commits, experiment)


def _has_ended_early(final: Final) -> bool:
    return final.cause in (Stop.SETTLED, Stop.ON_REQUEST, Stop.REMOVED)


def continues(known: Experiment, asked: Experiment) -> bool:
    """Whether a run of the known experiment can go on with the other one. Raises PluginError."""
    return _is_same(known, asked.continuing(known)) or is_extension(known, asked)


def is_extension(known: Experiment, asked: Experiment) -> bool:
    """Whether the other experiment only has more versions, sites or time than the known one. Raises PluginError."""
    return more_versions.is_extension(normalised(known), normalised(asked.continuing(known)))


def spent_so_far(commits: Commits) -> PrivacySpent | None:
    """The privacy budget that the run's versions have spent; None without privacy, or before version 1."""
    spent = summary.privacy(commits.journal())
    return spent[max(spent)] if spent else None


def _is_same(known: Experiment, asked: Experiment) -> bool:
    return canonical(known) == canonical(asked) or canonical(normalised(known)) == canonical(normalised(asked))


def require_write_once(runtime: Runtime, run: str) -> None:
    """Raise SettingsError unless the store refuses to write the experiment of the run a second time.

    In a store that does not, two loops would replace each other's versions unnoticed.
    """
    key = keys.experiment(run)
    same = runtime.blobs.read(key, limit=LARGEST_EXPERIMENT)
    try:
        runtime.blobs.put(key, same, if_absent=True)
    except BlobExists:
        return
    with contextlib.suppress(BlobError):  # the error below matters more
        if list(runtime.blobs.keys(keys.root(run))) == [key]:  # the run has just begun: leave nothing behind
            runtime.blobs.delete(key)
    raise SettingsError(f"QUORATE_BLOBS: {runtime.store} overwrites what may be written only once", hint=WRITE_ONCE)


def stored_experiment(runtime: Runtime, run: str) -> Experiment:
    """The experiment of a run that was started before. Raises ConfigError if there is none, or it cannot be read."""
    stored = _stored(runtime, run)
    if stored is None:
        raise ConfigError(f"there is no run {run!r} in the store", hint=Command("runs") + " lists them")
    return stored


def _stored(runtime: Runtime, run: str) -> Experiment | None:
    try:
        text = runtime.blobs.read(keys.experiment(run), limit=LARGEST_EXPERIMENT)
    except BlobMissing:
        return None
    try:
        return TypeAdapter[Experiment](StoredExperiment).validate_json(text)
    except ValidationError as e:
        found = main_error(e)
        what = ": ".join(filter(None, [".".join(map(str, found["loc"])), found["msg"]]))
        hint = "was it written by another version of quorate?"
        raise ConfigError(
            f"the experiment of run {run!r} cannot be read: {' '.join(what.split())[:200]}", hint=hint
        ) from None


def exists(runtime: Runtime, run: str) -> bool:
    """Whether the store holds anything of this run."""
    return next(iter(runtime.blobs.keys(keys.root(run))), None) is not None


def outcome(commits: Commits) -> Outcome:
    """The outcome of a run, from what is stored."""
    commit, events = commits.last(), commits.journal()
    models = commit.models[commit.version] if commit else {}
    tensors = {group: commits.get_model(blob) for group, blob in models.items()}
    experiment = first(events, StartedEvent).experiment
    sha256 = fingerprint(as_result(experiment, flatten_groups(tensors))) if tensors else None
    report = summary.build_report(commits.run, events, sha256)
    personal = personal_models.read_stored(commits.blobs, events, report)
    split = Setting.model_validate_json(commits.blobs.get(commit.setting)).split if commit else None
    is_last = commits.is_last_the_best()
    best = Version(commit.version, tensors, commit.assignment) if commit and is_last else _best(commits)
    return Outcome(report, events, tensors, commit, best, personal=personal, split=split)


def _best(commits: Commits) -> Version | None:
    final = commits.final()
    if final is None or final.best is None:
        return None
    tensors = {group: commits.get_model(blob) for group, blob in final.best.models.items()}
    return Version(final.best.version, tensors, final.best.assignment)


def _run_to_end(
    plan: Plan, runtime: Runtime, commits: Commits, lease: Lease, watch: Callable[[Event], None], *,
    outages: OutageLog, reopened: bool,
) -> None:  # fmt: skip
    """Start the run or go on with it until it ends, and record how it has ended."""
    loop = Loop(plan, runtime, commits, lease, watch)
    ending = Ending("finished")
    lacks_key_holder = runtime.is_key_holder_removed()  # if that happens later, the next attempt ends the run
    try:
        _take_up(loop, commits, lease, outages, reopened=reopened)
        loop.run_to_end()
        if loop.rounds:
            loop.rounds.refinement.warn_of_failures()
            if exchanges := exchanges_at_end(plan.method, commits, loop.journal.events):
                raise exchange_error(exchanges)
        if stop := loop.state.stop:
            ending = Ending("finished", stop.words, cause=stop.code)
    except (RunFailed, KeyHolderUnavailable) as e:
        is_for_good = lacks_key_holder and isinstance(e, KeyHolderUnavailable)
        ending = _ending(_without_key_holder(lease) if is_for_good else e, plan.experiment, lease)
    _record_end(loop, commits, ending, outages)
    lost_tasks.report_at_end(runtime, commits.run, loop.state)


def _take_up(loop: Loop, commits: Commits, lease: Lease, outages: OutageLog, *, reopened: bool) -> None:
    """Load the last commit into the loop. A new run makes version 0 first."""
    experiment = loop.plan.experiment
    last = commits.last()
    lease.version = last.version if last else 0  # the key holder may be away before that is loaded
    if last:
        commit = _with_present_data(last, commits, experiment)
    else:
        commit = loop.start(__version__, outages.began if outages.away else None)
    extended = more_versions.extended(commit, commits, experiment)
    loop.load(extended, invite_again=last is not None and (reopened or extended is not commit))
    if extended is not commit:
        loop.journal.record("extended", commit.at, commit.version, **_grown(experiment))
    if last and (edited := _edited_plugins(loop.plan, commits)):
        loop.journal.record("edited", commit.at, commit.version, plugin_code=edited)
    outages.record(loop.journal, commit.at, commit.version)


def _edited_plugins(plan: Plan, commits: Commits) -> dict[str, str]:
    """The digest of each plugin whose code is not that with which the run began."""
    now = plugin_code(plan)
    before = first(commits.beginning(), StartedEvent).plugin_code if now else {}
    return {name: code for name, code in now.items() if before.get(name, code) != code}


def _with_present_data(last: Commit, commits: Commits, experiment: Experiment) -> Commit:
    """The last commit, with a setting that makes workers read the data as at first, but where they are now."""
    stored = Setting.model_validate_json(commits.blobs.get(last.setting))
    moved = moved_setting(stored, experiment)
    setting = moved.model_copy(update={"experiment": as_begun(moved.experiment, last, part_named)})
    return last if setting == stored else last.model_copy(update={"setting": commits.put_setting(canonical(setting))})


def _record_end(loop: Loop, commits: Commits, ending: Ending, outages: OutageLog) -> None:
    at = loop.context.clock.now()
    last = commits.last()
    number = last.version if last else 0
    if loop.rounds:
        loop.rounds.delivery.record_unanswered(at)
    else:
        outages.record(loop.journal, at, number)
    best = loop.state.judged().best if loop.rounds and not (last and last.has_folds) else None
    facts: dict[str, object] = {"status": ending.status, "reason": ending.reason}
    if ending.code:
        facts["code"] = ending.code
    if ending.cause:
        facts["cause"] = ending.cause
    if best:
        facts["best"] = {"version": best.version, "validation": best.value(best), "score": best.measure}
    loop.journal.record("finished", at, number, **facts, **_kept_at_sites(last))
    stored = commits.put_journal(number, loop.journal.events)
    final = Final(run=commits.run, version=number, journal=stored, best=best, **ending._asdict())
    commits.finish(_with_setting(final, loop, last))


def _with_setting(final: Final, loop: Loop, last: Commit | None) -> Final:
    """Name the last setting unless the commit does. The sweep then keeps it for absent sites."""
    setting = (loop.rounds.versions.last_setting or loop.state.commit.setting) if loop.rounds else None
    return final if last and setting == last.setting else final.model_copy(update={"setting": setting})


def _without_key_holder(lease: Lease) -> RunFailed:
    """The error for a run that cannot even end in order, as when a sum was being unmasked."""
    hint = f"its last model is {lease.run}@{lease.version}" if lease.version else "invite a new one"
    return RunFailed(f"the run has ended, because {Stop.REMOVED.words(KEY_HOLDER)}", hint=hint)


def _ending(error: Exception, experiment: Experiment, lease: Lease) -> Ending:
    """How an error ends a run. Raises an outage again, unless the run is cancelled."""
    if not isinstance(error, RunFailed):
        if not lease.state.flagged(lease.run, "cancel"):
            raise error
        error = Cancelled(f"run {lease.run} was cancelled")
    status: Literal["failed", "cancelled"] = "cancelled" if isinstance(error, Cancelled) else "failed"
    trains_at_sites = experiment.sites and not experiment.evaluate.all_images
    is_resumable = trains_at_sites and more_versions.is_resumable(error.code)
    return Ending(status, f"{error}; the run can be resumed" if is_resumable else str(error), error.code)


def _grown(experiment: Experiment) -> dict[str, object]:
    """For the journal: the values that an extended run has now."""
    rounds = experiment.rounds.model_dump(include={"deadline_s", "retries", *more_versions.COUNTS})
    return {"versions": experiment.rounds.versions} | ({"rounds": rounds} if experiment.sites else {})


def _kept_at_sites(last: Commit | None) -> dict[str, dict[str, str]]:
    """For the journal: the ids of the private states at sites, by which owners find their personal models."""
    ids = {client: ref.sha256 for client, ref in last.private.items() if ref.key.startswith(OWN)} if last else {}
    return {"private": ids} if ids else {}


def _clean(commits: Commits, runtime: Runtime) -> None:
    """Delete the objects that nothing refers to. A run that was interrupted here does it again when it is resumed.

    If the store does not delete them, they stay. The run has ended anyway.
    """
    try:
        with_retries(lambda: sweep(commits, commits.last()), SWEEP_S)
    except BlobCorrupt, BlobMissing:  # of something that the run itself needs
        raise
    except BlobError as e:
        log.error("objects of a run that has ended were not deleted", run=commits.run, error=e.message)
    runtime.stream.delete(commits.run)
