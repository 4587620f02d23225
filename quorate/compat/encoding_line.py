"""The released line that estimates the encoding from the answers of workers. Their heartbeats now say it."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

from quorate.data.encoding.encoding_progress import EncodingRate, Step
from quorate.infra.terminal.formatting import duration
from quorate.schemas.events import AnsweredEvent, DescribedEvent
from quorate.schemas.messages import Split

TASK = "v0-encode-"
"""How the ids of tasks that encode begin. The site and a number follow."""

POOL = "pool"


@dataclass
class _Worker:
    """A process, and the images that it has encoded since its first answer. Before that it also loaded the model."""

    first_at: float
    encoded: int = 0
    per_second: float = 0.0

    def add(self, answer: AnsweredEvent, at: float) -> None:
        if at > self.first_at:
            self.encoded += answer.encodes
            self.per_second = self.encoded / (at - self.first_at)
        elif answer.seconds:
            self.per_second = answer.encodes / answer.seconds


class EncodingLine:
    """Counts by site. A cache may hold some of the remaining images, so the time left is an upper estimate.

    has_captions: each image counts again for its captions.
    """

    def __init__(self, sites: Sequence[str] | None, *, has_captions: bool = False) -> None:
        self._sites = sites or ()
        self._what, self._passes = ("images and captions", 2) if has_captions else ("images", 1)
        self._total, self._done, self._rate = Counter[str](), Counter[str](), EncodingRate()
        self._per_second: dict[str, float] = {}
        self._workers: defaultdict[str, dict[str, _Worker]] = defaultdict(dict)

    def expect(self, described: DescribedEvent) -> None:
        """Learn how many images the clients of each site have."""
        for client, split in described.clients.items():
            sites = [site for site in self._sites if f"{client}.".startswith(f"{site}.")]
            self._total[max(sites, key=len, default=POOL)] += self._passes * Split.model_validate(split).images

    def after_step(self, step: Step) -> str:
        """The line after this process has encoded some images."""
        self._rate.add(step)
        self._add(POOL, step.cached + step.encoded, step.left)
        self._per_second[POOL] = self._rate.per_second
        return self._text()

    def after_task(self, answer: AnsweredEvent, at: float) -> str:
        """The line after a worker has answered a task. The processes of a site work at the same time."""
        site = answer.task.removeprefix(TASK).rpartition("-")[0]
        self._add(site, answer.encodes, 0)
        if answer.encodes:
            workers = self._workers[site]
            workers.setdefault(answer.worker, _Worker(at)).add(answer, at)
            if any(worker.encoded for worker in workers.values()):
                self._per_second[site] = sum(worker.per_second for worker in workers.values())
        return self._text()

    def _add(self, site: str, done: int, left: int) -> None:
        self._done[site] += done
        self._total[site] = max(self._total[site], self._done[site] + left)  # held-out images are not announced

    def _text(self) -> str:
        line = f"encoding {self._what}: {self._done.total():,} of {self._total.total():,}"
        left_s = {
            site: (self._total[site] - self._done[site]) / rate for site, rate in self._per_second.items() if rate
        }
        if max(left_s.values(), default=0) <= 0:
            return line
        slowest = max(left_s, key=left_s.__getitem__)
        return f"{line}, up to {duration(left_s[slowest])} left" + (f" at {slowest}" if len(left_s) > 1 else "")
