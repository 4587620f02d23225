"""Made-up effects of the rounds. They follow `effects.rounds`, `admission`, `refinement` and `versions`."""

from quorate.orchestrator.engine.core import admission, facts, owners
from quorate.orchestrator.engine.core.actions import Admit, CheckRefinement, Register, Send
from quorate.orchestrator.engine.effects.context import Effects
from quorate.orchestrator.engine.effects.running_sum import RESTARTED
from quorate.orchestrator.engine.effects.versions import Versions
from quorate.protection.choice import protection_of
from quorate.protection.steps.share import REPLACES
from quorate.schemas.causes import Cause
from quorate.schemas.decisions import Closed, Joined, Refined, Sent
from quorate.schemas.messages import Rejected, TaskFailure
from quorate.schemas.run_records import Commit, OpenTask, Refining
from tests.support.simulation.audit import require
from tests.support.simulation.running_sum import StampSum
from tests.support.simulation.scenario import RUN
from tests.support.states import BLOB

NO_UPDATE = Rejected(reason="no update")


class MadeUpRounds(Effects):
    _models_to_keep = Versions._models_to_keep

    def __init__(self, context):
        self.context = context
        self.state = context.state
        self.world = context.world
        self.method = context.world.scenario.method
        self.running_sum = None
        self.handlers = {
            facts.Loaded: self._load,
            Send: self._send,
            Admit: self._admit,
            Register: self._register,
            Closed: self._close,
            CheckRefinement: self._check_refinement,
            Refined: self._commit_refined,
        }

    def _load(self, _):
        if protection_of(self.state.rules.experiment).limits.keeps_shares:
            self.running_sum = StampSum(self.state, self.world)

    # --- tasks and their answers

    def receive(self, manifest, at):
        task = self.state.open.get(manifest.task_id)
        if task and task.kind == "merge":
            yield facts.RefinementAnswered(task, manifest, BLOB, at)
        else:
            yield facts.Arrived(manifest, at)

    def fail(self, task, failure, at):
        yield facts.Failed(task, failure, at)

    def _send(self, send):
        for task in send.tasks:
            if task.kind not in ("describe", "encode"):
                self._require_model(task)
            self.world.send(task, in_sum=self.state.latest if self.running_sum else ())
            self.context.may_crash("while sending")
        if send.tasks:
            yield Sent(version=self.state.version, task_ids=tuple(task.task_id for task in send.tasks))

    def _require_model(self, of):
        require(of.group in self.state.model_blobs.get(of.base, ()), f"the model of {of.task_id} is deleted")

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
        rejection = admission.rejection(self.state, task, result) or (None if result.update else NO_UPDATE)
        if rejection := rejection or (self.running_sum and self.running_sum.rejection(task, result)):
            return facts.UpdateRejected(task, result.client, rejection, 1, at)
        return facts.UpdateAccepted(task, result, 1, at, replaces=REPLACES in result.metrics)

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

    # --- a worker refines the merged model

    def _close(self, closed):
        if not self.method.refines or closed.starts_anew:
            yield from self._make_version(closed, closed.at)
            return
        group = closed.group
        task_id = f"v{closed.version}-merge-{group}"
        base = self.state.rounds[group].base
        task = OpenTask(task_id=task_id, kind="merge", base=base, group=group, clients=(), asked_at=closed.at)
        refining = Refining(group=group, counted=closed.counted, without=closed.without, task_id=task_id, merged=BLOB)
        yield facts.RefinementBegun(task, refining)

    def _check_refinement(self, command):
        refining = self.state.closing[command.group]
        cause = Cause.FAILED if refining.reason else Cause.GIVEN_UP
        refused = None if refining.output else cause.reason(refining.reason or cause.name)
        about = {"group": refining.group, "task_id": refining.task_id}
        yield Refined(version=self.state.version, **about, model=refining.output, refused=refused)

    def _commit_refined(self, refined):
        refining = self.state.closing[refined.group]
        closed = Closed(
            version=refined.version, group=refined.group, counted=refining.counted, without=refining.without
        )
        yield facts.RefinementEnded(refined.group, refined.at)
        yield from self._make_version(closed, refined.at)

    # --- the next version

    def _make_version(self, closed, at):
        state = self.state
        yield facts.Merging(at)
        counted = owners.counted_updates(state, closed)
        for update in (*counted, *owners.stand_ins(state, counted)):
            self._require_model(update)
        variants = self.method.merge(state.commit, closed.group, [update.client for update in counted])
        if self.running_sum:
            self.running_sum.merge(counted)
        yield facts.Merged(
            closed,
            at,
            variants.groups,
            variants.changed,
            variants.assignment,
            shares=self.running_sum and self.running_sum.shares,
            change=0.3 ** (state.version - state.first_version + 1) if state.spec.tolerance else None,
        )
        yield from self._drop_unusable(closed, at)
        yield from self.context.write(self._commit(closed, at, counted, variants))

    def _drop_unusable(self, closed, at):
        state = self.state
        if closed.starts_anew:
            yield facts.Voided(state.roster.sites, admission.STARTED_ANEW, at)
            yield facts.StartedAnew(BLOB)
            return
        yield facts.Outdated(at)
        if self.running_sum and not state.latest:
            yield facts.Voided(state.commit.table, RESTARTED, at)

    def _commit(self, closed, at, counted, variants):
        state = self.state
        return Commit(
            **state.dump(),
            run=RUN,
            at=at,
            began=state.commit.began,
            setting=BLOB,
            descriptions=state.descriptions,
            assignment=variants.assignment,
            models=self._models_to_keep(dict.fromkeys(variants.groups, BLOB)),
            counted=tuple(counted),
            table=state.latest,
            without=closed.without,
            cursor=state.cursor,
            journal=BLOB,
        )
