"""The Prometheus metrics of the server. They hold counts and times, and nothing of an image."""

from collections import deque
from collections.abc import Callable, Iterable, Sequence

from prometheus_client import (
    CollectorRegistry,
    Counter,
    Gauge,
    Histogram,
    Info,
    ProcessCollector,
    disable_created_metrics,
    generate_latest,
)

from quorate.learning.inference.classifier import Answer
from quorate.schemas.adapter import AdapterFacts

RECENT = 1000
"""The shares of flagged images are those among the last so many."""

SECONDS = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)
PREFIX = "quorate_serve"


class Metrics:
    """flags: those that the model has. The others get no metric, because a share of 0 would look like good news."""

    def __init__(self, facts: AdapterFacts, flags: Sequence[str], in_progress: Callable[[], int]) -> None:
        disable_created_metrics()  # type: ignore[no-untyped-call]
        self._registry = registry = CollectorRegistry()
        ProcessCollector(registry=registry)
        model = {"run": facts.run, "version": str(facts.version), "sha256": facts.sha256}
        Info(f"{PREFIX}_model", "The model that is served.", registry=registry).info(model)
        Gauge(f"{PREFIX}_requests_in_progress", "Admitted requests.", registry=registry).set_function(in_progress)
        self._requests = Counter(f"{PREFIX}_requests", "Requests to classify.", ["status"], registry=registry)
        self._seconds = Histogram(f"{PREFIX}_answer_seconds", "Time to an answer.", buckets=SECONDS, registry=registry)
        self._images = Counter(f"{PREFIX}_images", "Images that were classified.", registry=registry)
        self._flags = {flag: _Flag(flag, registry) for flag in flags}

    def count_request(self, status: int, seconds: float) -> None:
        """Count a request to classify. Only the time of one that was answered counts."""
        self._requests.labels(str(status)).inc()
        if status == 200:
            self._seconds.observe(seconds)

    def count_answers(self, answers: Iterable[Answer]) -> None:
        """Count images and their flags."""
        for answer in answers:
            self._images.inc()
            for name, flag in self._flags.items():
                flag.add(getattr(answer, name))

    def text(self) -> bytes:
        """All metrics in Prometheus's text format."""
        return generate_latest(self._registry)


class _Flag:
    def __init__(self, name: str, registry: CollectorRegistry) -> None:
        self._recent = deque[bool](maxlen=RECENT)
        self._total = Counter(f"{PREFIX}_{name}_images", f"Images flagged as {name}.", registry=registry)
        share = Gauge(f"{PREFIX}_{name}_share", f"Share of the last {RECENT} images.", registry=registry)
        share.set_function(lambda: sum(self._recent) / len(self._recent) if self._recent else float("nan"))

    def add(self, is_set: bool) -> None:
        self._recent.append(is_set)
        self._total.inc(is_set)
