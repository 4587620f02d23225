"""Gives fields the roles that the user has chosen. The roles that the user has not named stay as preselected."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from quorate.data.findings import Finding
from quorate.data.reading.cells import are_flags, mark_one_each
from quorate.data.reading.fields import Source
from quorate.data.reading.layouts import match_layout
from quorate.data.reading.path_fields import Place
from quorate.data.reading.path_patterns import placeholders_in
from quorate.data.train_test_split import PARTS
from quorate.discovery.options import Option
from quorate.discovery.propose.chosen_fields import Chosen, ChosenFields
from quorate.discovery.propose.columns import Columns, divide_alike
from quorate.discovery.propose.fields import ColumnField, PathField
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.folders import SMALL_SHARE, is_unlabelled_test, reading_of
from quorate.discovery.propose.layout_roles import (
    ANY_DEPTH,
    FEWEST_IMAGES,
    commonest_layout,
    field_in,
    group_pattern,
    widened,
    with_all_classes,
    without_roles,
)
from quorate.discovery.propose.tables import Family
from quorate.discovery.reading import COLUMN_OF, Reading
from quorate.infra.terminal.formatting import listed
from quorate.schemas.advice import Flag
from quorate.schemas.errors import DataError


class Roles:
    """The readings with the fields that `--role` names. Raises ConfigError, DataError.

    has_owners: the preselected reading takes owners from paths. If not, no other reading may.
    """

    def __init__(self, files: Files, *, has_owners: bool) -> None:
        self._files, self._chosen = files, ChosenFields(files)
        if not (files.choices.names_split or self.table_of_classes):
            self._chosen.add_split_of_classes()
        given = {"split" if role in PARTS else role for role in files.choices.roles if role not in ("skip", "caption")}
        self._given = {*given, *(["domain"] if "owner" in given else [])}  # else the old owners remain as domains
        self._not_in_paths = self._given if has_owners else self._given | {"owner"}

    @cached_property
    def table_of_classes(self) -> Family | None:
        """The table that has the chosen classes, if it can be the main table."""
        chosen = self._chosen.of("class")
        columns = chosen[0].columns if len(chosen) == 1 else []
        family = columns[0].family if columns and len(columns) == len(chosen[0].fields) else None
        if not family or family.has_labels_with_spaces or any(field.table != family.file for field in columns):
            return None
        if len(columns) == 1:
            return None if family.lacks_somewhere(columns[0].title) else family
        cells = [field.values for field in columns]
        has_flags = family.sheets[0].has_header and (all(map(are_flags, cells)) or mark_one_each(cells))
        return family if has_flags and not chosen[0].ticks_one_class else None

    def of_table(self, family: Family) -> Reading:
        """The reading in which a table gives the classes."""
        reading = self._table_reading(family)
        if layout := reading.layout:
            cleared = self._not_in_paths | set(self._taken(layout))
            if not reading.are_domains_owners:
                layout, cleared = tuple(text.replace("{owner}", "{domain}") for text in layout), cleared - {"domain"}
            cleared -= {"split"} & placeholders_in(str(reading.recipe.file))  # it tells which images a table means
            reading = reading.with_recipe(layout=tuple(without_roles(text, cleared) for text in layout))
        return self._with_fields(reading, [own for own in self._chosen.all if own.role != "class"], family)

    def of_folders(self, layout: Sequence[str], family: Family | None) -> Reading:
        """The reading in which other fields give the classes. layout, family: the preselected ones, for other roles."""
        cleared = self._not_in_paths | set(self._taken(layout))
        preselected = [without_roles(text, cleared) for text in layout]
        layout = self._layout(preselected, cleared)
        reading = reading_of(self._files.tree, layout).with_findings(*_changes(preselected, layout))
        if self._labels:
            reading = self._with_classes(reading)
        is_needed = family and (self._files.is_table or self._left_to(family)) and len(self._chosen.of("class")) < 2
        family = self._table_of_other_roles() or (family if is_needed else None)
        titles = (field.title for own in self._chosen.of("class") for field in own.columns)
        if family and not (family.has_labels_with_spaces or any(map(family.lacks_somewhere, titles))):
            return self._with_fields(self._within_table(reading, family), self._chosen.all, family)
        return self._with_fields(reading, self._chosen.all, None)

    def _table_of_other_roles(self) -> Family | None:
        """The table of a chosen owner, domain or split. As the main table, it gives its other roles too."""
        for role in ("owner", "split", "domain"):
            match self._chosen.of(role):
                case [Chosen(fields=[ColumnField(family=Family() as family, is_filled=True)])]:
                    return family
        return None

    @cached_property
    def _labels(self) -> dict[str, str]:
        """The chosen class of each image that has one."""
        pairs = zip(self._files.tree.images, self._chosen.values("class"), strict=False)
        return {path: name for path, name in pairs if name}

    def _with_classes(self, reading: Reading) -> Reading:
        """A reading of folders with the chosen class of each path, and with a warning if it misses whole classes."""
        layout, labels = reading.layout, self._labels
        read = match_layout(self._files.tree, layout)
        counts = Counter(name for path, name in labels.items() if path in read)
        reading = replace(reading, classes=counts, dropped=[path for path in reading.dropped if path in labels])
        if self._files.choices.layout:
            return reading
        if len({read[path].get("owner") for path in labels if path in read}) < 2:
            layout = tuple(without_roles(text, ["owner"]) for text in layout)
        unread = Counter(labels[path] for path in reading.dropped if labels[path] not in counts)
        return reading.with_recipe(layout=layout).with_findings(*_lost_classes(unread, layout[0]))

    def _left_to(self, family: Family) -> list[str]:
        """The preselected roles of some tables that the user has not given to other fields, apart from the class."""
        columns, fields = family.members[0]
        roles = {role for role, column in COLUMN_OF.items() if column in columns.roles} | fields.keys()
        return sorted(roles - self._given - {"class"})

    def _within_table(self, reading: Reading, family: Family) -> Reading:
        """A reading of folders, limited to the rows of a table that gives other roles than the class."""
        of_table = self._table_reading(family)
        is_chosen = self._files.is_table or self._files.choices.columns or self._table_of_other_roles()
        if of_table.images < reading.classes.total() and not is_chosen:
            roles = self._left_to(family)
            fix = f"{Option(roles=dict.fromkeys(roles, ()))} reads them, but drops the table's {' and '.join(roles)}"
            warning = Finding("no row", "some images have a class but no row, and are left out", fix, role="class")
            reading = reading.with_findings(warning)
        recipe = replace(of_table.recipe.with_role("class"), root=reading.recipe.root, layout=reading.layout)
        return replace(reading, recipe=recipe, are_domains_owners=of_table.are_domains_owners)

    def _table_reading(self, family: Family) -> Reading:
        """The reading of a table, whose other columns are preselected anew around the chosen ones."""
        names = defaultdict[str, list[str]](list)
        for own in self._chosen.all:
            for field in (field for field in own.columns if field.table == family.file):
                names[own.role].append(field.column if field.join.header else field.column.removeprefix("column"))
        columns = {COLUMN_OF[role]: next(iter(names[role]), None) for role in self._given - {"class"}}
        chosen, classes = {**self._files.choices.columns, **columns}, names["class"] if self.table_of_classes else []
        members = [(Columns(own.whole, chosen, classes), fields) for own, fields in family.members]
        reading = self._files.tables.reading(family.file, members, family.skipped)
        file = without_roles(str(family.file), {"split"} if self._files.choices.roles.get("split") == () else ())
        if "owner" in placeholders_in(file) and not self._keeps_owners(family):  # it tells whose images a table means
            file, reading = file.replace("{owner}", "{domain}"), replace(reading, are_domains_owners=False)
        return reading.with_recipe(file=Path(file))

    def _keeps_owners(self, family: Family) -> bool:
        """Whether the names of some tables remain the owners. They do not if such folders have another role now."""
        names = {fields["owner"] for _, fields in family.members}
        chosen = (field for own in self._chosen.all if own.role != "skip" for field in own.fields)
        return "owner" not in self._not_in_paths and not any(names <= field.counts.keys() for field in chosen)

    def _layout(self, layout: list[str], cleared: Collection[str]) -> list[str]:
        """A preselected layout without the cleared roles, changed so that it finds the images with a chosen class."""
        files, classes = self._files, self._chosen.of("class")
        if files.choices.layout:
            return layout
        if any(not own.columns for own in self._chosen.of("split", *PARTS)):
            layout = [text.replace("{part}", "*") for text in layout]
        if not classes:
            return layout
        paths = list(self._labels)
        other = without_roles(commonest_layout(files.tree.root, paths), cleared)
        other = ANY_DEPTH if self._chosen.of("split", *PARTS) else other
        if any(own.columns for own in classes):
            return [widened(layout[0], paths, 1.0, other)]
        if not self._chosen.of("split", *PARTS):
            paths = [path for path in paths if not is_unlabelled_test(path)]
        text = widened(layout[0], paths, 1 - SMALL_SHARE, other)
        return with_all_classes(text, {path: self._labels[path] for path in paths})

    def _taken(self, layout: Sequence[str]) -> Iterator[str]:
        """The roles of a layout whose values now have another role. Raises DataError if these are the classes."""
        tree = self._files.tree
        fields = [
            field
            for own in self._chosen.all
            if not own.columns and own.role != "skip"
            for field in own.fields
            if own.role != "group" or len(own.fields) == 1
        ]
        matches = match_layout(tree, layout) if fields else {}
        places = [place for place, path in enumerate(tree.images) if path in matches]
        for role in set(next(iter(matches.values()), ())) - self._given:
            values = [found.get(role) for found in matches.values()]
            for field in fields:
                own = [field.values[place] for place in places]
                if role == "class" and own == values:
                    message = f"{field.name} has the classes, and now has another role"
                    raise DataError(message, hint="name the classes too, with " + Flag("role", {"class": "FIELD"}))
                if own == values or (role in ("owner", "domain") and divide_alike(own, values)):
                    yield role

    def _with_fields(self, reading: Reading, chosen: Sequence[Chosen], main: Family | None) -> Reading:
        recipe, patterns, roles = reading.recipe, [], defaultdict[str, list[Source]](list)
        for own in chosen:
            if pattern := self._group_pattern(own):
                patterns.append(pattern)
            else:
                role = "labels" if own.role == "class" and own.has_several_labels else own.role
                roles[role].append(own.source(main.file if main else None))
        for role, fields in roles.items():
            recipe = recipe.with_role(role, *fields)
        recipe = replace(recipe, groups=(*patterns, *self._chosen.neighbours))
        return replace(reading, recipe=self._files.joined.with_tables(recipe))

    def _group_pattern(self, chosen: Chosen) -> str | None:
        """The pattern for a group in parts of names. Unlike the field, it also ties `7.jpg` to `7_flipped.jpg`."""
        places = (field.source for own in self._chosen.of("group") for field in own.fields)
        if chosen.role != "group" or chosen.columns or any(isinstance(own, Place) and own.below for own in places):
            return None
        fields = [field for field in chosen.fields if isinstance(field, PathField)]
        depths = self._files.paths.depths
        has_deeper = any(path.count("/") > depths[0] for path in self._files.tree.images)
        if (len(fields) == 1 and fields[0].level) or (has_deeper and any(field.level > 0 for field in fields)):
            return None  # a pattern counts from the file, so it would miss the folder in deeper paths
        return group_pattern(fields, depths)


def _lost_classes(unread: Counter[str], layout: str) -> Iterator[Finding]:
    """A warning with the options that read all images, and that keep the owners of the layout."""
    if lost := sorted(name for name, count in unread.items() if count >= FEWEST_IMAGES):
        owners = field_in(layout, "owner") if "owner" in placeholders_in(layout) else ""
        option = Option(layout=(ANY_DEPTH,), roles={"owner": (owners,)} if owners else {})
        dropped = sorted(placeholders_in(layout) & {"group", "split"})
        cost = f", and name the {' and the '.join(dropped)} with " + Flag("role") if dropped else ""
        fix = "if these are classes too, add " + option.advice + cost
        yield Finding("lost classes", f"no image is read for {listed(lost)}", fix, role="class")


def _changes(before: Sequence[str], after: Sequence[str]) -> Iterator[Finding]:
    """Warnings on what a layout has gained and lost, so that it finds the chosen classes."""
    if added := [text for text in after[1:] if text not in before]:
        cure = "if these are illustrations or masks, leave them out with " + Flag("exclude")
        yield Finding("other depth", f"the images {listed(added)} lie at another depth, but are read too", cure)
    for role in ("owner", "group"):
        if role in placeholders_in(before[0]) - placeholders_in(after[0]):
            text = f"the {role}s of the layout {before[0]} are dropped, because it misses some images"
            yield Finding("lost role", text, "to keep them, add " + Flag("role", {role: "FIELD"}), role=role)
