"""What a report says about the model's probabilities and flags."""

import math
from collections.abc import Iterator

from quorate.infra.terminal.formatting import listed, percent
from quorate.orchestrator.outcome._sentences import Answer
from quorate.reports.document import Row, Rows, Section
from quorate.schemas.scores._doubt import CERTAINTY, Answered, Reliability
from quorate.schemas.scores.intervals import effective_size
from quorate.schemas.scores.overall import FEWEST_OF_OWNER

LARGE_GAP = 0.05
"""Between confidence and accuracy. A run warns of a larger one, unless chance explains it."""

MEANING = (
    "Confidence is the mean probability of the likeliest class, and should equal the accuracy. An image is unfamiliar "
    "if it is unlike the training images; one without that flag can still be wrong."
)


def section(found: Reliability, most: int) -> Section:
    """Return it. most: rows."""
    title = "How sure is the model?"
    return Section("reliability", title, list(sentences(found)), details=list(details(found, most)), note=MEANING)


def sentences(found: Reliability) -> Iterator[str]:
    """On probabilities that mislead, and on the error rate if one is named."""
    if found.confidence is not None and found.accuracy is not None:
        units = effective_size(found.images, found.grouped_pairs)
        chance = 2 * math.sqrt(max(share * (1 - share) for share in (found.confidence, found.accuracy)) / units)
        if units >= FEWEST_OF_OWNER and abs(found.confidence - found.accuracy) > max(LARGE_GAP, chance):
            yield (
                f"the probabilities mislead: on the test images the confidence is {percent(found.confidence)} and the "
                f"accuracy {percent(found.accuracy)}"
            )
    if found.error_rate is None:
        return
    rate = f"{100 * found.error_rate:g} %"
    if not found.answers:
        yield f"no owner has reported what certifies an error rate of {rate}, so the model is unsure of every image"
    elif found.no_promise:
        yield f"the model is unsure of every image: {found.no_promise} (name a higher rate, or add images)"
    else:
        total = _total(found)
        share = f", and answers {percent(total.answered / total.images)} of the test images" if total.images else ""
        others = f", nor for owners that sent no counts: {listed(found.left_out)}" if found.left_out else ""
        yield Answer(
            f"the model keeps an error rate of {rate} with {100 * CERTAINTY:g} % certainty{share}; "
            f"that promise does not hold for a new owner{others}"
        )


def details(found: Reliability, most: int) -> Iterator[Rows]:
    """The calibration, and the answers of each owner. most: rows."""
    if found.confidence is not None:
        shares = (found.accuracy, found.confidence, found.uncalibrated, found.unfamiliar)
        head = ("temperature", "accuracy", "confidence", "uncalibrated", "unfamiliar")
        worth = (
            f" (worth {effective_size(found.images, found.grouped_pairs):,.0f} independent)"
            if found.grouped_pairs
            else ""
        )
        yield Rows(
            f"calibration and flags on {found.images:,} test images{worth}, in %",
            head,
            [(f"{found.temperature:g}", *(percent(s, "") for s in shares))],
        )
    if found.answers and not found.no_promise:
        fewest = sorted(found.answers.items(), key=lambda pair: pair[1].answered / max(1, pair[1].images))[:most]
        title = "test images that the model answers" + (f": the lowest {most}" if len(found.answers) > most else "")
        head = ("owner", "images", "answered", "share in %", "wrong")
        yield Rows(title, head, [_row(*pair) for pair in sorted(fewest)], total=_row("all", _total(found)))


def _row(name: str, own: Answered) -> Row:
    share = own.answered / own.images if own.images else None
    return name, f"{own.images:,}", f"{own.answered:,}", percent(share, ""), f"{own.wrong:,}"


def _total(found: Reliability) -> Answered:
    return Answered(**{name: sum(getattr(a, name) for a in found.answers.values()) for name in Answered.model_fields})
