"""The table of runs. Never imports torch."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

from quorate.infra.settings import Settings
from quorate.infra.terminal import formatting
from quorate.infra.terminal.formatting import one_line
from quorate.orchestrator.monitoring.actions import Action, actions
from quorate.orchestrator.outcome import absences, reviews
from quorate.orchestrator.service.overview import NO_ROOM, obstacle, undecided_sites
from quorate.orchestrator.service.spool import Job, Spool
from quorate.orchestrator.storage.journal import read_short_names
from quorate.orchestrator.storage.run_folder import FOLDER
from quorate.protection.choice import protection_label
from quorate.reports.run_catalog import RunCatalog
from quorate.reports.timeline_text import scored_version
from quorate.schemas.advice import Command, Flag
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.measure import measure_of, owner_scores
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.from_events.version_scores import VersionScores
from quorate.schemas.scores.headline import Headline
from quorate.schemas.waiting import COORDINATOR, WaitingEvent, held_model

HEAD = ("run", "status", "version", "last", "score", "images", "")
_NO_SCORE = Headline()


@dataclass(frozen=True)
class Row:
    """A run with its newest scores. mean, worst: of the owners.

    scored_version: the version of these scores, unless they are those of a report. left_out: whom they lack.
    doing: for whom it waits, and what its sites do.
    """

    run: RunTimeline
    remark: str
    headline: Headline = _NO_SCORE
    mean: float | None = None
    worst: float | None = None
    left_out: tuple[str, ...] = ()
    scored_version: int | None = None
    doing: str = ""

    @property
    def is_partial(self) -> bool:
        """Whether it has a score that lacks some owners."""
        return bool(self.left_out and self.headline.score)

    def with_scores(self, new: VersionScores | None) -> "Row":
        """Return the row with these scores, if there are any."""
        if new is None:
            return self
        return Row(self.run, self.remark, new.headline, new.mean, new.worst, new.left_out, new.version, self.doing)


def row_of(catalog: RunCatalog, spool: Spool, name: str, to_do: list[Action], *, is_stored: bool) -> Row:
    """The row of a run that is stored or submitted. Raises QuorateError if it cannot be read."""
    job = spool.job(name)
    if job.is_open() or not is_stored:
        return _submitted(spool, job, to_do)
    summary = catalog.summary(name)
    names = read_short_names(FOLDER / name) if summary.status == "failed" else {}
    remark = shortened(_remark(summary), names)
    if summary.status == "unfinished" and catalog.problem:
        remark = "it may be running: a store does not answer"
    if summary.report is None:
        return Row(summary, remark, doing=summary.holdup).with_scores(catalog.latest_scores(summary))
    owners = owner_scores(summary.report)
    row = Row(summary, remark, summary.report.headline, owners.mean, owners.worst, tuple(summary.report.left_out))
    if owners.mean is None and summary.status != "finished":  # it has ended between two evaluations
        with suppress(ConfigError):  # the report stands without its journal
            return row.with_scores(catalog.latest_scores(summary))
    return row


def cells(row: Row) -> tuple[str, ...]:
    """The texts of a run below HEAD."""
    run = row.run
    version = str(run.version) if run.status == "finished" else f"{run.version}/{run.versions}"
    return run.run, run.status, version, formatting.ago(run.last), *_score_cells(row), row.remark


def _score_cells(row: Row) -> tuple[str, str]:
    headline = row.headline
    if headline.score is None:
        return "–", "–"
    version = "" if row.scored_version is None else f"v{row.scored_version}: "
    measure = "" if headline.measure == "accuracy" else f"{headline.measure} "
    measure = "balanced " if headline.is_balanced else measure
    mark = "*" if row.is_partial else ""
    images = f"{'about ' if headline.is_noisy else ''}{headline.images:,}"
    return f"{version}{measure}{mark}{headline.cell}", images


def scores_as_json(row: Row) -> dict[str, object]:
    """The key `headline` of `runs --json`, and `scores` if the owners have any."""
    version = row.run.version if row.scored_version is None else row.scored_version
    owners = {"measure": row.headline.measure, "mean": row.mean, "worst": row.worst, "left_out": row.left_out}
    scores = {} if row.mean is None else {"scores": {"version": version, **owners}}
    return {"headline": row.headline.model_dump(mode="json"), **scores}


def actions_of(rows: Iterable[Row], settings: Settings) -> list[Action]:
    """Who has to act for the runs that were not submitted. `actions_here` has those of the others."""
    troubles = {row.run.run: row.run.waiting.troubles for row in rows if row.run.waiting}
    return actions(troubles, undecided=undecided_sites(settings)) if any(troubles.values()) else []


def footnotes(rows: list[Row]) -> Iterator[str]:
    """The lines below the table."""
    yield from score_notes(rows)
    yield from (f"{row.run.run}: {formatting.one_line(row.doing, 600)}" for row in rows if row.doing)


def score_notes(rows: list[Row]) -> Iterator[str]:
    """The lines that explain the scores."""
    measures = {row.headline.measure for row in rows if row.headline.score}
    if measures:
        yield "score: on all test images, with its 95 % interval"
    if any(row.is_partial for row in rows):
        yield "* of fewer owners"
    if "recall" in measures:
        yield "recall: the mean at 1, 5 and 10 in both directions; until a simulation ends, within each owner"
    for row in rows:
        run = row.run
        if row.scored_version is not None and (row.left_out or not row.scored_version):
            whose = scored_version(row.scored_version) + absences.not_counting(row.left_out)
            yield f"{run.run}: the scores are of {whose}"
        if run.report and run.report.missing:
            missing = shortened(run.report.missing, read_short_names(FOLDER / run.run))
            refusals = [one_line(said, 200) for said in absences.refusals(run.report.refusals)]
            yield f"{run.run}: {'; '.join([*refusals, *absences.sentences(missing, refusals)])}"
        if row.headline.is_noisy or row.headline.unstated == "near_copies":
            source = " (from noisy counts)" if row.headline.is_noisy and row.headline.score else ""
            yield f"{run.run}: the {row.headline.name} is {row.headline}{source}"
        if run.report and run.report.decline:
            yield f"{run.run}: {run.report.decline.note(run.run, run.report.version)}"
        if run.report:
            yield from (f"{run.run}: {said}" for said in reviews.warning(run.report.review, measure_of(run.report)))


def _submitted(spool: Spool, job: Job, to_do: list[Action]) -> Row:
    """A run as the spool knows it."""
    progress, ending = job.progress(), job.ending()
    known = progress.model_dump(include={"version", "versions", "last"}) if progress else {}
    reason = ending.error if ending else ""
    remark: str = Command("watch", job.name)
    doing = ""
    if ending:
        status, remark = "failed" if reason else "finished", reason or "its result was removed"
    elif job.is_cancelled():
        status, remark = "cancelled", ""
    elif any((action.kind, action.who) == ("disk", COORDINATOR) for action in to_do):
        status = "paused" if job.has_loop() else "unfinished"
        reason = remark = f"waits for {NO_ROOM}"
    elif waits_for := obstacle(spool, job):
        status = "unfinished"
        doing = reason = remark = f"waits for {waits_for}"  # the table may cut the remark
    else:
        status = "running"
        waiting = progress.waiting_now() if progress else WaitingEvent()
        doing = waiting.line()
        if waiting.pause:
            status = "paused"
            reason = remark = waiting.pause
        elif waiting.on_hold:
            remark = f"{held_model(is_protected=waiting.is_protected)} is ready"
        elif progress and progress.is_delivered:
            remark = "ready to use; the verdict follows"
        elif without := [action.who for action in to_do if action.run == job.name]:
            reason = remark = f"no work from {', '.join(without)}"
    facts = {"run": job.name, "status": status, "reason": reason, "began": job.submission().at}
    experiment = progress.experiment.model_dump() if progress else job.submission().experiment
    run = RunTimeline.model_validate(facts | known | {"protection_label": protection_label(experiment or {})})
    if progress is None:
        return Row(run, remark, doing=doing)
    scores = progress.headline, progress.mean, progress.worst
    return Row(run, remark, *scores, progress.left_out, progress.scored_version, doing)


def _remark(s: RunTimeline) -> str:
    if s.owner and s.status != "running":
        return s.reason
    if s.owner:
        return f"owned by {s.owner.name}" + ("" if s.owner.silent_s is None else f", silent {s.owner.silent_s:.1f} s")
    if s.status == "unfinished":
        return Command("run", Flag("resume", s.run))
    return s.reason or ("" if s.report else "ended elsewhere")
