"""Starts a run or continues it, watches it, and keeps its result."""

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from rich.console import Console

from quorate.compute import device
from quorate.data.encoding import encoding_progress
from quorate.data.reading.part_names import part_named
from quorate.infra import memory, settings
from quorate.infra.runtime import Runtime, WorkerFactory, connect
from quorate.infra.settings import Settings
from quorate.infra.state_store.state import StateStore
from quorate.infra.state_store.stream import Stream
from quorate.infra.terminal.formatting import print_lines, print_note
from quorate.orchestrator import run as runs
from quorate.orchestrator.experiment import preflight
from quorate.orchestrator.experiment.adjustments import Resolved
from quorate.orchestrator.experiment.defaults import with_defaults
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.launching import moves, run_names
from quorate.orchestrator.launching._corrected_labels import label_warning
from quorate.orchestrator.launching.progress import Progress, Reporter
from quorate.orchestrator.launching.signals import Interrupts
from quorate.orchestrator.monitoring import progress_display
from quorate.orchestrator.monitoring.mlflow import MlflowWriter
from quorate.orchestrator.monitoring.site_notices import SiteNotices
from quorate.orchestrator.monitoring.tensorboard import ScalarWriter
from quorate.orchestrator.storage import outages, run_folder
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.keys import valid_run_name
from quorate.protection import key_holder_client
from quorate.protection.budget import another_run
from quorate.protection.choice import protection_of
from quorate.schemas.advice import Command, Flag, advise, joined
from quorate.schemas.errors import (
    BlobCorrupt,
    BlobError,
    BlobMissing,
    ConfigError,
    KeyHolderUnavailable,
    PluginCrashed,
    StoreError,
    WorkerFault,
)
from quorate.schemas.experiment import Experiment
from quorate.schemas.migrations.domains import as_begun
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event
from quorate.workers.execution.freed_memory import leftovers
from quorate.workers.execution.worker import Worker

RESUME_WAIT_S = 60.0
"""How long `--resume` waits for another loop's lease."""

Watcher = Callable[[Event], None]


class Interrupted(KeyboardInterrupt):
    """The run was interrupted and can be continued. run: its name."""

    def __init__(self, run: str) -> None:
        super().__init__(f"run {run} is not finished; the same call with name={run!r} continues it")
        self.run = run


@leftovers.released()
def launch(
    experiment: Experiment | Resolved | None,
    *,
    name: str | None,
    resume: str | None = None,
    standby: bool = False,
    quiet: bool = False,
    verbose: bool = False,
    callback: Callable[[Progress], object] | None = None,
    observer: Callable[[Plan], Watcher] | None = None,
    is_submitted: bool = False,
) -> tuple[Report, Path]:
    """Run an experiment to its end; the report and the folder of the result.

    resume: the run to continue, with the experiment if there is one. If that is also the `name`, it may be a new run.
    standby: wait for its lease as long as it takes. verbose: print every version and problem. callback: see `Reporter`.
    observer: makes one more watcher. is_submitted: the run waits for its key holder, from the start and without limit.
    Raises Interrupted after a signal, what the callback raises, and PluginCrashed once the failed run is saved.
    """
    resolved = Resolved(experiment) if isinstance(experiment, Experiment) else experiment
    environment, interrupts, console = settings.read(), Interrupts(), _console(quiet=quiet)
    crashes: list[PluginCrashed] = []
    runtime = _connect(environment, interrupts, crashes, is_stored=experiment is None)
    with ExitStack() as stack:
        choose = partial(_choose, runtime, resolved, name, resume, stack, quiet=quiet, is_submitted=is_submitted)
        experiment, name, reopen = outages.with_retries(choose, environment.patience_s)  # the stores have answered
        plan = _checked_plan(experiment, name, runtime, environment, console, is_submitted=is_submitted)
        _announce(resolved, runtime, name, experiment)
        wait_s = float("inf") if standby else RESUME_WAIT_S if resume else 0.0
        execute = partial(runs.execute, wait_s=wait_s, patience_s=environment.patience_s, is_submitted=is_submitted)
        stack.enter_context(_explained(name))
        stack.enter_context(interrupts)
        display = progress_display.ProgressDisplay(experiment, name, console, plan.versions, verbose=verbose)
        stack.enter_context(display)
        exporters = list(_exporters(plan, name, environment, Commits(name, runtime.blobs), stack))
        reporter = Reporter(name, plan.versions, callback, interrupts)
        stack.enter_context(encoding_progress.reporting_to(_call_each(display.encoded, reporter.encoded)))
        observers: list[Watcher] = [observer(plan)] if observer else []
        observers.append(SiteNotices(name, plan.experiment, runtime).watch)
        watch = _call_each(lambda _: interrupts.check(), display.watch, *exporters, *observers, reporter.watch)
        outcome = execute(plan, runtime, name, watch, reopen=reopen)
    folder = run_folder.save(outcome, experiment)
    if crashes:
        raise crashes[0]
    return outcome.report, folder


