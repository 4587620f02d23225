"""The search for groups: keeps the candidates that really tie images together.

A candidate counts if its words say so, or if the pictures do. For that, pairs of images that it ties are compared with
strangers of the same class and owner. By chance, a stranger is more alike in half of all comparisons.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, islice, zip_longest
from math import sqrt
from pathlib import Path

import numpy as np

from quorate.orchestrator.discovery.group_candidates import Candidate, path_candidates, table_candidates
from quorate.orchestrator.discovery.icons import has_icons
from quorate.orchestrator.discovery.pictures import look_of
from quorate.workers.data._group_rules import joined
from quorate.workers.data._opened_once import remembering_files
from quorate.workers.data.images import Images

FIRST_PAIRS, PAIRS = 12, 60
"""Pairs that are compared for every candidate, and for one whose first pairs are promising."""

STRANGERS, ALL_STRANGERS = 16, 320
"""Strangers of each class and owner. With many classes there are fewer, so that not more than all these are opened."""

PROMISING, ALIKE, VERY_ALIKE = 0.58, 0.75, 0.9
"""Shares of the comparisons that the tied pairs win. Kinds of images, such as views or scanners, look alike too. So
they must be very alike if a candidate has few values, or if the images have groups already."""

SPREAD, CERTAINTY = 0.3, 3.5
"""The standard deviation of one pair's share by chance, and how many standard errors the result must be above that."""

FEWEST, MANY = 8, 20
"""With fewer groups than FEWEST, no split has enough of them."""

LARGE, IN_LARGE = 0.4, 0.2
"""A group is large if it has this share of a class. At most this share of all images may be in large groups."""


@dataclass(frozen=True)
class Found:
    """A candidate that ties images together. wins: the share of comparisons that its pairs win."""

    candidate: Candidate
    wins: float
    is_alike: bool

    def __str__(self) -> str:
        if not self.is_alike:
            return str(self.candidate)
        share = f"{100 * self.wins:.0f} %"
        return f"{self.candidate} (images of one group are more alike than others in {share} of the comparisons)"


