"""A site's ledger for its owner: a summary of each run, and the lines of one run. Never loads torch."""

import json
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from rich.table import Table

from quorate.infra.terminal.formatting import counted, one_line, percent, size, table
from quorate.schemas.privacy import SPLIT_NUMBERS, rounded_up
from quorate.schemas.site_records import SentRecord

ACCURACIES = {
    "auc": "AUC", "zero_shot_auc": "zero-shot AUC",
    "accuracy": "test", "validation": "validation", "zero_shot": "zero-shot", "tail": "rare classes",
}  # fmt: skip
PER_CLASS = ("predictions", "zero_shot_predictions", "personal_predictions", "validation_predictions")
_COMPARED = {
    "equal_classes": "balanced alone", "other_owners": "other owners' models", "earlier": "earlier model",
    "probe": "frozen probe",
    "auc_own_images": "AUC alone", "auc_other_owners": "AUC of other owners' models",
    "auc_earlier": "AUC of earlier model", "recall_earlier": "recall of earlier model",
}  # fmt: skip

_LONGEST_EXPOSURE = 600


@dataclass
class RunSummary:
    """What has left for one run and experiment.

    sent: the number of lines by what they were. images: sent to black boxes. refusal: the reason, if that came last.
    exposures: how the masked sums of a stored run have singled this site out.
    epsilon: the budget of the run. charged: what the run by itself has cost this site.
    protection: the levels that the site had when something left, in their order. Stored lines may have none.
    split_numbers: the masked numbers of some update left in parts.
    """

    run: str
    experiment: str
    first: datetime
    last: datetime
    method: str = ""
    bytes: int = 0
    sent: Counter[str] = field(default_factory=Counter)
    masked: int = 0
    images: int = 0
    epsilon: float | None = None
    refusal: str = ""
    charged: float = 0.0
    split_numbers: bool = False
    protection: list[str] = field(default_factory=list)
    exposures: list[str] = field(default_factory=list)

    def add(self, record: SentRecord) -> None:
        """Count one more line."""
        if record.exposure:
            return self.exposures.append(record.exposure)
        self.last, self.method, self.epsilon = record.time, record.method or self.method, record.epsilon or self.epsilon
        if record.protection and record.protection not in self.protection:
            self.protection.append(record.protection)
        self.bytes += record.bytes
        self.sent[record.what] += 1
        self.masked += record.masked
        self.split_numbers |= record.split_numbers
        self.images += record.content["images"] if record.what == "images" else 0
        self.refusal = record.content["message"] if record.what == "refusal" else ""


def summarise(records: Iterable[SentRecord]) -> list[RunSummary]:
    """A summary of each run, oldest first. Another experiment under the same name is another run."""
    summaries: dict[tuple[str, str], RunSummary] = {}
    latest: dict[str, str] = {}
    for record in records:
        latest[record.run] = experiment = record.experiment or latest.get(record.run, "")  # a failure may not know it
        new = RunSummary(record.run, experiment, record.time, record.time)
        summaries.setdefault((record.run, experiment), new).add(record)
    return list(summaries.values())


def epsilon_text(epsilon: float) -> str:
    """Return it rounded up to two decimals."""
    return f"{rounded_up(epsilon):g}"


def summary_table(summaries: Iterable[RunSummary]) -> Table:
    """A row for each run."""
    rows = [
        (s.run, s.method, ", ".join(s.protection) or "–", f"{s.last.astimezone():%Y-%m-%d %H:%M}", size(s.bytes),
         str(s.sent["update"]), str(s.masked),
         epsilon_text(s.charged or s.epsilon) if s.epsilon else "–", str(s.sent["refusal"]))
        for s in summaries
    ]  # fmt: skip
    return table(("run", "method", "level", "last", "sent", "updates", "masked", "epsilon", "refused"), rows, left=4)


def remarks(summary: RunSummary) -> Iterator[str]:
    """What the table has no room for."""
    yield from (f"{summary.run}: {one_line(exposure, _LONGEST_EXPOSURE)}" for exposure in summary.exposures)
    if summary.images:
        yield f"{summary.run}: {counted(summary.images, 'image')} went to a black box"
    if models := summary.sent["own_model"]:
        yield f"{summary.run}: {counted(models, 'own model')} left for other sites to score"
    if summary.split_numbers:
        yield f"{summary.run}: it {SPLIT_NUMBERS}"
    if summary.refusal:
        yield f"{summary.run}: refused: {one_line(summary.refusal)}"