def _console(*, quiet: bool) -> Console:
    alone = threading.current_thread() is threading.main_thread()  # two panels would overwrite each other
    return Console(stderr=True, quiet=quiet, force_jupyter=False, force_terminal=None if alone else False)


def _connect(
    environment: Settings, interrupts: Interrupts, crashes: list[PluginCrashed], *, is_stored: bool
) -> Runtime:
    """The stores and the bus. is_stored: the run is in them, so they are waited for."""
    connected = partial(connect, environment, _local_worker(environment, interrupts, crashes), outages.warn_once)
    runtime = outages.with_retries(connected, environment.patience_s) if is_stored else connected()
    return replace(runtime, stream=interrupts.guard(runtime.stream))


def _announce(resolved: Resolved | None, runtime: Runtime, name: str, experiment: Experiment) -> None:
    if resolved and resolved.notes and _can_take(runtime, name, experiment):
        resolved.announce()


def _can_take(runtime: Runtime, name: str, experiment: Experiment) -> bool:
    """Whether the run is new, or can go on with this experiment."""
    return not runs.exists(runtime, name) or runs.continues(runs.stored_experiment(runtime, name), experiment)


def _checked_plan(
    experiment: Experiment, name: str, runtime: Runtime, environment: Settings, console: Console, *, is_submitted: bool
) -> Plan:
    """The plan, after all checks that can refuse the run here."""
    plan = preflight.checked_plan(experiment, environment)
    _check_locally(plan, name, runtime, environment, console)
    if experiment.secure_aggregation and not runs.exists(runtime, name):
        _check_key_holder(runtime.key_holder, may_be_away=is_submitted)
    return plan


def _check_key_holder(url: str, *, may_be_away: bool) -> None:
    """End a new run at once if the address is wrong. A key holder that is away looks the same."""
    try:
        key_holder_client.connect(url).public_key()
    except KeyHolderUnavailable:
        if not may_be_away:
            raise


def _check_locally(plan: Plan, name: str, runtime: Runtime, environment: Settings, console: Console) -> None:
    """Check the data and the backbone, if this process does the work and the run has not ended."""
    if environment.bus.startswith("local:") and run_names.ending(runtime, name) is None:
        last = Commits(name, runtime.blobs).last()
        begun = replace(plan, experiment=as_begun(plan.experiment, last, part_named))
        check = partial(preflight.check_locally, begun, environment, console, begun=last is not None)
        for warning in _on_gpu_or_cpu(check, plan.experiment):
            print_lines(console, f"warning: {warning}", wrap=console.is_terminal)
        if last is not None:
            preflight.check_same_split(begun.experiment, last, runtime.blobs, environment)


def _on_gpu_or_cpu[T](work: Callable[[], T], experiment: Experiment) -> T:
    """Repeat the work on the CPU if the GPU fails in it, as a task would."""
    try:
        return work()
    except Exception as e:
        if experiment.device == "cuda" or not device.give_up(e):
            raise
    return work()


def _choose(
    runtime: Runtime,
    given: Resolved | None,
    name: str | None,
    resume: str | None,
    stack: ExitStack,
    *,
    quiet: bool,
    is_submitted: bool,
) -> tuple[Experiment, str, bool]:
    """The experiment to run, from the store if none is given; the name of its run; and whether that is reopened.

    A new name is reserved until the stack ends.
    """
    experiment = given.experiment if given else None
    if experiment is None or resume:
        chosen, message = valid_run_name(resume or name or ""), ""
    elif name is None:
        return experiment, stack.enter_context(run_names.free_name(runtime, experiment.name)), False
    else:
        chosen, message = run_names.next_attempt(runtime, experiment, valid_run_name(name))
    if experiment is None or name is None:
        run_names.refuse_renamed(runtime, chosen)
        stored = runs.stored_experiment(runtime, chosen)
        experiment = experiment or stored
    experiment = moves.follow(runtime, chosen, experiment, settings.read(), is_given=bool(given) and not is_submitted)
    experiment = runs.continued(experiment, runtime, chosen) if given else experiment
    reopen = run_names.can_reopen(runtime, chosen, experiment)
    ended = "" if reopen else _ended(runtime, chosen, experiment)
    message = f"run {chosen} has failed before, and goes on" if reopen else ended or message
    if not quiet:
        message = message or _without_more_budget(runtime, chosen, experiment)
        labels = "" if ended else label_warning(chosen, experiment, runtime.blobs, settings.read())
        for line in filter(None, (message, labels)):
            print_note(line)
    return experiment, chosen, reopen


