"""Preselects the groups whose words say what they are: a column `slide`, `patient12`, `_frame3`, or `rotated/`."""

import os
import posixpath
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from quorate.orchestrator.discovery.options import Option
from quorate.orchestrator.discovery.propose.fields import UNIQUE, below
from quorate.orchestrator.discovery.propose.levels import VERSIONS
from quorate.orchestrator.discovery.propose.side_tables import joined_columns, lists_other_files, sample
from quorate.workers.data.images import Images
from quorate.workers.data.reading.group_rules import NamePattern, TableRule, joined
from quorate.workers.data.reading.name_words import stem, words

SUBJECT = re.compile(r"(patient|pat|pt|case|subject|subj|sub|video|vid|clip|slide|specimen|lesion)( id)? \d+")
"""The key of a group that says what it is."""

SUBJECT_PATTERNS = (
    *(f"{{group:{first}..{first + more}}}" for first in (1, 2, 3, 4, 5, -3, -4, -5) for more in (1, 2)),
    *(f"{{group}}/{'*/' * level}*" for level in range(4)),
)
"""Where such a key is looked for."""

PIECE = re.compile(r"[ _.-](?:frame|slice|tile|patch|crop|aug|rf)(?![a-z])|(?<=\d)[a-z]$")
"""What stands before this is the video, scan or picture that a file was made from."""

MOST_LEVELS = 4
"""The folders that are part of a group's name, if the names of the files begin anew in each."""

FEWEST = 8
"""With fewer groups, no split has enough of them."""

LARGE, IN_LARGE = 0.4, 0.2
"""A group is large if it has this share of a class. At most this share of all images may be in large groups."""


def named_rules(images: Images, root: Path, tables: Sequence[Path] = (), encoding: str | None = None) -> list[object]:
    """The value of the parameter `groups`; empty if most images have a group already."""
    if _are_tied(groups := images.groups):
        return []
    paths, rules = [os.fspath(path).replace(os.sep, "/") for path in images.paths], list[object]()
    columns = [found for file in tables for found in joined_columns(file, root, paths, encoding, only_named=True)]
    for rule, keys in (*sorted(columns, key=lambda found: _count(found[1])), *_in_names(paths)):
        wider = joined(groups, keys)
        is_new = _count(wider) < (_count(groups) or len(paths))
        if is_new and can_be_split(images, wider) and not (isinstance(rule, str) and _are_tied(groups)):
            groups = wider
            rules.append(rule.model_dump(mode="json", exclude_none=True) if isinstance(rule, TableRule) else rule)
    return rules


def preselected_rules(
    images: Images, root: Path, tables: Sequence[Path], encoding: str | None
) -> tuple[list[object], list[str]]:
    """As `named_rules`, without the tables of other images, and with a warning for each of these."""
    rules = named_rules(images, root, tables, encoding)
    for rule in (TableRule.model_validate(own) for own in rules if isinstance(own, dict)):
        if lists_other_files(rule, root, images.paths):
            others = [file for file in tables if below(file, root) != rule.table]
            rules, warnings = preselected_rules(images, root, others, encoding)
            option = Option(roles={"group": (f"{rule.table}:{rule.column}",)})
            cure = f"if these images are versions of them, add {option}"
            return rules, [f"warning: {rule.table} has groups for other files with the same names; {cure}", *warnings]
    return rules, []


def _in_names(paths: Sequence[str]) -> Iterator[tuple[str, Sequence[str]]]:
    """Patterns, each with the key that it gives each image."""
    some = sample(paths)
    for text in SUBJECT_PATTERNS:
        pattern = NamePattern(text)
        if 2 * sum(bool(SUBJECT.fullmatch(pattern.key(path))) for path in some) > len(some):
            yield text, list(map(pattern.key, paths))
    for text in (*_of_pieces(paths), *_of_versions(paths)):
        yield text, list(map(NamePattern(text).key, paths))


def _of_pieces(paths: Sequence[str]) -> Iterator[str]:
    """Patterns for what stands before `_frame3`, or before the letter of `7a`."""
    some = sample(paths)
    pieces = Counter(_piece_pattern(found) for path in some if (found := PIECE.search(_stem(path).lower())))
    for text in (text for text, count in pieces.most_common() if 10 * count >= len(some)):
        names = {words(_stem(path)) for path in paths}
        if len({NamePattern(text).key(path) for path in paths}) < UNIQUE * len(names):
            yield text if len(names) >= UNIQUE * len(paths) else "{group}/" * _depth(paths) + text


def _of_versions(paths: Sequence[str]) -> Iterator[str]:
    """A pattern for files with one name in folders such as `orig` and `rotated`."""
    depth, folders = _depth(paths), [path.split("/")[:-1] for path in sample(paths)]
    for level in range(1, depth + 1):
        if all(len(own) >= level and VERSIONS.fullmatch(own[-level]) for own in folders):
            yield "{group}/" * (depth - level) + "*/" + "{group}/" * (level - 1) + "{group:1..-1}"


def _piece_pattern(found: re.Match[str]) -> str:
    return f"{{group}}{found[0]}*" if len(found[0]) > 1 else "{group}{letter}.*"


def _stem(path: str) -> str:
    return stem(path.rpartition("/")[2])


def _depth(paths: Sequence[str]) -> int:
    """The levels of folders in which the paths differ."""
    top = posixpath.commonpath([min(paths), max(paths)]).rstrip("/").count("/") + 1
    return min(MOST_LEVELS, Counter(path.count("/") - top for path in paths).most_common(1)[0][0])


def can_be_split(images: Images, groups: Sequence[str]) -> bool:
    """Whether there are enough groups, and most classes have several."""
    labels = images.labels.tolist()
    classes, sizes = Counter(labels), Counter(zip(labels, groups, strict=True))
    in_large = sum(n for (label, group), n in sizes.items() if group and n > max(1, LARGE * classes[label]))
    return _count(groups) >= FEWEST and in_large <= IN_LARGE * len(groups)


def _count(groups: Sequence[str]) -> int:
    """The groups, of which each image without one is its own."""
    return len(set(groups) - {""}) + groups.count("")


def _are_tied(groups: Sequence[str]) -> bool:
    """Whether most images have another in their group."""
    return 2 * sum(size for group, size in Counter(groups).items() if group and size > 1) > len(groups)
