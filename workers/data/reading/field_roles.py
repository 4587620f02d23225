"""The parameters `roles` and `tables` of a data set: any field can give the class, owner, domain, group or split."""

import os
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from functools import reduce
from pathlib import Path
from typing import Annotated, Literal, TypeVar

from pydantic import BeforeValidator, Field

from quorate.schemas.errors import DataError
from quorate.schemas.names import reading
from quorate.workers.data.disjoint_sets import DisjointSets
from quorate.workers.data.images import NO_DOMAIN, ListedImage, Part
from quorate.workers.data.reading.field_values import FieldValues, check_field, names_in, only_value, table_of
from quorate.workers.data.reading.file_tree import left_out, list_files
from quorate.workers.data.reading.group_rules import as_tuple, joined, value_of
from quorate.workers.data.reading.image_index import ImageIndex
from quorate.workers.data.reading.joined_tables import Join
from quorate.workers.data.reading.layouts import Listing, with_one_spelling
from quorate.workers.data.reading.name_words import words
from quorate.workers.data.reading.part_names import parts_of
from quorate.workers.data.reading.path_patterns import Fields, with_fields
from quorate.workers.data.reading.table_columns import NO_LABEL, whole_numbers
from quorate.workers.data.reading.unused_rows import in_several_parts
from quorate.workers.data.train_test_split import PARTS

T = TypeVar("T")

COVERED = 0.9
"""A role that a smaller share of the labelled images has may not be meant."""

Role = Literal["class", "owner", "domain", "group", "split", "train", "val", "test", "skip"]
RoleFields = dict[Role, Annotated[tuple[str, ...], BeforeValidator(as_tuple), Field(min_length=1)]]
"""The fields of each role."""

SELECTIONS = (*PARTS, "skip")
"""The roles whose fields are written with some values: `fold=1,2`."""


@dataclass(frozen=True)
class FieldRoles:
    """The roles and tables of a data set. exclude: the files under its root that no table means. Raises ValueError."""

    roles: RoleFields = field(default_factory=dict)
    tables: Mapping[str, Join] = field(default_factory=dict)
    exclude: Sequence[str] = ()

    def __post_init__(self) -> None:
        if "split" in self.roles and self.roles.keys() & PARTS:
            raise ValueError("give either the role split, or the roles train, val and test")
        for role, names in self.roles.items():
            for name in names:
                check_field(selection(name, self.tables)[0] if role in SELECTIONS else name, self.tables)
        for table in self.tables:
            self._check_chain(table, ())

    def _check_chain(self, table: str, later: tuple[str, ...]) -> None:
        if table in later:
            raise ValueError(f"the table {table} is joined to itself")
        if matches := self.tables[table].matches:
            check_field(matches, self.tables)
            for other in filter(None, (table_of(name, self.tables) for name in names_in(matches, self.tables))):
                self._check_chain(other, (*later, table))

    def applied_to(self, listing: Listing, root: Path) -> Listing:
        """The images with these roles. One that lacks a role is left out, unless it is the group. Raises DataError."""
        if not self.roles:
            return listing
        start = os.path.join(root, "")
        paths = [str(image.path).removeprefix(start).replace(os.sep, "/") for image in listing.images]
        others = list_files(root, self.exclude).images if self.tables else []
        reader = _Reader(self, ImageIndex(root, {path: {} for path in (*paths, *others)}), paths)
        found = with_one_spelling(reader.read(), "owner")
        images = [_with(image, found[path]) for image, path in zip(listing.images, paths, strict=True) if path in found]
        present = {image.part for image in images}
        names: Mapping[str, Part] = {part: part for part in PARTS} if reader.has_split else listing.parts
        parts = {name: part for name, part in names.items() if part in present}
        return replace(listing, images=images, parts=parts, notes=(*listing.notes, *reader.notes))