def _ended(runtime: Runtime, name: str, experiment: Experiment) -> str:
    """What to say if the run has ended with this experiment; else empty. Raises ConfigError."""
    ending = run_names.ending(runtime, name)
    if ending and run_names.holds(runtime, name, experiment):
        status, _ = ending
        again = Command("run", "EXPERIMENT", Flag("name", name)) + " tries again"
        hint = "with more rounds.versions it goes on" if status == "finished" else again
        if status == "finished" and experiment.rounds.tolerance:
            hint = "with a lower rounds.tolerance and more rounds.versions it goes on"
        is_cleared = status == "finished" and Commits(name, runtime.blobs).cleared()
        if is_cleared:
            hint = f"its sums are deleted, so only a new run with start_from: {name} goes on"
        if status == "finished" and experiment.privacy and experiment.privacy.is_per_unit:
            spent = runs.spent_so_far(Commits(name, runtime.blobs))
            cost = protection_of(experiment).cost_of_repeating(spent)
            hint = advise("with another {}, {}", Flag("name"), cost)
        elif status == "finished" and experiment.privacy and not is_cleared:
            hint += ", but only while its owners have privacy budget left"
        return f"run {name} has already ended ({status}), so there is nothing to do; " + hint
    if ending and not runs.exists(runtime, name):
        run_names.refuse_renamed(runtime, name)
        where, hint = run_folder.FOLDER / name, "choose another name, or move the folder away"
        raise ConfigError(f"{where} holds the result of a run that is not in the store any more", hint=hint)
    return ""


def _without_more_budget(runtime: Runtime, name: str, experiment: Experiment) -> str:
    """What to say if a private run gets more versions, which its written `participations` allow; else empty."""
    if not (experiment.privacy and runs.exists(runtime, name)):
        return ""
    known, privacy = runs.stored_experiment(runtime, name), experiment.privacy
    if experiment.rounds.versions <= known.rounds.versions or not runs.is_extension(known, experiment):
        return ""
    spent = runs.spent_so_far(Commits(name, runtime.blobs))
    return (
        f"more versions get no more budget: run {name} has spent {spent or 'nothing'}, and each owner takes part at "
        f"most {privacy.participations} times; {another_run(privacy, privacy, spent, at_sites=bool(known.sites))}"
    )


def _call_each[T](*listeners: Callable[[T], None]) -> Callable[[T], None]:
    def call(item: T) -> None:
        for listener in listeners:
            listener(item)

    return call


def _exporters(plan: Plan, name: str, environment: Settings, commits: Commits, stack: ExitStack) -> Iterator[Watcher]:
    """Watchers for Prometheus, TensorBoard and MLflow, if the environment asks for them. Raises ConfigError."""
    if environment.metrics_address is not None:
        from quorate.orchestrator.monitoring.prometheus import Metrics, serve  # noqa: PLC0415

        metrics = Metrics(name, plan.experiment, plan.versions)
        stack.enter_context(serve(metrics, environment.metrics_address))
        yield metrics.watch
    if environment.tensorboard:
        scalars = ScalarWriter(Path(environment.tensorboard) / name, commits.journal)
        yield stack.enter_context(closing(scalars)).watch
    if environment.mlflow:
        tracker = MlflowWriter(environment.mlflow, name, commits.journal, with_defaults(plan))
        yield stack.enter_context(closing(tracker)).watch


@contextmanager
def _explained(name: str) -> Iterator[None]:
    """Say how to continue the run after an interrupt, a lack of memory, or a store's failure that has lost no data."""
    resume = "the run can go on: " + Command("run", Flag("resume", name))
    try:
        yield
    except KeyboardInterrupt:
        raise Interrupted(name) from None
    except BlobCorrupt, BlobMissing:
        raise
    except (BlobError, StoreError, WorkerFault) as e:
        hint = joined("; ", (e.hint, resume)) if e.hint == memory.CURE else e.hint or resume
        raise type(e)(e.message, hint=hint) from None
    except (MemoryError, RuntimeError, OSError) as e:
        if not memory.is_out_of_memory(e):
            raise
        hint = joined("; ", (memory.CURE, resume))
        raise WorkerFault("the orchestrator's machine is out of memory", hint=hint) from None


def _local_worker(environment: Settings, interrupts: Interrupts, crashes: list[PluginCrashed]) -> WorkerFactory | None:
    """The worker in this process, if the bus is `local:`. crashes: gets the bug that ends the run."""
    if not environment.bus.startswith("local:"):
        return None
    device.try_again()

    def make_worker(stream: Stream, state: StateStore) -> Callable[[str], None]:
        worker = Worker(name="here", stream=interrupts.guard(stream), state=state, cache=environment.cache)
        worker.stops_at_bugs = True

        def handle(text: str) -> None:
            try:
                worker.handle(text)
            except PluginCrashed as crash:
                interrupts.check()  # a library may turn a signal into an error
                crashes.append(crash)
                raise
            if worker.fault:  # no other worker could do the task
                raise worker.fault

        return handle

    return make_worker
