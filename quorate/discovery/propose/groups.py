"""Preselects the groups whose words say what they are: a column `slide`, `patient12`, `_frame3`, or `rotated/`."""

import os
import posixpath
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace

from quorate.data.images import Images
from quorate.data.reading.cells import id_key
from quorate.data.reading.group_rules import NamePattern, joined
from quorate.data.reading.join import key_of
from quorate.data.reading.name_words import stem, words
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.tables import is_group_name
from quorate.discovery.propose.fields import UNIQUE, ColumnField
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.levels import VERSIONS
from quorate.discovery.propose.sheets import sample
from quorate.discovery.reading import Reading
from quorate.discovery.twins import are_same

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


def with_named_groups(reading: Reading, images: Images, files: Files) -> Reading:
    """The reading with the groups that side tables and names give its images, unless most have a group already."""
    if _are_tied(images.groups):
        return reading
    columns = [own for own in files.columns if _names_groups(own) and own.table != reading.recipe.file]
    for column in sorted(columns, key=lambda own: count_groups(own.values)):
        ids = ["" if place is None else id_key(column.values[place]) for place in files.places(images.paths)]
        named = [key_of(path.name) for path, own in zip(images.paths, ids, strict=True) if own]
        if not (wider := _widened(images, ids)) or _fits_by_chance(column, named) or _lists_others(column, files):
            continue
        recipe = reading.recipe.with_role("group", *reading.recipe.roles.get("group", ()), column.source)
        reading, images = replace(reading, recipe=files.joined.with_tables(recipe)), wider
    return reading.with_recipe(groups=tuple(named_rules(images)))


def named_rules(images: Images) -> list[str]:
    """Patterns for the groups that the paths name; none if most images have a group already."""
    paths = [os.fspath(path).replace(os.sep, "/") for path in images.paths]
    rules = []
    for rule, keys in () if _are_tied(images.groups) else _in_names(paths):
        if not _are_tied(images.groups) and (wider := _widened(images, keys)):
            images = wider
            rules.append(rule)
    return rules


def _names_groups(column: ColumnField) -> bool:
    """Whether a column is called like `patient`, and its rows name images."""
    return is_group_name(column.title) and column.join.matches in (None, "name") and bool(column.join.key)


def _fits_by_chance(column: ColumnField, names: Sequence[str]) -> bool:
    """Whether a table names some images only by numbers. Any column of numbers fits `1.png`."""
    if column.family:
        sheet = column.family.sheets[0]
        return sheet.values(sheet.path)[0].isdecimal()
    return "".join(names).replace(" ", "").isdecimal()


def _lists_others(column: ColumnField, files: Files) -> bool:
    """Whether the paths in a table lead to other pictures, which only share their names with the images."""
    if not column.family:
        return False
    sheet = column.family.sheets[0]
    index = files.tables.index
    cells = [cell for cell in sample(sheet.values(sheet.path)) if cell and index.named(cell)]
    pairs = ((TablePaths(sheet.file.parent).find(cell), index.root / index.named(cell)[0]) for cell in cells)
    return 2 * sum(os.path.isfile(listed) and not are_same(listed, image) for listed, image in pairs) > len(cells)


def _widened(images: Images, keys: Sequence[str]) -> Images | None:
    """The images with these groups too; None if that ties no further images, or too many for a split."""
    wider = joined(images.groups, keys)
    is_new = count_groups(wider) < (count_groups(images.groups) or len(images))
    return replace(images, groups=wider) if is_new and can_be_split(images, wider) else None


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
        if len(set(map(NamePattern(text).key, paths))) < UNIQUE * len(names):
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
    return count_groups(groups) >= FEWEST and in_large <= IN_LARGE * len(groups)


def count_groups(groups: Sequence[str]) -> int:
    """The groups, of which each image without one is its own."""
    return len(set(groups) - {""}) + groups.count("")


def _are_tied(groups: Sequence[str]) -> bool:
    """Whether most images have another in their group."""
    return 2 * sum(size for group, size in Counter(groups).items() if group and size > 1) > len(groups)
