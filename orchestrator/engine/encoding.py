"""Lets the workers of a slow backbone encode their images and captions before the first round.

On a CPU that may take hours. No round lasts so long, and small owners would finish the run without the others.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import count

from quorate.infra.clock import Clock
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.messages import Description, Manifest
from quorate.schemas.run_records import OpenTask

TASKS = 8
"""Tasks that a site or the pool gets at a time, so that as many processes can share the work."""

MOST_PUBLIC = 100_000
"""Public images that the pool's allowance provides for. Only its workers can count them."""

Ask = Callable[[list[OpenTask]], Mapping[str, Manifest | str]]
"""Sends tasks, and returns by their ids the answers that came in time."""


def encodes_first(plan: Plan) -> bool:
    """Whether a backbone of the run may be slow. Only workers load those of single clients."""
    return plan.backbone.is_slow or plan.method.traits.mixed


def encode_images(
    descriptions: Iterable[Description], ask: Ask, clock: Clock, *, has_captions: bool = False, has_public: bool = False
) -> None:
    """Ask each site to encode images for as long as it makes progress.

    A site that fails, is silent or has an older worker encodes the rest in the rounds, which report what is wrong.
    has_captions: each image counts again for its captions. has_public: the pool encodes public images for its merges.
    """
    passes = 2 * TASKS if has_captions else TASKS  # each process may have a cache of its own
    allowance = {d.site: passes * _images(d) for d in descriptions}
    if has_public:
        allowance[None] = allowance.get(None, 0) + TASKS * MOST_PUBLIC
    numbers = count()
    while allowance:
        asked = {site: [_task(site, next(numbers), clock.now()) for _ in range(TASKS)] for site in allowance}
        answers = ask([task for tasks in asked.values() for task in tasks])
        for site, tasks in asked.items():
            own = [answers.get(task.task_id) for task in tasks]
            encoded = sum(answer.encodes for answer in own if isinstance(answer, Manifest))
            allowance[site] -= encoded
            if not encoded or allowance[site] <= 0:
                del allowance[site]


def _images(description: Description) -> int:
    return sum(split.images for split in (description.clients | description.held_out).values())


def _task(site: str | None, number: int, now: float) -> OpenTask:
    name = f"v0-encode-{site or 'pool'}-{number}"
    return OpenTask(task_id=name, kind="encode", base=0, clients=(), site=site, asked_at=now)
