"""What the names at one level of folders suggest: a wrapper, a split, classes, owners or patients.

The word lists are short on purpose: `scanner`, `north` and `part_1` may be classes.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from quorate.data.multimaps import lists_by_key
from quorate.data.reading.part_names import PART_NAME, part_named
from quorate.data.reading.path_patterns import literal
from quorate.data.reading.patients import patient_of

STORAGE_WORDS = r"images?|imgs?|pics?|pictures|photos|files|data|scans|dicom|dcm|jpe?g|png|tiff?|raw|batch|chunk"
STORAGE = re.compile(rf"({STORAGE_WORDS})|(.*[ _-])?({STORAGE_WORDS})([ _-]?(part|batch))?[ _-]?\d+", re.IGNORECASE)
GROUP = re.compile(
    r"(patient|pat|pt|case|subject|subj|sub|study|series|video|clip|serial|sn|slide|specimen)[ _-]?(id)?[ _-]?\d[\w-]*"
    r"|(p|part|lot|sample|id)[ _-]?\d{3,}|\d+(\.\d+){4,}|[0-9a-f-]{16,}",
    re.IGNORECASE,
)
OWNER = re.compile(
    r"(?<![a-z])(hospital|clinic|klinik(um)?|site|factory|client|owner|institution)(?![a-z])"
    r"|^(plant|line|cent(er|re)|lab|data ?set)([ _-]?\d+|[ _-][a-z])$",
    re.IGNORECASE,
)

VERSIONS = re.compile(
    r"((images?|data(set)?)[ _-])?(orig(inals?)?|raw|aug(mented|mentations?)?|rotated|flipped|mirrored|resized"
    r"|cropped|segmented|(pre)?processed|enhanced|colou?r|gr[ae]y(scale)?)([ _-]?(images?|data(set)?))*",
    re.IGNORECASE,
)
WAYS_TO_STORE = {
    "the folds of a cross-validation": re.compile(r"(.*[ _-])?(k?fold|split|cv)[ _-]?\d+|\d+[ _-]?fold", re.I),
    "series of a scan": re.compile(r"(se|ser|series)[ _-]?\d+", re.I),
    "versions of the same pictures": VERSIONS,
}
"""Names that say how images are stored, and neither what they show nor whose they are."""

MANY, FEW_IMAGES = 20, 8
"""More names than this, with fewer images each, are patients or parts and not owners."""

SAMPLE = 5
"""Folders whose DICOM files are opened, and files in each."""


@dataclass(frozen=True)
class Level:
    """One level of the paths under a root, which are equally deep. depth: 0 for the highest."""

    root: Path
    paths: Sequence[str]
    depth: int

    @cached_property
    def names(self) -> list[str]:
        """The name that each path has here."""
        return [path.split("/")[self.depth] for path in self.paths]

    @cached_property
    def distinct(self) -> set[str]:
        """Its names, each once."""
        return set(self.names)

    @cached_property
    def pattern(self) -> str | None:
        """Its part of a layout if the names say nothing about an image, or give the split. None if they are free."""
        if len(self.distinct) == 1:
            return literal(self.names[0])
        is_storage = self.paths[0].count("/") > 1 and way_to_store(self.distinct) and not self.names_groups
        return "*" if is_storage or self._only_stores else self._split_pattern

    @property
    def names_owners(self) -> bool:
        """Whether most names are like those of hospitals and plants."""
        return 2 * sum(bool(OWNER.search(name)) for name in self.distinct) > len(self.distinct)

    @cached_property
    def names_groups(self) -> bool:
        """Whether nearly all names are like those of patients and parts, or DICOM says that they are patients."""
        return sum(bool(GROUP.fullmatch(name)) for name in self.distinct) >= 0.9 * len(self.distinct) or self._patients

    @property
    def has_digits(self) -> bool:
        """Whether all names have digits."""
        return all(re.search(r"\d", name) for name in self.distinct)

    @property
    def has_small_folders(self) -> bool:
        """Whether there are many names with a few images each."""
        return len(self.distinct) > max(MANY, len(self.names) / FEW_IMAGES)

    def is_nested_in(self, names: Sequence[str]) -> bool:
        """Whether nearly every name occurs with only one of these, which has one for each path."""
        return len(set(zip(self.names, names, strict=True))) < 1.2 * len(self.distinct)

    @property
    def _only_stores(self) -> bool:
        """`images_part_1` beside `images_part_2`; or a single folder in each, like `train/train` and `a/imgs`."""
        folders = {tuple(path.lower().split("/")[: self.depth + 1]) for path in self.paths}
        if len(folders) > len({folder[:-1] for folder in folders}):
            return self.has_digits and all(map(STORAGE.fullmatch, self.distinct))
        return all(STORAGE.fullmatch(name) or above[-1] in name for *above, name in folders if above)

    @property
    def _split_pattern(self) -> str | None:
        """`{split}`, or `seg_{split}` if all names begin with one word. In the last folders, `train` may be a class."""
        named = [found for name in self.distinct if (found := re.fullmatch(f"(?i)(.*?[ _-])??({PART_NAME})", name))]
        prefixes, parts = {found[1] or "" for found in named}, {part_named(found[2]) for found in named}
        is_last = self.depth == self.paths[0].count("/") - 1
        is_enough = len(named) == len(self.distinct) if is_last else 2 * len(named) > len(self.distinct)
        return f"{literal(prefixes.pop())}{{split}}" if is_enough and len(prefixes) == 1 and {"train"} < parts else None

    @property
    def _patients(self) -> bool:
        """Whether each folder holds the DICOM files of one patient, and not all those of the same."""
        files = lists_by_key(zip(self.names, self.paths, strict=True))
        ids = [{patient_of(self.root / path) for path in _spread(own)} for own in _spread(list(files.values()))]
        everyone = set[str]().union(*ids)
        return all(len(own) == 1 for own in ids) and len(everyone) > 1 and "" not in everyone


def levels_of(root: Path, paths: Sequence[str]) -> list[Level]:
    """The levels of folders of paths that are equally deep."""
    return [Level(root, paths, depth) for depth in range(paths[0].count("/"))]


def way_to_store(names: Collection[str]) -> str | None:
    """What the names mean if they all say how images are stored."""
    return next((text for text, pattern in WAYS_TO_STORE.items() if all(map(pattern.fullmatch, names))), None)


def role(level: Level, classes: Level | None) -> str:
    """Whether a free level that holds no classes means `owner` or `group`. classes: their level, if there is one."""
    if level.names_owners:
        return "owner"
    if level.names_groups or level.has_small_folders:
        return "group"
    if classes is None:
        return "owner"
    if classes.depth < level.depth:
        return "group" if level.has_digits or level.is_nested_in(classes.names) else "owner"
    are_ids = all(len(name) > 3 and name.isdecimal() for name in level.distinct)
    return "group" if len(level.distinct) > MANY and (are_ids or level.is_nested_in(classes.names)) else "owner"


def layout_of(levels: Sequence[Level], roles: dict[int, str], name: str = "*") -> str:
    """The pattern with these roles for the free levels. Each role goes to the highest level that has it."""
    first = {role: i for i, role in sorted(roles.items(), reverse=True)}
    fields = {i: f"{{{role}}}" for role, i in first.items()}
    return "/".join([*(fields.get(i) or level.pattern or "*" for i, level in enumerate(levels)), name])


def _spread[T](items: Sequence[T]) -> Sequence[T]:
    return items[:: -(-len(items) // SAMPLE)]
