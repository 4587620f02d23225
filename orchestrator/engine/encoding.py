"""Lets the workers of a slow backbone encode their images before the first round.

On a CPU that may take hours. No round lasts so long, and small owners would finish the run without the others.
"""

from collections.abc import Callable, Iterable, Mapping
from itertools import count

from quorate.infra.clock import Clock
from quorate.schemas.messages import Description, Manifest
from quorate.schemas.run_records import OpenTask

TASKS = 8
"""Tasks that a site or the pool gets at a time, so that as many processes can share the work."""

Ask = Callable[[list[OpenTask]], Mapping[str, Manifest | str]]
"""Sends tasks, and returns by their ids the answers that came in time."""


def encode_images(descriptions: Iterable[Description], ask: Ask, clock: Clock) -> None:
    """Ask each site to encode images for as long as it makes progress.

    A site that fails, is silent or has an older worker encodes the rest in the rounds, which report what is wrong.
    """
    allowance = {d.site: TASKS * _images(d) for d in descriptions}  # each process may have a cache of its own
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
    return sum(split.train + split.val + split.test for split in (description.clients | description.held_out).values())


def _task(site: str | None, number: int, now: float) -> OpenTask:
    name = f"v0-encode-{site or 'pool'}-{number}"
    return OpenTask(task_id=name, kind="encode", base=0, clients=(), site=site, asked_at=now)
