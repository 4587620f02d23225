"""Says where the classes, owners, groups and the split of labelled images came from, and what was not used."""

import os
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from quorate.infra.file_status import is_file
from quorate.orchestrator.discovery.propose.files import Files
from quorate.orchestrator.discovery.propose.layout_roles import field_in
from quorate.orchestrator.discovery.propose.other_files import tables_of_other_files
from quorate.orchestrator.discovery.propose.sheets import shape
from quorate.orchestrator.discovery.propose.split_lists import unused_lists
from quorate.orchestrator.discovery.propose.tables import TABLE_NAME, without_side_files
from quorate.orchestrator.discovery.true_labels import tables_of
from quorate.orchestrator.formatting import counted, listed, path_text
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.workers.data.images import NO_DOMAIN, Images
from quorate.workers.data.reading.dicom_files import tags_of
from quorate.workers.data.reading.file_tree import FileTree, folder_entries
from quorate.workers.data.reading.group_rules import Rule, TableRule, as_tuple, parse_rule
from quorate.workers.data.reading.image_tables import table_files
from quorate.workers.data.reading.joined_tables import Join
from quorate.workers.data.reading.layouts import matching_files
from quorate.workers.data.reading.table_columns import TARGETS, plain
from quorate.workers.data.train_test_split import PARTS

SYSTEM_PREFIXES = ("._", "~$")
"""How the names of the files begin that macOS and Excel put beside a table."""

FEW_ALIKE = 3
"""Of more tables whose names differ only in numbers, one is named."""

MOST_OWNERS = 30
"""Owners that are named. Classes are all named."""


class Origins:
    """Where the roles of some images came from. usual: the layout, if the data need none. Raises DataError."""

    def __init__(self, images: Images, data: Data, usual: Sequence[str] = ()) -> None:
        self._images, self._data, self._tables = images, data, tables_of(data)
        self._columns: dict[str, str] = {
            role: table.sheet.header[i] if table.roles.has_header else f"column{i + 1}"
            for table in self._tables[:1]
            for role, i in table.roles.places.items()
        }
        if data.name == "huggingface":
            self._columns = {role: name for role, name in data.params.items() if isinstance(name, str)}
        self._params: dict[str, Any] = dict(data.params)
        self._roles = {role: as_tuple(names) for role, names in self._params.get("roles", {}).items()}
        layout = self._params.get("layout", usual)
        self._layout = " and ".join([layout] if isinstance(layout, str) else layout)

    @property
    def of_classes(self) -> str:
        """A few words, such as `the column 'dx' of labels.csv`."""
        flags = dict.fromkeys(name for table in self._tables for name in table.roles.flags)
        file = f" of {_short(self._params['file'])}" if self._tables and not self._is_chosen("class") else ""
        return (f"the columns {', '.join(flags)}" if flags else self._of("class", *TARGETS)) + file

    @property
    def of_owners(self) -> str:
        """The same for the owners; empty if the data name none."""
        images = self._images
        if not set(images.clients or images.domains) - {NO_DOMAIN, *images.splits}:
            return ""
        return (
            self._of("owner", "client")
            if images.clients
            else self._of("domain" if self._is_chosen("domain") else "owner", "domain")
        )

    def domains(self) -> list[str]:
        """A line on the domains, if the data have some beside their owners."""
        images = self._images
        are_named = "domain" in self._columns or self._is_chosen("domain")
        names = listed(sorted(set(images.domains)), MOST_OWNERS)
        return [f"domains from {self._of('domain', 'domain')}: {names}"] if images.clients and are_named else []

    def groups(self) -> str:
        """A line on the groups."""
        images, rules = self._images, self._params.get("groups", ())
        if not (count := len(set(images.groups) - {""})):
            return "no groups: each image counts as independent"
        ways = [self._of("group", "group")] if "group" in self._columns or self._is_chosen("group") else []
        ways += [_rule_text(parse_rule(rule)) for rule in (rules if isinstance(rules, list | tuple) else [rules])]
        ways += ["the DICOM tags"] if any(map(tags_of, images.paths)) else []
        alone = images.groups.count("")
        rest = f"; {counted(alone, 'image')} without a group count{'s' * (alone == 1)} as independent" if alone else ""
        return f"{counted(count, 'group')} from {' and '.join(ways) or self._of('group')}{rest}"

    @property
    def of_split(self) -> str:
        """A few words; empty if the data give no split."""
        if parts := [f"{' and '.join(self._roles[part])} as {part}" for part in PARTS if part in self._roles]:
            return ", ".join(parts)
        if lists := self._params.get("split_lists"):
            return f"the lists {lists}"
        return self._of("split", "split") if self._images.parts or self._images.splits else ""

    @property
    def unused_columns(self) -> list[str]:
        """Those of the tables that were read."""
        return list(dict.fromkeys(name for table in self._tables for name in table.roles.ignored))

    def joins(self) -> list[str]:
        """A line for each table that does not name the images itself."""
        joins = {table: Join.model_validate(join) for table, join in self._params.get("tables", {}).items()}
        return [f"in {table}, {join}" for table, join in joins.items() if join.matches]

    def _other_titles(self, role: str) -> str:
        """What further tables call a column that is known by its number."""
        tables = (table for table in self._tables if table.roles.has_header)
        titles = {table.sheet.header[i] for table in tables for own, i in table.roles.places.items() if own == role}
        others = sorted(repr(title) for title in titles if plain(title) != plain(self._columns[role]))
        return f" (in other tables {listed(others)})" if others else ""

    def _is_chosen(self, role: str) -> bool:
        """Whether `roles` or the layout gives a role."""
        return role in self._roles or f"{{{role}" in self._layout

    def _of(self, field: str, *columns: str) -> str:
        """field, columns: what a layout and a table call the role."""
        if field in self._roles:
            return (" and " if field == "group" else ", or else ").join(self._roles[field])
        if role := next((role for role in self._columns if role in columns), None):
            return f"the column {self._columns[role]!r}{self._other_titles(role)}"
        if f"{{{field}" in self._layout:
            name = "" if " and " in self._layout else field_in(self._layout, field)
            return name or f"the layout {self._layout}"
        if f"{{{field}}}" in str(self._params.get("file")):
            return "the names of the tables"
        return "the paths" if self._data.name in ("csv", "folder") else f"the data set {self._data.name}"


