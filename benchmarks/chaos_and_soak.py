"""The results of `make chaos` and `make soak`. Those of `make chaos` are saved in benchmarks/results/."""

from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from statistics import linear_regression, median

from benchmarks.machine import Where
from benchmarks.markdown import place, table
from quorate.schemas.base import Frozen

RESULTS = Path(__file__).parent / "results"


class Injection(Frozen):
    """One fault or two at once. recovery_s: from its end until every run had a new version."""

    kinds: tuple[str, ...]
    lasted_s: float
    recovery_s: float


class Chaos(Frozen):
    """The faults and the work done meanwhile. versions, runs: by kind of run; runs counts those that have ended."""

    where: Where
    seed: int
    minutes: float
    whole_s: float
    blows: tuple[Injection, ...]
    versions: dict[str, int]
    runs: dict[str, int]
    violations: tuple[str, ...]

    def table(self) -> Iterator[tuple[str, int, float, float]]:
        """For each kind of fault: its number, the longest and the median recovery in seconds."""
        by: dict[str, list[float]] = defaultdict(list)
        for blow in self.blows:
            for kind in blow.kinds:
                by[kind].append(blow.recovery_s)
        for kind, recoveries in sorted(by.items()):
            yield kind, len(recoveries), max(recoveries), median(recoveries)

    @property
    def done(self) -> str:
        """The work done, in a sentence."""
        runs = ", ".join(f"{n} {name}" for name, n in self.runs.items())
        return (
            f"{sum(self.versions.values())} versions committed, runs ended: {runs}; {len(self.violations)} violations"
        )


class Series(Frozen):
    """A value over time. samples: (hours, value). most: the allowed growth per hour.

    noise: growth over the whole time that does not matter.
    """

    what: str
    unit: str
    most: float
    noise: float
    samples: tuple[tuple[float, float], ...]

    @property
    def settled(self) -> list[tuple[float, float]]:
        """The samples without the first fifth of the time, in which caches fill."""
        begin, end = self.samples[0][0], self.samples[-1][0]
        return [(at, value) for at, value in self.samples if at >= begin + (end - begin) / 5]

    @property
    def slope(self) -> float:
        """The growth per hour, by linear regression."""
        return linear_regression(*zip(*self.settled, strict=True)).slope

    @property
    def flat(self) -> bool:
        """Whether it grew no faster than allowed."""
        hours = self.settled[-1][0] - self.settled[0][0]
        return self.slope <= self.most or self.slope * hours <= self.noise


class Soak(Frozen):
    """Runs without training, one after the other. updates: the number of counted ones."""

    where: Where
    minutes: float
    runs: int
    versions: int
    updates: int
    series: tuple[Series, ...]


def section(found: Chaos) -> str:
    """The part of the full report on `make chaos`."""
    rows = [[kind, f"{n}", f"{longest:.1f}", f"{middle:.1f}"] for kind, n, longest, middle in found.table()]
    return f"""## Chaos: what a running stack survives

`make chaos MINUTES=10` runs three workers, and Valkey and S3 behind proxies that can cut or slow the connections. Two
runs are always active: a long asynchronous one (a version at every second update, staleness up to 3) and a
synchronous one that must end with known bytes. When one ends, the next one starts. Faults are drawn at random and
last up to 8 s, in three of ten cases two at once, and the next fault waits until every run has committed again. Each
run is audited at its end (`quorate audit`), and no log may contain a grant.

**{found.minutes:g} minutes, {len(found.blows)} faults (seed {found.seed}): {found.done}.**

*Recovery* is the time from the end of the fault, when a killed part is started again, to the next version of the
slowest run. It counts as a violation if an orchestrator exits by itself, even if it was started while Redis was away.

{table(["fault", "times", "longest recovery, s", "median, s"], rows)}{_violations(found)}
{place(found.where)}
"""


def _violations(found: Chaos) -> str:
    return "".join(f"\n- {violation}" for violation in found.violations)
