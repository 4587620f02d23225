"""Compares the classes of sites: who has which, and how a site gives a class the name that the others use."""

import json
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from difflib import SequenceMatcher

from quorate.schemas.names import first_names, reading, unknown_names

SiteClasses = Mapping[str, Sequence[str]]
"""The names of the classes of each site."""

MOST_NAMES, MOST_LINES = 6, 8
LONGEST_NAME = 80
MOST_COMPARED = 30
"""Of a site's own classes, so many are compared with the names of the others."""
SIMILAR = 0.6
SAME_WORD = 0.85
"""`cat` and `cats` are so similar, but not `monocyte` and `lymphocyte`."""


def overview(sites: SiteClasses) -> list[str]:
    """A line for each set of sites that share some classes, the largest set first. None for fewer than two sites."""
    shared = defaultdict[tuple[str, ...], list[str]](list)
    for name, holders in _holders(sites).items() if len(sites) > 1 else ():
        shared[holders].append(name)
    lines = [
        f"classes {'at' if len(holders) == len(sites) else 'only at'} {_some(holders)}: {_some(names)}"
        for holders, names in sorted(shared.items(), key=lambda item: (-len(item[0]), item[0]))
    ]
    more = [f"and {len(lines) - MOST_LINES:,} more such lines"] if len(lines) > MOST_LINES else []
    return [*lines[:MOST_LINES], *more]


def lone_class_warnings(
    sites: SiteClasses,
    named: Collection[str] | None = None,
    *,
    are_labels: bool = False,
    hold_back: Collection[str] = (),
) -> Iterator[str]:
    """A warning for each site with classes that no other has. named: `model.classes`, which are meant as they are.

    are_labels: sites often record different ones of several labels, so only a name like another site's is in doubt.
    hold_back: the sites that do not name their rare classes. They may have any class, so only a spelling is in doubt.
    """
    holders = _holders(sites) if len(sites) > 1 and named is None else {}
    lone = {site: [name for name, at in holders.items() if at == (site,)] for site in sorted(sites)}
    explained = set[str]()
    for site in sorted(lone, key=lambda site: -max(map(len, lone[site]), default=0))[:MOST_LINES]:
        if own := [name for name in lone[site] if name not in explained]:
            name, meant = _likeliest(own, unknown_names(holders, sites[site]))
            least = SAME_WORD if set(hold_back) - {site} else SIMILAR if are_labels else 0
            if _similarity(name, meant or "?") < least:
                continue
            explained.add(meant)  # of two sites, only one should rename its class
            classes = f"class {_some(own, quoted=True)}" if len(own) == 1 else f"classes {_some(own, quoted=True)}"
            yield f"only {site} has the {classes} ({_renaming(name, meant)})"


def unknown_class(classes: Collection[str], known: Collection[str]) -> str:
    """Why a site with these classes cannot join a run with the known ones; empty if it can."""
    if not (unknown := unknown_names(classes, known)):
        return ""
    name, meant = _likeliest(unknown, unknown_names(known, classes))
    new_run = "otherwise a new run can have it: see start_from and model.classes"
    return f"the run has no class {name[:LONGEST_NAME]!r} ({_renaming(name, meant)}; {new_run})"


def _renaming(name: str, meant: str) -> str:
    name, meant = name[:LONGEST_NAME], meant[:LONGEST_NAME]
    line = json.dumps({name: meant or "NAME"}, ensure_ascii=False)
    condition = f"if {name!r} means {meant!r}" if meant else f"if {name!r} is another name for a class"
    return f"{condition}, add `classes: {line}` under data.params in that site's site.yaml, and restart its worker"


def _likeliest(own: Sequence[str], lacking: Sequence[str]) -> tuple[str, str]:
    """One of a site's own classes, and the class that it probably stands for. That is empty if there is no telling."""
    if len(own) == len(lacking) == 1:
        return own[0], lacking[0]
    pairs = [(name, other) for name in own[:MOST_COMPARED] for other in lacking[: MOST_COMPARED**2]]
    best = max(pairs, key=lambda pair: _similarity(*pair), default=None)
    return best if best and _similarity(*best) >= SIMILAR else (own[0], "")


def _similarity(one: str, other: str) -> float:
    """From 0 to 1. A name is similar to one with more words, as `glass` is to `glass bottles`."""
    first, second = (reading(name[:LONGEST_NAME]).replace("_", " ") for name in (one, other))
    fewer, more = sorted((set(first.split()), set(second.split())), key=len)
    return max(SequenceMatcher(None, first, second).ratio(), 0.9 if fewer <= more else 0.0)


def _holders(sites: SiteClasses) -> dict[str, tuple[str, ...]]:
    """The sites that have each class, sorted by its name. Spellings that read the same are one class."""
    spellings, holders = dict[str, str](), defaultdict[str, dict[str, None]](dict)
    for site, names in sorted(sites.items()):
        for name in names:
            holders[spellings.setdefault(reading(name), name)][site] = None
    return {name: tuple(holders[name]) for name in sorted(holders)}


def _some(names: Sequence[str], *, quoted: bool = False) -> str:
    return first_names([repr(name[:LONGEST_NAME]) if quoted else name[:LONGEST_NAME] for name in names], MOST_NAMES)
