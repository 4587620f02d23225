"""The context of a run on files, for tests that use single effects without a loop."""

from quorate.infra.clock import VirtualClock
from quorate.infra.queues.bus import LocalBus
from quorate.infra.runtime import Runtime
from quorate.infra.state_store.state import FileState
from quorate.infra.state_store.stream import FileStream
from quorate.orchestrator.engine.core.actions import Admit
from quorate.orchestrator.engine.core.apply import apply
from quorate.orchestrator.engine.effects.admission import Admission
from quorate.orchestrator.engine.effects.aggregation import Aggregation
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.versions import Versions
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.messages import ALL
from tests.support.states import BLOB, commit_of


class KeptLease(Lease):
    """A lease that nobody else wants, so it needs no store."""

    def touch(self):
        pass


def context_of(plan, commits, folder, watch=lambda event: None):
    """A run at version 0 in one process. folder: for its stream and its state store."""
    bus = LocalBus(lambda task: None)
    bus.clock = VirtualClock()
    store = FileState(folder)
    runtime = Runtime(commits.blobs, store, FileStream(folder, bus.clock), bus)
    context = Context.create(plan, runtime, commits, KeptLease(commits.run, "test", store), Journal(watch))
    context.state.commit = commit_of(run=commits.run)
    context.state.model_blobs = {0: {ALL: BLOB}}
    return context


def take_in(context, facts):
    """Apply each fact before the next one is made, and record its entries, as a loop does."""
    for fact in facts:
        for entry in apply(context.state, fact):
            context.journal.record(entry.event, entry.at, entry.version, entry.client, **entry.facts)


def hand_in(admission, manifest, at):
    """Let a manifest arrive, and check its results."""
    take_in(admission.context, [admission.receive(manifest, at)])
    take_in(admission.context, admission.admit(Admit(at)))


def aggregation_after(context, commit):
    """Load a commit, and return what merges its next version."""
    admission = Admission(context)
    aggregation = Aggregation(context, admission)
    take_in(context, Versions(context, admission, aggregation).load(commit))
    return aggregation
