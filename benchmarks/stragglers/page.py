"""The results as a Markdown table, with their goals."""

from collections.abc import Mapping
from dataclasses import replace
from statistics import fmean

from benchmarks.markdown import by_commit, place, table, verdict
from benchmarks.stragglers.cases import CASES, GOAL_DEADLINES, LIMIT_DEADLINES, SLOWER_BY, Case
from benchmarks.stragglers.results import Measured, Trial

HEADS = [
    "case",
    "time",
    "run",
    "versions",
    "MB",
    "accuracy",
    "names the site",
    "load",
    "time ratio",
    "bytes ratio",
    "goal",
]
IN_WORDS = {
    "healthy": "nothing",
    "slow": "one site is slow",
    "dies-in-training": "one site dies in the training",
}
"""The troubles in the table of docs/benchmarks.md."""
LEGEND = (
    "The time is from `submit` to the printed result; `run` is the time in the report, without starting Python. "
    "Each cell has the median run of this checkout, and in brackets that of the other release. With a dead site, the "
    f"goal is the healthy time plus {GOAL_DEADLINES} deadlines, and a run is cancelled after {LIMIT_DEADLINES}."
)


def page(results: Mapping[str, Measured]) -> str:
    found = {name: results[name] for name in CASES if name in results}
    origins: dict[str, list[str]] = {}
    for name, measured in found.items():
        releases = " beside ".join(f"{release.version} ({release.commit})" for release in measured.releases)
        setting = ", ".join((releases, measured.images, *measured.overrides))
        origins.setdefault(f"{setting}. {place(measured.where)}", []).append(name)
    notes = [f"- {', '.join(names)}: {origin}" for origin, names in origins.items()]
    return "\n".join([table(HEADS, [row(CASES[name], m) for name, m in found.items()]), LEGEND, "", *notes])


def section(results: Mapping[str, Measured]) -> str:
    """The section of docs/benchmarks.md."""
    origins = dict.fromkeys(_origin(results[case.name]) for case in _shown(results))
    return f"""## Real sites

`python -m benchmarks.stragglers SETS/blood-cells --split --repeats 3` runs a coordinator, a key holder and four
invited sites on one machine. The largest of the three laboratories is split into two sites, and all features are
cached. The experiment is what `init` writes, so it uses secure aggregation. Times are measured from `submit`.

The *synchronous* baseline only adds `rounds.quorum: 4`, so that each round waits for all live sites. It still drops
a dead one. The last column leaves out the slow or dead site, so it has the same test images in every row.

{summary(results)}
Each row is {" or ".join(origins)}.
The column *report after* decides which run is the median, and the row has all figures of that run.

- The slow site gets 1/{SLOWER_BY} of its processor time.
- **Asynchronous rounds were about as fast as synchronous ones.** A run waits for `min_updates`
  updates from every site, and these methods need only a few rounds more than that. All sites also shared two cores.
  Asynchrony paid off in a [simulation with many owners](#stragglers).
- The report waits one `rounds.deadline_s` for a dead site. The model is ready before that.
{_encoding(results)}"""


def _encoding(results: Mapping[str, Measured]) -> str:
    """The section on a site with an empty cache; empty if that was not measured."""
    cases = [case for case in CASES.values() if case.trouble == "encodes" and case.name in results]
    if not cases:
        return ""
    heads = ["method", "the others' caches", "without that site", "early model", "ratio", "final model"]
    rows = [_encoding_row(case, results) for case in cases]
    origins = dict.fromkeys(_origin(results[case.name]) for case in cases)
    return f"""
### A site that still encodes

Here the slow site also has an empty cache, and the others get an [early model](rounds.md#a-site-that-is-not-ready).
*Without that site* is the time to the model in a run of the three others alone. The start costs a few seconds more,
because it waits for the slow site's list of images, and then sees whether that site will be ready soon.

{table(heads, rows)}
Each time is {" or ".join(origins)}.
"""


