"""The table of runs. Never imports torch."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from quorate.infra.terminal import formatting
from quorate.orchestrator.monitoring.actions import COORDINATOR, Action, actions
from quorate.orchestrator.outcome import absences, reviews
from quorate.orchestrator.service.follower import NO_ROOM, obstacle
from quorate.orchestrator.service.spool import Job, Spool
from quorate.orchestrator.storage.journal import read_short_names
from quorate.orchestrator.storage.run_folder import FOLDER
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.events import WaitingEvent, first
from quorate.schemas.from_events.measure import Measure, measure_of
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.from_events.timeline import RunTimeline

HEAD = ("run", "status", "version", "last", "mean", "worst", "")


@dataclass(frozen=True)
class Row:
    """A run, with the mean and the worst score of its clients at the last version that was evaluated.

    lacks_owners: it has no report yet, and its timeline says that these scores are of fewer owners.
    scored_version: it has no report yet, and these scores are of this version.
    """

    run: RunTimeline
    scores: tuple[float | None, float | None]
    remark: str
    measure: Measure = "accuracy"
    lacks_owners: bool = False
    scored_version: int | None = None

    @property
    def is_partial(self) -> bool:
        """Whether it has a mean that lacks some owners."""
        return (self.lacks_owners or bool(self.run.report and self.run.report.left_out)) and self.scores[0] is not None


def row_of(catalog: RunCatalog, spool: Spool, name: str, to_do: list[Action], *, is_stored: bool) -> Row:
    """The row of a run that is stored or submitted. Raises QuorateError if it cannot be read."""
    job = spool.job(name)
    if job.is_open() or not is_stored:
        return _submitted(spool, job, to_do)
    summary = catalog.summary(name)
    names = read_short_names(FOLDER / name) if summary.status == "failed" else {}
    mean, worst, measure = catalog.scores(summary)
    return Row(summary, (mean, worst), shortened(_remark(summary), names), measure)


def cells(row: Row) -> tuple[str, ...]:
    """The texts of a run below HEAD."""
    run = row.run
    version = str(run.version) if run.status == "finished" else f"{run.version}/{run.versions}"
    mean, worst = (("*" if row.is_partial else "") + formatting.percent(score) for score in row.scores)
    mean = f"AUC {mean}" if row.measure == "AUC" else mean
    return run.run, run.status, version, formatting.ago(run.last), mean, worst, row.remark


def actions_of(rows: Iterable[Row]) -> list[Action]:
    """Who has to act for the runs that were not submitted. `actions_here` has those of the others."""
    return actions({row.run.run: row.run.waiting.troubles for row in rows if row.run.waiting})


def footnotes(rows: list[Row]) -> Iterator[str]:
    """The lines below the table."""
    if any(row.is_partial for row in rows):
        yield "* of fewer owners"
    if any(row.measure == "AUC" for row in rows):
        yield "AUC: within each owner, in place of the accuracy"
    for run in (row.run for row in rows):
        if run.report and run.report.missing:
            missing = shortened(run.report.missing, read_short_names(FOLDER / run.run))
            yield f"{run.run}: {'; '.join(absences.sentences(missing))}"
        if run.report:
            yield from (f"{run.run}: {said}" for said in reviews.warning(run.report.review, measure_of(run.report)))


def _submitted(spool: Spool, job: Job, to_do: list[Action]) -> Row:
    """A run as the spool knows it."""
    progress, ending = job.progress(), job.ending()
    known = progress.model_dump(include={"version", "versions", "last"}) if progress else {}
    reason, remark = ending.error if ending else "", f"quorate watch {job.name}"
    if ending:
        status, remark = "failed" if reason else "finished", reason or "its result was removed"
    elif job.is_cancelled():
        status, remark = "cancelled", ""
    elif any((action.kind, action.who) == ("disk", COORDINATOR) for action in to_do):
        status = "running" if job.has_loop() else "unfinished"
        reason = remark = f"waits for {NO_ROOM}"
    elif waits_for := obstacle(spool, job):
        status, remark = "unfinished", f"waits for {waits_for}"
    else:
        status = "running"
        waiting = first([progress.waiting] if progress and progress.waiting else [], WaitingEvent)
        if waiting.paused:
            reason = remark = f"paused: waiting for {', '.join(waiting.who)}"
        elif progress and progress.is_delivered:
            remark = "ready to use; the verdict follows"
        elif without := [action.who for action in to_do if action.run == job.name]:
            reason = remark = f"no work from {', '.join(without)}"
    facts = {"run": job.name, "status": status, "reason": reason, "began": job.submission().at}
    scores = (progress.mean, progress.worst) if progress else (None, None)
    return Row(RunTimeline.model_validate(facts | known), scores, remark)


def _remark(s: RunTimeline) -> str:
    if s.owner:
        return f"owned by {s.owner.name}" + ("" if s.owner.silent_s is None else f", silent {s.owner.silent_s:.1f} s")
    if s.status == "unfinished":
        return f"quorate run --resume {s.run}"
    short = s.reason.removeprefix(f"run {s.run}: ").replace(" cannot take part: ", ": ", 1)  # the column is narrow
    return short or ("" if s.report else "ended elsewhere")
