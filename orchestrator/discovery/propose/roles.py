"""Gives fields the roles that the user has chosen. The roles that the user has not named stay as preselected.

Columns of the table that is read go into `columns`. Groups go into `groups` if a rule can express them. All other
fields go into the parameter `roles`.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from quorate.orchestrator.discovery.options import Option
from quorate.orchestrator.discovery.propose.chosen_fields import Chosen, ChosenFields
from quorate.orchestrator.discovery.propose.columns import Columns, divide_alike
from quorate.orchestrator.discovery.propose.fields import PathField
from quorate.orchestrator.discovery.propose.files import Files
from quorate.orchestrator.discovery.propose.folders import SMALL_SHARE, is_unlabelled_test, reading_of
from quorate.orchestrator.discovery.propose.layout_roles import (
    ANY_DEPTH,
    FEWEST_IMAGES,
    commonest_layout,
    field_in,
    group_pattern,
    widened,
    with_all_classes,
    without_roles,
)
from quorate.orchestrator.discovery.propose.tables import Family
from quorate.orchestrator.discovery.reading import COLUMN_OF, Reading
from quorate.orchestrator.formatting import listed
from quorate.schemas.errors import DataError
from quorate.workers.data.reading.field_roles import SELECTIONS
from quorate.workers.data.reading.image_texts import FLAGS
from quorate.workers.data.reading.layouts import match_layout
from quorate.workers.data.reading.part_names import part_named
from quorate.workers.data.reading.table_columns import TARGETS
from quorate.workers.data.train_test_split import PARTS

TABLE_KEYS = ("file", "skip_tables", "folder_columns", "header", "complete_split", "encoding")
"""The parameters that say how a table is opened."""


class Roles:
    """The readings with the fields that `--role` names. Raises ConfigError, DataError.

    has_owners: the preselected reading takes owners from paths. If not, no other reading may.
    """

    def __init__(self, files: Files, *, has_owners: bool) -> None:
        self._files, self._chosen = files, ChosenFields(files)
        if not (files.choices.names_split or self.table_of_classes):
            self._chosen.add_split_of_classes()
        given = {"split" if role in PARTS else role for role in files.choices.roles if role != "skip"}
        self._given = {*given, *(["domain"] if "owner" in given else [])}  # else the old owners remain as domains
        self._not_in_paths = self._given if has_owners else self._given | {"owner"}

    @property
    def table_of_classes(self) -> Family | None:
        """The table that has the chosen classes, if the data set `csv` can read them as its labels."""
        return next(map(self._family_of, self._chosen.of("class")), None)

    def of_table(self, family: Family) -> Reading:
        """The reading in which a table gives the classes."""
        reading = self._table_reading(family)
        if layout := reading.params.get("layout"):
            cleared = self._not_in_paths | set(self._taken(layout))
            if not reading.are_domains_owners:
                layout, cleared = [text.replace("{owner}", "{domain}") for text in layout], cleared - {"domain"}
            if "{split}" in str(reading.params["file"]):
                cleared -= {"split"}  # it still tells which images a table means
            reading = reading.changed({"layout": [without_roles(text, cleared) for text in layout]})
        return self._with_other_fields(reading, family)

    def of_folders(self, layout: Sequence[str], family: Family | None) -> Reading:
        """The reading in which other fields give the classes. layout, family: the preselected ones, for other roles."""
        family = family if family and (self._files.is_table or self._left_to(family)) else None
        chosen = (self._family_of(own) for own in self._chosen.all if own.role != "group")
        family = next(filter(None, chosen), None) or (family if len(self._chosen.of("class")) < 2 else None)
        family = None if family and family.has_labels_with_spaces else family
        cleared = self._not_in_paths | set(self._taken(layout))
        preselected = [without_roles(text, cleared) for text in layout]
        tree, layout = self._files.tree, self._layout(preselected, cleared)
        reading = reading_of(tree, layout).changed({}, *_changes(preselected, layout))
        if classes := self._chosen.values("class"):
            labels = {path: name for path, name in zip(tree.images, classes, strict=True) if name}
            reading = self._with_classes(reading, layout, labels)
        return self._with_other_fields(self._within_table(reading, family) if family else reading, family)

    def _with_classes(self, reading: Reading, layout: Sequence[str], labels: Mapping[str, str]) -> Reading:
        """A reading of folders with the chosen class of each path, and with a warning if it misses whole classes."""
        read = match_layout(self._files.tree, layout)
        counts = Counter(name for path, name in labels.items() if path in read)
        reading = replace(reading, classes=counts, dropped=[path for path in reading.dropped if path in labels])
        if self._files.choices.layout:
            return reading
        if len({read[path].get("owner") for path in labels if path in read}) < 2:
            layout = [without_roles(text, ["owner"]) for text in layout]
        unread = Counter(labels[path] for path in reading.dropped if labels[path] not in counts)
        return reading.changed({"layout": layout}, *_lost_classes(unread, layout[0]))

    def _left_to(self, family: Family) -> list[str]:
        """The preselected roles of some tables that the user has not given to other fields, apart from the class."""
        columns, fields = family.members[0]
        roles = {role for role, column in COLUMN_OF.items() if column in columns.roles} | fields.keys()
        return sorted(roles - self._given - {"class"})

    def _within_table(self, reading: Reading, family: Family) -> Reading:
        """A reading of folders, limited to the rows of a table that gives other roles than the class."""
        of_table = self._table_reading(family)
        columns = {role: name for role, name in of_table.params.get("columns", {}).items() if role not in TARGETS}
        kept = {key: of_table.params[key] for key in TABLE_KEYS if key in of_table.params}
        params = {**kept, **reading.params, "columns": {**columns, "label": None}}
        is_chosen = self._files.is_table or any(self._is_in(family, own) for own in self._chosen.all)
        if of_table.images < reading.classes.total() and not (is_chosen or self._files.choices.columns):
            roles = self._left_to(family)
            cure = f"{Option(roles=dict.fromkeys(roles, ()))} reads them, but drops the table's {' and '.join(roles)}"
            reading = reading.changed({}, f"warning: some images have a class but no row, and are left out ({cure})")
        return replace(reading, name="csv", params=params, are_domains_owners=of_table.are_domains_owners)

    def _family_of(self, chosen: Chosen) -> Family | None:
        """The table whose `columns` can give this role, if there is one."""
        columns, rivals = chosen.columns, self._chosen.of(chosen.role)
        if len(rivals) > 1 or chosen.role in SELECTIONS or len(columns) < len(chosen.fields):
            return None
        if not (family := columns[0].family) or any(field.table != family.file for field in columns):
            return None
        if family.has_labels_with_spaces or (len(columns) == 1 and family.lacks_somewhere(columns[0].title)):
            return None
        values = {value for field in columns for value in field.counts}
        if len(columns) > 1:
            are_flags = all(value.lower() in FLAGS for value in values) and all(field.is_filled for field in columns)
            return family if chosen.role == "class" and are_flags and columns[0].join.header else None
        return (
            None if chosen.role == "split" and not (all(map(part_named, values)) and columns[0].is_filled) else family
        )

    def _is_in(self, family: Family | None, chosen: Chosen) -> bool:
        own = self._family_of(chosen)
        return bool(own and family and own.file == family.file)

    def _table_reading(self, family: Family) -> Reading:
        names = {own.role: [f.column for f in own.columns] for own in self._chosen.all if self._is_in(family, own)}
        columns = {COLUMN_OF[role]: next(iter(names.get(role, ())), None) for role in self._given - {"class"}}
        chosen, classes = {**self._files.choices.columns, **columns}, names.get("class", [])
        members = [(Columns(own.whole, chosen, classes), fields) for own, fields in family.members]
        reading = self._files.tables.reading(family.file, members, family.skipped)
        file = without_roles(str(family.file), {"split"} if self._files.choices.roles.get("split") == () else ())
        if "{owner}" in file and not self._keeps_owners(family):  # the field still tells whose images a table means
            file, reading = file.replace("{owner}", "{domain}"), replace(reading, are_domains_owners=False)
        return reading.changed({"file": Path(file)})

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
        labels = {
            path: name for path, name in zip(files.tree.images, self._chosen.values("class"), strict=True) if name
        }
        paths = list(labels)
        other = without_roles(commonest_layout(files.tree.root, paths), cleared)
        other = ANY_DEPTH if self._chosen.of("split", *PARTS) else other
        if any(own.columns for own in classes):
            return [widened(layout[0], paths, 1.0, other)]
        if not self._chosen.of("split", *PARTS):
            paths = [path for path in paths if not is_unlabelled_test(path)]
        text = widened(layout[0], paths, 1 - SMALL_SHARE, other)
        return with_all_classes(text, {path: labels[path] for path in paths})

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
                    raise DataError(message, hint="name the classes too, with --role class=FIELD")
                if own == values or (role in ("owner", "domain") and divide_alike(own, values)):
                    yield role

    def _with_other_fields(self, reading: Reading, family: Family | None) -> Reading:
        rules, others = list[Any](), list[Chosen]()
        for own in (own for own in self._chosen.all if not self._is_in(family, own)):
            if rule := self._group_rule(own):
                rules.append(rule)
            else:
                others.append(own)
        root = {"root": self._files.tree.root} if others or any(isinstance(rule, dict) for rule in rules) else {}
        rules += [rule.model_dump() for rule in self._chosen.neighbours]
        return reading.changed({**root, **self._chosen.params(others), **({"groups": rules} if rules else {})})

    def _group_rule(self, chosen: Chosen) -> str | dict[str, Any] | None:
        """The rule of `groups` that says the same, if there is one. Users copy its pattern to `predict --per`."""
        is_by_folder = any("/" in own.written and not own.columns for own in self._chosen.of("group"))
        if chosen.role != "group" or is_by_folder:
            return None
        if chosen.columns:
            rule = chosen.columns[0].rule if len(chosen.fields) == 1 else None
            return rule.model_dump(mode="json", exclude_none=True) if rule else None
        fields = [field for field in chosen.fields if isinstance(field, PathField)]
        depths = self._files.paths.depths
        has_deeper = any(path.count("/") > depths[0] for path in self._files.tree.images)
        if (len(fields) == 1 and fields[0].level) or (has_deeper and any(field.level > 0 for field in fields)):
            return None  # a rule counts from the file, so it would miss the folder in deeper paths
        return group_pattern(fields, depths)


def _lost_classes(unread: Counter[str], layout: str) -> Iterator[str]:
    """A warning with the options that read all images, and that keep the owners of the layout."""
    if lost := sorted(name for name, count in unread.items() if count >= FEWEST_IMAGES):
        owners = field_in(layout, "owner") if "{owner" in layout else ""
        option = Option(layout=(ANY_DEPTH,), roles={"owner": (owners,)} if owners else {})
        dropped = [role for role in ("group", "split") if f"{{{role}" in layout]
        cost = f", and name the {' and the '.join(dropped)} with --role" if dropped else ""
        yield f"warning: no image is read for {listed(lost)} (if these are classes too, add {option}{cost})"


def _changes(before: Sequence[str], after: Sequence[str]) -> Iterator[str]:
    """Warnings on what a layout has gained and lost, so that it finds the chosen classes."""
    if added := [text for text in after[1:] if text not in before]:
        cure = "if these are illustrations or masks, leave them out with --exclude"
        yield f"warning: the images {listed(added)} lie at another depth, but are read too ({cure})"
    for role in ("owner", "group"):
        if f"{{{role}" in before[0] and f"{{{role}" not in after[0]:
            cure = f"to keep them, add --role {role}=FIELD"
            yield f"warning: the {role}s of the layout {before[0]} are dropped, because it misses some images ({cure})"