def _encoding_row(case: Case, results: Mapping[str, Measured]) -> list[str]:
    trial, alone = (results[c.name].releases[0].typical for c in (case, replace(case, trouble="left-out")))
    alone_s, early_s = alone.model_seconds or alone.seconds, trial.model_seconds or trial.seconds
    final_s = trial.final_seconds if trial.final_seconds and trial.final_seconds > early_s else trial.seconds
    name = f"`{case.method or 'logistic'}`" + "".join(f" (not valid: {flaw})" for flaw in (*trial.flaws, *alone.flaws))
    times = [f"{alone_s:.0f} s", f"{early_s:.0f} s", f"{early_s / alone_s:.2f}", f"{final_s:.0f} s"]
    return [name, "empty" if case.is_first else "full", *times]


def summary(results: Mapping[str, Measured]) -> str:
    """The table in docs/benchmarks.md."""
    heads = ["method", "what happens", "model after", "report after", "versions", "MB", "accuracy", "at three sites"]
    return table(heads, [_summary_row(case, results[case.name]) for case in _shown(results)])


def _summary_row(case: Case, measured: Measured) -> list[str]:
    trial = measured.releases[0].typical
    what = "the same, synchronous" if case.is_synchronous else IN_WORDS[case.trouble]
    what += "".join(f" (not valid: {flaw})" for flaw in trial.flaws)
    names = [f"`{case.method or 'logistic'}`", what]
    if not trial.has_result:
        return [*names, "", duration(trial), "", "", "", ""]
    scores = {owner: score for owner, score in trial.accuracies.items() if score is not None}
    others = [score for owner, score in scores.items() if owner != measured.troubled]
    of_all = f"{100 * fmean(scores.values()):.1f} %" if len(scores) == case.sites else ""
    times = [f"{seconds:.0f} s" for seconds in (trial.model_seconds or trial.seconds, trial.seconds)]
    return [*names, *times, str(trial.version), f"{trial.bytes / 1e6:.0f}", of_all, f"{100 * fmean(others):.1f} %"]


def _shown(results: Mapping[str, Measured]) -> list[Case]:
    return [
        case for case in CASES.values() if case.name in results and case.masked_sites == 4 and case.trouble in IN_WORDS
    ]


def _origin(measured: Measured) -> str:
    trials = measured.releases[0].trials
    runs = f"the median of {len(trials)} runs" if len(trials) > 1 else "a single run"
    return f"{runs} {by_commit(measured.where)}"


def row(case: Case, measured: Measured) -> list[str]:
    ours, *others = (release.typical for release in measured.releases)
    cells, ratios, goals = _cells(case, ours), ["-", "-"], []
    if (goal_s := measured.releases[0].goal_s) is not None:
        goals.append(f"{goal_s:.0f} s: {verdict(ours.seconds, goal_s) if ours.has_result else 'missed'}")
    for other in others:
        cells = [f"{left} ({right})" for left, right in zip(cells, _cells(case, other), strict=True)]
        if ours.has_result and other.is_over:
            ratios[0] = f"under {ours.seconds / other.seconds:.2f}"
        elif ours.has_result and other.has_result:
            shares = (ours.seconds / other.seconds, ours.bytes / other.bytes)
            ratios = [f"{share:.2f}" for share in shares]
            wanted = zip(("time", "bytes"), shares, (case.time_share, case.bytes_share), strict=True)
            goals += [f"{most:g} of the {what}: {verdict(share, most)}" for what, share, most in wanted if most]
    flaws = sorted({f"**not valid: {flaw}**" for trial in (ours, *others) for flaw in trial.flaws})
    return [case.name + (", masks" if ours.is_masked else ""), *cells, *ratios, "; ".join(flaws or goals) or "-"]


def duration(trial: Trial) -> str:
    before = "over " if trial.is_over else "" if trial.has_result else f"{trial.status} after "
    model = f", the model after {trial.model_seconds:.0f} s" if trial.model_seconds else ""
    return f"{before}{trial.seconds:.0f} s{model}"


def _cells(case: Case, trial: Trial) -> list[str]:
    accuracy = named = "-"
    run_s = f"{trial.report_seconds:.0f} s" if trial.has_result and trial.report_seconds else "-"
    if trial.has_result and trial.accuracy is not None:
        owners = sum(score is not None for score in trial.accuracies.values())
        accuracy = f"{100 * trial.accuracy:.1f} % of {owners} owners"
    if trial.has_result and case.trouble not in ("healthy", "slow-lines"):
        named = "yes" if trial.naming else "no"
    return [duration(trial), run_s, str(trial.version), f"{trial.bytes / 1e6:.0f}", accuracy, named, f"{trial.load:g}"]
