"""The value of each image for `--by`: from a column of its table, from its folders, or from a DICOM tag."""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib.util import find_spec
from math import isfinite
from pathlib import Path

import numpy as np

from quorate.orchestrator.discovery.propose.columns import ROLE_NAMES
from quorate.orchestrator.formatting import listed
from quorate.orchestrator.use.labelled.source import Labelled
from quorate.orchestrator.use.labelled.true_labels import tables_of
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Data
from quorate.schemas.names import normalise_name, reading
from quorate.schemas.validation_errors import shorten
from quorate.workers.data.owners import owners_of
from quorate.workers.data.reading.field_values import FieldValues
from quorate.workers.datasets.csv import Csv
from quorate.workers.datasets.folder import Folder
from quorate.workers.pixels._dicom_tags import tag_of

EMPTY = "(empty)"
MOST_NUMBERS, MOST_VALUES = 12, 200
"""A column with more different numbers is cut at its quartiles. One with more different texts is refused."""

OWNER_OR_ID = re.compile(r"(.*[ _-])?(owner|client|site|hospital|clinic|lab|domain|id|no|nr|code)s?")
"""The end of the name of a column whose numbers are names."""

DECIMAL_COMMA = re.compile(r"[-+]?(0,\d+|\d+,(\d\d?|\d{4,}))")
"""A number whose comma cannot separate thousands. It tells what `1,250` means in the same column."""

Column = Mapping[Path, str]


def split_by(name: str, labelled: Labelled) -> dict[str, list[int]]:
    """The images that have each value of a column, with the values in order. Raises ConfigError, DataError."""
    texts = ["" if text in MISSING else normalise_name(text) for text in _texts(name, labelled)]
    spelled = {reading(text): text for text in sorted(set(texts), reverse=True)}
    whole, is_owner = whole_numbers(spelled), _has_role(name, labelled, "client", "domain")
    texts = [spelled[whole.get(key, key)] for key in map(reading, texts)]
    names = _number_names(texts, are_names=is_owner or _has_ids(name, labelled))
    names |= {text: text for text in sorted(set(texts) - {"", *names}, key=reading)}
    found: dict[str, list[int]] = {value: [] for value in names.values()}
    for place, text in enumerate(texts):
        found.setdefault(names.get(text, EMPTY), []).append(place)
    if len(found) > MOST_VALUES and not is_owner:
        message = f"the column {shorten(name)!r} has {len(found):,} different values"
        raise ConfigError(message, hint=f"take one with {MOST_VALUES} at most")
    return found


def _has_role(name: str, labelled: Labelled, *roles: str) -> bool:
    """Whether a column gives the images one of these roles. `owner` is the role `client`."""
    names = {*roles, *(["owner"] if "client" in roles else [])}
    for table in tables_of(labelled.data):
        names |= {plain(table.sheet.header[i]) for role, i in table.roles.places.items() if role in roles}
    return plain(name) in names


def _has_ids(name: str, labelled: Labelled) -> bool:
    """Whether the numbers of a column name patients, places or things, so that a range of them means nothing."""
    words = plain(re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name))
    is_named = (
        OWNER_OR_ID.fullmatch(words)
        or ROLE_NAMES["client"].fullmatch(words.removesuffix("number").strip(" _-"))
        or is_group_name(name)
    )
    return bool(is_named) or _has_role(name, labelled, "group", "label")


def _texts(name: str, labelled: Labelled) -> Sequence[str]:
    paths = labelled.images.paths
    table = _table_columns(Csv.Params.model_validate(labelled.data.params)) if labelled.data.name == "csv" else {}
    table = _joined_columns(labelled.data) | table
    if (column := table.get(plain(name))) is not None:
        return [column.get(path, "") for path in paths]
    own = _own_columns(labelled)
    if plain(name) == "owner":
        return _owners(labelled)
    if plain(name) in own:
        return own[plain(name)]
    if find_spec("pydicom") and any(tags := [tag_of(path, name) for path in paths]):
        return tags
    hint = f"there are {listed(list(dict.fromkeys([*table, 'owner', *own])))}, and DICOM tags such as PatientSex"
    hint += "" if table else "; for a column of a table, name that table in place of the folder"
    raise ConfigError(f"the images have no column {shorten(name)!r}", hint=hint)


def _own_columns(labelled: Labelled) -> dict[str, Sequence[str]]:
    images = labelled.images
    found = {"domain": images.domains, "split": images.parts, "group": images.groups}
    return {name: values for name, values in found.items() if values}


def _owners(labelled: Labelled) -> Sequence[str]:
    """As the data name them, or as the partition of an experiment divides the images, or else the domains."""
    images = labelled.images
    if images.clients or not (labelled.experiment and labelled.data.partition):
        return images.clients or images.domains
    owners = owners_of(images, labelled.data, seed=labelled.experiment.seed)
    names = {path: name for name, owner in (owners.clients | owners.held_out).items() for path in owner.images.paths}
    return [names.get(path, "") for path in images.paths]


def _table_columns(params: Csv.Params) -> dict[str, Column]:
    """All columns of the tables, by their plain names. Of several rows of one image, the first counts."""
    index = index_images(params.root, params.layout, params.exclude) if params.root else None
    columns: dict[str, dict[Path, str]] = {}
    for file, fields in table_files(params.file, params.skip_tables).items():
        table = params.open(file)
        files, rows = TableFiles(file, fields, index), table.text.rows(table.text.top)
        header = list(map(plain, next(rows)[1])) if table.has_header else [str(i + 1) for i in range(table.width)]
        for _, cells in rows:
            with suppress(DataError):  # such a row has given no image
                path = files.find(cells[table.places["path"]], "", table.folders_in(cells))[0]
                for name, cell in zip(header, cells, strict=False):
                    columns.setdefault(name, {}).setdefault(path, cell)
    return {name: column for name, column in columns.items() if name}


def _joined_columns(data: Data) -> dict[str, Column]:
    """The same for the tables of the parameter `tables`."""
    if data.name not in ("csv", "folder") or not data.params.get("tables"):
        return {}
    params = (Csv if data.name == "csv" else Folder).Params.model_validate(data.params)
    index = index_images(params.root or Path(), exclude=params.exclude)
    values = FieldValues(index, params.tables)
    return {
        plain(title): dict(zip(index.files.values(), values.of(f"{table}:{title}"), strict=True))
        for table in params.tables
        for title in values.table(table).header
    }


def _number(text: str, comma: str) -> float | None:
    try:
        number = float(text.replace(",", comma))
    except ValueError:
        return None
    return number if isfinite(number) and "_" not in text else None


def _number_names(texts: Sequence[str], *, are_names: bool) -> dict[str, str]:
    """The row of each text that is a number, by size: the number itself, or the range of its quarter of the images."""
    comma = "." if any(map(DECIMAL_COMMA.fullmatch, texts)) else ""
    numbers = {text: number for text in sorted(set(texts)) if (number := _number(text, comma)) is not None}
    ordered = sorted(numbers, key=numbers.__getitem__)
    if are_names or len(ordered) <= MOST_NUMBERS:
        return {text: text for text in ordered}
    ranks = {text: rank for rank, text in enumerate(ordered)}
    ends = np.quantile([ranks[text] for text in texts if text in ranks], [0.25, 0.5, 0.75], method="lower")
    parts = [part.tolist() for part in np.split(np.array(ordered), np.unique(ends) + 1)]
    return {text: f"{part[0]} to {part[-1]}" if len(part) > 1 else text for part in parts for text in part}
