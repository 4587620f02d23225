"""Stored reports that compare without questions, and what the sites of the first formats have sent."""

import re
from collections.abc import Iterator

from quorate.schemas.scores._paired import RISK_OF_DETAILS, Asked, Difference, quantile
from quorate.schemas.scores.benefit import Benefit, Gain, Question

Z = 1.96
"""The standard errors in the margins of such reports."""


def former_disclosures(code_version: str) -> Iterator[str]:
    """Yield a paragraph for the model card if the sites of such a run have sent more than they would today."""
    if re.match(r"0\.[0-3]\.", code_version):
        yield (
            "The run began before Quorate 0.4. Sites then also sent their host names, the names of all domains, and "
            "plain hashes of files and of private state, which can confirm a guess."
        )


def with_questions(benefit: Benefit, asked: Asked) -> Benefit:
    """Add the one question that such a report has asked. With personal models, only they have an interval."""
    has_personal = benefit.mean.personal is not None
    for_many = quantile(RISK_OF_DETAILS, len(benefit.clients)) / Z if len(benefit.clients) > 1 else 1.0

    def answer(gain: Gain, after: float, factor: float | None) -> Difference:
        margin = None if factor is None else factor * gain.margin
        return Difference(before=gain.alone, after=after, gain=after - gain.alone, margin=margin)

    def question(model: str, *, has_interval: bool) -> Question:
        factor = for_many if has_interval else None
        owners = {name: answer(gain, getattr(gain, model), factor) for name, gain in benefit.clients.items()}
        mean = answer(benefit.mean, getattr(benefit.mean, model), 1.0 if has_interval else None)
        return Question(mean=mean, owners=owners)

    personal = question("federation", has_interval=True) if has_personal else None
    joint = question("joint", has_interval=not has_personal)
    return benefit.model_copy(update={asked: joint, "personal": personal})
