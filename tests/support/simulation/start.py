"""Made-up effects of the start. They follow `effects.startup`."""

from types import SimpleNamespace

from quorate.orchestrator.engine.core import facts, start
from quorate.orchestrator.engine.core.actions import EndStage, Send
from quorate.orchestrator.engine.effects import encoding
from quorate.orchestrator.engine.effects.context import Effects
from quorate.schemas.decisions import Sent
from quorate.schemas.errors import RunFailed
from quorate.schemas.experiment import Setting
from quorate.schemas.run_records import Commit, OpenTask
from tests.support.simulation.scenario import CLASSES, RUN
from tests.support.states import BLOB

VERSION_0 = {"run": RUN, "version": 0, "setting": BLOB, "journal": BLOB}


def _version_0(scenario):
    variants = scenario.method.first(scenario.clients)
    return VERSION_0 | {"models": {0: dict.fromkeys(variants.groups, BLOB)}, "assignment": variants.assignment}


def scored_version_0(scenario):
    """The commit of a run that has had no trouble so far."""
    descriptions = tuple(scenario.descriptions.values())
    scored = {f"v0-evaluate-{site or 'pool'}": 0 for site in scenario.descriptions}
    return Commit(**_version_0(scenario), at=0.0, descriptions=descriptions, finished=scored, cursor="0")


class MadeUpStart(Effects):
    def __init__(self, context):
        self.context = context
        self.state = context.state
        self.world = context.world
        self.scenario = context.world.scenario
        self.remaining_steps = self._steps()
        self.handlers = {EndStage: self._go_on, Send: self._send}

    def receive(self, manifest, at):
        if task := self.state.open.get(manifest.task_id):
            description = self.scenario.descriptions[task.site] if task.kind == "describe" else None
            yield facts.StageAnswered(task, manifest, at, description)

    def fail(self, task, failure, at):
        yield facts.StageAnswered(task, failure.message, at, failure.message if task.kind == "describe" else None)
        yield facts.Refused(task.site, failure.message, at)

    def _send(self, send):
        for task in send.tasks:
            self.world.send(task)
        yield Sent(version=0, task_ids=tuple(task.task_id for task in send.tasks))

    def _go_on(self, _):
        for action in self.remaining_steps:
            yield action
            if isinstance(action, facts.StageBegun):
                return

    def _steps(self):
        began = self.world.now()
        missing = yield from self._describe()
        yield from self._init()
        deferred = yield from self._encode(began)
        yield facts.Encoded(deferred, None)
        yield from self.context.write(self._commit(missing, deferred))

    def _describe(self):
        """Returns the invitations of the sites that have not answered."""
        state = self.state
        yield self._stage(start.Describe(), [self._task("describe", site) for site in self.scenario.descriptions])
        checked = start.described(state)
        fitting = tuple(checked.fitting)
        yield facts.Described(fitting, checked.refused)
        missing = [self._as_invitation(task) for task in (*state.open.values(), *state.expired.values())]
        if start.active_clients(state, fitting) < state.spec.floor:
            raise RunFailed("too few owners have described their data")
        yield facts.Replanned(self.scenario.rules(fitting))
        agreed = Setting(experiment=state.rules.experiment, classes=CLASSES, fingerprint="clip")
        yield facts.Agreed(agreed, fitting, tuple(task.site for task in missing))
        return missing

    def _as_invitation(self, task):
        task_id = f"v0-invite-{task.site}" if self.scenario.encodes else task.task_id
        return task.model_copy(update={"task_id": task_id, "started_at": None, "sent": False})

    def _init(self):
        first, *others = (self._task("init", description.site) for description in self.state.descriptions)
        yield self._stage(start.Init(has_fallback=bool(others)), [first])
        if others and not start.first_answered(self.state):
            yield self._stage(start.Init(has_fallback=False), [*self.state.open.values(), *others])
        if not start.first_answered(self.state):
            raise RunFailed("no worker has made version 0")

    def _encode(self, began):
        plan = self.scenario.plan
        backbone = SimpleNamespace(is_slow=self.scenario.encodes)
        made_up = SimpleNamespace(experiment=plan.experiment, method=plan.method, backbone=backbone)
        return encoding.encode(SimpleNamespace(plan=made_up, state=self.state, clock=self.world), BLOB, began)

    def _commit(self, missing, deferred):
        state = self.state
        begun = [task for task in state.open.values() if task.site in deferred and task.started_at is not None]
        invited = [self._task("describe", site, "invite") for site in sorted(deferred)]
        without_worker = sorted(start.sites_without_worker(state))
        return Commit(
            **_version_0(self.scenario),
            at=self.world.now(),
            began=self.world.now(),
            descriptions=tuple(description for description in state.descriptions if description.site not in deferred),
            open=(*missing, *begun, *invited),
            refused=state.refusals(),
            offline=tuple(site for site in without_worker if state.status(site).is_offline or site not in deferred),
            restart=state.restart,
            cursor=state.cursor,
        )

    def _task(self, kind, site, name=""):
        task_id = f"v0-{name or kind}-{site or 'pool'}"
        return OpenTask(task_id=task_id, kind=kind, base=0, clients=(), site=site, asked_at=self.world.now())

    def _stage(self, stage, tasks):
        return facts.StageBegun(stage, tuple(tasks), BLOB, self.world.now())
