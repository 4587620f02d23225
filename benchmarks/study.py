"""`python -m benchmarks.study NAME ...`: compare a method with FedAvg and its own ablations, and print the tables.

A study is a file of benchmarks/studies/ with a STUDY (cvlc.py changes one part of an experiment and adds a measure of
its own, perada.py has overrides of another experiment, licfl.py has data of its own). Each run's result is kept by
commit, arm and seed, so the same command continues an interrupted study. A study may take 15 minutes. The verdicts in
the documentation come from benchmarks/claims.py.
"""

import importlib
import pkgutil
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

import click

from benchmarks import saved_results, studies
from benchmarks.intervals import SEEDS, interval
from benchmarks.machine import here
from benchmarks.markdown import place, table
from benchmarks.saved_results import Kept
from quorate.infra import logs, settings
from quorate.schemas.run_records import Event

RESULTS = Path(__file__).parent / "results"
LEGEND = """\
Figures are means ± half of the 95 % interval over the seeds (Student's t). Differences are paired by seed.
Bold ones are significant at 95 %, not corrected for the number of comparisons.
"""

Arm = Callable[[int, Path], dict[str, float]]
"""(seed, cache) -> numbers by name."""


@dataclass(frozen=True)
class Study:
    """claim: of the paper. setting, baseline: here. arms: by name. pairs: (arm, other, number) that are compared.

    seeds: none of them was used to choose a setting. notes: what else is known and not in the table.
    """

    claim: str
    setting: str
    arms: dict[str, Arm]
    pairs: tuple[tuple[str, str, str], ...]
    seeds: tuple[int, ...] = SEEDS
    notes: str = ""


class Studied(Kept):
    """{arm: {seed: {number: value}}}, for one state of the code. seconds: per run, of the wall."""

    arms: dict[str, dict[int, dict[str, float]]] = {}
    seconds: dict[str, dict[int, float]] = {}

    def values(self, arm: str, number: str) -> list[float]:
        """One number by seed. Raises KeyError if it was not measured."""
        return [numbers[number] for _, numbers in sorted(self.arms[arm].items())]

    def difference(self, arm: str, other: str, number: str) -> tuple[float, float]:
        """Mean of how much the first is above the other, paired by seed, and half of its 95 % interval."""
        pairs = zip(self.values(arm, number), self.values(other, number), strict=True)
        return interval([a - b for a, b in pairs])


def measure(study: Study, path: Path, cache: Path) -> Studied:
    """Do the runs that are missing in the results of this commit, seed by seed, and save after each."""
    found = saved_results.begun(path, Studied, here())
    for seed, arm in ((s, a) for s in study.seeds for a in study.arms if s not in found.arms.get(a, {})):
        began = time.perf_counter()
        numbers = study.arms[arm](seed, cache)
        found.arms.setdefault(arm, {})[seed] = numbers
        found.seconds.setdefault(arm, {})[seed] = round(time.perf_counter() - began, 1)
        saved_results.keep(path, found)
        click.echo(f"seed {seed}, {arm}: {numbers}, {found.seconds[arm][seed]} s", err=True)
    return found


def published(study: Study, path: Path) -> Studied | None:
    """The newest complete results, which a measurement under way does not hide."""
    return saved_results.newest(path, Studied, lambda found: _complete(study, found))


def _complete(study: Study, found: Studied) -> bool:
    """Every arm with every seed, and the numbers that are compared, which an older form of the study may lack."""
    arms = all(set(found.arms.get(arm, {})) == set(study.seeds) for arm in study.arms)
    compared = ((arm, number) for *both, number in study.pairs for arm in both)
    return arms and all(number in found.arms[arm][study.seeds[0]] for arm, number in compared)


def course(events: Iterable[Event]) -> Iterable[tuple[int, list[float]]]:
    """(uploads counted so far, accuracy of each owner in percent) of every version that was evaluated."""
    counted, sent, found = 0, {0: 0}, defaultdict(list)
    for e in events:
        if e.event == "closed":
            counted += int(e.facts["counted"])
            sent[e.version] = counted
        elif e.event == "evaluated":
            found[e.version].append(100 * float(e.facts["accuracy"]))
    return ((sent[version], found[version]) for version in sorted(found))


def load(name: str) -> Study:
    """The study of that name."""
    study: Study = importlib.import_module(f"benchmarks.studies.{name}").STUDY
    return study


def there() -> list[str]:
    """The names of all studies."""
    return sorted(m.name for m in pkgutil.iter_modules(studies.__path__))


def stored(name: str) -> Studied | None:
    """The newest complete results of the study of that name."""
    return published(load(name), RESULTS / f"study_{name}.json")


def section(name: str, study: Study, found: Studied) -> str:
    """The setting and all tables of a study, as Markdown."""
    numbers = list(dict.fromkeys(n for arm in study.arms for n in _first(found, arm)))
    rows = [[arm, *(_cell(found, arm, n) for n in numbers)] for arm in study.arms]
    differences = [[f"{a} - {b}", n, _difference(*found.difference(a, b, n))] for a, b, n in study.pairs]
    notes = f"**Notes.** {study.notes}\n\n" if study.notes else ""
    return f"""## {name}

**Claim.** {study.claim}

**Setting.** {study.setting}

{LEGEND}
{table(["arm", *numbers], rows)}
{table(["difference", "of", "mean and interval"], differences)}
{notes}{place(found.where)}
"""


def _difference(middle: float, half: float) -> str:
    text = f"{middle:+.2f} ± {half:.2f}"
    return f"**{text}**" if abs(middle) > half else text


def _first(found: Studied, arm: str) -> dict[str, float]:
    return found.arms[arm][min(found.arms[arm])]


def _cell(found: Studied, arm: str, number: str) -> str:
    if number not in _first(found, arm):
        return ""
    middle, half = interval(found.values(arm, number))
    return f"{middle:.2f} ± {half:.2f}"


@click.command(help=__doc__)
@click.argument("methods", nargs=-1, type=click.Choice(there()))
@click.option("--stored", "is_stored", is_flag=True, help="Only print the stored results.")
def main(methods: tuple[str, ...], is_stored: bool) -> None:
    logs.setup("warning")
    RESULTS.mkdir(exist_ok=True)
    for name in methods or there():
        if methods and not is_stored:
            measure(load(name), RESULTS / f"study_{name}.json", settings.read().cache)
        found = stored(name)
        click.echo(section(name, load(name), found) if found else f"{name} has no complete results\n")


if __name__ == "__main__":
    main()
