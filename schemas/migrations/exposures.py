"""Runs of formats 10 and 11 worked out whom their sums single out. These findings become warnings of the report."""

from collections.abc import Iterable
from typing import Any

from pydantic import ValidationError

from quorate.schemas.base import Facts
from quorate.schemas.events import COARSE_NUMBERS
from quorate.schemas.migrations.messages import without
from quorate.schemas.names import joined
from quorate.schemas.run_records import Event

_NEW, _EARLIER = "exposed: ", "from earlier runs: "
_MOST_NAMED = 5

_SENTENCES: dict[str, str] = {
    "constants": "comparing this run with {runs} singles out {who}, so the coordinator can work out {their} constants "
    "exactly, such as the mean feature or the class counts",
    "projection": "{who} missed some masked sums, so the coordinator can work out {their} constants, such as "
    "the mean feature",
    "first_update": "comparing this run with {runs} singles out {who}, so the coordinator can estimate {their} updates",
    "missed": "{who} missed some masked sums, so the coordinator can estimate {their} updates and mean feature",
    "steady": "only {who} took part in every masked sum, so the coordinator can estimate {their} updates",
    "images": "the images of {who} have changed since {runs} or are split differently, so the difference of the sums "
    "shows the images that were added, removed, relabelled or moved",
    "weight": "{who} has most of the weight in {where}, which thus reveals much of its update",
    "classes": "fewer than three sites in {where} have {classes}, which can reveal the number and the mean feature "
    "of such images at {who}; the features of a lone image can be read exactly",
    "unmasked": "{who} sent unmasked updates in {runs}, so the coordinator can already know {their} constants",
    "weighting": "this run weights the sites differently from {runs}, which singles out {who}, so the coordinator can "
    "work out {their} constants, such as the mean feature",
    "labels": "not every owner records {labels}, so comparing the sums of the labels singles out {who}, and the "
    "coordinator can estimate {their} mean feature",
    "unconfirmed_classes": "the run cannot check that three sites train on {classes}, because per_class: false or a "
    "min_count hides that; if fewer do, {where} can show a lone image of {who}",
    "folds": "fewer than three sites have changed images of {classes} in every fold, so {where} can show single "
    "images of {who}",
    "few_images": "few images have changed since {runs}, so the difference of the sums reveals much about those at "
    "{who}",
    "unconfirmed_changes": "the images of {who} have changed since {runs}, and the run cannot check that the changes "
    "hide each other, so the difference of the sums may show single images",
}

_BEFORE_NOISE: dict[str, str] = {
    "first_update": "comparing this run with {runs} singles out {who}, so the coordinator can estimate {their} clipped "
    "updates, sometimes exactly",
    "missed": "{who} missed some masked sums, so the coordinator can estimate {their} clipped updates",
    "steady": "only {who} took part in every masked sum, so the coordinator can estimate {their} clipped updates",
    "images": "the images of {who} have changed since {runs} or are split differently, so the difference of the sums "
    "can show how that has changed {their} clipped updates",
    "classes": "fewer than three sites in {where} have {classes}, so the sum of the clipped updates can reveal such "
    "images at {who}, even a lone image",
    "unmasked": "{who} sent unmasked updates in {runs}, so the coordinator has already seen {their} clipped updates",
    "labels": "not every owner records {labels}, so comparing the sums of the labels singles out {who}, and can "
    "reveal a part of {their} clipped updates",
}
"""The sentences that differ for a private run, whose sums hold no constants."""


class _Exposure(Facts):
    """One way in which sums single sites out. cause: a special form of the case. runs: the others that it takes."""

    case: str
    sites: tuple[str, ...]
    runs: tuple[str, ...] = ()
    classes: tuple[str, ...] = ()
    before_noise: bool = False
    cause: str | None = None
    is_earlier: bool = False

    def __str__(self) -> str:
        runs = f"{'runs' if self.runs[1:] else 'run'} {joined(self.runs, _MOST_NAMED)}"
        classes = joined([*map(repr, self.classes)], _MOST_NAMED)
        return (_EARLIER if self.is_earlier else _NEW) + self._template.format(
            who=joined(self.sites),
            their="their" if self.sites[1:] else "its",
            runs=runs,
            where=f"the difference between this run and {runs}" if self.runs else "a masked sum",
            classes=f"the {'classes' if self.classes[1:] else 'class'} {classes}",
            labels=f"the {'labels' if self.classes[1:] else 'label'} {classes}",
        )

    @property
    def _template(self) -> str:
        kind = self.cause or self.case
        if self.is_earlier and kind in ("constants", "first_update", "images"):
            return "{runs} had already singled out {who}"
        usual = _SENTENCES.get(kind, "the sums single out {who}")
        if self.before_noise:
            return f"{_BEFORE_NOISE.get(kind, usual)}; the coordinator saw the sums before it added the noise"
        return usual


class _Findings(Facts):
    """The facts of an event `exposed`, or a report. note, new_images: what changed images show besides."""

    exposures: tuple[_Exposure, ...] = ()
    note: str = ""
    new_images: str = ""

    def warnings(self) -> list[str]:
        exposures = sorted(self.exposures, key=lambda found: found.is_earlier)
        return [*map(str, exposures), *filter(None, (self.note, self.new_images))]


def in_journal(events: Iterable[Event]) -> list[str]:
    """Return the warnings of the last event `exposed`, which has replaced the earlier ones."""
    facts = [event.facts for event in events if event.event == "exposed"]
    try:
        return _Findings.model_validate(facts[-1]).warnings() if facts else []
    except ValidationError:
        return [f"{_NEW}the sums single out a site, but the journal's record of that is damaged"]


def report(stored: Any) -> Any:
    """Return `report.json`. Raises ValidationError if its findings are damaged."""
    if not isinstance(stored, dict) or not isinstance(others := stored.get("warnings", []), list):
        return stored
    warnings = [*_Findings.model_validate(stored).warnings(), *others]
    return without(stored, "exposures", "new_images") | {"warnings": warnings}


def grave(warnings: Iterable[str]) -> list[str]:
    """Return the warnings that a stored run has exposed a site, or has weakened its masks. No new run has one."""
    return [warning for warning in warnings if warning.startswith(_NEW) or COARSE_NUMBERS in warning]
