"""The line that says how many images are encoded, of how many, and how long the rest takes."""

from collections import Counter
from collections.abc import Sequence

from quorate.orchestrator.formatting import duration
from quorate.schemas.events import AnsweredEvent, DescribedEvent
from quorate.workers.data.encoding_progress import Step

TASK = "v0-encode-"
"""How the ids of tasks that encode begin. The site and a number follow."""

POOL = "pool"


class EncodingLine:
    """Counts by site. A cache may hold some of the remaining images, so the time left is an upper estimate."""

    def __init__(self, sites: Sequence[str] | None) -> None:
        self._sites = sites or ()
        self._total, self._done, self._encoded = Counter[str](), Counter[str](), Counter[str]()
        self._seconds: dict[str, float] = {}
        self._began: dict[str, float] = {}

    def expect(self, described: DescribedEvent) -> None:
        """Learn how many images the clients of each site have."""
        for client, split in described.clients.items():
            sites = [site for site in self._sites if f"{client}.".startswith(f"{site}.")]
            self._total[max(sites, key=len, default=POOL)] += sum(split.values())

    def after_step(self, step: Step) -> str:
        """The line after this process has encoded some images."""
        self._done[POOL] += step.cached
        self._add(POOL, step.encoded, self._seconds.get(POOL, 0.0) + step.seconds, step.left)
        return self._text()

    def after_task(self, answer: AnsweredEvent, at: float) -> str:
        """The line after a worker has answered a task. The processes of a site may work at the same time."""
        site = answer.task.removeprefix(TASK).rpartition("-")[0]
        self._add(site, answer.encodes, at - self._began.setdefault(site, at - answer.seconds), 0)
        return self._text()

    def _add(self, site: str, encoded: int, seconds: float, left: int) -> None:
        self._encoded[site] += encoded
        self._done[site] += encoded
        self._seconds[site] = seconds
        self._total[site] = max(self._total[site], self._done[site] + left)  # held-out images are not announced

    def _text(self) -> str:
        line = f"encoding images: {self._done.total():,} of {self._total.total():,}"
        left_s = {s: (self._total[s] - self._done[s]) * self._seconds[s] / n for s, n in self._encoded.items() if n}
        if max(left_s.values(), default=0) <= 0:
            return line
        slowest = max(left_s, key=left_s.__getitem__)
        return f"{line}, up to {duration(left_s[slowest])} left" + (f" at {slowest}" if len(left_s) > 1 else "")
