"""Says how far a review of the labels has shaped the images that a score is about."""

from collections.abc import Iterator

from quorate.orchestrator.formatting import counted, listed
from quorate.orchestrator.reports._sentences import MOST_NAMED, Detail
from quorate.schemas.evaluations import Evaluations
from quorate.schemas.review import Review

POOL = "pool"

MEANING = (
    "A review shows the labels that a model doubts. If right labels of hard images are then changed or left out, the "
    "score rises although the model is no better. Images that no review has seen give a safer score."
)


def review_at(evaluations: Evaluations, version: int) -> Review | None:
    """Add up the counts of the sites that have scored a version; None if all say that no review has shaped the test."""
    sites = sorted(set(map(evaluations.site_of, evaluations.known_at(version))))
    if not evaluations.tests and sites == [""] and not (evaluations.experiment.get("data") or {}).get("corrections"):
        return None  # a simulation or a site's copy of an earlier release
    counts = {site: test.review for site in sites if (test := evaluations.tests.get(site)) and test.review}
    review = Review(
        tested=sum(own.tested for own in counts.values()),
        changed=sum(own.changed for own in counts.values()),
        left_out=sum(own.left_out for own in counts.values()),
        unknown=tuple(site or POOL for site in sites if site not in counts),
    )
    return review if review.has_shaped_the_test or review.unknown else None


def after_review(review: Review | None) -> str:
    """Return the words that follow a score that a review has shaped."""
    return ", after a review" if review and review.has_shaped_the_test else ""


def what_it_did(review: Review) -> str:
    """Return the counts of a review that has shaped the test."""
    tested = counted(review.tested, "tested image")
    changed = f"changed the labels of {review.changed:,} of {tested}"
    left_out = f"left out {counted(review.left_out, 'image')}"
    if not review.changed:
        return f"a review has {left_out}, beside {review.tested:,} that {'is' if review.tested == 1 else 'are'} tested"
    return f"a review has {changed}" + (f", and left out {review.left_out:,} more" if review.left_out else "")


def warning(review: Review | None, measure: str = "score") -> list[str]:
    """Return one sentence if a review has shaped the test."""
    if not (review and review.has_shaped_the_test):
        return []
    lacking = f" (not counting {listed(review.unknown, MOST_NAMED)})" if review.unknown else ""
    return [f"the {measure} may be too high: {what_it_did(review)}{lacking}"]


def sentences(review: Review | None, measure: str) -> Iterator[str]:
    """Yield the warning, and who has not said whether there was a review."""
    yield from warning(review, measure)
    if review and review.unknown == (POOL,):
        yield Detail("it is not on record how many tested images a review has changed or left out, if any")
    elif review and review.unknown:
        sites = listed(review.unknown, MOST_NAMED)
        yield Detail(f"it is unknown whether a review has shaped the test at {sites}: withheld, or an earlier release")