def heading(record: SentRecord) -> str:
    """When something left, what it was, and its size and hash."""
    what = {True: "masked update", False: "unmasked update"}[record.masked] if record.what == "update" else record.what
    task = "" if record.version is None else f"v{record.version} {record.kind}"
    sent = f"{what.replace('_', ' '):<15} {size(record.bytes):>8}  {record.sha256[:12]}"
    if record.release and record.what == "answer":
        sent = "noise added to the counts of right and wrong answers"
    if record.lost_releases is not None:
        sent = f"the charge for {record.lost_releases or 'earlier'} releases whose lines are lost"
    if record.exposure:
        sent = "the masked sums single this site out"
    if record.stop_reason:
        sent = f"stopped: {one_line(record.stop_reason)}"
    return f"{record.time.astimezone():%Y-%m-%d %H:%M:%S}  {task:<14} {record.protection or '':<5} {sent}"


def _counts(parts: dict[str, int]) -> Iterator[str]:
    yield f"{parts['train']} training, {parts['val']} validation and {parts['test']} test images"
    if in_folds := parts.get("cross_validated"):
        yield f"{in_folds} of the training images are in folds"
    if unscored := parts.get("unscored"):
        yield f"{unscored} of those only train"
    if parts.keys() & {"chosen", "drawn"}:
        yield f"a model chose {parts.get('chosen', 0)} of the images, and {parts.get('drawn', 0)} were drawn at random"


def details(record: SentRecord) -> Iterator[str]:
    """The names, counts and scores in a line, or its message."""
    content = record.content
    if record.what == "description":
        for owner, parts in (content.get("clients", {}) | content.get("held_out", {})).items():
            yield from (f"{owner}: {line}" for line in _counts(parts))
        yield f"classes: {', '.join(content['classes']) or 'none'}"
        if domains := sorted({name for names in content.get("domains", {}).values() for name in names}):
            yield f"domains: {', '.join(domains)}"
    elif record.what == "update":
        figures = {"weight": float(content["weight"]), **json.loads(content["metrics"]), "epsilon": record.epsilon}
        named = (f"{name} {value:g}" for name, value in figures.items() if value is not None)
        yield f"{content['client']}: {', '.join(named)}"
        if record.split_numbers:
            yield "its numbers were split, so the sums show more than the total"
    elif record.exposure:
        yield record.exposure
    elif record.what == "images":
        yield f"{counted(content['images'], 'image')} to {record.to}"
    elif "message" in content and not record.stop_reason:
        yield content["message"]
    for result in content.get("results", ()):
        if scores := ", ".join(_scores(result)):
            yield f"{result['client']}: {scores}"


def _scores(result: dict[str, Any]) -> Iterator[str]:
    metrics = result.get("metrics", {})
    if "examples" in metrics:
        yield counted(int(metrics["examples"]), "test image")
    yield from (f"{shown} {percent(metrics[name])}" for name, shown in ACCURACIES.items() if name in metrics)
    if recalls := result.get("recalls"):
        yield f"recalls with a mean of {percent(recalls['joint'][-1])}"
    baselines = result.get("baselines", {})
    yield from (f"{name} {percent(baselines[name])}" for name in ("alone", "personal") if name in baselines)
    for asked, pair in result.get("comparisons", {}).items():
        if asked in _COMPARED:
            yield f"{_COMPARED[asked]} {percent(pair['before'])}"
    if metrics.get("near_copies"):
        yield f"{metrics['near_copies']:g} with a near copy"
    if metrics.get("long_captions"):
        yield counted(int(metrics["long_captions"]), "long caption")
    if "retrieval" in result.get("predictions", {}):
        yield "recalls of averaged captions"
    elif any(name in result for name in PER_CLASS):
        yield "counts and scores per class"
    if result.get("noisy_counts"):
        yield "noisy counts of right and wrong answers"
    if result.get("thresholds"):
        yield "histograms for the thresholds"
    if result.get("failed"):
        yield f"failed: {result['failed']}"
