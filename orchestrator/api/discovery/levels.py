"""What the names at one level of folders suggest: a wrapper, a split, classes, owners or patients."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from quorate.workers.data.part_names import PART_NAME, part_named
from quorate.workers.data.path_patterns import literal

STORAGE = re.compile(
    r"(images?|imgs?|pics?|pictures|photos|files|data|data ?set|scans|dicom|dcm|jpe?g|png|tiff?|raw|batch|chunk)"
    r"([ _-]?(part|batch))?[ _-]?\d*",
    re.IGNORECASE,
)
GROUP = re.compile(
    r"(patient|pat|pt|p|case|subject|subj|sub|study|series|video|vid|clip|part|lot|serial|sn|slide|sample|specimen|id)"
    r"[ _-]?(id)?[ _-]?\d[\w-]*|\d+(\.\d+){4,}|[0-9a-f-]{16,}",
    re.IGNORECASE,
)
OWNER = re.compile(
    r"(?<![a-z])(hospital|clinic|klinik(um)?|site|factory|cent(er|re)|lab|client|owner|institution|vendor|scanner"
    r"|camera|north|south|east|west)(?![a-z])|^(plant|line|data ?set)[ _-]?(\d+|[a-z])$",
    re.IGNORECASE,
)

MANY, FEW_IMAGES = 20, 20
"""More numbered folders than this, with fewer images each, are patients or parts and not owners."""


@dataclass(frozen=True)
class Level:
    """The names that some images have at one level. parents: the path above, for each image."""

    names: Sequence[str]
    parents: Sequence[str]

    @cached_property
    def distinct(self) -> set[str]:
        """Its names, each once."""
        return set(self.names)

    @cached_property
    def folders(self) -> set[tuple[str, str]]:
        """Its folders, as the path above and the name."""
        return set(zip(self.parents, self.names, strict=True))

    @cached_property
    def pattern(self) -> str | None:
        """Its part of a layout if the names say nothing about an image, or give the split. None if they are free."""
        if len(self.distinct) == 1:
            return literal(self.names[0])
        if self._repeats_parent or (all(map(STORAGE.fullmatch, self.distinct)) and not self.names_owners):
            return "*"
        return self._split_pattern

    @property
    def names_owners(self) -> bool:
        """Whether most names are like those of hospitals and plants."""
        return 2 * sum(bool(OWNER.search(name)) for name in self.distinct) > len(self.distinct)

    @property
    def names_groups(self) -> bool:
        """Whether nearly all names are like those of patients and parts."""
        return sum(bool(GROUP.fullmatch(name)) for name in self.distinct) >= 0.9 * len(self.distinct)

    @property
    def is_numbered(self) -> bool:
        """Whether the names differ only in their digits."""
        return len({re.sub(r"\d+", "0", name) for name in self.distinct}) == 1

    @property
    def has_small_folders(self) -> bool:
        """Whether there are many names with a few images each."""
        return MANY < len(self.distinct) > len(self.names) / FEW_IMAGES

    def is_nested_in(self, other: "Level") -> bool:
        """Whether nearly every name occurs with only one name of another level."""
        return len(set(zip(self.names, other.names, strict=True))) < 1.2 * len(self.distinct)

    @property
    def _repeats_parent(self) -> bool:
        """Archives unpack to `train/train`, and some have `cat/cat_images`."""
        is_only_child = len(self.folders) == len({parent for parent, _ in self.folders})
        return is_only_child and all(parent.rpartition("/")[2].lower() in name.lower() for parent, name in self.folders)

    @property
    def _split_pattern(self) -> str | None:
        """`{split}`, or `seg_{split}` if all names begin with one word. A single class may be called train."""
        named = [found for name in self.distinct if (found := re.fullmatch(f"(?i)(.*?[ _-])??({PART_NAME})", name))]
        prefixes, parts = {found[1] or "" for found in named}, {part_named(found[2]) for found in named}
        if len(prefixes) == 1 and {"train"} < parts and 2 * len(named) > len(self.distinct):
            return f"{literal(prefixes.pop())}{{split}}"
        return None


def levels_of(paths: Sequence[str]) -> list[Level]:
    """The levels of folders of paths that are equally deep."""
    split = [path.split("/") for path in paths]
    depths = range(len(split[0]) - 1)
    return [Level([names[i] for names in split], ["/".join(names[:i]) for names in split]) for i in depths]


def role(level: Level, classes: Level | None) -> str:
    """Whether a free level that holds no classes means `owner` or `group`. classes: their level, if it is above."""
    if level.names_owners:
        return "owner"
    if level.names_groups or level.has_small_folders:
        return "group"
    return "group" if classes and (level.is_numbered or level.is_nested_in(classes)) else "owner"


def layout_of(levels: Sequence[Level], roles: dict[int, str], name: str = "*") -> str:
    """The pattern with these roles for the free levels. Each role goes to the highest level that has it."""
    first = {role: i for i, role in sorted(roles.items(), reverse=True)}
    fields = {i: f"{{{role}}}" for role, i in first.items()}
    return "/".join([*(fields.get(i) or level.pattern or "*" for i, level in enumerate(levels)), name])