class GroupSearch:
    """Searches the groups of some images, beyond those that they have.

    found: what ties them. too_few: what ties them into so few groups that they cannot be split.
    """

    @remembering_files()
    def __init__(self, images: Images, root: Path, tables: Sequence[Path] = (), encoding: str | None = None) -> None:
        self._images, self._labels = images, images.labels.tolist()
        self._order = np.random.default_rng(0).permutation(len(images)).tolist()
        self._strata = list(zip(self._labels, images.clients or images.domains, strict=True))
        self._strangers = self._draw_strangers()
        paths = [path.as_posix() for path in images.paths]
        in_tables = (table_candidates(table, root, paths, encoding) for table in tables)
        self.found: list[Found] = []
        self.too_few: list[Found] = []
        self._choose(_distinct(chain(*in_tables, path_candidates(paths))))

    def _choose(self, candidates: Iterable[Candidate]) -> None:
        """Begin with the candidate that explains the most. Each further one must show something that is new."""
        groups = self._images.groups
        weighed = [found for candidate in candidates if (found := self._weigh(candidate, groups))]
        for first in sorted(weighed, key=_merit, reverse=True):
            found = self._weigh(first.candidate, groups) if self.found else first
            if found is None:
                continue
            wider = joined(groups, found.candidate.keys)
            if self._can_be_split(wider):
                self.found = [*(f for f in self.found if not _covers(found.candidate, f.candidate)), found]
                groups = wider
            elif not groups and found.wins >= (1 + VERY_ALIKE) / 2:
                self.too_few.append(found)
        self.too_few = [] if self.found else self.too_few

    def _weigh(self, candidate: Candidate, groups: Sequence[str]) -> Found | None:
        """The candidate, if there is evidence for the ties that it adds to these groups."""
        wider, has_groups = joined(groups, candidate.keys), _tied_share(groups) > 0.5
        count, can_be_split = _count(wider), self._can_be_split(wider)
        if count == _count(groups or [""] * len(wider)) or (has_groups and not can_be_split):
            return None
        pairs = list(islice(self._pairs(candidate.keys, groups), PAIRS))
        wins, compared = self._wins(pairs[:FIRST_PAIRS], wider)
        if wins >= PROMISING:
            wins, compared = self._wins(pairs, wider)
        independent = min(compared, 2 * len({wider[one] for one, _ in pairs}))
        are_kinds = candidate.values < max(MANY, len(set(candidate.keys)) / MANY)  # the same few in many folders
        needed = VERY_ALIKE if has_groups or are_kinds else ALIKE
        is_alike = wins >= needed and (wins - 0.5) * sqrt(independent) >= CERTAINTY * SPREAD
        is_named = candidate.is_named and can_be_split and not has_groups
        return Found(candidate, wins, is_alike) if is_named or (is_alike and not self._are_split_icons) else None

    @cached_property
    def _are_split_icons(self) -> bool:
        """Different icons in one style look like copies, so their likeness is no reason to doubt a given split."""
        return bool(self._images.parts) and has_icons(self._images.paths)

    def _pairs(self, keys: Sequence[str], groups: Sequence[str]) -> Iterator[tuple[int, int]]:
        """Pairs with the same key that are not in one group yet: first one of each key, then a second, and so on."""
        members: dict[str, dict[str | int, int]] = defaultdict(dict)
        for i in self._order:
            if keys[i]:
                members[keys[i]].setdefault((groups and groups[i]) or i, i)
        tied = (list(own.values()) for own in members.values() if len(own) > 1)
        pairs = (zip(own[::2], own[1::2], strict=False) for own in islice(tied, PAIRS))
        return filter(None, chain.from_iterable(zip_longest(*pairs)))

    def _wins(self, pairs: Sequence[tuple[int, int]], groups: Sequence[str]) -> tuple[float, int]:
        """The share of comparisons that the pairs win, by shapes or by tones; and how many pairs were compared."""
        paths, shares = self._images.paths, []
        for one, mate in pairs:
            strangers = [i for i in self._strangers[self._strata[mate]] if groups[i] != groups[one]]
            if not strangers:
                continue
            look, other = look_of(paths[one]), look_of(paths[mate])
            looks = [found for i in strangers if (found := look_of(paths[i]))]
            if look and other and looks:
                lead = np.array(look.likeness(other)) - np.array([look.likeness(stranger) for stranger in looks])
                shares.append((np.sign(lead).mean(axis=0) + 1) / 2)
        return (float(np.mean(shares, axis=0).max()) if shares else 0.5), len(shares)

    def _draw_strangers(self) -> dict[tuple[int, str], list[int]]:
        strata = defaultdict(list)
        for i in self._order:
            strata[self._strata[i]].append(i)
        count = min(STRANGERS, max(ALL_STRANGERS // len(strata), 5))
        return {stratum: members[:count] for stratum, members in strata.items()}

    def _can_be_split(self, groups: Sequence[str]) -> bool:
        """Whether there are enough groups, and most classes have several."""
        classes, sizes = Counter(self._labels), Counter(zip(self._labels, groups, strict=True))
        in_large = sum(n for (label, group), n in sizes.items() if group and n > max(1, LARGE * classes[label]))
        return _count(groups) >= FEWEST and in_large <= IN_LARGE * len(groups)


def rules_of(found: Sequence[Found]) -> list[object]:
    """The value of the parameter `groups`."""
    rules = (one.candidate.rule for one in found)
    return [rule if isinstance(rule, str) else rule.model_dump(mode="json", exclude_none=True) for rule in rules]


def setting(found: Sequence[Found]) -> str:
    """The advice to set it."""
    return f"set `groups: {json.dumps(rules_of(found), ensure_ascii=False)}` in data.params"


def _distinct(candidates: Iterable[Candidate]) -> Iterator[Candidate]:
    """Without those that tie the same images as an earlier one, unless they are the first to be named."""
    seen: dict[int, bool] = {}
    for candidate in candidates:
        first: dict[str | int, int] = {}
        ties = hash(tuple(first.setdefault(key or i, i) for i, key in enumerate(candidate.keys)))
        if ties not in seen or candidate.is_named > seen[ties]:
            seen[ties] = candidate.is_named
            yield candidate


def _merit(found: Found) -> tuple[bool, float]:
    """Named candidates come first if they tie most images, or are columns: a table may cover only one class."""
    tied = _tied_share(found.candidate.keys)
    return found.candidate.is_named and (tied > 0.5 or not isinstance(found.candidate.rule, str)), (
        found.wins - 0.5
    ) * tied


def _covers(wide: Candidate, narrow: Candidate) -> bool:
    """Whether one candidate ties all that another does."""
    return _count(joined(wide.keys, narrow.keys)) == _count(wide.keys)


def _count(groups: Sequence[str]) -> int:
    """The groups, of which each image without one is its own."""
    return len(set(groups) - {""}) + groups.count("")


def _tied_share(groups: Sequence[str]) -> float:
    """The share of the images that have another in their group."""
    return sum(size for group, size in Counter(groups).items() if group and size > 1) / max(1, len(groups))