def origins(images: Images, data: Data) -> Iterator[str]:
    """A line for each role, for a command that uses all images. Raises DataError."""
    found = Origins(images, data)
    yield f"classes from {found.of_classes}: {class_counts(images)}"
    if without := images.texts.count(()):
        yield f"without a label, so with no finding: {counted(without, 'image')}"
    sizes = [f"{name} ({count:,})" for name, count in sorted(Counter(images.clients or images.domains).items())]
    yield f"owners from {found.of_owners}: {listed(sizes, MOST_OWNERS)}" if found.of_owners else "no owners are named"
    yield from found.domains()
    yield found.groups()
    if found.of_split:
        yield f"split from {found.of_split}; the images of all parts are used"
    yield from found.joins()
    if found.unused_columns:
        yield f"columns that were not used: {', '.join(found.unused_columns)}"


def class_counts(images: Images) -> str:
    """Every class with the number of its images."""
    return ", ".join(f"{name} ({count:,})" for name, count in zip(images.classes, images.class_counts(), strict=True))


def unused_tables(files: Files, data: Data) -> list[str]:
    """A line on the tables in a folder and beside it that give no role, or none."""
    if data.name == "huggingface":
        return []
    tree = files.tree
    named = [path for path in (*tree.others, *tree.excluded) if TABLE_NAME.fullmatch(path)]
    found = {tree.root / path for path in without_side_files(named, tree) if not path.lower().endswith(".txt")}
    found |= {
        *files.side_tables,
        *(field.table for field in files.columns if field.column and is_file(field.table)),
        *(own.sheet.file for family in files.families for own, _ in family.members if len(own.whole.rows) > 5),
    }
    used = _used_tables(data)
    return _unused(found, used) + unused_lists(tree, used)


def unused_tables_nearby(data: Data) -> list[str]:
    """The same for an experiment or a site. It looks only into the root and beside the tables that are read."""
    if data.name not in ("csv", "folder"):
        return []
    roots = [Path(str(root))] if (root := data.params.get("root")) else []
    try:
        used = _used_tables(data)
        found = {file for folder in {*roots, *(table.parent for table in used)} for file in _tables_in(folder)}
    except DataError:  # an entry of `tables` that no role needs may match nothing
        return []
    return _unused(found, used)


def _tables_in(folder: Path) -> list[Path]:
    names = [entry.name for entry in folder_entries(folder)]
    tables = [name for name in names if TABLE_NAME.fullmatch(name) and not name.lower().endswith(".txt")]
    others = FileTree(folder, images=[name for name in names if "." in name and not TABLE_NAME.fullmatch(name)])
    return [folder / name for name in without_side_files(tables, others)]


def other_files_warnings(files: Files, data: Data) -> list[str]:
    """A warning if a table that is used lists other files. Without a root, its own files are read."""
    if data.name == "huggingface" or "root" not in data.params or not (used := set(map(_short, _used_tables(data)))):
        return []
    texts = [text for table, text in tables_of_other_files(files.columns, files).items() if _short(table) in used]
    return [f"warning: {text}; use it only if these images are versions of them" for text in texts[:1]]


def _used_tables(data: Data) -> set[Path]:
    params: dict[str, Any] = dict(data.params)
    used = set(table_files(Path(params["file"]), params.get("skip_tables", ()))) if data.name == "csv" else set()
    root = Path(params.get("root") or next(iter(used), Path()).parent)
    rules = as_tuple(params.get("groups") or ())
    patterns = [rule["table"] for rule in rules if isinstance(rule, dict) and "table" in rule]
    for pattern in filter(None, (*patterns, params.get("split_lists"))):
        used |= set(matching_files(root / pattern, reads_json=True))
    for pattern, join in params.get("tables", {}).items():
        used |= set(Join.model_validate(join).files(root, pattern))
    return used


def _unused(found: set[Path], used: set[Path]) -> list[str]:
    alike: dict[str, list[str]] = {}
    read = set(map(os.path.realpath, used))
    unread = (
        file for file in found if os.path.realpath(file) not in read and not file.name.startswith(SYSTEM_PREFIXES)
    )
    for name in sorted(set(map(_short, unread)) - set(map(_short, used))):
        alike.setdefault(shape(name), []).append(name)
    names = [
        ", ".join(own) if len(own) <= FEW_ALIKE else f"{own[0]} and {len(own) - 1:,} like it" for own in alike.values()
    ]
    return [f"tables that were not used: {listed(names, MOST_OWNERS)}"] if names else []


def _rule_text(rule: Rule) -> str:
    if isinstance(rule, TableRule):
        return f"the column {rule.column!r} of {rule.table}"
    return f"the rule {rule}" if isinstance(rule, str) else str(rule)


def _short(path: Path | str) -> str:
    return path_text(Path(os.path.abspath(path))).removeprefix(f"{os.getcwd()}{os.sep}")
