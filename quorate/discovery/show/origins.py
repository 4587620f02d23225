"""Says where the classes, owners, groups and the split of labelled images came from."""

from collections import Counter
from collections.abc import Iterator

from quorate.data.images import NO_DOMAIN, Images
from quorate.data.reading.data_params import recipe_of
from quorate.data.reading.dicom_files import tags_of
from quorate.data.reading.field_values import open_main_tables
from quorate.data.reading.fields import MAIN, Column, Source
from quorate.data.reading.group_rules import GroupRule
from quorate.data.reading.loader import unused_columns
from quorate.data.reading.old_keys import TableRule
from quorate.data.reading.path_patterns import placeholders_in
from quorate.data.reading.recipe import OBJECTIVES, Recipe
from quorate.data.reading.tables import plain
from quorate.data.selection import GROUP_COLUMN, SELECTION_COLUMN
from quorate.data.train_test_split import PARTS
from quorate.discovery.check.unused_tables import short_path
from quorate.discovery.propose.layout_roles import field_in
from quorate.discovery.reading import COLUMN_OF
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.experiment import Data

MOST_OWNERS = 30
"""Owners that are named. Classes are all named."""


class Origins:
    """Where the roles of some images came from. The recipe is empty for other data sets. Raises DataError."""

    def __init__(self, images: Images, data: Data, recipe: Recipe) -> None:
        self._images, self._data, self._recipe = images, data, recipe
        self._tables = open_main_tables(recipe)

    @property
    def of_classes(self) -> str:
        """A few words, such as `the column 'dx' of labels.csv`."""
        recipe, role = self._recipe, next(own for own in OBJECTIVES if OBJECTIVES[own] == self._images.objective)
        file = f" of {short_path(recipe.file)}" if recipe.file and (recipe.flags or recipe.main_column(role)) else ""
        return (f"the columns {', '.join(recipe.flags)}" if recipe.flags else self._of(role)) + file

    @property
    def of_owners(self) -> str:
        """The same for the owners; empty if the data name none."""
        images = self._images
        if not set(images.clients or images.domains) - {NO_DOMAIN, *images.splits}:
            return ""
        return self._of("domain" if self._named("domain") and not images.clients else "owner")

    def domains(self) -> list[str]:
        """A line on the domains, if the data have some beside their owners."""
        images = self._images
        names = listed(sorted(set(images.domains)), MOST_OWNERS)
        return [f"domains from {self._of('domain')}: {names}"] if images.clients and self._named("domain") else []

    def groups(self) -> str:
        """A line on the groups."""
        images = self._images
        if not any(images.groups):
            return group_count(images)
        ways = list(filter(None, [self._named("group"), *map(_rule_text, self._recipe.groups)]))
        if images.selection and not ways and any(GROUP_COLUMN in table.columns for table in self._tables):
            ways = [f"the column {GROUP_COLUMN!r}"]
        ways += ["the DICOM tags"] if any(map(tags_of, images.paths)) else []
        return group_count(images, f" from {' and '.join(ways) or self._of('group')}")

    @property
    def of_split(self) -> str:
        """A few words; empty if the data give no split."""
        roles = self._recipe.roles
        if parts := [f"{' and '.join(map(str, roles[part]))} as {part}" for part in PARTS if part in roles]:
            return ", ".join(parts)
        if lists := self._recipe.split_lists:
            return f"the lists {lists}"
        return self._of("split") if self._images.parts or self._images.splits else ""

    @property
    def unused_columns(self) -> list[str]:
        """Those of the tables that were read."""
        names = dict.fromkeys(name for table in self._tables for name in unused_columns(table, self._recipe))
        without_key = (SELECTION_COLUMN, GROUP_COLUMN) if self._images.selection else ()
        return [name for name in names if name.lower() not in without_key]

    def joins(self) -> list[str]:
        """A line for each table that does not name the images itself."""
        return [f"in {table}, {join}" for table, join in self._recipe.tables.items() if join.matches]

    def _of(self, role: str) -> str:
        is_known = self._data.name in ("csv", "folder")
        return self._named(role) or ("the paths" if is_known else f"the data set {self._data.name}")

    def _named(self, role: str) -> str:
        """The fields of a role; empty if the data name none."""
        recipe = self._recipe
        if self._data.name == "huggingface" and role != "split":
            title = self._data.params.get(COLUMN_OF.get(role, role))
            return f"the column {title!r}" if title else ""
        if fields := recipe.roles.get(role, recipe.old_groups if role == "group" else ()):
            return (" and " if role == "group" else ", or else ").join(map(self._field_text, fields))
        if role in placeholders_in(*recipe.layout):
            name = field_in(recipe.layout[0], role) if len(recipe.layout) == 1 else ""
            return name or f"the layout {' and '.join(recipe.layout)}"
        return "the names of the tables" if role in recipe.placeholders else ""

    def _field_text(self, field: Source) -> str:
        """A field's name. A column of the main table gets all its titles, because it may be known by its number."""
        if not (isinstance(field, Column) and field.table == MAIN):
            return str(field)
        name = plain(field.title)
        if series := self._tables[0].series.get(name):
            return f"the columns {', '.join(series)}"
        first, *titles = (table.header[table.columns[name]] for table in self._tables if name in table.columns)
        others = sorted({repr(title) for title in titles if plain(title) != plain(first)})
        return f"the column {first!r}" + (f" (in other tables {listed(others)})" if others else "")


def origins(images: Images, data: Data) -> Iterator[str]:
    """A line for each role, for a command that uses all images. Raises DataError."""
    found = Origins(images, data, recipe_of(data) or Recipe())
    if images.classes:
        yield f"classes from {found.of_classes}: {class_counts(images)}"
    else:
        yield f"captions from {found.of_classes}"
    if without := images.texts.count(()):
        finding = "known finding" if images.unknown else "finding"
        yield f"without a label, so with no {finding}: {counted(without, 'image')}"
    sizes = [f"{name} ({count:,})" for name, count in sorted(Counter(images.clients or images.domains).items())]
    yield f"owners from {found.of_owners}: {listed(sizes, MOST_OWNERS)}" if found.of_owners else "no owners are named"
    yield from found.domains()
    yield found.groups()
    if found.of_split:
        yield f"split from {found.of_split}; the images of all parts are used"
    yield from found.joins()
    if found.unused_columns:
        yield f"columns that were not used: {', '.join(found.unused_columns)}"


def group_count(images: Images, origin: str = "") -> str:
    """A line on the groups. origin: words on where they come from."""
    if not (count := len(set(images.groups) - {""})):
        return "no groups: each image counts as independent"
    alone = images.groups.count("")
    rest = f"; {counted(alone, 'image')} without a group count{'s' * (alone == 1)} as independent" if alone else ""
    return counted(count, "group") + origin + rest


def class_counts(images: Images) -> str:
    """Every class with the number of its images."""
    return ", ".join(f"{name} ({count:,})" for name, count in zip(images.classes, images.class_counts(), strict=True))


def _rule_text(rule: GroupRule) -> str:
    if isinstance(rule, TableRule):
        return f"the column {rule.column!r} of {rule.table}"
    return f"the rule {rule}" if isinstance(rule, str) else str(rule)
