"""On which terms a site takes part. The coordinator uses them only to propose and to check a run: the site decides."""

from collections.abc import Iterator, Mapping
from math import floor
from typing import Self

from pydantic import Field

from quorate.schemas.base import Frozen
from quorate.schemas.experiment import SiteData
from quorate.schemas.policy import BUDGET, Policy

ENROL_AGAIN = "a new key holder must enrol every site again: run `quorate key-holder enrol` there"
"""The cure for a site that refuses a run because it is enrolled with another key holder."""


class SiteTerms(Frozen):
    """What a site tells its coordinator before any run. The defaults are those of a new site.

    policy: without its backbones, which may be paths. left: the largest epsilon of a new run with the policy's delta.
    threshold: that of its enrolment with a key holder; None without one.
    is_enrolled_elsewhere: the key holder has another key than the enrolment. The coordinator works that out.
    """

    policy: Policy = Policy()
    left: float = Field(default=BUDGET, ge=0, le=1e9)
    threshold: int | None = None
    is_enrolled_elsewhere: bool = Field(default=False, exclude=True)

    @classmethod
    def of(cls, site: SiteData, left: float = 0.0) -> Self:
        """Return those of a site.yaml."""
        policy = site.policy.model_copy(update={"backbones": None})
        return cls(policy=policy, left=min(left, 1e9), threshold=site.key_holder.threshold if site.key_holder else None)

    @property
    def is_enrolled(self) -> bool:
        """Whether the site has been enrolled with a key holder."""
        return self.threshold is not None

    @property
    def needs_masks(self) -> bool:
        """Whether only masked updates leave. With `protection: noise`, an enrolment only allows shares of the noise."""
        return self.policy.needs_masks or (self.is_enrolled and self.policy.protection != "noise")

    @property
    def budget(self) -> str:
        """What is left, in words; empty without a budget."""
        total = self.policy.epsilon
        return f"epsilon {rounded_down(self.left):g} of {total:g} left" if total else ""


def rounded_down(epsilon: float) -> float:
    """Return it with three decimals, so that a run with the shown value fits."""
    return floor(1000 * epsilon + 1e-7) / 1000


def lacking_enrolment(sites: Mapping[str, SiteTerms]) -> list[str]:
    """Return those that need it for a masked run. A key holder that has enrolled one site takes no others."""
    is_needed = any(terms.is_enrolled for terms in sites.values())
    unenrolled = {name: terms for name, terms in sites.items() if not terms.is_enrolled}
    return sorted(name for name, terms in unenrolled.items() if is_needed or terms.policy.level != "none")


def remarks(sites: Mapping[str, SiteTerms]) -> Iterator[str]:
    """Yield a line on each site, with its level, its budget, and any enrolment that it lacks."""
    may_mask = any(terms.is_enrolled or terms.needs_masks for terms in sites.values())
    lacking = lacking_enrolment(sites) if may_mask else []
    for name, terms in sorted(sites.items()):
        said = [f"has {terms.budget}"] if terms.budget else []
        said += [f"is at the level {terms.policy.level}"]
        said += ["needs an enrolment for runs with masks"] if name in lacking else []
        said += [enrol_again(name)] if terms.is_enrolled_elsewhere else []
        yield f"{name} {', and '.join(said)}"


def enrol_again(site: str) -> str:
    """Return what follows the name of a site that is enrolled elsewhere."""
    return f"is enrolled with another key holder (enrol it again at the present one: quorate key-holder enrol {site})"
