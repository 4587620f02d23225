"""The results that a site has kept, as a table of its scores. Never loads torch."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from rich.console import Console

from quorate.infra.terminal.formatting import ago, counted, percent, print_lines, table
from quorate.orchestrator.outcome import reviews
from quorate.orchestrator.storage.kept_versions import early_model, evaluations_up_to, journal
from quorate.reports import retrieval
from quorate.reports.document import Rows
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.headline import headline_at
from quorate.schemas.from_events.retrieval import mean_recalls
from quorate.schemas.messages import ClientResult
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import effective_size
from quorate.schemas.scores.ranking import AUC, ZERO_SHOT_AUC
from quorate.schemas.scores.retrieval import Recalls
from quorate.schemas.scores.review import Review, ReviewCounts
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.site_file import site_here

SCORES = ("zero_shot", "alone", "joint", "personal")


def scores_here() -> list[dict[str, Any]]:
    """`own_scores` of the site in the current folder; none if there is no site. Raises ConfigError."""
    site = site_here()
    return list(own_scores(KeptResults(site.private))) if site else []


def own_scores(results: KeptResults) -> Iterator[dict[str, Any]]:
    """A row for each run and owner of the site, at the version that the run's name stands for.

    Its `headline` is that of all the site's owners together. Raises ConfigError.
    """
    for run in results.runs():
        yield from run_scores(results, run)


def run_scores(results: KeptResults, run: str) -> Iterator[dict[str, Any]]:
    """The rows of `own_scores` for one run that the site has kept. Raises ConfigError."""
    evaluations = evaluations_up_to(results, run, results.current(run))
    last = evaluations[-1]
    before = {r.client: r.metrics for e in evaluations for r in e.results if "zero_shot" in r.metrics}
    now = {r.client: r for e in evaluations if e.version == last.version for r in e.results}
    experiment = last.setting.experiment
    facts = {"run": run, "version": last.version, "versions": last.setting.last_version, "last": last.time}
    facts |= {"early": early.model_dump(mode="json")} if (early := early_model(results, last)) else {}
    facts |= {"headline": headline_at(Evaluations(journal(evaluations)), last.version).model_dump(mode="json")}
    facts |= _review(last.test.review if last.test else None)
    for owner in (*last.clients, *last.held_out):
        result = now.get(owner, ClientResult(client=owner))
        untrained = before.get(owner, {})
        scores = dict.fromkeys(SCORES)
        scores |= {"zero_shot": untrained.get("zero_shot"), "joint": result.metrics.get("accuracy")}
        if result.baselines and not result.recalls:  # all four are then measured in the same way
            scores = result.baselines.model_dump(include=set(SCORES))
        balanced = bool(result.baselines) and experiment.evaluate.score != "accuracy"
        split = last.clients.get(owner)
        in_folds = {"cross_validated": True} if split and split.cross_validated and not split.test else {}
        whose = {"scored_with": "personal"} if split and last.version and _is_personal(experiment, result) else {}
        others = _aucs(result, untrained) | _recalls(result)
        tested = {"owner": owner, "images": int(result.metrics.get("examples", 0)), "balanced": balanced}
        yield facts | tested | scores | whose | in_folds | others


def _is_personal(experiment: Experiment, result: ClientResult) -> bool:
    """Whether the score `joint` is that of a personal model, which the method itself has trained."""
    name = experiment.method.name
    return experiment.method_profile.has_personal_models or (":" in name and "no_shared_model" in result.metrics)


def _review(counts: ReviewCounts | None) -> dict[str, Any]:
    """The counts of the whole site, if a review has shaped its test."""
    return {"review": counts.model_dump()} if counts and Review(**dict(counts)).has_shaped_the_test else {}


def _aucs(result: ClientResult, untrained: Mapping[str, float]) -> dict[str, Any]:
    """The same scores as mean AUCs, if the owner has one."""
    if AUC not in result.metrics:
        return {}
    own, personal = result.comparisons.get("auc_own_images"), result.comparisons.get("auc_personal")
    aucs = (untrained.get(ZERO_SHOT_AUC), own and own.before, result.metrics[AUC], personal and personal.after)
    return {"auc": dict(zip(SCORES, aucs, strict=True))}


def _recalls(result: ClientResult) -> dict[str, Any]:
    """With captions: the owner's `Recalls`, and how many captions were too long."""
    if result.recalls is None:
        return {}
    recalls = mean_recalls(
        [result.recalls], [effective_size(result.recalls.images, result.metrics.get("grouped_pairs", 0))]
    )
    return {"retrieval": recalls.model_dump(), "long_captions": int(result.metrics.get("long_captions", 0))}


