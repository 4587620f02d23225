"""Checks whether the descriptions that sites send of their data fit together."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field

from quorate.schemas._site_classes import unknown_class
from quorate.schemas.messages import Description
from quorate.schemas.names import alike, difference, reading


@dataclass
class CheckedDescriptions:
    """fitting: descriptions that fit together. refused: by site, why the others do not."""

    fitting: list[Description] = field(default_factory=list)
    refused: dict[str, str] = field(default_factory=dict)


def objection(
    description: Description, others: Iterable[Description], *, fingerprint: str | None, classes: Collection[str] | None
) -> str:
    """Why a description does not fit the others, or nothing. fingerprint, classes: of the run, if it has them."""
    names = (*description.clients, *description.held_out)
    site = description.site
    taken = {name for d in others for name in (*d.clients, *d.held_out)}
    if fingerprint is not None and description.fingerprint != fingerprint:
        return "its backbone is not that of the run"
    if classes is not None and (unknown := unknown_class(description.classes, classes)):
        return unknown
    if clash := alike(description.classes):
        return "its classes {!r} and {!r} differ in {} only".format(*clash, difference(*clash))
    if twice := sorted(taken & set(names)) or sorted(description.clients.keys() & description.held_out.keys()):
        return f"the run already has an owner named {twice[0]}"
    if foreign := [name for name in names if site and name != site and not name.startswith(f"{site}.")]:
        return f"its owner {foreign[0]} is not named after the site"
    return "" if names else "it holds no data"


def classes_of(descriptions: Iterable[Description]) -> tuple[str, ...]:
    """All classes, sorted. Of equivalent spellings, such as `Boat` and `boat`, the one that most sites use."""
    count = Counter(name for d in descriptions for name in d.classes)
    spellings: dict[str, str] = {}
    for name in sorted(count, key=lambda name: (-count[name], name)):
        spellings.setdefault(reading(name), name)
    return tuple(sorted(spellings.values()))


def check_descriptions(
    answers: Mapping[str, Description | str], classes: Collection[str] | None
) -> CheckedDescriptions:
    """Check which answers of the sites fit together. classes: those that the experiment names.

    The backbone of the run is the one that most sites hold. If two are equally frequent, none is refused here.
    """
    checked = CheckedDescriptions()
    fingerprint = _most_common(d.fingerprint for d in answers.values() if isinstance(d, Description))
    for site, answer in answers.items():
        if isinstance(answer, str):
            checked.refused[site] = answer[:500]
        elif reason := objection(answer, checked.fitting, fingerprint=fingerprint, classes=classes):
            checked.refused[site] = reason[:500]
        else:
            checked.fitting.append(answer)
    return checked


def _most_common(prints: Iterable[str]) -> str | None:
    counts = Counter(prints).most_common(2)
    return counts[0][0] if counts and (len(counts) == 1 or counts[0][1] > counts[1][1]) else None
