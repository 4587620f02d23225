"""Lets the workers of a slow backbone encode their images and captions before the first round.

On a CPU that may take hours. No round lasts so long, and small owners would finish the run without the others. If the
run can take a site in later (`modes.early_start`), it waits for that site only if it will be ready soon.
"""

from collections.abc import Container, Generator, Iterable, Mapping
from itertools import count
from math import ceil

from quorate.orchestrator.engine.core.facts import StageBegun
from quorate.orchestrator.engine.core.start import Encode, start_of
from quorate.orchestrator.engine.core.state import RunState, images_in
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.messages import BlobRef, Description, Manifest
from quorate.schemas.run_records import OpenTask

TASKS = 8
"""Tasks that a site or the pool gets at a time, so that as many processes can share the work."""

IMAGES_PER_TASK = 64
"""A small site gets only one task for so many images. If all are cached, more tasks would just delay it."""

MOST_PUBLIC = 100_000
"""Public images that the pool's allowance provides for. Only its workers can count them."""

SOON_S = 10.0
SOON_SHARE = 1 / 5
"""How long a ready quorum waits for the others: so many seconds, or this share of the time that it took itself."""


def encodes_first(plan: Plan) -> bool:
    """Whether a backbone of the run may be slow. Only workers load those of single clients."""
    return plan.backbone.is_slow or plan.method.traits.mixed


class Batches:
    """Gives each site one batch of tasks after another, for as long as it makes progress. None is the pool.

    A site that fails encodes the rest in the rounds, which report what is wrong.
    has_captions: each image counts again for its captions. has_public: the pool encodes public images for its merges.
    allowance: how many more images each site may say that it has encoded. silent: sites that have stopped answering.
    asked: the ids of each site's current batch.
    """

    def __init__(
        self, descriptions: Iterable[Description], *, has_captions: bool = False, has_public: bool = False
    ) -> None:
        passes = 2 * TASKS if has_captions else TASKS  # each process may have a cache of its own
        self.allowance = {d.site: passes * images_in(d) for d in descriptions}
        if has_public:
            self.allowance[None] = self.allowance.get(None, 0) + TASKS * MOST_PUBLIC
        needed = {site: max(1, ceil(most // TASKS / IMAGES_PER_TASK)) for site, most in self.allowance.items()}
        self._sizes = {site: min(TASKS, tasks) if site else TASKS for site, tasks in needed.items()}
        self.silent: set[str | None] = set()
        self.asked: dict[str | None, list[str]] = {}
        self._answers: dict[str, Manifest | str] = {}
        self._numbers = count()

    def next_tasks(self, now: float) -> list[OpenTask]:
        """Return a new batch for each site that has none, and is not done."""
        idle = [site for site in self.allowance if site not in self.asked]
        batches = {site: [_task(site, next(self._numbers), now) for _ in range(self._sizes[site])] for site in idle}
        self.asked |= {site: [task.task_id for task in tasks] for site, tasks in batches.items()}
        return [task for tasks in batches.values() for task in tasks]

    def ended(self, awaited: Container[str]) -> list[str | None]:
        """Return the sites whose batches have none of the awaited tasks."""
        return [site for site, names in self.asked.items() if not any(name in awaited for name in names)]

    def take(self, answers: Mapping[str, Manifest | str], awaited: Container[str] = ()) -> None:
        """Take these answers, and end the batches without an awaited task."""
        self._answers |= answers
        for site in self.ended(awaited):
            batch = [self._answers.pop(name, None) for name in self.asked.pop(site)]
            encoded = sum(_encoded(answer) for answer in batch if isinstance(answer, Manifest))
            self.allowance[site] -= encoded
            if not encoded or self.allowance[site] <= 0:
                del self.allowance[site]
                self.silent.update([site] if None in batch else [])

    @property
    def unready(self) -> frozenset[str | None]:
        """The sites that have not encoded everything."""
        return frozenset({*self.allowance, *self.silent})


def encode(context: Context, setting: BlobRef, began: float) -> Generator[StageBegun, None, set[str]]:
    """Let the workers fill their caches. Returns the sites without which the rounds begin. began: when the run did."""
    plan = context.plan
    state = context.state
    if not encodes_first(plan) or (state.rules.is_instant and not plan.experiment.sites):
        return set()
    has_captions = plan.experiment.objective == "captions"
    batches = Batches(state.descriptions, has_captions=has_captions, has_public=plan.method.traits.needs_public)
    awaited: dict[str, OpenTask] = {}
    ready_at = None  # since when the rounds could begin
    while batches.allowance:
        now = context.clock.now()
        patient_until = None
        if _may_defer(state, batches):
            ready_at = now if ready_at is None else ready_at
            patient_until = ready_at + max(SOON_S, SOON_SHARE * (ready_at - began))
        if Encode({}, batches.unready, patient_until).is_out_of_patience(state, now):
            break
        tasks = (*awaited.values(), *batches.next_tasks(now))
        yield StageBegun(Encode(dict(batches.asked), batches.unready, patient_until), tasks, setting, now)
        awaited = dict(state.open) if start_of(state).outlook.is_over else {}  # otherwise their time is up
        batches.take(start_of(state).answers, awaited)
    return set(filter(None, batches.unready)) if _may_defer(state, batches) else set()


def _encoded(answer: Manifest) -> int:
    """What an answer takes of its site's allowance."""
    return IMAGES_PER_TASK if answer.encodes_on else answer.encodes


def _may_defer(state: RunState, batches: Batches) -> bool:
    answers = {mode.may_begin_without(state, batches.unready) for mode in state.rules.modes}
    return True in answers and False not in answers


def _task(site: str | None, number: int, now: float) -> OpenTask:
    name = f"v0-encode-{site or 'pool'}-{number}"
    return OpenTask(task_id=name, kind="encode", base=0, clients=(), site=site, asked_at=now)