def print_scores(rows: Sequence[dict[str, Any]], console: Console) -> None:
    """Print the rows of `own_scores`: the headline of each run, and a table of the owners for each measure."""
    for run, headline in {row["run"]: Headline(**row["headline"]) for row in rows}.items():
        print_lines(console, f"{run}: the {headline.name} at this site is {headline}.", wrap=True)
    if with_auc := [row | row["auc"] | {"balanced": False} for row in rows if "auc" in row]:
        _print_table(with_auc, "mean AUC", console)
    if others := [row for row in rows if row.keys().isdisjoint(("auc", "retrieval"))]:
        _print_table(others, "accuracy", console)
    if with_recalls := [row | _mean_recalls(Recalls(**row["retrieval"])) for row in rows if "retrieval" in row]:
        _print_table(with_recalls, "mean recall", console)
        for row in with_recalls:
            _print_recalls(row, console)
        print_lines(console, f"{retrieval.FEWER}.")


def _mean_recalls(own: Recalls) -> dict[str, float | None]:
    return {"zero_shot": own.zero_shot.get("mean"), "alone": own.alone.get("mean"), "joint": own.final["mean"].value}


def _print_recalls(row: dict[str, Any], console: Console) -> None:
    recalls = Recalls(**row["retrieval"])
    rows = retrieval.table(recalls, f"among {counted(recalls.images, 'test image')}", row.get("scored_with", "joint"))
    print_lines(console, f"\n{row['run']}, {row['owner']}: {rows.title}", wrap=True)
    console.print(table(rows.head, rows.rows))
    if row["long_captions"]:
        print_lines(console, retrieval.too_long(row["long_captions"]), wrap=True)


def _percents(row: dict[str, Any]) -> list[str]:
    """Each score under the heading of the model that has it."""
    if row.get("scored_with") == "personal":
        row = row | {"joint": None, "personal": row["joint"] if row["personal"] is None else row["personal"]}
    return [percent(row[score], "") for score in SCORES]


def _print_table(rows: Sequence[dict[str, Any]], measure: str, console: Console) -> None:
    cells = [
        (r["run"], r["owner"], f"{r['version']}/{r['versions']}", ago(r["last"]), f"{r['images']:,}", *_percents(r))
        for r in rows
    ]
    head = ("run", "owner", "version", "last", "images", "zero-shot", "alone", "joint", "personal")
    title = f"Results at this site: {measure} in % on its own test images"
    if folded := dict.fromkeys(row["run"] for row in rows if row.get("cross_validated")):
        title += f" (cross-validated for {', '.join(folded)})"
    if any(row["balanced"] for row in rows):
        title += f" (balanced for {', '.join(dict.fromkeys(row['run'] for row in rows if row['balanced']))})"
    print_lines(console, title, wrap=True)
    shown = Rows(title, head, cells).without_blank("zero-shot")
    console.print(table(shown.head, shown.rows, left=2))
    for run, early in {row["run"]: EarlyModel(**row["early"]) for row in rows if "early" in row}.items():
        print_lines(console, f"{run}: {early}", wrap=True)
    for run, review in {row["run"]: Review(**row["review"]) for row in rows if "review" in row}.items():
        print_lines(console, f"{run}: {reviews.warning(review, measure)[0]}", wrap=True)
