"""Fits patterns to the roles that the user has chosen."""

import re
from collections.abc import Collection, Sequence
from pathlib import Path
from statistics import mode

from quorate.orchestrator.discovery.fields import PathField
from quorate.orchestrator.discovery.levels import layout_of, levels_of
from quorate.workers.data.path_fields import Place
from quorate.workers.data.path_patterns import PathPattern

ANY_DEPTH = "**/*"


def without_roles(pattern: str, roles: Collection[str]) -> str:
    """The pattern with a wildcard in the place of these roles. That of the split takes only names such as `train`."""
    pattern = re.sub(r"(^|/)\{\w+\}$", r"\g<0>/*", pattern)
    pattern = pattern.replace("{split}", "{part}") if "split" in roles else pattern
    names = {*roles, *(["subclass"] if "class" in roles else [])}
    pattern = re.sub(r"\{(\w+)\}", lambda found: "*" if found[1] in names else found[0], pattern)
    pattern = re.sub(r"\{(\w+):[^{}]*\}", lambda found: "\0" if found[1] in names else found[0], pattern)
    return re.sub(r"(?<![^/])\0+(?![^/])", "*", pattern).replace("\0", "")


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
