"""Asks clients: to train, as many free ones as the round rule allows; to evaluate, all of them when it is due.

The selector, a plugin in `selectors/`, picks among the free clients. `round_rule` decides when a round ends.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from functools import cached_property
from math import inf
from random import Random

from quorate.infra.clock import Clock
from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.engine._comparisons import with_earlier_models, with_models
from quorate.orchestrator.engine.decision_log import DecisionLog
from quorate.orchestrator.engine.round_rule import Progress
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.short_tasks import with_portions
from quorate.orchestrator.engine.stacks import may_stack
from quorate.orchestrator.engine.stragglers import slow_sites
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.straggler_policy import Reason
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.base import derive
from quorate.schemas.errors import QuorumError
from quorate.schemas.events import Problem, ResentEvent, Update, of_type
from quorate.schemas.experiment import Rounds
from quorate.schemas.messages import ALL, OVERDUE, BlobRef
from quorate.schemas.run_records import Commit, LedgerEntry, OpenTask

NAMED = 8
"""Most clients that an error message names."""


class Scheduler:
    """Asks the clients of one run."""

    def __init__(self, plan: Plan, state: RunState, decisions: DecisionLog, clock: Clock, simulator: Simulator) -> None:
        self.plan, self.state, self.decisions = plan, state, decisions
        self.clock, self.simulator, self.spec = clock, simulator, plan.experiment.rounds
        self.evaluated = (-1, 0, False)

    def train(self, group: str) -> bool:
        """Ask free clients of a group to train, if there are free slots. Returns whether it has asked."""
        if not (budget := self.state.budget(group)):
            return False
        free, away = self.state.free_clients(group), self.away()
        there = [client for client in free if client not in away]
        if not there and (self.spec.refill == "at_arrival" or self.state.joint_start or self.next_return(group) < inf):
            return False
        picked = self._pick_online_first(there, budget, group)
        if not picked and self.state.joint_start:  # a selector cannot leave a member out
            picked = there[:budget]
        if not picked and self.spec.refill == "at_arrival":
            return False
        stack = self.spec.clients_per_task > 1 and may_stack(self.plan, self.state, group)
        tasks = training_tasks(self.state, picked, self.clock.now(), group, stack=stack)
        self.decisions.ask(with_portions(self.state, tasks), group)
        return True

    def next_return(self, group: str) -> float:
        """When the next absent client of a group that could be asked comes back; infinity if there is none."""
        away = self.away()
        free = self.state.free_clients(group) if away and self.state.budget(group) else []
        return min((away[client] for client in free if client in away), default=inf)

    def round_numbers(self, group: str, progress: Progress) -> Rounds:
        """The numbers for the round rule. A round at its floor waits for simulated dropouts in simulated seconds."""
        spec, scale = self.state.round_numbers(group), self.simulator.scale
        if self.state.policy.goes_on_at_once and progress.offline:  # or the quorum could not spare a slow site too
            spec = spec.model_copy(update={"quorum": max(spec.floor, spec.quorum - progress.offline)})
        if scale >= 1 or not progress.reaches(spec.floor):
            return spec
        only_dropouts = all(self.simulator.drops(task) for task in self.state.training_tasks() if task.group == group)
        return spec.model_copy(update={"deadline_s": spec.deadline_s * scale}) if only_dropouts else spec

    def hand_out(self) -> None:
        """While the run pauses for a member, give the other sites the current version."""
        state, now = self.state, self.clock.now()
        absent = state.awaited_sites(now)
        if not (absent and state.joint_start) or state.is_first_round or state.has_last_version():
            return
        tasks = [task for task in evaluation_tasks(state, state.commit, now) if task.site not in absent]
        if not self.plan.experiment.evaluate.final:
            tasks = list(map(_without_scores, tasks))
        if new := tuple(task for task in tasks if not state.knows(task.task_id)):
            self.decisions.ask(new)

    def evaluate(self) -> None:
        """Ask for an evaluation of the current version, if it is due and not asked yet. The run goes on meanwhile.

        Sites get the last version even if they do not evaluate it. With `min_updates`, slow ones skip those between,
        unless the run has `evaluate.patience` or privacy, with which any version may be the last.
        """
        spec, version, is_last = self.plan.experiment.evaluate, self.state.version, self.state.has_last_version()
        wanted = (version, len(self.state.commit.descriptions), is_last)  # a late site is evaluated too
        is_due = version == 0 or (is_last and spec.final) or (spec.every and version % spec.every == 0)
        is_untrained = self.state.is_first_round or (self.plan.experiment.model.standardise and version == 1)
        is_due = is_due and (is_last or not version or not is_untrained)  # else it is version 0 again
        if wanted == self.evaluated or not (is_due or (self.plan.experiment.sites and is_last)):
            return
        tasks = evaluation_tasks(self.state, self.state.commit, self.clock.now())
        if self.spec.waits_for_slow_sites and version and not is_last and not self.plan.experiment.may_end_anywhere:
            slow = slow_sites(self.state)
            tasks = tuple(task for task in tasks if task.site not in slow)
        last_differs = spec.noisy_scores or not self.plan.experiment.may_end_anywhere
        if self.state.stopped and version < self.state.last_version and last_differs:
            # The version may have been evaluated already, but without what only the last evaluation measures.
            tasks = tuple(task.model_copy(update={"task_id": f"{task.task_id}.last"}) for task in tasks)
        if is_due:
            first = self._first_commit if version else None
            tasks = tuple(with_models(task, self.state, self.plan.experiment, first) for task in tasks)
        else:
            tasks = tuple(map(_without_scores, tasks))
        self.evaluated = wanted
        if new := tuple(t for t in tasks if not self.state.knows(t.task_id)):
            self.decisions.ask(new)

    @cached_property
    def _first_commit(self) -> Commit | None:
        """Version 0, if it is the result of an earlier run. The store keeps it for good. Raises BlobError."""
        if not self.plan.experiment.start_from:
            return None
        commits = self.decisions.versions.commits
        return with_earlier_models(Commits(commits.run, commits.blobs).read(keys.version(commits.run, 0)), self.plan)

    def failed(self, group: str) -> QuorumError:
        """The error for a round with too few updates: what was needed, who was asked, and what became of it."""
        if lacking := sorted(self.state.lacking_members()):
            return lacking_member(self.state, f"no update of {listed(lacking, NAMED)} has counted{self._why(lacking)}")
        spec, version, run = self.state.round_numbers(group), self.state.version + 1, self.state.commit.run
        ledger = {c: entry for c, entry in sorted(self.state.ledger.entries.items()) if self.state.group_of(c) == group}
        asked = [f"{client} ({_outcomes(entry)})" for client, entry in ledger.items()]
        more = f" and {len(asked) - NAMED} more" if len(asked) > NAMED else ""
        why, progress = self._why(ledger), self.state.progress(group)
        few = " of too few owners" if progress.clients_needed and progress.accepted >= spec.floor else ""
        has_hint = why.endswith(")") and not why.endswith(" attempts)") and OVERDUE not in why
        hint = "lower rounds.floor, raise rounds.deadline_s, or see in the ledger which owners are lost"
        return QuorumError(
            f"version {version} of run {run} got {progress.accepted} updates{few}, at least {spec.floor} "
            f"are needed, and asking {spec.retries} times more did not help; "
            f"asked so far: {', '.join(asked[:NAMED]) or 'nobody, because none was present'}{more}{why}",
            hint="" if has_hint else hint,
        )

    def _why(self, clients: Collection[str]) -> str:
        """The most frequent reason, since the last version, why these clients have no accepted update.

        Tasks that were sent again count too: if no worker can do a task, each says so once, and then it just expires.
        """
        reasons = Counter[str]()
        for event, facts in of_type(self.state.journal.events, Problem):
            if isinstance(facts, ResentEvent) or (isinstance(facts, Update) and event.client in clients):
                reasons[facts.reason] += 1
        return f"; the reason most often given: {reasons.most_common(1)[0][0][:300]}" if reasons else ""

    def away(self) -> dict[str, float]:
        """The simulated clients that are absent, and when each comes back."""
        return self.simulator.away(self.state.roster.sites, self.clock.now())

    def _pick_online_first(self, free: list[str], budget: int, group: str) -> list[str]:
        """With `min_updates`, clients of offline sites get only the slots that are left."""
        if not (self.spec.waits_for_slow_sites and self.state.offline):
            return self._pick(free, budget, group)
        offline = [client for client in free if self.state.roster.sites[client] in self.state.offline]
        online = [client for client in free if client not in offline]
        return [*self._pick(online, budget, group), *offline][:budget]

    def _pick(self, free: list[str], budget: int, group: str) -> list[str]:
        # Whatever a selector returns, only free clients are asked, each once, within the budget.
        current = self.state.rounds[group]
        more = () if group == ALL else (group,)
        random = Random(derive(self.plan.experiment.seed, current.base, "select", current.batches, *more))
        there = set(free)
        return [c for c in dict.fromkeys(self.plan.selector.pick(free, budget, random)) if c in there][:budget]


def lacking_member(state: RunState, cause: str) -> QuorumError:
    """The error for a run that cannot make another sum with all its members."""
    run, rule = state.commit.run, state.policy.explain(Reason.JOINT_START)
    hint = f"its last model is {run}@{state.version}" if state.version else ""
    return QuorumError(f"run {run}: {rule}, but {cause}", hint=hint)


def failed_new_start(state: RunState, cause: str) -> QuorumError:
    """The error for a run that has started anew, and cannot make a version."""
    run, early = state.commit.run, state.first_version - 1
    hint = f"its early model is {run}@{early}" if early else ""
    return QuorumError(f"run {run}: its new start has made no version, because {cause}", hint=hint)


def _outcomes(entry: LedgerEntry) -> str:
    numbers = {"accepted": entry.accepted, "late": entry.late, "rejected": entry.rejected, "lost": entry.lost}
    return f"{entry.asked} times: " + (", ".join(f"{n} {fate}" for fate, n in numbers.items() if n) or "no answer yet")


def training_tasks(
    state: RunState, picked: Iterable[str], now: float, group: str = ALL, *, stack: bool = False
) -> tuple[OpenTask, ...]:
    """Tasks in which the picked clients train the model of their group. Clients of one site may share a task.

    stack: those who share a task upload their updates together.
    """
    base, site_of = state.rounds[group].base, state.roster.sites
    shared = _shared(picked, site_of, state.spec.clients_per_task)
    return tuple(
        OpenTask(
            task_id=task_id, kind="train", base=base, clients=clients, attempt=1, stacked=stack and len(clients) > 1,
            group=group, site=site_of[clients[0]], asked_at=now, private=_private(state, clients),
        )
        for task_id, clients in zip(_ids(state, base, shared), shared, strict=True)
    )  # fmt: skip


def _ids(state: RunState, base: int, shared: list[tuple[str, ...]]) -> list[str]:
    """New ids. After the stream was emptied, the next numbers may be taken already."""
    first = state.seq
    while True:
        ids = [f"v{base}-{clients[0]}-{first + i}" for i, clients in enumerate(shared)]
        if not any(map(state.knows, ids)):
            return ids
        first += 1


def _shared(picked: Iterable[str], site_of: Mapping[str, str | None], most: int) -> list[tuple[str, ...]]:
    """The clients of each task, in the order picked."""
    tasks: list[list[str]] = []
    filling: dict[str | None, list[str]] = {}
    for client in picked:
        site = site_of[client]
        if site not in filling or len(filling[site]) == most:
            filling[site] = []
            tasks.append(filling[site])
        filling[site].append(client)
    return [tuple(clients) for clients in tasks]


def evaluation_tasks(state: RunState, commit: Commit, now: float) -> tuple[OpenTask, ...]:
    """Tasks in which everyone evaluates the current version, held-out clients too: one per site and group."""
    return tuple(
        _evaluation(state, d.site, group, [c for c in (*d.clients, *d.held_out) if state.group_of(c) == group], now)
        for d in commit.descriptions
        if d.site not in state.refused
        for group in sorted({state.group_of(c) for c in (*d.clients, *d.held_out)})
    )


def _evaluation(state: RunState, site: str | None, group: str, clients: list[str], now: float) -> OpenTask:
    name = f"v{state.version}-evaluate-{site or 'pool'}" + (f"-{group}" if group != ALL else "")
    return OpenTask(
        task_id=name, kind="evaluate", base=state.version, attempt=1, clients=tuple(clients), group=group, site=site,
        asked_at=now, private=_private(state, clients),
    )  # fmt: skip


def _without_scores(evaluation: OpenTask) -> OpenTask:
    return evaluation.model_copy(update={"clients": (), "private": {}})


def _private(state: RunState, clients: Iterable[str]) -> dict[str, BlobRef]:
    return {client: state.private[client] for client in clients if client in state.private}
