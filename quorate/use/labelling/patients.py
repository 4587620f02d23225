"""Finds the patients of an archive as `init` would: in DICOM's ids, in names, in tables, or by `--role group=`."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

import numpy as np

from quorate.data.disjoint_sets import connected
from quorate.data.findings import Finding, note
from quorate.data.images import NO_DOMAIN, Images
from quorate.data.reading.cells import id_key
from quorate.data.reading.field_values import FieldValues
from quorate.data.reading.fields import field_text
from quorate.data.reading.group_ids import group_ids
from quorate.data.reading.group_rules import joined, with_groups
from quorate.data.reading.patients import with_patients
from quorate.data.reading.recipe import Recipe
from quorate.discovery.propose.fields import ColumnField
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.groups import FEWEST, count_groups, with_named_groups
from quorate.discovery.propose.layout_roles import ANY_DEPTH
from quorate.discovery.propose.roles import Roles
from quorate.discovery.reading import Choices, Reading
from quorate.infra.terminal.formatting import counted
from quorate.schemas.advice import Flag, advise
from quorate.schemas.validation_errors import shorten
from quorate.use.labelling.listing import Listing

_NAME_THEM = advise(
    "name the patients, as in {} or {}", *(Flag("role", {"group": own}) for own in ("name:1", "folder1"))
)


@dataclass(frozen=True)
class Patients:
    """keys: the patient of each image, or an empty text. cells: what the table calls that patient."""

    keys: Sequence[str]
    cells: Sequence[str]
    findings: Sequence[Finding]


class _OtherFiles(Files):
    """The files without the table of labels, whose groups grow with the answers and must not change the order."""

    def __init__(self, source: Path, choices: Choices, table: Path) -> None:
        super().__init__(source, choices)
        self._table = table

    @cached_property
    def columns(self) -> list[ColumnField]:
        """The columns of the other tables."""
        return [field for field in super().columns if field.table != self._table]


def find_patients(listing: Listing, roles: Sequence[str] | None, table: Path, given: Mapping[int, str]) -> Patients:
    """Return the patients of all images. Raises ConfigError, DataError.

    roles: the fields of `--role group=`, or None. given: the groups that the table has for some images.
    """
    chosen = {} if roles is None else {"group": tuple(roles)}
    choices = replace(listing.files.choices, roles=chosen, columns={})
    files = Files(listing.folder, choices) if roles else _OtherFiles(listing.folder, choices, table)
    found, origins, findings = _discovered(listing, files)
    ids = [id_key(given.get(image, "")) for image in range(len(listing.names))]
    if any(ids) and not any(found) and not all(ids) and roles is None:
        found, origins = _like_the_table(listing, ids)
    keys = connected((own, name and f"\U0010ffff{name}") for own, name in zip(found, ids, strict=True))
    spelled = {keys[image]: cell for image, cell in given.items() if ids[image]}
    cells = [spelled.get(key, key) for key in keys]
    return Patients(keys, cells, [*findings, *_summary(cells, origins or ["the table"])])


def _discovered(listing: Listing, files: Files) -> tuple[Sequence[str], list[str], Sequence[Finding]]:
    """The group of each image, where these come from, and warnings."""
    count = len(listing.names)
    paths = [listing.folder / name for name in listing.names]
    images = with_patients(Images(paths, np.zeros(count, np.int64), (NO_DOMAIN,) * count, ("",)))
    origins = ["DICOM's ids"] if images.groups else []
    reading = Reading(Recipe(root=listing.folder), count)
    if files.choices.roles.get("group"):
        reading = Roles(files, has_owners=False).of_folders([ANY_DEPTH], None)
        origins += files.choices.roles["group"]
    elif "group" not in files.choices.roles:
        reading = with_named_groups(reading, images, files)
        origins += [field_text(own, reading.recipe.tables) for own in reading.recipe.roles.get("group", ())]
        origins += [f"the pattern {rule}" for rule in reading.recipe.groups]
    if fields := reading.recipe.roles.get("group"):
        values = FieldValues(files.tables.all_images, reading.recipe.tables)
        ids = dict(zip(values.index.images, group_ids(fields, values, listing.places), strict=True))
        images = replace(images, groups=joined(images.groups, [ids[name] for name in listing.names]))
    images = with_groups(images, reading.recipe.groups, listing.folder)
    warnings = [own for own in (*reading.findings, *images.findings) if own.level == "warning"]
    return images.groups or [""] * count, origins, list(map(_for_this_command, warnings))


def _for_this_command(finding: Finding) -> Finding:
    if finding.kind != "no patient ids":
        return finding
    return Finding(finding.kind, "the DICOM files have no usable patient ids", _NAME_THEM)


def _like_the_table(listing: Listing, ids: Sequence[str]) -> tuple[Sequence[str], list[str]]:
    """The ids in that part of the paths which has those of the table, and its name. Without one, no ids."""
    places = {name: place for place, name in enumerate(listing.files.tree.images)}
    for field in listing.files.paths.common:
        values = [field.values[places[name]] for name in listing.names]
        if all(id_key(value) == own for value, own in zip(values, ids, strict=True) if own):
            return list(map(id_key, values)), [field.name]
    return [""] * len(ids), []


def _summary(keys: Sequence[str], origins: Sequence[str]) -> Iterator[Finding]:
    if not any(keys):
        yield note("no patients", "no patients were found; if images belong together, " + _NAME_THEM)
        return
    count = len(set(keys) - {""})
    example = shorten(next(filter(None, keys)))
    yield note(
        "patients", f"{counted(count, 'patient')} or other groups, by {' and '.join(origins)}, such as {example!r}"
    )
    if count_groups(keys) < FEWEST:
        yield Finding("few groups", "so few patients give no useful test", "if they are wrong, " + _NAME_THEM)
    if alone := keys.count(""):
        yield Finding("no group", f"no patient is known for {counted(alone, 'image')}", _NAME_THEM)
