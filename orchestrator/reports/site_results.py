"""The results that a site has kept, as the journal of a run with this site alone, and as a table. Never loads torch."""

from collections.abc import Iterator, Sequence
from typing import Any

from rich.console import Console

from quorate.orchestrator.formatting import ago, percent, print_lines, table
from quorate.schemas.messages import ClientResult
from quorate.schemas.run_records import Event
from quorate.schemas.site_records import KeptEvaluation
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.site_file import site_here

SCORES = ("zero_shot", "alone", "joint", "personal")
COUNTS = {
    "predictions", "zero_shot_predictions", "validation_predictions", "personal_predictions", "baselines",
    "comparisons", "class_changes", "doubt", "margins",
}  # fmt: skip


def evaluations_up_to(results: KeptResults, run: str, version: int) -> list[KeptEvaluation]:
    """All that a site has kept of a run up to a version, oldest first. Raises ConfigError."""
    return [
        kept for number in results.versions(run) if number <= version for kept in results.read(run, number).values()
    ]


def journal(evaluations: Sequence[KeptEvaluation]) -> list[Event]:
    """The events of these evaluations, without an end."""
    first, last = evaluations[0], evaluations[-1]
    experiment = last.setting.experiment
    started = {"experiment": experiment.model_dump(mode="json"), "seed": experiment.seed, "site": last.site}
    started |= {"earlier": last.setting.earlier.run} if last.setting.earlier else {}
    described = last.model_dump(mode="json", include={"clients", "domains"}) | {"held_out": sorted(last.held_out)}
    described |= last.setting.model_dump(mode="json", include={"classes", "fingerprint"})
    return [
        _event("started", first, None, started | {"code_version": last.code_version, "virtual": False}),
        _event("described", first, None, described),
        *(
            _event("evaluated", kept, r.client, r.metrics | r.model_dump(mode="json", include=COUNTS))
            for kept in evaluations
            for r in kept.results
            if not r.failed
        ),
    ]


def scores_here() -> list[dict[str, Any]]:
    """`own_scores` of the site in the current folder; none if there is no site. Raises ConfigError."""
    site = site_here()
    return list(own_scores(KeptResults(site.private))) if site else []


def own_scores(results: KeptResults) -> Iterator[dict[str, Any]]:
    """A row for each run and owner of the site, at the newest version. Raises ConfigError."""
    for run in results.runs():
        evaluations = evaluations_up_to(results, run, results.versions(run)[-1])
        last = evaluations[-1]
        before = {r.client: r.metrics["zero_shot"] for e in evaluations for r in e.results if "zero_shot" in r.metrics}
        now = {r.client: r for e in evaluations if e.version == last.version for r in e.results}
        experiment = last.setting.experiment
        facts = {"run": run, "version": last.version, "versions": experiment.rounds.versions, "last": last.time}
        for owner in (*last.clients, *last.held_out):
            result = now.get(owner, ClientResult(client=owner))
            scores = dict.fromkeys(SCORES) | {"zero_shot": before.get(owner), "joint": result.metrics.get("accuracy")}
            if result.baselines:  # all four are then measured in the same way
                scores = result.baselines.model_dump(include=set(SCORES))
            balanced = bool(result.baselines) and experiment.evaluate.score != "accuracy"
            yield facts | {"owner": owner, "balanced": balanced} | scores


def print_scores(rows: Sequence[dict[str, Any]], console: Console) -> None:
    """Print the rows of `own_scores`."""
    cells = [
        (r["run"], r["owner"], f"{r['version']}/{r['versions']}", ago(r["last"]), *(percent(r[s], "") for s in SCORES))
        for r in rows
    ]
    head = ("run", "owner", "version", "last", "zero-shot", "alone", "joint", "personal")
    title = "Results at this site: accuracy in % on its own test images"
    if any(row["balanced"] for row in rows):
        title += f" (balanced for {', '.join(dict.fromkeys(row['run'] for row in rows if row['balanced']))})"
    print_lines(console, title, wrap=True)
    console.print(table(head, cells, left=2))


def _event(name: str, kept: KeptEvaluation, client: str | None, facts: dict[str, Any]) -> Event:
    return Event(event=name, at=kept.time, wall=kept.time, version=kept.version, client=client, facts=facts)