class _Reader:
    """Finds the roles of some of an index's images. notes: sentences on those that are left out."""

    def __init__(self, given: FieldRoles, index: ImageIndex, paths: Sequence[str]) -> None:
        self._roles, self._tables, self._values = given.roles, given.tables, FieldValues(index, given.tables)
        self._paths = list(index.images)
        self._found: dict[str, dict[str, str]] = {path: {} for path in paths}
        self.has_split = bool(given.roles.keys() & {"split", *PARTS})
        self.notes: list[str] = []

    def read(self) -> dict[str, Fields]:
        """The value of each role, for the images that have all. Raises DataError."""
        for text in self._roles.get("skip", ()):
            self._skip(text)
        for role in ("class", "owner", "domain"):
            if names := self._roles.get(role):
                self._set(role, self._names(role, names))
        if self.has_split:
            self._set("split", self._parts())
            if {fields["split"] for fields in self._found.values()} == {"train"}:
                self.notes.append(
                    "warning: the chosen split is not used, because it has only training images (name the role test)"
                )
        if names := self._roles.get("group", ()):
            for path, group in self._of_found(reduce(_with_groups, map(self._group_keys, names))):
                self._found[path] |= {"group": group} if group else {}
        self.notes += self._values.warnings()
        return dict(self._found)

    def _of_found(self, values: Sequence[T]) -> list[tuple[str, T]]:
        return [(path, value) for path, value in zip(self._paths, values, strict=True) if path in self._found]

    def _skip(self, text: str) -> None:
        paths = [self._paths[place] for place in self._selected(text)]
        self.notes += left_out([path for path in paths if self._found.pop(path, None) is not None], text)
        if not self._found:
            raise DataError(f"the role skip leaves out all images: {text}")

    def _set(self, role: str, values: Sequence[Collection[str]]) -> None:
        own = self._of_found(values)
        self.notes += left_out([path for path, found in own if not found], f"no {role}")
        self.notes += left_out([path for path, found in own if len(found) > 1], f"its rows differ in the {role}")
        self._found = {path: self._found[path] | {role: only_value(found)} for path, found in own if len(found) == 1}
        if not self._found:
            other = next((path for path, found in zip(self._paths, values, strict=True) if len(found) == 1), None)
            hint = f"one is {own[0][0]}" + (f"; only unread images have it, such as {other}" if other else "")
            raise DataError(f"none of the images has the chosen {role}", hint=hint)
        if role != "class" and len(self._found) < COVERED * len(own):
            self.notes.append(f"warning: the chosen {role} covers only {len(self._found):,} of {len(own):,} images")

    def _first(self, names: Sequence[str]) -> list[Collection[str]]:
        """For each image the values of the first field that it has."""
        return [next(filter(None, own), ()) for own in zip(*map(self._values.all_of, names), strict=True)]

    def _names(self, role: str, fields: Sequence[str]) -> list[Collection[str]]:
        values = self._first(fields)
        whole = whole_numbers(names := set[str]().union(*values))
        if len(fields) > 1:  # the folder `007` is the 7 of a table
            whole |= {name: short for name in names if name.isdecimal() and (short := name.lstrip("0") or "0") in names}
        unlabelled = NO_LABEL if role == "class" and self._tables else set()
        return [{whole.get(value, value) for value in own} - unlabelled for own in values]

    def _group_keys(self, name: str) -> Sequence[str]:
        rows = zip(self._paths, *map(self._keys, names_in(name, self._tables)), strict=True)
        return ["/".join(keys) if all(keys) and path in self._found else "" for path, *keys in rows]

    def _keys(self, name: str) -> list[str]:
        """Folders alone count as spelled. If the rows of an image name several groups, these become one."""
        if not table_of(name, self._tables):
            is_folder = name.startswith("folder") and len(self._roles["group"]) == 1
            return list(map(reading if is_folder else words, self._values.of(name)))
        keys = [sorted(filter(None, map(value_of, own))) or [""] for own in self._values.all_of(name)]
        sets = DisjointSets((own[0], other) for own in keys for other in own[1:])
        return [sets.root(own[0]) for own in keys]

    def _parts(self) -> list[Collection[str]]:
        """An image that is in two parts stays in the later one, so that no test image is trained on."""
        parts = self._named_parts() if "split" in self._roles else self._selected_parts()
        self.notes += in_several_parts([path for path, own in self._of_found(parts) if len(own) > 1])
        return [sorted(own, key=PARTS.index)[-1:] for own in parts]

    def _named_parts(self) -> list[set[Part]]:
        fields = []
        for values in map(self._values.all_of, self._roles["split"]):
            parts = parts_of(set[str]().union(*values))
            fields.append([{parts[value] for value in own if value in parts} for own in values])
        return [set[Part]().union(*own) for own in zip(*fields, strict=True)]

    def _selected_parts(self) -> list[set[Part]]:
        """The images that are not selected are for training. If only those are selected, the others are the test."""
        parts = [set[Part]() for _ in self._paths]
        for part in PARTS:
            for text in self._roles.get(part, ()):
                for place in self._selected(text):
                    parts[place].add(part)
        rest: set[Part] = {"train"} if "train" not in self._roles else set()
        if not self._roles.keys() & {"val", "test"}:
            rest = {"test"}
        return [own or rest for own in parts]

    def _selected(self, text: str) -> list[int]:
        name, wanted = selection(text, self._tables)
        values = self._values.all_of(name)
        known, chosen = set[str]().union(*values), set[str]()
        for pattern in [wanted] if wanted in known else wanted.split(","):
            if not (fitting := {value for value in known if fits_pattern(value, pattern)}):
                raise DataError(f"{name} has no value {pattern!r}", hint=f"it has {', '.join(sorted(known)[:6])}")
            chosen |= fitting
        return [place for place, own in enumerate(values) if not chosen.isdisjoint(own)]


def _with_groups(groups: Sequence[str], keys: Sequence[str]) -> Sequence[str]:
    """Two fields for different folders name the same patients. Two for the same images may only share numbers."""
    if any(map(all, zip(groups, keys, strict=True))):
        return joined(groups, keys)
    return [group or key for group, key in zip(groups, keys, strict=True)]


def selection(text: str, tables: Collection[str] = ()) -> tuple[str, str]:
    """The field and the values in `fold=1,2`. A field alone selects the images that have it."""
    start = max((len(table) for table in tables if text.startswith(table)), default=0)
    name, equals, values = text[start:].partition("=")
    return text[:start] + name, values if equals else "*"


def fits_pattern(value: str, pattern: str) -> bool:
    """Whether a value fits a pattern, in any case. Only `*` is a wildcard."""
    pattern = re.sub(r"[\[?]", r"[\g<0>]", pattern.strip().lower())
    return any(fnmatchcase(text.lower(), pattern) for text in (value, value.removesuffix(".0")))


def _with(image: ListedImage, fields: Fields) -> ListedImage:
    """The image with these roles in place of those that it has."""
    new = with_fields(ListedImage(NO_DOMAIN, "", image.path), fields)
    has_own_domain = image.domain not in (NO_DOMAIN, image.client) and "domain" not in fields
    return image._replace(
        domain=image.domain if has_own_domain or new.domain == NO_DOMAIN else new.domain,
        label=new.label or image.label,
        client=new.client or image.client,
        part=new.part or image.part,
        group=new.group or image.group,
    )
