"""The accuracy of the methods on the pictures of the demo, over several seeds, with 95 % intervals.

A seed changes the splits, the initial values, the batches and who answers in time; the pictures, their owners and the
pretrained backbone are the same. So the intervals say nothing about other pictures.
"""

from math import sqrt
from pathlib import Path
from statistics import mean, stdev

from benchmarks import process, saved_results
from benchmarks.machine import Where
from benchmarks.saved_results import Kept
from quorate.schemas.base import Frozen
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.report import Report

SEEDS = (0, 1, 2, 3, 4)
SLOW = {"promptfl": (0, 1, 2), "fedavg lora": (0, 1, 2)}
"""The seeds of methods that take minutes."""
T = {3: 4.303, 5: 2.776}
"""Student's t, two-sided 95 %, by the number of seeds, which is one more than the degrees of freedom."""

METHODS: dict[str, tuple[str, ...]] = {
    "zero_shot": ("method={name: zero_shot}",),
    "fedclip": (),
    "fedclip, 1 epoch": ("method={name: fedclip}",),
    "fedclip paper": ("method={name: fedclip, params: {preset: paper}}",),
    "fedclip paper, lr 0.005": ("method={name: fedclip, params: {preset: paper, lr: 0.005}}",),
    "fedavg linear": ("method={name: fedavg}",),
    "fedavg residual": ("method={name: fedavg, params: {adapter: residual, lr: 0.001}}",),
    "promptfl": ("method={name: promptfl}", "rounds.versions=10"),
    "fedavg lora": ("method={name: fedavg, params: {adapter: lora, lr: 0.001, weight_decay: 0}}", "rounds.versions=10"),
    "ridge": ("method={name: ridge}", "codec={name: raw}", "rounds.staleness=constant", "rounds.versions=4"),
    "gda": ("method={name: gda}", "codec={name: raw}", "rounds.staleness=constant", "rounds.versions=4"),
    "local_only": ("method={name: local_only}",),
    "perada": ("method={name: perada, params: {distilled: 0}}",),
    "licfl": ("method={name: licfl}", "rounds.versions=60"),
    "centralised": ("method={name: centralised}", "rounds.in_flight=1", "rounds.quorum=1", "rounds.floor=1"),
}
"""Changes of experiments/demo.yaml."""
NUMBERS = ("mean", "worst", "held_out")
EQUAL_MB = 13.0


class Score(Frozen):
    """One run. Accuracies 0 to 1: mean and worst over the clients' test splits, and the held-out owners. Bytes.

    course: the mean accuracy by evaluated version.
    """

    mean: float
    worst: float
    held_out: float
    bytes_up: int
    bytes_down: int
    seconds: float
    course: dict[int, float] = {}

    def after(self, megabytes: float) -> float:
        """The mean accuracy of the last evaluated version before the clients had sent more than this."""
        last = max(self.course, default=0)
        return next(a for v, a in sorted(self.course.items(), reverse=True)
                    if not v or self.bytes_up * v / last <= megabytes * 1e6)  # fmt: skip


class Scores(Kept):
    """{method: {seed: score}}, for one state of the code."""

    scores: dict[str, dict[int, Score]] = {}


def measure(results: Path, cache: Path, where: Where) -> Scores:
    """Do the runs that are missing in the results of this commit, and save after each. cache: folder of features."""
    found = saved_results.begun(results, Scores, where)
    for method, seed in missing(found):
        found.scores.setdefault(method, {})[seed] = score_of("demo", METHODS[method], seed, cache)
        saved_results.keep(results, found)
    return found


def missing(found: Scores) -> list[tuple[str, int]]:
    """(method, seed) of the missing runs."""
    return [(m, s) for s in SEEDS for m in METHODS if s in SLOW.get(m, SEEDS) and s not in found.scores.get(m, {})]


def score_of(name: str, overrides: tuple[str, ...], seed: int, cache: Path) -> Score:
    """One run of an experiment of the project with these changes."""
    _, outcome = process.run(process.read(name, *overrides, f"seed={seed}", "evaluate.every=4"), cache)
    report: Report = outcome.report
    reached, evaluations = report.accuracy, Evaluations(outcome.events)
    held = [h.final for h in reached.held_out.values() if h.final is not None]
    course = {version: mean(evaluations.at(version).clients.values()) for version in evaluations.accuracies}
    score = {
        "mean": reached.mean,
        "worst": reached.worst,
        "held_out": mean(held),
        "bytes_up": report.bytes_up,
        "bytes_down": report.bytes_down,
        "seconds": round(report.seconds, 2),
        "course": course,
    }
    return Score.model_validate(score)


def interval(values: list[float]) -> tuple[float, float]:
    """Mean, and half the width of its 95 % interval over the seeds."""
    return mean(values), T[len(values)] * stdev(values) / sqrt(len(values))


def values(found: Scores, method: str, number: str) -> dict[int, float]:
    """One number of a method in percent, by seed."""
    return {seed: 100 * float(getattr(score, number)) for seed, score in found.scores[method].items()}


def differences(found: Scores, method: str, other: str, number: str) -> list[float]:
    """The difference between two methods in points, for each seed that both have."""
    first, second = values(found, method, number), values(found, other, number)
    return [first[seed] - second[seed] for seed in first if seed in second]
