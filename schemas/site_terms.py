"""On which terms a site takes part in a private run. The coordinator uses them only to warn: the site decides."""

import operator
from collections.abc import Iterator, Mapping
from math import floor
from typing import Literal

from pydantic import Field

from quorate.schemas.base import Frozen
from quorate.schemas.experiment import Experiment
from quorate.schemas.policy import DELTA

ENROL_AGAIN = "a new key holder must enrol every site again: run `quorate key-holder enrol` there"
"""The cure for a site that refuses a run because it is enrolled with another key holder."""


class SiteTerms(Frozen):
    """What a site tells its coordinator before any run.

    epsilon, delta, unit, same_members: as in its policy. left: the largest epsilon of a new run with that delta.
    needs_masks: it refuses runs without them. has_groups: each image has a patient; None if the site does not tell.
    is_enrolled_elsewhere: the key holder has another key than the enrolment. The coordinator works that out.
    """

    epsilon: float | None = Field(default=None, gt=0)
    left: float = Field(default=0.0, ge=0, le=1e9)
    delta: float = DELTA
    unit: Literal["auto", "image", "group"] = "image"
    is_enrolled: bool = False
    needs_masks: bool = False
    has_groups: bool | None = None
    same_members: bool = Field(default=False, exclude_if=operator.not_)
    is_enrolled_elsewhere: bool = Field(default=False, exclude=True)

    @property
    def budget(self) -> str:
        """What is left, in words; empty without a budget."""
        return f"epsilon {rounded_down(self.left):g} of {self.epsilon:g} left" if self.epsilon else ""


def rounded_down(epsilon: float) -> float:
    """Return it with three decimals, so that a run with the shown value fits."""
    return floor(1000 * epsilon + 1e-7) / 1000


def lacking_enrolment(sites: Mapping[str, SiteTerms]) -> list[str]:
    """Return those that need it for a masked run. A key holder that has enrolled one site takes no others."""
    is_needed = any(terms.is_enrolled for terms in sites.values())
    return sorted(name for name, terms in sites.items() if (terms.epsilon or is_needed) and not terms.is_enrolled)


def remarks(sites: Mapping[str, SiteTerms]) -> Iterator[str]:
    """Yield a line on each site that has a budget or a demand, or lacks an enrolment."""
    lacking = lacking_enrolment(sites)
    for name, terms in sorted(sites.items()):
        said = [f"has {terms.budget}"] if terms.epsilon else []
        said += ["needs an enrolment for runs with masks"] if name in lacking else []
        said += [_enrol_again(name)] if terms.is_enrolled_elsewhere else []
        said += ["demands the same members in every masked sum"] if terms.same_members else []
        if said:
            yield f"{name} {', and '.join(said)}"


def obstacles(experiment: Experiment, sites: Mapping[str, SiteTerms]) -> dict[str, str]:
    """Return why sites will not take part in a new run of the experiment, each with the cure."""
    lacking = lacking_enrolment(sites) if experiment.secure_aggregation else []
    found = {name: list(_against(experiment, sites[name])) for name in experiment.sites or () if name in sites}
    for name in found.keys() & lacking:
        found[name].append(f"is not enrolled (at the key holder: quorate key-holder enrol {name})")
    for name in found if experiment.secure_aggregation else ():
        found[name] += [_enrol_again(name)] if sites[name].is_enrolled_elsewhere else []
    return {name: f"{name} {', and '.join(reasons)}" for name, reasons in found.items() if reasons}


def _enrol_again(site: str) -> str:
    return f"is enrolled with another key holder (enrol it again at the present one: quorate key-holder enrol {site})"


def _against(experiment: Experiment, terms: SiteTerms) -> Iterator[str]:
    privacy = experiment.privacy
    if terms.needs_masks and not experiment.secure_aggregation:
        yield "sends only masked updates (set secure_aggregation: true)"
    if not terms.epsilon:
        return
    if privacy is None or not privacy.is_per_unit or (terms.unit == "group" != privacy.unit):
        yield f"requires privacy per {terms.unit} (`quorate init --epsilon` writes such a run)"
    elif privacy.delta > terms.delta:
        yield f"allows delta {terms.delta:g} at most (lower privacy.delta)"
    elif privacy.epsilon > terms.left + 1e-9:
        cure = "lower privacy.epsilon" if rounded_down(terms.left) else "leave the site out"
        yield f"has {terms.budget}, but the run needs {privacy.epsilon:g} ({cure})"
