"""The results as a Markdown table, and the sentences that follow from them."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean, median
from textwrap import fill

from benchmarks.markdown import stamp, table, verdict
from benchmarks.stragglers import cases
from benchmarks.stragglers.cases import CASES, FIRST_RUN, SLOWER_BY, Case
from benchmarks.stragglers.results import Measured, Release, Trial
from quorate.infra.terminal.formatting import counted

IN_WORDS: dict[cases.Trouble, str] = {
    "slow": "a slow site",
    "random": "random delays",
    "encodes": "an empty cache",
    "slow-line": "a slow line",
    "dies-in-training": "a dead site",
    "healthy": "healthy sites",
}
"""In the order of the table."""
MEANINGS = {
    "slow": f"A slow site is stopped for {SLOWER_BY - 1}/{SLOWER_BY} of the time.",
    "random": f"With random delays, {100 * cases.SLOW_CHANCE:.0f} % of the training tasks are slowed like that.",
    "encodes": "A site with an empty cache must first encode its images, and both runs wait for it.",
    "slow-line": f"The slow line carries {cases.LINE_BITS_PER_S / 1e6:g} Mbit/s.",
    "dies-in-training": f"The dead site is killed at version {cases.DIES_AFTER_VERSION}, and has no accuracy.",
}
COLUMNS = (
    "case", "method", "default", "synchronous", "ratio", "first model", "report", "MB", "mean accuracy, %",
    "at that site, %",
)  # fmt: skip
CLEAR_SHARE = 0.1
"""A smaller difference of two times counts as none."""
BUSY = 5.0
"""The benchmark alone stays below this load."""


@dataclass(frozen=True)
class Row:
    """A case with the default rounds. baseline: its synchronous run, if that was measured in the same setting."""

    case: Case
    measured: Measured
    baseline: Trial | None

    @property
    def trial(self) -> Trial:
        return self.measured.typical

    @property
    def method(self) -> str:
        return f"`{self.case.method}`"

    @property
    def arms(self) -> list[Trial]:
        return [self.trial, self.baseline] if self.baseline else [self.trial]

    @property
    def ratio(self) -> float | None:
        """Of the times to the final model; None unless both runs are valid."""
        if self.baseline and self.baseline.is_valid and self.trial.is_valid:
            return self.trial.final_seconds / self.baseline.final_seconds
        return None

    def own_accuracy(self, trial: Trial) -> float | None:
        """That of the site with the trouble, if there is one."""
        return None if self.case.trouble in ("healthy", "random") else trial.accuracies.get(self.measured.troubled)

    def accuracy_of_others(self) -> float:
        scores = self.trial.accuracies.items()
        return fmean(score for site, score in scores if site != self.measured.troubled and score is not None)


def rows(results: Mapping[str, Measured]) -> list[Row]:
    """Those of the cases that were measured. A first run has a sentence in the full report instead."""
    found, listed = [], (case for case in CASES.values() if case.trouble in IN_WORDS)
    for case in sorted(listed, key=lambda case: (list(IN_WORDS).index(case.trouble), case.method)):
        if not case.is_synchronous and (measured := results.get(case.name)):
            other = results.get(case.baseline.name)
            found.append(Row(case, measured, other.typical if other and other.is_like(measured) else None))
    return found


def section(results: Mapping[str, Measured]) -> str:
    """The section of docs/benchmarks.md."""
    shown = rows(results)
    meanings = [text for trouble, text in MEANINGS.items() if any(row.case.trouble == trouble for row in shown)]
    used = {row.case.method for row in shown}
    backbones = [f"`{method}` has the backbone `{name}`." for method, name in cases.BACKBONES.items() if method in used]
    findings = (*_comparison(shown), *_same_draws(results), *_slowness(shown), *_deaths(shown))
    columns = ["case", "method", "runs", "default", "synchronous", "mean accuracy, %", "at that site, %"]
    legend = (
        "Times run from `quorate submit` to the final model, in the median run. The synchronous accuracy is "
        f"in parentheses. {_origins(shown)} {_busy(shown)}"
    )
    return f"""## Real sites

