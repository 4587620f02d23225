"""The start of a new run: asks the sites what they hold, settles classes and backbone, and commits version 0.

`Startup._steps` has the order. Each `StageBegun` that it yields hands control to the loop, which waits as
`core.start` says, and comes back with `EndStage`. A run that has a version already continues with a replay instead.
"""

from collections.abc import Generator, Iterable, Iterator
from functools import cached_property
from typing import TypeVar

from quorate.learning.method import State
from quorate.orchestrator.engine.core import facts, site_status, start
from quorate.orchestrator.engine.core.actions import Action, EndStage, Send, Show
from quorate.orchestrator.engine.core.descriptions import CheckedDescriptions
from quorate.orchestrator.engine.core.start import Describe, Init, Stage, start_of
from quorate.orchestrator.engine.core.state import ATTEMPTS
from quorate.orchestrator.engine.effects import awaited_clients, encoding, first_version
from quorate.orchestrator.engine.effects.context import Context, Effects
from quorate.orchestrator.engine.effects.protected_rounds import after_trial
from quorate.orchestrator.engine.effects.publisher import OUTPUTS, Publisher
from quorate.orchestrator.engine.effects.registration import read_description
from quorate.orchestrator.experiment.outside_plugins import plugin_code
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.preflight import too_few_owners
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import put_once
from quorate.protection.steps.masked_sum import KeyHolderLink
from quorate.schemas.base import canonical
from quorate.schemas.decisions import Sent
from quorate.schemas.errors import BlobCorrupt, BlobExists, BlobMissing, RunFailed
from quorate.schemas.messages import BlobRef, Description, Kind, Manifest, TaskFailure
from quorate.schemas.privacy import Instructions
from quorate.schemas.run_records import Commit, OpenTask

SLOWER_S = 10.0
"""A site is slow if it needs twice as long as another, and so many seconds more. It does not make version 0."""

T = TypeVar("T")
Steps = Generator[Action, None, T]
"""Yields facts, and returns a T."""


