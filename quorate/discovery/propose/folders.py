"""Readings in which folders give the classes."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import lru_cache

from quorate.data.images import NO_DOMAIN
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.field_values import find_images
from quorate.data.reading.file_tree import FileTree
from quorate.data.reading.layouts import FoundImages, match_layout
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import PathPattern, class_name
from quorate.data.reading.recipe import Recipe
from quorate.discovery.propose.levels import STORAGE, Level, layout_of, levels_of, role
from quorate.discovery.propose.table_rows import parts_in
from quorate.discovery.reading import Reading
from quorate.schemas.errors import DataError

ILLUSTRATIONS = re.compile(
    r"(.*/)?(docs?|fig(ure)?s|assets|plots|results|demo|examples|static|media)/.*", re.IGNORECASE
)

SMALL_SHARE = 0.05
"""A smaller share of all images is taken for illustrations, not for the data."""

PER_PARENT = 3
"""From this number on, numbered folders that occur under one name only are patients or parts."""


def folder_readings(tree: FileTree) -> list[Reading]:
    """The plausible layouts of the images in a tree."""
    paths = [path for path in tree.images if not ILLUSTRATIONS.fullmatch(path)]
    if len(paths) < (1 - SMALL_SHARE) * len(tree.images):
        paths = tree.images
    by_depth = lists_by_key((path.count("/"), path) for path in paths)
    sets = [own for own in by_depth.values() if len(own) >= SMALL_SHARE * len(paths)]
    layouts = (layout for own in sets for layout in _layouts(levels_of(tree.root, own)))
    return [_widened(reading_of(tree, [text], score), tree) for text, score in layouts]


def reading_of(tree: FileTree, layout: Sequence[str], score: float = 0.0) -> Reading:
    """What a layout finds. Raises DataError if that is nothing."""
    matched = match_layout(tree, layout)
    matches = matched.values()
    labels = {path: class_name(fields) for path, fields in matched.items()}
    return Reading(
        recipe=Recipe(root=tree.root, layout=tuple(layout)),
        images=len(matches),
        classes=Counter(labels.values()),
        labels=labels,
        owners=tuple(sorted({fields["owner"] for fields in matches if "owner" in fields})),
        score=score,
        dropped=[path for path in tree.images if path not in matched and not is_unlabelled_test(path)],
    )


def without_usual_layout(reading: Reading) -> Reading:
    """The reading without its layout, if the data set `folder` finds the same images and classes by itself."""
    if "group" in reading.recipe.placeholders or "train" in map(part_named, reading.owners):
        return reading
    short = replace(reading.with_recipe(layout=()), usual_layout=reading.layout)
    try:
        usual, _ = find_images(short.recipe)
    except DataError:
        return reading
    domains = {fields["domain"] for fields in usual.images.values()}
    if len(domains - {NO_DOMAIN, *usual.splits}) > max(1, len(reading.owners)):  # such as the folds of a study
        return reading
    if all(part_named(domain) in ("val", "test") for domain in domains):  # all would be held out
        return reading
    return short if _labels(usual) == _labels(find_images(reading.recipe)[0]) else reading


def is_unlabelled_test(path: str) -> bool:
    """Competitions publish their test images without classes."""
    return _is_test_folder(path.rpartition("/")[0])


@lru_cache(maxsize=1024)
def _is_test_folder(folder: str) -> bool:
    return "test" in parts_in(folder)


def _labels(found: FoundImages) -> dict[str, str]:
    return {path: class_name(fields) for path, fields in found.images.items()}


def _layouts(levels: Sequence[Level]) -> Iterator[tuple[str, float]]:
    """Layouts for paths that are equally deep, with their scores: one for each place where the class may be."""
    free = {i: level for i, level in enumerate(levels) if level.pattern is None}
    for i, level in free.items():
        if level.names_groups:
            continue
        roles = {j: role(other, level) for j, other in free.items()} | {i: "class"}
        score = _class_score(level, [other for j, other in free.items() if j < i]) + (i - max(free)) / 10
        yield layout_of(levels, roles), score
        for j in (j for j in free if roles[j] == "owner" and free[j].has_digits and not free[j].names_owners):
            yield layout_of(levels, roles | {j: "group"}), score - 0.05


def _class_score(level: Level, above: Sequence[Level]) -> float:
    """How much a level looks like classes. above: the free levels above it."""
    is_unshared = any(
        level.is_nested_in(other.names) and len(level.distinct) >= PER_PARENT * len(other.distinct) for other in above
    )
    are_groups = is_unshared and (level.has_digits or level.has_small_folders)
    others = [name for name in level.distinct if not part_named(name)]
    only_stores = len(others) < len(level.distinct) and all(map(STORAGE.fullmatch, others))  # `images` beside `test`
    return -3.0 * (level.names_owners or only_stores) - 2.0 * are_groups - ("test" in map(part_named, level.distinct))


def _widened(reading: Reading, tree: FileTree) -> Reading:
    """The reading with `**` where that adds images of the same classes, because some lie a level deeper."""
    if reading.images == len(tree.images):
        return reading
    *folders, name = reading.layout[0].split("/")
    texts = ["/".join([*folders[:i], "**", *folders[i:], name]) for i in range(1, len(folders) + 1)]
    if folders[-1:] == ["{class}"] and not any("{" in folder for folder in folders[:-1] if folder != "{owner}"):
        texts.append(f"{{owner}}/**/{{class}}/{name}")
    wider = (reading_of(tree, [text]) for text in texts if any(map(PathPattern(text).match, tree.images)))
    same = [r for r in wider if r.classes.keys() == reading.classes.keys()]
    best = max([reading, *same], key=lambda r: r.images)
    return replace(best, score=reading.score)
