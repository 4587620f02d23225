"""The beginning of a new run: asks the sites what they hold, settles classes and backbone, and commits version 0.

A run that has a version already continues with a replay instead (engine.replay).
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property

import torch

from quorate.infra.clock import VirtualClock
from quorate.infra.runtime import Runtime
from quorate.infra.stream import START
from quorate.orchestrator.engine import awaited_clients
from quorate.orchestrator.engine.encoding import encode_images
from quorate.orchestrator.engine.events import adapters, read, site_warnings
from quorate.orchestrator.engine.liveness import LivenessMonitor
from quorate.orchestrator.engine.publisher import OUTPUTS, Publisher
from quorate.orchestrator.engine.registration import check_descriptions, classes_of, received, refusal
from quorate.orchestrator.engine.senders import why_foreign
from quorate.orchestrator.engine.task_state import ATTEMPTS, TaskState
from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.privacy_rules import privacy_warnings
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import RENEW_EVERY_S, Lease
from quorate.schemas.base import canonical
from quorate.schemas.decisions import Resent
from quorate.schemas.errors import BlobCorrupt, BlobExists, BlobMissing, CodecError, ConfigError, RunFailed
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import ALL, BlobRef, Description, Manifest, TaskFailure
from quorate.schemas.objective import FEWEST_CLASSES
from quorate.schemas.run_records import Commit, Event, OpenTask
from quorate.schemas.splits import EarlierRun
from quorate.workers.method import State
from quorate.workers.pipeline import read_assignment, read_warnings
from quorate.workers.tensors import Tensors, is_finite, unpack

LARGEST_STATE = 4 * 1024**3
"""Bytes of the tensors of version 0: adapters, or all of a CLIP."""

MOST_WARNINGS = 20
"""The most warnings of the worker that makes version 0 that are recorded."""

MOST_NAMED = 8
"""Most clients that an error message names."""


class Startup:
    """From an experiment to version 0."""

    def __init__(
        self, plan: Plan, runtime: Runtime, commits: Commits, lease: Lease, watch: Callable[[Event], None]
    ) -> None:
        self.plan, self.runtime, self.commits, self.lease = plan, runtime, commits, lease
        self.clock, self.run = runtime.bus.clock, commits.run
        self.journal = Journal(watch)
        self.virtual = isinstance(self.clock, VirtualClock)
        self.simulator = Simulator.of(plan, virtual=self.virtual)
        liveness = LivenessMonitor(self.run, runtime.state, runtime.bus, self.simulator)
        self.tasks = StartupTasks(plan, runtime, lease, liveness, self.journal)
        self.missing: tuple[OpenTask, ...] = ()

    def commit(self, code_version: str) -> Commit:
        """Make and commit version 0. Raises RunFailed if no site answers, or their answers do not fit together."""
        experiment, now = self.plan.experiment, self.clock.now()
        facts: dict[str, object] = {"seed": experiment.seed, "code_version": code_version, "virtual": self.virtual}
        self.journal.record("started", now, 0, experiment=experiment.model_dump(mode="json"), **facts)
        descriptions = self.describe()
        setting = self.agree(descriptions)
        descriptions = tuple(d.model_copy(update={"split": None}) for d in descriptions)  # the setting has it
        clients = {c: s.model_dump() for d in descriptions for c, s in d.clients.items()}
        self.journal.record(
            "described", self.clock.now(), 0, clients=clients,
            held_out=sorted({h for d in descriptions for h in d.held_out}),
            skipped={d.site or "pool": d.skipped for d in descriptions if d.skipped},
            domains={c: names for d in descriptions for c, names in d.domains.items()},
            classes=setting.classes, fingerprint=setting.fingerprint, unknown=self.simulator.unknown(clients),
            missing=sorted(task.site or "pool" for task in self.missing), **adapters(self.plan.method, clients),
        )  # fmt: skip
        for reason in (reason for d in descriptions for reason in site_warnings(self.plan, d)):
            self.journal.record("warned", self.clock.now(), 0, reason=reason)
        ref = self.commits.put_setting(canonical(setting))
        state = self.start_from(self.init(ref, descriptions), setting)
        if self.plan.backbone.is_slow and not self.virtual:
            encode_images(descriptions, lambda tasks: self.tasks.ask(tasks, ref), self.clock)
        models = {group: self.commits.put_model(0, tensors) for group, tensors in state.tensors.items()}
        self.lease.renew(0)  # so that a store without this value is one that was emptied
        commit = Commit(
            run=self.run, version=0, at=self.clock.now(), began=self.clock.now(), setting=ref,
            descriptions=descriptions, open=self.missing, models={0: models}, assignment=dict(state.assignment),
            cursor=self.tasks.cursor, selector=self.plan.selector.dump(),
            journal=self.commits.put_journal(0, self.journal.events),
        )  # fmt: skip
        try:
            return self.commits.write(commit)
        except BlobExists:  # another loop was faster
            return self.commits.last() or commit

    def describe(self) -> tuple[Description, ...]:
        """What data the sites have. Those that do not answer within `start_s` are left out, and may join later.

        Raises RunFailed if fewer than `floor` clients would train.
        """
        setting = self.commits.put_setting(canonical(Setting(experiment=self.plan.experiment, earlier=self._earlier)))
        sites: tuple[str | None, ...] = self.plan.experiment.sites or (None,)
        asked = sorted((self._task("describe", site) for site in sites), key=lambda task: task.task_id)
        answers = self.tasks.ask(asked, setting)
        descriptions = {t.site or "the pool": self._read(t, answers[t.task_id]) for t in asked if t.task_id in answers}
        found = check_descriptions(descriptions, self.plan.experiment.model.classes)
        later = [*self.tasks.open.values(), *self.tasks.expired.values()]
        self.missing = tuple(t.model_copy(update={"started_at": None, "sent": False}) for t in later)
        clients = [c for d in found.fitting for c, split in d.clients.items() if split.train]
        if len(clients) >= max(1, self.plan.experiment.rounds.floor):
            for site, reason in found.refused.items():
                self.journal.record("refused", self.clock.now(), 0, site=site, reason=reason)
            return tuple(found.fitting)
        reasons = [f"{site} cannot take part: {reason}" for site, reason in found.refused.items()]
        reasons += self.tasks.given_up
        if reasons:
            raise RunFailed(f"run {self.run}: {reasons[0]}")
        if self.missing:
            queues = "; ".join(self.runtime.bus.waiting(t.site) for t in self.missing)
            silent = ", ".join(t.site or "the pool" for t in self.missing)
            raise RunFailed(f"run {self.run}: no answer from {silent}: {queues}",
                            hint="is a worker running, and does it serve that queue?")  # fmt: skip
        if not clients:
            raise RunFailed(f"run {self.run}: no client has images to train on")
        return tuple(found.fitting)

    def agree(self, descriptions: tuple[Description, ...]) -> Setting:
        """The classes and the backbone of the run. Raises RunFailed if there is no common one."""
        prints = sorted({d.fingerprint for d in descriptions})
        if len(prints) > 1:
            raise RunFailed(f"run {self.run}: the workers hold {len(prints)} different backbones",
                            hint="same weights, architecture and preprocessing are needed everywhere")  # fmt: skip
        experiment = self.plan.experiment
        least = FEWEST_CLASSES[experiment.objective]
        with self._failing_the_run():
            classes = starting_model.classes_of(experiment, classes_of(descriptions)) if least else ()
        if len(classes) < least:
            raise RunFailed(f"run {self.run}: the sites have {len(classes)} class, at least {least} are needed")
        split, earlier = (None, self._earlier) if experiment.sites else (descriptions[0].split, None)
        return Setting(experiment=experiment, classes=classes, fingerprint=prints[0], split=split, earlier=earlier)

    def init(self, setting: BlobRef, descriptions: tuple[Description, ...]) -> State:
        """Version 0: the tensors of each group and its clients. A worker makes it because workers have the backbone."""
        task = self._task("init", descriptions[0].site)
        answer = self.tasks.ask([task], setting).get(task.task_id)
        if isinstance(answer, str):
            raise RunFailed(f"run {self.run}: init failed at {task.site or 'the pool'}: {answer}")
        if answer is None:
            silent = f"no worker made version 0: {self.runtime.bus.waiting(task.site)}"
            raise RunFailed(f"run {self.run}: {next(iter(self.tasks.given_up), silent)}")
        named, assignment = self._read_state(answer)
        groups: dict[str, Tensors] = {}
        for name, tensor in named.items():
            group, _, key = name.partition("/")
            groups.setdefault(group, {})[key] = tensor
        groups = groups or {ALL: {}}
        if nowhere := sorted(set(assignment.values()) - set(groups)):
            raise RunFailed(
                f"run {self.run}: version 0 assigns clients to {nowhere[0]!r}, which is not one of its groups"
            )
        self._check_clients(assignment, descriptions)
        return State(tensors=groups, assignment=assignment)

    def start_from(self, state: State, agreed: Setting) -> State:
        """Version 0, with the model of an earlier run if the experiment names one. Raises RunFailed if it is unfit."""
        path = agreed.experiment.start_from
        if path is None:
            return state
        with self._failing_the_run():
            adapter = starting_model.read(path)
            state = starting_model.with_model(state, adapter, agreed, self.plan.method)
        facts = adapter.facts.model_dump(mode="json", include={"run", "version", "sha256"})
        self.journal.record("continued", self.clock.now(), 0, **facts)
        experiment = agreed.experiment
        for reason in starting_model.warnings(adapter, experiment.seed, self.plan.method, experiment.model.prompts):
            self.journal.record("warned", self.clock.now(), 0, reason=reason)
        return state

    @cached_property
    def _earlier(self) -> EarlierRun | None:
        with self._failing_the_run():
            return starting_model.earlier_run(self.plan.experiment)

    @contextmanager
    def _failing_the_run(self) -> Iterator[None]:
        try:
            yield
        except ConfigError as e:
            raise RunFailed(f"run {self.run}: {e.message}", hint=e.hint) from None

    def _check_clients(self, assignment: Mapping[str, str], descriptions: tuple[Description, ...]) -> None:
        """Raises RunFailed if the method names clients that nobody has; warns if a missing site may have them."""
        clients = sorted({client for d in descriptions for client in (*d.clients, *d.held_out)})
        if not (unknown := sorted(assignment.keys() - {*clients, *(d.site for d in descriptions)})):
            return
        reason = f"the method's parameters name the client {unknown[0]}, which nobody has"
        if not self.missing:
            more = ", ..." if len(clients) > MOST_NAMED else ""
            raise RunFailed(f"run {self.run}: {reason}", hint=f"there are {', '.join(clients[:MOST_NAMED])}{more}")
        self.journal.record("warned", self.clock.now(), 0, reason=reason)

    def _read(self, task: OpenTask, answer: Manifest | str) -> Description | str:
        """The description in the answer of a site, or why it cannot take part."""
        last = task.model_copy(update={"attempt": ATTEMPTS})  # its attempt was checked when it came
        return answer if isinstance(answer, str) else received(self.runtime.blobs, self.run, last, answer)

    def _read_state(self, manifest: Manifest) -> tuple[Tensors, dict[str, str]]:
        blob = manifest.outputs["state"]
        try:
            if blob.size > LARGEST_STATE:
                raise BlobCorrupt(f"{blob.size} bytes are too many")
            data = self.runtime.blobs.get(blob)
            tensors, assignment, warnings = unpack(data), read_assignment(data), read_warnings(data)
        except (CodecError, BlobMissing, BlobCorrupt) as e:
            raise RunFailed(f"run {self.run}: version 0 is unreadable: {e}") from None
        invalid = sorted(k for k, t in tensors.items() if t.dtype != torch.float32 or not is_finite(t))
        if invalid:
            raise RunFailed(f"run {self.run}: version 0 holds numbers that are not finite float32 in {invalid[0]}")
        for warning in (*warnings[:MOST_WARNINGS], *self.plan.warnings, *privacy_warnings(self.plan)):
            self.journal.record("warned", self.clock.now(), 0, reason=warning[:1000])
        return tensors, assignment

    def _task(self, kind: str, site: str | None) -> OpenTask:
        facts = {"task_id": f"v0-{kind}-{site or 'pool'}", "kind": kind, "site": site, "asked_at": self.clock.now()}
        return OpenTask.model_validate({**facts, "base": 0, "clients": ()})


class StartupTasks(TaskState):
    """Sends the first tasks of a run and handles their answers.

    answers: the manifest of each task by id, or why a worker says that it cannot be done.
    given_up: why the expired tasks have failed in every attempt.
    cursor: the last entry of the stream that was taken in.
    """

    def __init__(self, plan: Plan, runtime: Runtime, lease: Lease, liveness: LivenessMonitor, journal: Journal) -> None:
        super().__init__(plan.experiment.rounds)
        self.plan, self.runtime, self.lease, self.liveness, self.journal = plan, runtime, lease, liveness, journal
        self.run, self.clock = lease.run, runtime.bus.clock
        self.publisher = Publisher(self.run, plan.experiment, runtime.blobs, runtime.bus)
        self.cursor = START

    def ask(self, asked: list[OpenTask], setting: BlobRef) -> dict[str, Manifest | str]:
        """Send tasks and return their answers, after `start_s` at the latest.

        Tasks whose answer is in the stream already are not sent.
        """
        until = self.clock.now() + self.plan.experiment.start_s
        self.answers: dict[str, Manifest | str] = {}
        self.given_up, self.expired = list[str](), {}
        self.open.clear()
        self.open.update({task.task_id: task for task in asked})
        self._listen(self.clock.now())
        while self.open and (now := self.clock.now()) < until:
            self.mark_sent([t.task_id for t in self.unsent() if self.publisher.send(t, setting, None)])
            if self.lease.renewal_due():
                self._check_health(now)
                self.journal.announce(awaited_clients.at_start(self.open.values(), now, until))
            self._listen(min(until, now + RENEW_EVERY_S))
        return self.answers

    def _check_health(self, now: float) -> None:
        """Renew the lease and check which workers are alive. If the store was emptied, everything is sent again."""
        if not self.lease.renew(0):
            self.liveness.reset()
            self.mark_all_unsent()
            self.cursor = START
            return
        started, lost = self.liveness.check(self.unanswered(), now)
        for task in started:
            self.mark_started(task.task_id, now)
        for task, reason in lost:
            self._retry(task, reason)

    def _listen(self, until: float) -> None:
        """Handle the messages that arrive until then."""
        for entry in self.runtime.stream.read(self.run, self.cursor, until):
            self.cursor = entry.id
            content = read(entry, self.journal, 0)
            if reason := why_foreign(entry, content, self):
                self.journal.record_ignored(entry.at, 0, reason)
            elif isinstance(content, Manifest):
                self._take_manifest(content, entry.at)
            elif isinstance(content, TaskFailure):
                self._take_failure(content)

    def _take_manifest(self, manifest: Manifest, at: float) -> None:
        task = self.open.get(manifest.task_id)
        if task is None or manifest.run != self.run:
            return
        expected = [OUTPUTS[task.kind]] if task.kind in OUTPUTS else []
        is_granted = all(keys.is_output(blob, self.run, task) for blob in manifest.outputs.values())
        if list(manifest.outputs) == expected and is_granted:
            self._answer(task, manifest)
            facts = {"encodes": manifest.encodes, "seconds": manifest.seconds, "worker": manifest.worker}
            self.journal.record("answered", at, 0, task=manifest.task_id, **facts)

    def _take_failure(self, failure: TaskFailure) -> None:
        task = self.open.get(failure.task_id)
        if task is None or failure.attempt != task.attempt:
            return
        if failure.code == "client":
            self._answer(task, refusal(failure.message))
        else:
            self._retry(task, failure.message)

    def _answer(self, task: OpenTask, answer: Manifest | str) -> None:
        del self.open[task.task_id]
        self.answers[task.task_id] = answer

    def _retry(self, task: OpenTask, reason: str) -> None:
        """Begin a new attempt, or give the task up after the last one."""
        if task.attempt < ATTEMPTS:
            again = Resent(version=0, task_id=task.task_id, attempt=task.attempt + 1, reason=reason)
            self.mark_resent(again, self.clock.now())
            return
        self.expired[task.task_id] = self.open.pop(task.task_id)
        self.given_up.append(f"{task.kind} failed at {task.site or 'the pool'} ({ATTEMPTS} attempts): {reason}")