class Startup(Effects):
    """From an experiment to version 0. since: Unix seconds of an earlier attempt that an outage has ended.

    missing: the invitations of the sites that have not described their data.
    """

    def __init__(self, context: Context, code_version: str, since: float | None = None) -> None:
        self.context = context
        self.state = context.state
        self.start = start_of(context.state)
        self.run = context.run
        self.clock = context.clock
        self.publisher = Publisher(self.run, context.plan.experiment, context.runtime.blobs, context.runtime.bus)
        self.missing: tuple[OpenTask, ...] = ()
        self._remaining_steps = self._steps(code_version, since)
        self.handlers = {
            EndStage: self._go_on,
            Send: self._send,
            Show: lambda show: awaited_clients.show_start(context, show.at),
        }

    def _steps(self, code_version: str, since: float | None) -> Iterator[Action]:
        """Raises RunFailed if no site answers, or their answers do not fit together."""
        context = self.context
        began = self.clock.now()
        self._record_start(code_version, since)
        descriptions = yield from self._describe()
        yield from self._replan(context.plan.among(descriptions))
        agreed = first_version.agree(context, descriptions)
        descriptions = first_version.record_described(context, agreed, descriptions, self.missing)
        yield facts.Agreed(agreed, descriptions, tuple(task.site for task in self.missing if task.site))
        setting = context.commits.put_setting(canonical(agreed))
        model = yield from self._init(setting)
        model, earlier_models = first_version.start_from(context, model, agreed)
        model = first_version.prepare_sums(context, model)
        deferred = yield from encoding.encode(context, setting, began)
        yield from self._commit(model, setting, deferred, earlier_models)

    def _go_on(self, _: EndStage) -> Iterator[Action]:
        for action in self._remaining_steps:
            yield action
            if isinstance(action, facts.StageBegun):
                return

    def _record_start(self, code_version: str, since: float | None) -> None:
        journal = self.context.journal
        plan = self.context.plan
        details = {"seed": plan.experiment.seed, "code_version": code_version, "virtual": self.state.rules.is_instant}
        if plan.method.has_personal_models:
            details["personal_models"] = True
        if not plan.method.traits.trains_shared:
            details["untrained_shared"] = True
        if code := plugin_code(plan):
            details["plugin_code"] = code
        journal.record("started", self.clock.now(), 0, experiment=plan.experiment.model_dump(mode="json"), **details)
        started = journal.events[0]
        journal.events[0] = started.model_copy(update={"wall": self._first_attempt(since or started.wall)})
        self.publisher.warn_of_keys(journal, 0)

    def _first_attempt(self, this_attempt: float) -> float:
        """When the run's first loop began, in Unix seconds. The store keeps that for later ones, until the run ends."""
        blobs = self.context.runtime.blobs
        key = keys.start(self.run, "began", 1)
        put_once(blobs, key, str(this_attempt).encode())
        try:
            return min(this_attempt, float(blobs.read(key, limit=100)))
        except BlobCorrupt, BlobMissing, ValueError:  # only the reported time depends on it
            return this_attempt

    def _replan(self, plan: Plan) -> Iterator[Action]:
        if plan is not self.context.plan:
            self.context.plan = plan
            yield facts.Replanned(self.context.rules_for_start())

    # --- the sites describe their data

    def _describe(self) -> Steps[tuple[Description, ...]]:
        """Sites that do not answer in time, and are not needed, may join later."""
        checked = yield from self._ask_for_descriptions("describe")
        if first_version.drops_folds(self.context, checked):
            yield from self._replan(self.context.plan.without_folds())
            checked = yield from self._ask_for_descriptions("describe-again")
        yield facts.Described(tuple(checked.fitting), checked.refused)
        self.missing = tuple(map(self._as_invitation, [*self.state.open.values(), *self.state.expired.values()]))
        clients = start.active_clients(self.state, checked.fitting)
        if clients < self.state.rules.limits.fewest_at_start:
            self._require_fewer_owners(checked, clients)
        for site, reason in checked.refused.items():
            yield facts.Refused(site, reason, self.clock.now())
        return tuple(checked.fitting)

    def _ask_for_descriptions(self, name: str) -> Steps[CheckedDescriptions]:
        """name: a part of the tasks' ids."""
        context = self.context
        first = context.plan.first_setting.model_copy(update={"earlier": first_version.earlier_run(context)})
        sites: tuple[str | None, ...] = self.state.rules.sites or (None,)
        tasks = sorted((self._task("describe", site, name) for site in sites), key=lambda task: task.task_id)
        yield self._stage(Describe(), tasks, context.commits.put_setting(canonical(first)))
        return start.described(self.state)

    def _as_invitation(self, task: OpenTask) -> OpenTask:
        """A site encodes before it answers a task with a new id. The one in its queue is then ignored."""
        task_id = f"v0-invite-{task.site}" if encoding.encodes_first(self.context.plan) else task.task_id
        return task.model_copy(update={"task_id": task_id, "started_at": None, "sent": False})

    def _require_fewer_owners(self, checked: CheckedDescriptions, clients: int) -> None:
        """Raise RunFailed, unless a run with fewer clients than `floor` has all that there are, and can use them."""
        plan = self.context.plan
        reasons = [f"{site} cannot take part: {reason}" for site, reason in checked.refused.items()]
        if reason := next(iter([*reasons, *self._given_up()]), ""):
            raise RunFailed(reason)
        if self.missing:
            raise self._no_answer()
        if not clients and plan.experiment.evaluate.all_images:
            hint = "add labelled images of new patients at a site and ask again, or ask a site that did not train it"
            raise RunFailed("no owner has images that the model has not learned from", hint=hint)
        if not clients:
            raise RunFailed("no owner has images to train on")
        if clients < plan.least and plan.versions:
            with first_version.failing_the_run():
                raise too_few_owners(plan, clients)

    def _no_answer(self) -> RunFailed:
        asking = {site for site, trouble in site_status.troubles(self.state).items() if trouble.kind == "approval"}
        if sites := ", ".join(sorted(asking.intersection(task.site for task in self.missing))):
            return RunFailed(f"no owner has approved the run at {sites}", hint="there: quorate approve")
        queues = "; ".join(self.context.runtime.bus.waiting(task.site) for task in self.missing)
        silent = ", ".join(task.site or "the pool" for task in self.missing)
        hint = "is a worker running, and does it serve that queue?"
        if site_status.gives_up_offline_sites(self.context.plan.experiment):
            hint = "start the site and ask again, or wait longer with --set start_s=SECONDS"
        return RunFailed(f"no answer from {silent}: {queues}", hint=hint)

    def _given_up(self) -> Iterator[str]:
        """Why tasks of this stage have failed in every attempt."""
        for task_id, words in self.start.given_up.items():
            task = self.state.expired[task_id]
            yield f"{task.kind} failed at {task.site or 'the pool'} ({ATTEMPTS} attempts): {words}"

    # --- a worker makes version 0, because workers have the backbone

    def _init(self, setting: BlobRef) -> Steps[State]:
        task = yield from self._ask_for_model(setting)
        answer = self.start.answers.get(task.task_id)
        if isinstance(answer, str):
            raise RunFailed(f"init failed at {task.site or 'the pool'}: {answer}")
        if answer is None:
            silent = f"no worker made version 0: {self.context.runtime.bus.waiting(task.site)}"
            raise RunFailed(next(self._given_up(), silent))
        return first_version.read_model(self.context, answer.outputs["state"])

    def _ask_for_model(self, setting: BlobRef) -> Steps[OpenTask]:
        """Ask one site, and return its task. If that site is away or refuses, any other makes version 0."""
        slow = self._slow_sites()
        sites = sorted((description.site for description in self.state.descriptions), key=lambda site: site in slow)
        first, *others = (self._task("init", site) for site in sites)
        yield self._stage(Init(has_fallback=bool(others)), [first], setting)
        if not others or start.first_answered(self.state):
            return first
        yield self._stage(Init(has_fallback=False), [*self.state.open.values(), *others], setting)
        return start.first_answered(self.state) or others[0]

    def _slow_sites(self) -> set[str | None]:
        """Those that took much longer than the fastest for their last task, which was to describe their data."""
        answers = {task.site: self.start.answers.get(task.task_id) for task in self.start.asked}
        seconds = {site: answer.seconds for site, answer in answers.items() if isinstance(answer, Manifest)}
        return {site for site, took_s in seconds.items() if took_s > 2 * min(seconds.values()) + SLOWER_S}

    # --- the commit

    def _commit(
        self, model: State, setting: BlobRef, deferred: set[str], earlier_models: dict[str, BlobRef]
    ) -> Iterator[Action]:
        """Store what version 0 refers to, and commit it. The deferred sites end their tasks, and are invited."""
        context = self.context
        commits = context.commits
        state = self.state
        models = {group: commits.put_model(0, tensors) for group, tensors in model.tensors.items()}
        server = commits.put_model(0, model.server) if model.server else None
        yield facts.Encoded(deferred, server)
        if deferred or state.restart:
            late = sorted({*deferred, *self.start.absent})
            context.journal.record(
                "deferred", self.clock.now(), 0, sites=late, restarts=bool(state.restart), uses_half=False
            )
        begun = [task for task in state.open.values() if task.site in deferred and task.started_at is not None]
        invited = [self._task("describe", site, "invite") for site in sorted(deferred)]
        context.lease.renew(0)  # so that a store without this value is one that was emptied
        offline = self._record_offline(deferred)
        commit = Commit(
            run=self.run,
            version=0,
            at=self.clock.now(),
            began=self.clock.now(),
            setting=setting,
            descriptions=tuple(description for description in state.descriptions if description.site not in deferred),
            models={0: models},
            server=server,
            earlier_models=earlier_models,
            assignment=dict(model.assignment),
            open=(*self.missing, *begun, *invited),
            refused=state.refusals(),
            offline=offline,
            restart=state.restart,
            selector=context.plan.selector.dump(),
            cursor=state.cursor,
            journal=commits.put_journal(0, context.journal.events),
        )
        try:
            commit = commits.write(commit)
        except BlobExists:  # another loop was faster
            commit = commits.last() or commit
        yield facts.Committed(commit)

    def _record_offline(self, deferred: set[str]) -> tuple[str, ...]:
        """Record and return the sites that owe an answer and have no worker. A deferred one may be between tasks."""
        without_worker = sorted(start.sites_without_worker(self.state))
        offline = tuple(site for site in without_worker if self.state.status(site).is_offline or site not in deferred)
        for site in offline:
            self.context.journal.record("offline", self.clock.now(), 0, site=site)
        return offline

    # --- the tasks of a stage

    def _task(self, kind: Kind, site: str | None, name: str = "") -> OpenTask:
        task_id = f"v0-{name or kind}-{site or 'pool'}"
        return OpenTask(task_id=task_id, kind=kind, base=0, clients=(), site=site, asked_at=self.clock.now())

    def _stage(self, stage: Stage, tasks: Iterable[OpenTask], setting: BlobRef) -> facts.StageBegun:
        return facts.StageBegun(stage, tuple(tasks), setting, self.clock.now())

    def _send(self, send: Send) -> Iterator[Action]:
        setting = self.start.setting
        assert setting is not None, "only a stage has tasks"
        sent = tuple(
            task.task_id for task in send.tasks if self.publisher.send(task, setting, None, self._introduction)
        )
        yield Sent(version=0, task_ids=sent)

    @cached_property
    def _introduction(self) -> Instructions | None:
        """What the protection tells sites before they describe their data."""
        plan = self.context.plan
        link = KeyHolderLink(self.context.runtime.key_holder)
        return plan.protection.introduction(link) if plan.experiment.sites else None

    def receive(self, manifest: Manifest, at: float) -> Iterator[Action]:
        """As Effects. An answer counts only if it has the expected output, under a key that was granted."""
        task = self.state.open.get(manifest.task_id)
        if task is None or manifest.run != self.run:
            return
        expected = [OUTPUTS[task.kind]] if task.kind in OUTPUTS else []
        is_granted = all(keys.is_output(blob, self.run, task) for blob in manifest.outputs.values())
        if list(manifest.outputs) == expected and is_granted:
            description = self._read(task, manifest) if task.kind == "describe" else None
            yield facts.StageAnswered(task, manifest, at, description)

    def _read(self, task: OpenTask, manifest: Manifest) -> Description | str:
        """The description in the answer of a site, or why it cannot take part."""
        description = read_description(self.context.runtime.blobs, task, manifest.outputs["description"])
        return description if isinstance(description, str) else after_trial(self.context, description)

    def fail(self, task: OpenTask, failure: TaskFailure, at: float) -> Iterator[Action]:
        """As Effects."""
        reason = failure.message
        describes = task.kind == "describe"
        refusing_site = task.site if failure.refused else None
        yield facts.StageAnswered(task, reason, at, reason if describes else None, drops_out=not refusing_site)
        if refusing_site:
            yield facts.Refused(refusing_site, reason, at)
