"""Says how far a review of the labels has shaped the images that a score is about."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from quorate.infra.terminal.formatting import counted, listed
from quorate.orchestrator.outcome._sentences import MOST_NAMED, Detail
from quorate.orchestrator.storage.journal import read_ends, read_journal
from quorate.schemas.errors import ConfigError
from quorate.schemas.events import StartedEvent, first
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.report import Report
from quorate.schemas.scores.review import Review

POOL = "pool"

MEANING = (
    "A review shows the labels that a model doubts. If right labels of hard images are then changed or left out, the "
    "score rises although the model is no better. Images that no review has seen give a safer score."
)


def _has_corrections(experiment: Mapping[str, Any]) -> bool:
    """Whether a stored experiment names the table of a review."""
    return bool((experiment.get("data") or {}).get("corrections"))


def review_at(evaluations: Evaluations, version: int) -> Review | None:
    """Add up the counts of the sites that have scored a version; None if all say that no review has shaped the test."""
    sites = sorted(set(map(evaluations.site_of, evaluations.known_at(version))))
    counts = {site: test.review for site in sites if (test := evaluations.tests.get(site)) and test.review}
    if sites == [""] and not counts:  # a stored simulation, or a site's copy, may lack the counts
        is_reviewed = _has_corrections(evaluations.experiment)
        return Review(tested=0, changed=0, left_out=0, uncounted=True) if is_reviewed else None
    review = Review(
        tested=sum(own.tested for own in counts.values()),
        changed=sum(own.changed for own in counts.values()),
        left_out=sum(own.left_out for own in counts.values()),
        uncounted=any(own.uncounted for own in counts.values()),
        unknown=tuple(site or POOL for site in sites if site not in counts),
    )
    return review if review.has_shaped_the_test or review.unknown else None


def with_review(report: Report, folder: Path) -> Report:
    """Return the report of a run's folder with its review, which a stored report may lack."""
    with suppress(ConfigError):  # the report stands without its journal
        if not report.review and _has_corrections(first(read_ends(folder), StartedEvent).experiment):
            return report.model_copy(update={"review": review_at(Evaluations(read_journal(folder)), report.version)})
    return report


def after_review(review: Review | None) -> str:
    """Return the words that follow a score that a review has shaped."""
    return ", after a review" if review and review.has_shaped_the_test else ""


def what_it_did(review: Review) -> str:
    """Return the counts of a review that has shaped the test."""
    done = []
    if review.changed:
        done.append(f"changed the labels of {review.changed:,} of {counted(review.tested, 'tested image')}")
    if review.left_out:
        done.append(f"left out {review.left_out:,} of the images from which the test is drawn")
    if not done:
        return "the labels were reviewed, and there is no record of how many images that changed or left out"
    return f"a review has {', and '.join(done)}" + "; any other changes are not on record" * review.uncounted


def warning(review: Review | None, measure: str = "score") -> list[str]:
    """Return one sentence if a review has shaped the test."""
    if not (review and review.has_shaped_the_test):
        return []
    lacking = f" (not counting {listed(review.unknown, MOST_NAMED)})" if review.unknown else ""
    return [f"the {measure} may be too high: {what_it_did(review)}{lacking}"]


def sentences(review: Review | None, measure: str) -> Iterator[str]:
    """Yield the warning, and who has not said whether there was a review."""
    yield from warning(review, measure)
    if review and review.unknown:
        sites = listed(review.unknown, MOST_NAMED)
        yield Detail(f"it is unknown whether a review has shaped the test at {sites}: withheld, or not recorded")
