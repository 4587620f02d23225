"""The beginning of a new run: asks the sites what they hold, settles classes and backbone, and commits version 0.

A run that has a version already continues with a replay instead (engine.replay).
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property, partial
from math import inf

from quorate.infra.clock import VirtualClock
from quorate.infra.runtime import Runtime
from quorate.learning.method import State
from quorate.orchestrator.engine import running_sum, sum_width
from quorate.orchestrator.engine.continuation import Continuation
from quorate.orchestrator.engine.early_start import EarlyStart
from quorate.orchestrator.engine.encoding import Batches, Encoding, encodes_first
from quorate.orchestrator.engine.events import _first_warnings, described_facts
from quorate.orchestrator.engine.first_estimate import checked_estimate
from quorate.orchestrator.engine.first_state import read_first_state
from quorate.orchestrator.engine.liveness import LivenessMonitor
from quorate.orchestrator.engine.next_step import Outlook
from quorate.orchestrator.engine.registration import (
    CheckedDescriptions,
    check_descriptions,
    classes_of,
    dispensable_needs,
    read_description,
)
from quorate.orchestrator.engine.site_monitor import gives_up_offline_sites
from quorate.orchestrator.engine.startup_tasks import ABSENT_S, DOOMED_S, StartupTasks
from quorate.orchestrator.experiment import constant_rules, fold_rules, label_rules, masked_folds, starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.preflight import needs_all_sites, too_few_owners
from quorate.orchestrator.experiment.privacy_rules import privacy_warnings
from quorate.orchestrator.experiment.renamed_classes import Renames
from quorate.orchestrator.privacy.mechanism import tried_at_key_holder
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.orchestrator.storage import keys, sum_members
from quorate.orchestrator.storage.commits import Commits, put_once
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.base import canonical
from quorate.schemas.errors import BlobCorrupt, BlobExists, BlobMissing, ConfigError, RunFailed
from quorate.schemas.experiment import Setting
from quorate.schemas.messages import BlobRef, Description, Kind, Manifest
from quorate.schemas.names import unknown_names
from quorate.schemas.objective import FEWEST_CLASSES
from quorate.schemas.run_records import Commit, Event, OpenTask
from quorate.schemas.splits import EarlierRun
from quorate.schemas.worker_needs import Need

LARGEST_STATE = 4 * 1024**3
"""Bytes of the tensors of version 0: adapters, or all of a CLIP."""

MOST_WARNINGS = 20
"""The most warnings of the worker that makes version 0 that are recorded."""

SLOWER_S = 10.0
"""A site is slow if it needs twice as long as another, and so many seconds more. It does not make version 0."""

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
        self.answers: dict[str, Description | str] = {}
        self._earlier_models: dict[str, BlobRef] = {}

    def commit(self, code_version: str, since: float | None = None) -> Commit:
        """Make and commit version 0. Raises RunFailed if no site answers, or their answers do not fit together.

        since: Unix seconds of an earlier attempt that an outage has ended. The run's time counts from then.
        """
        experiment, began = self.plan.experiment, self.clock.now()
        facts: dict[str, object] = {"seed": experiment.seed, "code_version": code_version, "virtual": self.virtual}
        facts |= {"personal_models": True} if self.plan.method.has_personal_models else {}
        facts |= {} if self.plan.method.traits.trains_shared else {"untrained_shared": True}
        self.journal.record("started", began, 0, experiment=experiment.model_dump(mode="json"), **facts)
        started = self.journal.events[0]
        self.journal.events[0] = started.model_copy(update={"wall": self._first_attempt(since or started.wall)})
        self.tasks.publisher.warn_of_keys(self.journal, 0)
        described = self.describe()
        self.plan = self.tasks.plan = self.plan.among(described)
        setting = self.agree(described)
        descriptions = self._record_described(setting, described)
        absent = [task.site for task in self.missing if task.site]
        start = EarlyStart(self.plan, setting, descriptions, absent)
        ref = self.commits.put_setting(canonical(setting))
        state = self.start_from(self.init(ref, descriptions), setting, descriptions)
        state = replace(state, server=state.server | running_sum.first_tensors(self.plan, descriptions))
        state, warning = sum_width.choose(self.plan, state, descriptions, self.runtime.key_holder)
        if warning:
            self.journal.record("warned", self.clock.now(), 0, reason=warning)
        with self._failing_the_run():  # the key holder may not take updates of this size
            if text := checked_estimate(self.plan, state, descriptions, self.runtime.key_holder):
                self.journal.record("noted", self.clock.now(), 0, text=text)
        commit = self._first_commit(state, ref, start, self._encode(ref, start, began))
        try:
            return self.commits.write(commit)
        except BlobExists:  # another loop was faster
            return self.commits.last() or commit

    def _first_attempt(self, own: float) -> float:
        """When the run's first loop began, in Unix seconds. The store keeps that for later ones, until the run ends."""
        key = keys.start(self.run, "began", 1)
        put_once(self.runtime.blobs, key, str(own).encode())
        try:
            return min(own, float(self.runtime.blobs.read(key, limit=100)))
        except (BlobCorrupt, BlobMissing, ValueError):  # only the reported time depends on it
            return own

    def _record_described(self, setting: Setting, descriptions: tuple[Description, ...]) -> tuple[Description, ...]:
        """Record what the sites hold. Returns the descriptions without their large parts, as commits repeat them."""
        warnings = (*label_rules.warnings(setting), *_first_warnings(self.plan, descriptions))
        descriptions = tuple(d.model_copy(update={"split": None, "client_classes": {}}) for d in descriptions)
        facts = described_facts(self.plan, setting, descriptions, self.missing, self.simulator)
        self.journal.record("described", self.clock.now(), 0, **facts)
        for reason in (*warnings, *running_sum.warnings(self.plan, descriptions)):
            self.journal.record("warned", self.clock.now(), 0, reason=reason)
        if text := masked_folds.about_first_sum(self.plan.experiment, self.plan.least_for_folds):
            self.journal.record("noted", self.clock.now(), 0, text=text)
        if self.plan.members:
            demanding = ", ".join(str(found.site) for found in descriptions if found.same_members)
            text = f"every round waits for all sites, because of policy.same_members at {demanding}"
            self.journal.record("noted", self.clock.now(), 0, text=text)
        return descriptions

    def _first_commit(self, state: State, setting: BlobRef, start: EarlyStart, deferred: set[str]) -> Commit:
        """Store what version 0 refers to, and return it. The deferred sites end their tasks, and are invited."""
        models = {group: self.commits.put_model(0, tensors) for group, tensors in state.tensors.items()}
        server = self.commits.put_model(0, state.server) if state.server else None
        restart = start.restart(deferred, server)
        if deferred or restart:
            facts = {"sites": sorted({*deferred, *start.absent}), "restarts": bool(restart), "uses_half": False}
            self.journal.record("deferred", self.clock.now(), 0, **facts)
        begun = [task for task in self.tasks.open.values() if task.site in deferred and task.started_at is not None]
        invited = [*begun, *(self._task("describe", site, "invite") for site in sorted(deferred))]
        self.lease.renew(0)  # so that a store without this value is one that was emptied
        offline = self.tasks.record_offline(deferred)
        return Commit(
            run=self.run, version=0, at=self.clock.now(), began=self.clock.now(), setting=setting, server=server,
            descriptions=start.ready(deferred), open=(*self.missing, *invited), models={0: models},
            assignment=dict(state.assignment), cursor=self.tasks.cursor, selector=self.plan.selector.dump(),
            refused=self.tasks.refused, journal=self.commits.put_journal(0, self.journal.events), offline=offline,
            earlier_models=self._earlier_models, restart=restart,
        )  # fmt: skip

    def describe(self) -> tuple[Description, ...]:
        """What data the sites have. Those that do not answer in time, and are not needed, may join later.

        Raises RunFailed if fewer than `floor` clients would train.
        """
        name = "describe"
        found = self._ask_for_descriptions(name)
        while simpler := self._for_older_sites(found) or self._without_folds(found):
            self.plan = self.tasks.plan = self.plan.reduced_to(simpler)
            name += "-again"
            found = self._ask_for_descriptions(name)
        self._require_demanding(found)
        later = [*self.tasks.open.values(), *self.tasks.expired.values()]
        if encodes_first(self.plan):  # a site encodes before it answers this task; the one in its queue is ignored
            later = [t.model_copy(update={"task_id": f"v0-invite-{t.site}"}) for t in later]
        self.missing = tuple(t.model_copy(update={"started_at": None, "sent": False}) for t in later)
        clients = self._active_clients(found.fitting)
        if clients >= max(1, self.plan.experiment.rounds.floor):
            for site, reason in found.refused.items():
                self.tasks.refuse(site, reason, self.clock.now())
            return tuple(found.fitting)
        reasons = [f"{site} cannot take part: {reason}" for site, reason in found.refused.items()]
        reasons += self.tasks.given_up
        if reasons:
            raise RunFailed(f"run {self.run}: {reasons[0]}")
        if self.missing:
            raise self._no_answer()
        if not clients and self.plan.experiment.evaluate.all_images:
            hint = "add labelled images of new patients at a site and ask again, or ask a site that did not train it"
            raise RunFailed(f"run {self.run}: no owner has images that the model has not learned from", hint=hint)
        if not clients:
            raise RunFailed(f"run {self.run}: no owner has images to train on")
        if clients < self.plan.least and self.plan.versions:
            with self._failing_the_run():
                raise too_few_owners(self.plan, clients)
        return tuple(found.fitting)

    def _slow_sites(self) -> set[str | None]:
        """Those that took much longer than the fastest for their last task, which was to describe their data."""
        answers = {task.site: self.tasks.answers.get(task.task_id) for task in self.tasks.asked}
        seconds = {site: answer.seconds for site, answer in answers.items() if isinstance(answer, Manifest)}
        return {site for site, took_s in seconds.items() if took_s > 2 * min(seconds.values()) + SLOWER_S}

    def _no_answer(self) -> RunFailed:
        queues = "; ".join(self.runtime.bus.waiting(t.site) for t in self.missing)
        silent = ", ".join(t.site or "the pool" for t in self.missing)
        hint = "is a worker running, and does it serve that queue?"
        if gives_up_offline_sites(self.plan.experiment):
            hint = "start the site and ask again, or wait longer with --set start_s=SECONDS"
        return RunFailed(f"run {self.run}: no answer from {silent}: {queues}", hint=hint)

    def _ask_for_descriptions(self, name: str) -> CheckedDescriptions:
        """Send the tasks, and wait for their answers. name: a part of their ids."""
        first = self.plan.first_setting.model_copy(update={"earlier": self._earlier})
        setting = self.commits.put_setting(canonical(first))
        sites: tuple[str | None, ...] = self.plan.experiment.sites or (None,)
        asked = sorted((self._task("describe", site, name) for site in sites), key=lambda task: task.task_id)
        self.answers.clear()
        self.tasks.ask(asked, setting, self._outlook)
        return self._described()

    def _outlook(self, absent: Collection[str]) -> Outlook:
        """Absent sites get less time if the descriptions so far suffice, or if theirs could not save the run."""
        found = self._described().fitting
        idle_s = DOOMED_S if self._is_doomed(found, absent) else ABSENT_S if self._has_quorum(found) else inf
        awaits_offline = needs_all_sites(self.plan) or self._awaits_classes(found)
        return Outlook(self._needs(found, absent), idle_s, awaits_offline)

    def _for_older_sites(self, found: CheckedDescriptions) -> Setting | None:
        """The setting without what older sites lack, if they can then take part. Records what that costs."""
        setting, sites = self.plan.first_setting, defaultdict[Need, list[str]](list)
        for site, reason in found.refused.items():
            for need in dispensable_needs(reason, setting):
                sites[need].append(site)
        for need, older in sites.items():
            setting = need.without(setting) or setting
            said = f"{need.loss}: {', '.join(older)} must be upgraded for {need.name}"
            if need.is_harmless:
                self.journal.record("noted", self.clock.now(), 0, text=said)
            else:
                self.journal.record("warned", self.clock.now(), 0, reason=said)
        return setting if sites else None

    def _without_folds(self, found: CheckedDescriptions) -> Setting | None:
        """The setting without `use_all_labels`, if the sites' data do not suit it. Records why."""
        experiment, outcome = self.plan.experiment, fold_rules.PLAIN_SPLIT
        with self._failing_the_run():
            classes = len(starting_model.classes_of(experiment, classes_of(found.fitting)))
        owners = [split for d in found.fitting for split in (d.clients | d.held_out).values()]
        if reason := fold_rules.against_auto(experiment, owners, classes, self._earlier):
            self.journal.record("noted", self.clock.now(), 0, text=f"{outcome}: {reason}")
        elif reason := self.plan.against_folds(found.fitting, classes):
            self.journal.record("warned", self.clock.now(), 0, reason=f"{outcome}: {reason}")
        plain = experiment.with_all_labels(False)
        return self.plan.first_setting.model_copy(update={"experiment": plain}) if reason else None

    def _described(self) -> CheckedDescriptions:
        """Which of the answers so far fit together."""
        answered = {task.site or "the pool": task for task in self.tasks.asked if task.task_id in self.tasks.answers}
        for site in answered.keys() - self.answers.keys():
            self.answers[site] = self._read(answered[site], self.tasks.answers[answered[site].task_id])
        return check_descriptions({site: self.answers[site] for site in answered}, self.plan.experiment.model.classes)

    def _needs(self, descriptions: Collection[Description], absent: Collection[str]) -> bool:
        """Whether the run must wait for absent sites even after `start_s`."""
        present = self._present(descriptions, absent)
        lacking = self.plan.experiment.rounds.floor - self._active_clients(present)
        would_be_lost = needs_all_sites(self.plan) and not all(map(self.tasks.seems_off, absent))
        is_needed = lacking > 0 or would_be_lost or self._demands_all(descriptions)
        return is_needed and not self._is_doomed(descriptions, absent)

    def _demands_all(self, descriptions: Collection[Description]) -> bool:
        """Whether a site has `policy.same_members`. For one that has not answered, its latest run tells."""
        if not self.plan.versions:
            return False
        silent = {task.site for task in self.tasks.open.values()} - {found.site for found in descriptions} - {None}
        return any(found.same_members for found in descriptions) or bool(silent and silent & self._demanded_before)

    @cached_property
    def _demanded_before(self) -> set[str]:
        is_compared = self.plan.versions and sum_members.is_kept(self.plan.experiment.model_dump())
        return sum_members.demanding_sites(sum_members.read_all(self.runtime.blobs) if is_compared else ())

    def _require_demanding(self, found: CheckedDescriptions) -> None:
        """Raise RunFailed if such a site is absent or refuses, because a run without it would expose it."""
        absent = set(self.plan.experiment.sites or ()) - {site.site for site in found.fitting}
        for site in sorted(absent and absent & self._demanded_before):
            cause = found.refused.get(site, "it has not described its data")
            raise RunFailed(
                f"run {self.run}: {site} had policy.same_members in its last run, and takes no part: {cause}",
                hint=f"leaving {site} out of `sites` would expose it, so ask its owner first",
            )

    def _knows_classes(self, descriptions: Collection[Description]) -> bool:
        """A late site brings no new class. So the experiment must name them, or several sites must have the same."""
        experiment = self.plan.experiment
        agree = len(descriptions) > 1 and len({classes_of([d]) for d in descriptions}) == 1
        return agree or experiment.model.classes is not None or not FEWEST_CLASSES[experiment.objective]

    def _is_doomed(self, descriptions: Collection[Description], absent: Collection[str]) -> bool:
        """Whether sites have dropped out, and the floor is out of reach even if each absent one brings a client."""
        experiment, present = self.plan.experiment, self._present(descriptions, absent)
        has_lost_sites = len(present) + len(absent) < len(experiment.sites or ())
        return has_lost_sites and self._active_clients(present) + len(absent) < experiment.rounds.floor

    def _active_clients(self, descriptions: Iterable[Description]) -> int:
        """How many clients have images to train on; in a run that only scores a model, images to test on."""
        only_scores = self.plan.experiment.evaluate.all_images
        splits = (split for d in descriptions for split in d.clients.values())
        return sum((split.test if only_scores else split.train) > 0 for split in splits)

    def _present(self, descriptions: Iterable[Description], absent: Collection[str]) -> list[Description]:
        return [d for d in descriptions if d.site not in absent and d.site not in self.tasks.refused]

    def _has_quorum(self, descriptions: Collection[Description]) -> bool:
        """Whether the run has its quorum, and nothing suggests that an absent site could not join later."""
        has_quorum = self._active_clients(descriptions) >= self.plan.experiment.rounds.quorum
        can_join = self._knows_classes(descriptions) and not needs_all_sites(self.plan)
        return has_quorum and can_join and not self._awaits_approval()

    def _awaits_approval(self) -> bool:
        """Whether an owner gets all of `start_s` to approve, because the run may be over soon after its start."""
        is_pending = any(trouble.kind == "approval" for trouble in self.tasks.troubles.values())
        return is_pending and self.plan.experiment.rounds.waits_for_slow_sites

    def _awaits_classes(self, descriptions: Collection[Description]) -> bool:
        """Whether the sites differ in their classes, so that an offline one may have a class that it cannot add later.

        An experiment with `min_updates` does not wait for that.
        """
        experiment = self.plan.experiment
        differ = len({classes_of([d]) for d in descriptions}) > 1
        return differ and experiment.model.classes is None and not experiment.rounds.waits_for_slow_sites

    def agree(self, descriptions: tuple[Description, ...]) -> Setting:
        """The classes and the backbone of the run. Raises RunFailed if there is no common one."""
        prints = sorted({d.fingerprint for d in descriptions})
        if len(prints) > 1:
            raise RunFailed(f"run {self.run}: the workers hold {len(prints)} different backbones",
                            hint="same weights, architecture and preprocessing are needed everywhere")  # fmt: skip
        experiment = self.plan.experiment
        least = FEWEST_CLASSES[experiment.objective]
        with self._failing_the_run():
            constant_rules.check_owners(self.plan, self._active_clients(descriptions))
            known = starting_model.read(experiment.start_from).facts.classes if experiment.start_from else ()
            renamed = Renames.of(experiment, known, descriptions).clear
            classes = starting_model.classes_of(experiment, classes_of(descriptions), renamed) if least else ()
            left_out = label_rules.left_out(experiment, descriptions, classes)
        classes = tuple(name for name in classes if name not in unknown_names(left_out, [*known, *renamed.values()]))
        if len(classes) < least:
            holders = "sites" if experiment.sites else "data"
            raise RunFailed(f"run {self.run}: the {holders} have {len(classes)} class, at least {least} are needed")
        split, earlier = (None, self._earlier) if experiment.sites else (descriptions[0].split, None)
        flags = self.plan.has_outline and all(d.flags for d in descriptions)
        return Setting(
            experiment=self.plan.sealed_experiment, classes=classes, fingerprint=prints[0], split=split,
            earlier=earlier, flags=flags, left_out_labels=left_out, penalty_unit=self.plan.penalty_unit,
            constants_once=self.plan.constants_once,
        )  # fmt: skip

    def init(self, setting: BlobRef, descriptions: tuple[Description, ...]) -> State:
        """Version 0: the tensors of each group and its clients. A worker makes it because workers have the backbone."""
        task = self._ask_init(setting, sorted((d.site for d in descriptions), key=self._slow_sites().__contains__))
        answer = self.tasks.answers.get(task.task_id)
        if isinstance(answer, str):
            raise RunFailed(f"run {self.run}: init failed at {task.site or 'the pool'}: {answer}")
        if answer is None:
            silent = f"no worker made version 0: {self.runtime.bus.waiting(task.site)}"
            raise RunFailed(f"run {self.run}: {next(iter(self.tasks.given_up), silent)}")
        state, warnings = read_first_state(self.runtime.blobs, self.run, answer.outputs["state"], LARGEST_STATE)
        for warning in (*warnings[:MOST_WARNINGS], *self.plan.warnings, *privacy_warnings(self.plan)):
            self.journal.record("warned", self.clock.now(), 0, reason=warning[:1000])
        self._check_clients(state.assignment, descriptions)
        return state

    def _ask_init(self, setting: BlobRef, sites: list[str | None]) -> OpenTask:
        """Ask the first site, and return its task. If that site is away or refuses, any other makes version 0."""
        first, *others = (self._task("init", site) for site in sites)
        dispensable, needed = Outlook(idle_s=ABSENT_S), Outlook(needs_absent=True)
        self.tasks.ask([first], setting, lambda _: dispensable if others else needed)
        if not others or self._answered():
            return first
        asked = [*self.tasks.open.values(), *others]
        self.tasks.ask(asked, setting, lambda _: dispensable if self._answered() else needed)
        return self._answered() or others[0]

    def _answered(self) -> OpenTask | None:
        """The first task with an answer that is no refusal."""
        tasks = self.tasks
        return next((t for t in tasks.asked if t.task_id in tasks.answers and t.site not in tasks.refused), None)

    def _encode(self, setting: BlobRef, start: EarlyStart, began: float) -> set[str]:
        """Let the workers fill their caches. Returns the sites without which the rounds begin."""
        experiment = self.plan.experiment
        if not encodes_first(self.plan) or (self.virtual and not experiment.sites):
            return set()
        has_captions, has_public = experiment.objective == "captions", self.plan.method.traits.needs_public
        batches = Batches(start.descriptions, has_captions=has_captions, has_public=has_public)
        needs = partial(self._needs, start.descriptions)
        return Encoding(self.tasks, batches, began, start.may_defer, needs).wait(setting)

    def start_from(self, state: State, agreed: Setting, descriptions: tuple[Description, ...] = ()) -> State:
        """Version 0, with the model of an earlier run if the experiment names one. Raises RunFailed if it is unfit."""
        if agreed.experiment.start_from is None:
            return state
        continuation = Continuation(state, agreed, self.plan.method, descriptions, self.commits)
        with self._failing_the_run():
            state = continuation.state()
            continuation.record(self.journal, self.clock)
            self._earlier_models = continuation.put_earlier_models()
        return state

    @property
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
        reason = f"the method's parameters name the owner {unknown[0]}, which nobody has"
        if not self.missing:
            more = ", ..." if len(clients) > MOST_NAMED else ""
            raise RunFailed(f"run {self.run}: {reason}", hint=f"there are {', '.join(clients[:MOST_NAMED])}{more}")
        self.journal.record("warned", self.clock.now(), 0, reason=reason)

    def _read(self, task: OpenTask, answer: Manifest | str) -> Description | str:
        """The description in the answer of a site, or why it cannot take part."""
        if isinstance(answer, str):
            return answer
        found = read_description(self.runtime.blobs, task, answer.outputs["description"])  # its key was checked
        if isinstance(found, str):
            return found
        experiment = self.plan.experiment
        reason = label_rules.against_worker(experiment, found)
        return reason or tried_at_key_holder(found, experiment, self.run, self.runtime.key_holder)

    def _task(self, kind: Kind, site: str | None, name: str = "") -> OpenTask:
        task_id = f"v0-{name or kind}-{site or 'pool'}"
        return OpenTask(task_id=task_id, kind=kind, base=0, clients=(), site=site, asked_at=self.clock.now())
