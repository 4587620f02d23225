"""The results as a Markdown table, and the sentences that follow from them."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from statistics import fmean, median
from textwrap import fill

from benchmarks.markdown import by_commit, table, verdict
from benchmarks.stragglers import cases
from benchmarks.stragglers.cases import CASES, FIRST_RUN, SAME_MEMBERS, SLOWER_BY, Case
from benchmarks.stragglers.results import Measured, Release, Trial
from quorate.infra.terminal.formatting import counted

IN_WORDS: dict[cases.Trouble, str] = {
    "slow": "one site is slow",
    "random": "tasks are slow at random",
    "encodes": "one site has an empty cache",
    "slow-line": "one site has a slow line",
    "dies-in-training": "one site dies",
    "healthy": "nothing",
}
"""In the order of the table."""
MEANINGS = {
    "slow": f"A slow site is stopped for {SLOWER_BY - 1}/{SLOWER_BY} of the time.",
    "random": f"At random, each training task is slowed like that with a chance of {cases.SLOW_CHANCE:g}, with the "
    "same draws in both runs.",
    "encodes": "The site with the empty cache has just started, and is not slowed. Both runs wait for it.",
    "slow-line": f"The slow line carries {cases.LINE_BITS_PER_S / 1e6:g} Mbit/s in each direction.",
    "dies-in-training": f"A site dies at version {cases.DIES_AFTER_VERSION}, and the mean accuracy then lacks it.",
}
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
        return f"`{self.case.method}`" + " with `same_members`" * self.case.has_same_members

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
    """Those of the cases that were measured. A first run has a sentence instead."""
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
    usual = [row for row in shown if not row.case.has_same_members]
    findings = (
        *_comparison(usual),
        *_same_draws(results),
        *_same_members(results),
        *_slowness(usual),
        *_limits(shown),
        *_deaths(shown),
        *_first_run(results),
        *_beside(shown),
    )
    lacking = any(trial.bytes_key_holder is None for row in shown for trial in row.arms)
    legend = (
        "Times are seconds from `submit`. The first two are those to the final model, and the ratio is theirs. In the "
        "later columns, the synchronous figure is in parentheses. The *first model* is the first trained version. "
        + ("MB with a + lack the key holder's." if lacking else "MB include the key holder's.")
    )
    return f"""## Real sites

