"""Fits patterns to the roles that the user has chosen."""

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from posixpath import commonpath, dirname, join
from statistics import median, mode

from quorate.data.reading.path_fields import Place
from quorate.data.reading.path_patterns import PathPattern, literal
from quorate.discovery.propose.fields import PathField
from quorate.discovery.propose.levels import layout_of, levels_of

ANY_DEPTH = "**/*"

FEWEST_IMAGES = 5
"""Of a class that is worth another layout."""


def without_roles(pattern: str, roles: Collection[str]) -> str:
    """The pattern with a wildcard in the place of these roles. That of the split takes only names such as `train`."""
    pattern = re.sub(r"(^|/)\{\w+\}$", r"\g<0>/*", pattern)
    pattern = pattern.replace("{split}", "{part}") if "split" in roles else pattern
    names = {*roles, *(["subclass"] if "class" in roles else [])}
    pattern = re.sub(r"\{(\w+)\}", lambda found: "*" if found[1] in names else found[0], pattern)
    pattern = re.sub(r"\{(\w+):[^{}]*\}", lambda found: "\0" if found[1] in names else found[0], pattern)
    return re.sub(r"(?<![^/])\0+(?![^/])", "*", pattern).replace("\0", "")


def field_in(layout: str, role: str) -> str:
    """The field that has a role in a layout, as `--role` calls it; empty if it cannot."""
    names = re.sub(r"(^|/)\{\w+\}$", r"\g<0>/", layout).split("/")
    place = next(i for i, name in enumerate(names) if f"{{{role}" in name)
    level = place + 1 - len(names) if "**" in names[:place] else place + 1
    field = "name" if place == len(names) - 1 else f"folder{level}"
    if span := re.search(rf"\{{{role}(:[^}}]*)\}}", names[place]):
        return field + span[1]
    is_whole = names[place] == f"{{{role}}}" and not (role == "class" and "{subclass" in layout)
    return field if is_whole else ""


def commonest_layout(root: Path, paths: Sequence[str]) -> str:
    """The layout of the paths with the commonest depth. Its only role is the split, if folders give one."""
    if not paths:
        return ANY_DEPTH
    depth = mode(path.count("/") for path in paths)
    return layout_of(levels_of(root, [path for path in paths if path.count("/") == depth]), {})


def widened(layout: str, paths: Sequence[str], share: float, other: str) -> str:
    """A preselected layout, changed so that it finds this share of some paths.

    It then takes deeper images too. If that is not enough, only its split stays.
    other: the layout of most of these paths, in case they lie elsewhere.
    """
    folders, _, name = layout.rpartition("/")
    deeper = layout if "**" in layout else f"{folders}/**/{name}".removeprefix("/")
    up_to_split = re.match(r".*\{(split|part)\}/|", layout)
    choices = [layout, deeper, f"{up_to_split[0] if up_to_split else ''}{ANY_DEPTH}", other]
    if 2 * sum(own is not None for own in map(PathPattern(layout).match, paths)) < len(paths) and "{split}" in other:
        choices.insert(1, other)
    counts = [sum(own is not None for own in map(PathPattern(text).match, paths)) for text in choices]
    fitting = (text for text, count in zip(choices, counts, strict=True) if count and count >= share * max(counts))
    return next(fitting, ANY_DEPTH)


def with_all_classes(layout: str, labels: Mapping[str, str]) -> list[str]:
    """A layout, widened if it misses whole classes that lie at another depth. labels: the chosen class of each path."""
    pattern = PathPattern(layout)
    unread = {path: name for path, name in labels.items() if pattern.match(path) is None}
    read = Counter(labels.values()) - Counter(unread.values())
    if len(read) < 2 <= len(set(labels.values())):
        return [ANY_DEPTH]
    if not read or set(pattern.fields) - {"group"} or "{part}" in layout:
        return [layout]
    top = join(commonpath([dirname(path) for path in labels if path not in unread]), "")
    lost = set(lost_classes(read, Counter(name for path, name in unread.items() if path.startswith(top))))
    folders = sorted({dirname(path) for path, name in unread.items() if name in lost and path.startswith(top)})
    return [without_roles(layout, ["group"]), *(join(literal(own), "*") for own in folders)] if folders else [layout]


def lost_classes(read: Counter[str], unread: Counter[str]) -> list[str]:
    """The values that only unread images have, and too many of them to be illustrations."""
    fewest = max(FEWEST_IMAGES, median(read.values() or [0]) / 4)
    return sorted(name for name, count in unread.items() if name not in read and count >= fewest)


def group_pattern(fields: Sequence[PathField], depths: Sequence[int]) -> str | None:
    """The rule of `groups` for these fields together, if there is one. depths: those of the images."""
    if any(field.name != str(Place(field.level, field.span)) or (field.level > 0 and depths[1:]) for field in fields):
        return None
    above = [depths[0] + 1 - field.level if field.level > 0 else -field.level for field in fields]
    names = ["*"] * (max(above) + 1)
    for steps, field in zip(above, fields, strict=True):
        rest = names[-1 - steps].removeprefix("*")
        names[-1 - steps] = f"{{group:{field.span}}}{rest}" if field.span else "{group}"
    return "/".join(names)