A coordinator, a key holder and four sites share one machine, and the features are cached. The *default* run is what
`quorate init --method METHOD` writes, with secure aggregation. Its rounds are asynchronous, except that masked
`logistic` [waits for every site](masked-rounds.md#rounds-that-wait). The *synchronous* run adds `rounds.quorum: 4`, so
each round waits for every live site.

{_wrapped(" ".join([*meanings, *backbones]))}

{_table(shown, columns)}
{_wrapped(legend)}

**The times are noisy:** runs of one case can differ by half. They also depend on the machine. On a slower one,
asynchronous rounds can lose with random delays. With `lora`, one test image of the slow site is worth 9 points.

{_bullets(findings)}
![FedCLIP's tasks at four sites, of which one is slow](images/timelines.svg)
"""


def details(results: Mapping[str, Measured]) -> str:
    """The section of the full report."""
    shown = rows(results)
    return f"""## Real sites

docs/benchmarks.md describes the cases. Times are seconds from `submit`. The first two are those to the final model, and
the ratio is theirs. In the later columns, the synchronous figure is in parentheses. The *first model* is the first
trained version. MB include the key holder's, unless they have a +.

{summary(results)}
{_wrapped(f"{_origins(shown)} {_busy(shown)}")}

{_bullets([*_first_run(results)])}"""


def summary(results: Mapping[str, Measured]) -> str:
    """The whole table."""
    return _table(rows(results), COLUMNS)


def goals(results: Mapping[str, Measured]) -> Iterator[str]:
    """A line for each goal that the results can judge."""
    for row in rows(results):
        most = cases.SYNCHRONOUS_GOALS.get((row.case.method, row.case.trouble))
        if most and row.ratio:
            yield _goal(row.case, row.ratio, "the synchronous time", most)
    for case in (case for name, case in CASES.items() if name in results):
        ours, other = results[case.name].typical, _other_release(results[case.name])
        if other:
            share = ours.final_seconds / other.final_seconds
            yield _goal(case, share, "the other release's time", cases.RELEASE_GOALS[case.trouble])
        if ours.idle_shares:
            yield _goal(case, _most_idle(results[case.name].releases[0]), "the time idle", cases.IDLE_GOAL)


def _goal(case: Case, share: float, of: str, most: float) -> str:
    return f"{case.name}: {share:.2f} of {of}; goal {most:g} {verdict(share, most)}"


def duration(trial: Trial) -> str:
    if not trial.has_result:
        return f"over {trial.seconds:.0f} s" if trial.is_over else f"{trial.status} after {trial.seconds:.0f} s"
    facts = f"{trial.version} versions, {_megabytes(trial)} MB, {_percent(trial.accuracy)} %"
    return f"the model after {trial.final_seconds:.0f} s, the report after {trial.seconds:.0f} s, {facts}"


def _table(shown: list[Row], columns: Sequence[str]) -> str:
    return table(list(columns), [[cells[name] for name in columns] for cells in map(_cells, shown)])


def _cells(row: Row) -> dict[str, str]:
    def both(figure: Callable[[Trial], str]) -> str:
        ours, *others = (figure(trial) if trial.has_result else "" for trial in row.arms)
        return " ".join(filter(None, [ours, *(f"({other})" for other in others if other)]))

    return {
        "case": IN_WORDS[row.case.trouble],
        "method": row.method,
        "runs": str(len(row.measured.releases[0].trials)),
        "default": _final(row.trial),
        "synchronous": _final(row.baseline) if row.baseline else "",
        "ratio": f"**{row.ratio:.2f}**" if row.ratio else "",
        "first model": both(lambda trial: f"{trial.first_seconds:.0f}" if trial.first_seconds else ""),
        "report": both(lambda trial: f"{trial.seconds:.0f}"),
        "MB": both(_megabytes),
        "mean accuracy, %": both(lambda trial: _percent(trial.accuracy)),
        "at that site, %": both(lambda trial: _percent(row.own_accuracy(trial))),
    }


def _final(trial: Trial) -> str:
    seconds = f"{trial.final_seconds:.0f} s" if trial.has_result else duration(trial)
    return seconds + "".join(f" (not valid: {flaw})" for flaw in trial.flaws)


def _megabytes(trial: Trial) -> str:
    return f"{(trial.bytes + (trial.bytes_key_holder or 0)) / 1e6:.0f}" + "+" * (trial.bytes_key_holder is None)


def _percent(share: float | None) -> str:
    return "" if share is None else f"{100 * share:.1f}"


def _origins(shown: list[Row]) -> str:
    """The machine of most rows, and then that of each other row."""
    stamps = [stamp(row.measured.where) for row in shown]
    usual = max(stamps, key=stamps.count, default="")
    others = (
        f"{row.method} with {IN_WORDS[row.case.trouble]} was measured separately. {own}"
        for row, own in zip(shown, stamps, strict=True)
        if own != usual
    )
    return " ".join([usual, *others])


def _busy(shown: list[Row]) -> str:
    troubles = dict.fromkeys(IN_WORDS[row.case.trouble] for row in shown if any(t.load > BUSY for t in row.arms))
    return f"Other work shared the machine in the runs with {' or '.join(troubles)}." if troubles else ""


def _comparison(shown: list[Row]) -> Iterator[str]:
    pairs = [(row, row.baseline, row.ratio) for row in shown if row.baseline and row.ratio]
    if not pairs:
        return
    faster = sum(ratio <= 1 - CLEAR_SHARE for _, _, ratio in pairs)
    slower = sum(ratio >= 1 + CLEAR_SHARE for _, _, ratio in pairs)
    means = _changes([(row.trial.accuracy, baseline.accuracy) for row, baseline, _ in pairs])
    own = _changes([(row.own_accuracy(row.trial), row.own_accuracy(baseline)) for row, baseline, _ in pairs])
    accuracy = f" They changed the mean accuracy by {means}" + (f", and that site's by {own}." if own else ".")
    yield (
        f"Asynchronous rounds were at least {100 * CLEAR_SHARE:.0f} % faster in {faster or 'none'} of {len(pairs)} "
        f"comparisons, and that much slower in {slower or 'none'}.{accuracy if means else ''}"
    )


def _changes(pairs: list[tuple[float | None, float | None]]) -> str:
    points = sorted(100 * (ours - theirs) for ours, theirs in pairs if ours is not None and theirs is not None)
    ends = dict.fromkeys(f"{point:+.1f}" if round(point, 1) else "0" for point in points[:1] + points[-1:])
    return f"{' to '.join(ends)} points" if ends else ""


def _slowness(shown: list[Row]) -> Iterator[str]:
    factors = []
    for row in shown:
        seconds = dict(row.baseline.training_s) if row.baseline and row.case.trouble == "slow" else {}
        if (own := seconds.pop(row.measured.troubled, None)) and seconds:
            factors.append(f"{own / median(seconds.values()):.1f} with `{row.case.method}`")
    if factors:
        yield (
            "The sites share the cores, so the slow one catches up while the others wait. Its whole tasks were "
            f"longer than theirs by a factor of {' and '.join(factors)}."
        )


def _same_draws(results: Mapping[str, Measured]) -> Iterator[str]:
    """The table's two medians may be of different draws, so compare each run with its own baseline too."""
    case = Case("fedclip", "random")
    found = [results[name] for name in (case.name, case.baseline.name) if name in results]
    if len(found) < 2 or not found[0].is_like(found[1]):
        return
    trials = zip(*(one.releases[0].trials for one in found), strict=False)
    pairs = [(ours, theirs) for ours, theirs in trials if ours.is_valid and theirs.is_valid]
    if len(pairs) > 1:
        ratios = ", ".join(f"{ours.final_seconds / theirs.final_seconds:.2f}" for ours, theirs in pairs)
        yield (
            f"With the same random delays in both, the default runs took {ratios} of the synchronous time. A masked "
            "round needs three of the four sites, so two slow tasks at once hold it up."
        )


def _deaths(shown: list[Row]) -> Iterator[str]:
    valid = {row.case: row for row in shown if row.trial.is_valid}
    for case, dead in valid.items():
        healthy = valid.get(Case(case.method, "healthy"))
        if case.trouble == "dies-in-training" and healthy and healthy.measured.is_like(dead.measured):
            after, before = (_percent(row.accuracy_of_others()) for row in (dead, healthy))
            yield f"With a dead site, the other sites reached {after} %, against {before} % in a healthy run."


def _first_run(results: Mapping[str, Measured]) -> Iterator[str]:
    if (found := results.get(FIRST_RUN.name)) is None or not found.typical.is_valid:
        return
    ours = found.releases[0]
    yield (
        f"In a first run, all caches are empty and one site is slow ({found.images}). Between its list of images and "
        f"its last feature, no site was idle for more than {100 * _most_idle(ours):.0f} % of the time. The final model "
        f"came after {ours.typical.final_seconds:.0f} s, as the median of {counted(len(ours.trials), 'run')}. "
        f"{stamp(found.where)}"
    )


def _most_idle(release: Release) -> float:
    """The largest share of any site in any run."""
    return max((share for trial in release.trials for share in trial.idle_shares.values()), default=0.0)


def _other_release(measured: Measured) -> Trial | None:
    """Its run, if both are valid."""
    others = (release.typical for release in measured.releases[1:])
    return next((other for other in others if other.is_valid and measured.typical.is_valid), None)


def _bullets(sentences: Iterable[str]) -> str:
    return "".join(f"{_wrapped(f'- {sentence}', '  ')}\n" for sentence in sentences)


def _wrapped(text: str, indent: str = "") -> str:
    return fill(text, 120, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