`python -m benchmarks.stragglers SETS/blood-cells --split` runs a coordinator, a key holder and four invited sites,
which share one machine. The largest of the three laboratories is split into two sites, and features are cached. The
*default* run is what `init --method` writes, so it uses secure aggregation. Its rounds are asynchronous, except that
masked `logistic` [waits for every site](masked-rounds.md#the-rules). The *synchronous* run only adds
`rounds.quorum: 4`, so that each round waits for a whole task of every live site.

{_wrapped(" ".join([*meanings, *backbones]))}

{summary(results)}
{_wrapped(f"{legend} {_origins(shown)} {_busy(shown)}")}

**The times are noisy, and depend on the machine.** Runs of one case can differ by half. With `lora`, one test image of
the slow site is 9 points.

""" + "".join(f"{_wrapped(f'- {finding}', '  ')}\n" for finding in findings)


def summary(results: Mapping[str, Measured]) -> str:
    """The table in docs/benchmarks.md."""
    heads = ["what happens", "method", "default", "synchronous", "ratio", "first model", "report", "MB"]
    return table([*heads, "mean accuracy, %", "at that site, %"], [_cells(row) for row in rows(results)])


def goals(results: Mapping[str, Measured]) -> Iterator[str]:
    """A line for each goal that the results can judge."""
    for row in rows(results):
        most = cases.SYNCHRONOUS_GOALS.get((row.case.method, row.case.trouble))
        if most and row.ratio and not row.case.has_same_members:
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


def _cells(row: Row) -> list[str]:
    def both(figure: Callable[[Trial], str]) -> str:
        ours, *others = (figure(trial) if trial.has_result else "" for trial in row.arms)
        return " ".join(filter(None, [ours, *(f"({other})" for other in others if other)]))

    return [
        IN_WORDS[row.case.trouble],
        row.method,
        _final(row.trial),
        _final(row.baseline) if row.baseline else "",
        f"**{row.ratio:.2f}**" if row.ratio else "",
        both(lambda trial: f"{trial.first_seconds:.0f}" if trial.first_seconds else ""),
        both(lambda trial: f"{trial.seconds:.0f}"),
        both(_megabytes),
        both(lambda trial: _percent(trial.accuracy)),
        both(lambda trial: _percent(row.own_accuracy(trial))),
    ]


def _final(trial: Trial) -> str:
    seconds = f"{trial.final_seconds:.0f} s" if trial.has_result else duration(trial)
    return seconds + "".join(f" (not valid: {flaw})" for flaw in trial.flaws)


def _megabytes(trial: Trial) -> str:
    return f"{(trial.bytes + (trial.bytes_key_holder or 0)) / 1e6:.0f}" + "+" * (trial.bytes_key_holder is None)


def _percent(share: float | None) -> str:
    return "" if share is None else f"{100 * share:.1f}"


def _origins(shown: list[Row]) -> str:
    names: dict[str, list[str]] = {}
    for row in shown:
        runs = len(row.measured.releases[0].trials)
        which = f"the median of {runs} runs" if runs > 1 else "a single run"
        name = f"{row.method} (*{IN_WORDS[row.case.trouble]}*)"
        names.setdefault(f"{which} {by_commit(row.measured.where)}", []).append(name)
    if not names:
        return ""
    usual, *others = sorted(names, key=lambda origin: -len(names[origin]))
    return " ".join(
        [f"Each figure is from {usual}.", *(f"For {' and '.join(names[o])}, it is from {o}." for o in others)]
    )


def _busy(shown: list[Row]) -> str:
    troubles = dict.fromkeys(IN_WORDS[row.case.trouble] for row in shown if any(t.load > BUSY for t in row.arms))
    return f"Other work shared the machine in the runs where *{'* or *'.join(troubles)}*." if troubles else ""


def _comparison(shown: list[Row]) -> Iterator[str]:
    pairs = [(row, row.baseline, row.ratio) for row in shown if row.baseline and row.ratio]
    if not pairs:
        return
    faster = sum(ratio <= 1 - CLEAR_SHARE for _, _, ratio in pairs)
    slower = sum(ratio >= 1 + CLEAR_SHARE for _, _, ratio in pairs)
    yield (
        f"Asynchronous rounds were at least {100 * CLEAR_SHARE:.0f} % faster in {faster or 'none'} of {len(pairs)} "
        f"comparisons, and that much slower in {slower or 'none'}."
    )
    means = _changes([(row.trial.accuracy, baseline.accuracy) for row, baseline, _ in pairs])
    own = _changes([(row.own_accuracy(row.trial), row.own_accuracy(baseline)) for row, baseline, _ in pairs])
    if means:
        yield f"They changed the mean accuracy by {means}" + (f", and that site's by {own}." if own else ".")


def _changes(pairs: list[tuple[float | None, float | None]]) -> str:
    points = sorted(100 * (ours - theirs) for ours, theirs in pairs if ours is not None and theirs is not None)
    ends = dict.fromkeys(f"{point:+.1f}" if round(point, 1) else "0" for point in points[:1] + points[-1:])
    return f"{' to '.join(ends)} points" if ends else ""


def _slowness(shown: list[Row]) -> Iterator[str]:
    factors = []
    for row in shown:
        seconds = dict(row.baseline.training_s) if row.baseline and row.case.trouble == "slow" else {}
        if (own := seconds.pop(row.measured.troubled, None)) and seconds:
            factors.append(f"{own / median(seconds.values()):.1f} for `{row.case.method}`")
    if factors:
        yield (
            "The sites share the cores, so the slow one gains while the others wait. In synchronous rounds, its tasks "
            f"were longer than theirs by a factor of {', '.join(factors)}."
        )


def _limits(shown: list[Row]) -> Iterator[str]:
    """What a run with a slow site cannot save."""
    valid = {row.case: row.trial for row in shown if row.trial.is_valid}
    pairs = {m: (valid.get(Case(m, "slow")), valid.get(Case(m, "healthy"))) for m in cases.METHODS}
    lost = [
        f"{slow.final_seconds - ok.final_seconds:.0f} s with `{m}`" for m, (slow, ok) in pairs.items() if slow and ok
    ]
    if lost:
        yield (
            f"Against a healthy run, the slow site cost {', '.join(lost)}. Its first task is whole, and the run waits "
            "for its last scores."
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
            f"With random delays, the runs took {ratios} of the time of the synchronous run with the same draws, and "
            f"changed the accuracy by {_changes([(ours.accuracy, theirs.accuracy) for ours, theirs in pairs])}. "
            "With masks, a round needs three of four sites, so two slow tasks at once still hold it up."
        )


def _same_members(results: Mapping[str, Measured]) -> Iterator[str]:
    """What the policy costs, with the times of all runs, because the differences are small."""
    names = (case.name for case in (SAME_MEMBERS, Case("fedclip", "slow"), SAME_MEMBERS.baseline))
    found = [results[name] for name in names if name in results]
    if len(found) < 3 or not all(one.is_like(found[0]) and one.typical.is_valid for one in found):
        return
    demanded, default, synchronous = map(_range_of_times, found)
    tasks = found[0].typical.timeline.tasks.get(found[0].troubled, [])
    yield (
        f"If a fast site has [`same_members`](masked-rounds.md#demand-the-same-members), every round waits for the "
        f"slow one. That took {demanded}, against {default} by default and {synchronous} with synchronous rounds. "
        f"Of the slow site's {len(tasks)} tasks, {sum(task.share < 1 for task in tasks)} were short. Short tasks "
        "do not help a slow line, and a dead site pauses such a run."
    )


def _range_of_times(measured: Measured) -> str:
    seconds = [trial.final_seconds for trial in measured.releases[0].trials if trial.is_valid]
    return " to ".join(dict.fromkeys(f"{end:.0f}" for end in (min(seconds), max(seconds)))) + " s"


def _deaths(shown: list[Row]) -> Iterator[str]:
    valid = {row.case: row for row in shown if row.trial.is_valid}
    for case, dead in valid.items():
        healthy = valid.get(Case(case.method, "healthy"))
        if case.trouble == "dies-in-training" and healthy and healthy.measured.is_like(dead.measured):
            after, before = (_percent(row.accuracy_of_others()) for row in (dead, healthy))
            yield f"After a death, the other sites had {after} % with `{case.method}`, instead of {before} %."


def _first_run(results: Mapping[str, Measured]) -> Iterator[str]:
    if (found := results.get(FIRST_RUN.name)) is None or not found.typical.is_valid:
        return
    ours, *others = found.releases
    beside = "".join(
        f" With {other.version} that was {100 * _most_idle(other):.0f} % and {other.typical.final_seconds:.0f} s."
        for other in others
    )
    yield (
        f"In a first run, all caches are empty and one site is slow ({found.images}). Between its list of images and "
        f"its last feature, no site was idle for more than {100 * _most_idle(ours):.0f} % of the time, and the final "
        f"model came after {ours.typical.final_seconds:.0f} s.{beside} Times are medians of "
        f"{counted(len(ours.trials), 'run')} {by_commit(found.where)}."
    )


def _most_idle(release: Release) -> float:
    """The largest share of any site in any run."""
    return max((share for trial in release.trials for share in trial.idle_shares.values()), default=0.0)


def _beside(shown: list[Row]) -> Iterator[str]:
    for row in shown:
        if other := _other_release(row.measured):
            ours, theirs = row.trial.final_seconds, other.final_seconds
            yield (
                f"With `--beside`, a healthy `{row.case.method}` run had its model in {ours / theirs:.2f} of the time "
                f"of {row.measured.releases[1].version}: {ours:.0f} s against {theirs:.0f} s. Their accuracies were "
                f"{_percent(row.trial.accuracy)} % and {_percent(other.accuracy)} %."
            )


def _other_release(measured: Measured) -> Trial | None:
    """Its run, if both are valid."""
    others = (release.typical for release in measured.releases[1:])
    return next((other for other in others if other.is_valid and measured.typical.is_valid), None)


def _wrapped(text: str, indent: str = "") -> str:
    return fill(text, 120, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
