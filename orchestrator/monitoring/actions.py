"""Says who has to do what. `runs`, `site list`, `watch` and Prometheus all show this list. Never imports torch."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Literal

from quorate import __version__
from quorate.infra.terminal.formatting import one_line
from quorate.schemas import releases
from quorate.schemas.advice import Command
from quorate.schemas.waiting import COORDINATOR, KEY_HOLDER, Trouble

HERE = "this site"
"""Who has to act, as a site's own commands say it."""

RESTART = "restart the site, whose worker hangs"

Kind = Literal["absence", "approval", "disk", "failure", "refusal", "upgrade"]


@dataclass(frozen=True)
class Action:
    """Something that a person has to do. who: the party that it is about. run: empty if it is about no single run."""

    kind: Kind
    who: str
    text: str
    run: str = ""

    def __str__(self) -> str:
        return f"to do at {COORDINATOR if self.kind == 'refusal' else self.who}: {self.text}"


def actions(
    runs: Mapping[str, Mapping[str, Trouble]],
    versions: Mapping[str, str] | None = None,
    full_disks: Mapping[str, str] | None = None,
) -> list[Action]:
    """What has to be done, the most urgent first.

    runs: the troubles of each open run, by site. versions: the release of each site.
    full_disks: for each party that has one, how it shows.
    """
    disks = [Action("disk", who, f"make room on the disk: {how}") for who, how in (full_disks or {}).items()]
    troubles = [_cure(run, site, trouble) for run in sorted(runs) for site, trouble in sorted(runs[run].items())]
    return [*disks, *troubles, *_upgrades(versions or {})]


def after_failure(run: str, reason: str) -> Action:
    """What a failed run asks of the coordinator. Its reason names the cure."""
    cause = one_line(reason.removeprefix(f"run {run}: "), 400)
    return Action("failure", COORDINATOR, f"repeat or delete run {run}, which has failed: {cause}", run)


def _cure(run: str, site: str, trouble: Trouble) -> Action:
    if site == COORDINATOR:
        return Action(trouble.kind, site, f"decide about run {run}, which has paused: {trouble.reason}", run)
    party = "it" if site == KEY_HOLDER else "the site"
    start = RESTART if trouble.is_hung else f"start {party}"
    texts = {
        "absence": f"{start}, because run {run} waits for it; or {trouble.reason}",
        "approval": f"approve or refuse run {run} with " + Command("approve").quoted,
        "disk": f"make room on the disk: tasks of run {run} fail",
        "refusal": f"talk to {site}, which takes no part in run {run}: {one_line(trouble.reason)}",
    }
    return Action(trouble.kind, site, texts[trouble.kind], run)


def _upgrades(versions: Mapping[str, str]) -> Iterator[Action]:
    """Ask each older site to upgrade. schemas/worker_needs.py has the keys that it lacks, and these are other limits.

    Before 0.38, its ledger does not say that masked sums single it out.
    Before 0.33, it does not check the model for new owners class by class, nor learn of a run's end while idle.
    Before 0.32, it reports neither its privacy budget nor its enrolment before a run.
    Before 0.25, it does not compare with an earlier model that has other settings.
    Before 0.24, a site finishes a task that is no longer needed.
    Before 0.23, it sends its scores together with its comparison, so the model waits for both.
    Before 0.21, it does not tell the new names of renamed classes.
    Before 0.19, it reports no progress, so it has only `start_s` to describe its data.
    Before 0.16, if it hangs, a run with `min_updates` waits ten deadlines for it instead of two.
    Before 0.12, it may exit when the coordinator's disk is full. Celery Flower shows no tasks of such a key holder.
    Before 0.9, it supports no flags and does not announce its classes, and its images are not used for calibration.
    Before 0.8, it answers only the first question of the report, and its interval ignores patients.
    """
    for site, version in sorted(versions.items()):
        if releases.is_older(version, __version__):
            yield Action("upgrade", site, f"upgrade Quorate from {one_line(version, 20)} to {__version__}")
