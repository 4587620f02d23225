"""Lets the workers of a slow backbone encode their images and captions before the first round.

On a CPU that may take hours. No round lasts so long, and small owners would finish the run without the others. If the
run can take a site in later (`early_start`), it waits for that site only if it will be ready soon.
"""

from collections.abc import Callable, Collection, Container, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import count
from math import ceil, inf

from quorate.old_paths import keep_released_names
from quorate.orchestrator.engine.next_step import Outlook
from quorate.orchestrator.engine.startup_tasks import ABSENT_S, StartupTasks
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.preflight import needs_all_sites
from quorate.schemas.messages import BlobRef, Description, Manifest
from quorate.schemas.run_records import OpenTask

TASKS = 8
"""Tasks that a site or the pool gets at a time, so that as many processes can share the work."""

IMAGES_PER_TASK = 64
"""A small site gets only one task for so many images. If all are cached, more tasks would just delay it."""

MOST_PUBLIC = 100_000
"""Public images that the pool's allowance provides for. Only its workers can count them."""

SOON_S, SOON_SHARE = 10.0, 1 / 5
"""How long a ready quorum waits for the others: so many seconds, or this share of the time that it took itself."""


def encodes_first(plan: Plan) -> bool:
    """Whether a backbone of the run may be slow. Only workers load those of single clients."""
    return plan.backbone.is_slow or plan.method.traits.mixed


class Batches:
    """Gives each site one batch of tasks after another, for as long as it makes progress. None is the pool.

    A site that fails or has an older worker encodes the rest in the rounds, which report what is wrong.
    has_captions: each image counts again for its captions. has_public: the pool encodes public images for its merges.
    allowance: how many more images each site may say that it has encoded. silent: sites that have stopped answering.
    """

    def __init__(
        self, descriptions: Iterable[Description], *, has_captions: bool = False, has_public: bool = False
    ) -> None:
        passes = 2 * TASKS if has_captions else TASKS  # each process may have a cache of its own
        self.allowance = {d.site: passes * _images(d) for d in descriptions}
        if has_public:
            self.allowance[None] = self.allowance.get(None, 0) + TASKS * MOST_PUBLIC
        needed = {site: max(1, ceil(most // TASKS / IMAGES_PER_TASK)) for site, most in self.allowance.items()}
        self._sizes = {site: min(TASKS, tasks) if site else TASKS for site, tasks in needed.items()}
        self.silent: set[str | None] = set()
        self._asked: dict[str | None, list[str]] = {}
        self._answers: dict[str, Manifest | str] = {}
        self._numbers = count()

    def next_tasks(self, now: float) -> list[OpenTask]:
        """Return a new batch for each site that has none, and is not done."""
        idle = [site for site in self.allowance if site not in self._asked]
        batches = {site: [_task(site, next(self._numbers), now) for _ in range(self._sizes[site])] for site in idle}
        self._asked |= {site: [task.task_id for task in tasks] for site, tasks in batches.items()}
        return [task for tasks in batches.values() for task in tasks]

    def ended(self, awaited: Container[str]) -> list[str | None]:
        """Return the sites whose batches have none of the awaited tasks."""
        return [site for site, names in self._asked.items() if not any(name in awaited for name in names)]

    def take(self, answers: Mapping[str, Manifest | str], awaited: Container[str] = ()) -> None:
        """Take these answers, and end the batches without an awaited task."""
        self._answers |= answers
        for site in self.ended(awaited):
            own = [self._answers.pop(name, None) for name in self._asked.pop(site)]
            encoded = sum(answer.encodes for answer in own if isinstance(answer, Manifest))
            self.allowance[site] -= encoded
            if not encoded or self.allowance[site] <= 0:
                del self.allowance[site]
                self.silent.update([site] if None in own else [])

    @property
    def unready(self) -> frozenset[str | None]:
        """The sites that have not encoded everything."""
        return frozenset({*self.allowance, *self.silent})


@dataclass
class Encoding:
    """The wait for the workers' features. began: when the run did. ready_at: since when it could go on.

    may_defer: whether the rounds can begin without these sites. needs: whether the run must pause for them.
    """

    tasks: StartupTasks
    batches: Batches
    began: float
    may_defer: Callable[[Collection[str | None]], bool]
    needs: Callable[[Collection[str]], bool]
    ready_at: float | None = field(default=None, init=False)

    def wait(self, setting: BlobRef) -> set[str]:
        """Let the workers fill their caches. Return the sites without which the rounds begin."""
        tasks, batches, awaited = self.tasks, self.batches, dict[str, OpenTask]()
        while batches.allowance and not self._goes_on():
            tasks.ask([*awaited.values(), *batches.next_tasks(tasks.clock.now())], setting, self._outlook)
            awaited = dict(tasks.open) if tasks.outlook.is_over else {}  # otherwise their time is up
            batches.take(tasks.answers, awaited)
        return set(filter(None, batches.unready)) if self.may_defer(batches.unready) else set()

    def _outlook(self, absent: Collection[str]) -> Outlook:
        """Sites wait only briefly for a pool without workers."""
        tasks, needs_all = self.tasks, needs_all_sites(self.tasks.plan)
        only_pool_is_left = tasks.plan.experiment.sites and tasks.sites_asked_to("encode") <= tasks.offline
        idle_s = ABSENT_S if only_pool_is_left and not needs_all else inf
        is_over = bool(self.batches.ended(tasks.open)) or self._goes_on()
        return Outlook(self.needs(absent), idle_s, awaits_offline=needs_all, is_over=is_over)

    def _goes_on(self) -> bool:
        """Whether a quorum is ready, and no other site will be ready soon."""
        now, unready = self.tasks.clock.now(), self.batches.unready
        if not self.may_defer(unready):
            return False
        self.ready_at = now if self.ready_at is None else self.ready_at
        patience_s = self.ready_at + max(SOON_S, SOON_SHARE * (self.ready_at - self.began)) - now
        return patience_s <= 0 or all(self._left_s(site, now) > patience_s for site in unready)

    def _left_s(self, site: str | None, now: float) -> float:
        """How long a site says that it will go on encoding. If it does not say, as long as it has shown no progress."""
        tasks, left = self.tasks, [0.0]
        for task in (task for task in tasks.open.values() if task.site == site):
            if (activity := tasks.activity_of(task)) and activity.left_s is not None:
                left.append(activity.left_s)
            elif task.started_at is not None:
                left.append(now - max(task.started_at, tasks.advanced_at(task)))
        return max(left)


def _images(description: Description) -> int:
    return sum(split.images for split in (description.clients | description.held_out).values())


def _task(site: str | None, number: int, now: float) -> OpenTask:
    name = f"v0-encode-{site or 'pool'}-{number}"
    return OpenTask(task_id=name, kind="encode", base=0, clients=(), site=site, asked_at=now)


keep_released_names(__name__)
