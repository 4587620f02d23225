"""Made-up effects of the rounds. They follow `effects.rounds`, `admission`, `registration` and `versions`."""

from quorate.orchestrator.engine.core import admission, facts, owners
from quorate.orchestrator.engine.core.actions import Admit, Register, Send
from quorate.orchestrator.engine.effects.context import Effects
from quorate.schemas.decisions import Closed, Joined, Sent
from quorate.schemas.messages import ALL, Rejected, TaskFailure
from quorate.schemas.run_records import Commit
from tests.support.simulation.scenario import RUN
from tests.support.states import BLOB

NO_UPDATE = Rejected(reason="no update")


class MadeUpRounds(Effects):
    def __init__(self, context):
        self.context = context
        self.state = context.state
        self.world = context.world
        self.handlers = {Send: self._send, Admit: self._admit, Register: self._register, Closed: self._close}

    def receive(self, manifest, at):
        yield facts.Arrived(manifest, at)

    def fail(self, task, failure, at):
        yield facts.Failed(task, failure, at)

    def _send(self, send):
        for task in send.tasks:
            self.world.send(task)
            self.context.may_crash("while sending")
        if send.tasks:
            yield Sent(version=self.state.version, task_ids=tuple(task.task_id for task in send.tasks))

    def _admit(self, command):
        state = self.state
        names = {*state.held.due(command.at), *(name for name in command.task_ids if name in state.held)}
        for held in sorted((state.held[name] for name in names), key=lambda held: (held.due, held.manifest.task_id)):
            task = state.find(held.manifest)
            yield facts.Released(held.manifest.task_id)
            for result in held.manifest.results if task else ():
                yield self._check(task, result, held.due)

    def _check(self, task, result, at):
        if task.kind != "train":
            return facts.Scored(task, result, {}, at)
        if rejection := admission.rejection(self.state, task, result) or (None if result.update else NO_UPDATE):
            return facts.UpdateRejected(task, result.client, rejection, 1, at)
        return facts.UpdateAccepted(task, result, 1, at)

    def _register(self, register):
        task = register.task
        late = self.world.scenario.descriptions[task.site]
        if isinstance(register.answer, TaskFailure):
            refused = register.answer.message
        else:
            refused = next(filter(None, (mode.against_site(self.state, late) for mode in self.state.rules.modes)), "")
        yield Joined(
            version=self.state.version,
            task_id=task.task_id,
            site=task.site,
            description=None if refused else late,
            refused=refused,
        )

    def _close(self, closed):
        state = self.state
        at = closed.at
        yield facts.Merging(at)
        counted = owners.counted_updates(state, closed)
        change = 0.3 ** (state.version - state.first_version + 1) if state.spec.tolerance else None
        yield facts.Merged(closed, at, groups=[ALL], changed={ALL}, change=change)
        if closed.starts_anew:
            yield facts.Voided(state.roster.sites, admission.STARTED_ANEW, at)
            yield facts.StartedAnew(BLOB)
        else:
            yield facts.Outdated(at)
        yield from self.context.write(self._commit(closed, counted))

    def _commit(self, closed, counted):
        state = self.state
        return Commit(
            **state.dump(),
            run=RUN,
            at=closed.at,
            began=state.commit.began,
            setting=BLOB,
            descriptions=state.descriptions,
            models={version: {ALL: BLOB} for version, _ in owners.model_origins(state)},
            counted=tuple(counted),
            table=state.latest,
            without=closed.without,
            cursor=state.cursor,
            journal=BLOB,
        )
