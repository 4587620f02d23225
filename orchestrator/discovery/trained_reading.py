"""Reads new images as those of a model's run were read, as far as names say that the same is meant.

A column with the same name and a renamed class are taken over. A place in the paths, or a column of another table, may
mean something else in new data, so it is only offered.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

from quorate.orchestrator.discovery.labelled import Labelled, model_names, read_labelled
from quorate.orchestrator.discovery.layout_roles import field_in
from quorate.orchestrator.discovery.options import Option
from quorate.orchestrator.discovery.reading import COLUMN_OF, Choices
from quorate.orchestrator.discovery.true_labels import tables_of
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.names import matching_name
from quorate.schemas.objective import Objective
from quorate.workers.data._group_rules import as_tuple
from quorate.workers.data._opened_once import remembering_files
from quorate.workers.data.field_values import table_of
from quorate.workers.data.table_columns import plain


@dataclass(frozen=True)
class RunChoices:
    """What the parameters of a data set choose. fields: those of each role, as `--role` calls them.

    has_groups: also if no field stands for them. is_known: False if the columns that the user chose are not on record.
    """

    fields: Mapping[str, tuple[str, ...]]
    renames: Mapping[str, str]
    has_groups: bool = False
    is_known: bool = True

    @classmethod
    def of(cls, params: Mapping[str, Any]) -> Self:
        """From the parameters of `folder` or `csv`."""
        fields = {role: tuple(dict.fromkeys(_fields(params, role))) for role in ("class", "owner", "group")}
        has_groups = bool(fields["group"] or params.get("groups") or (params.get("columns") or {}).get("group"))
        return cls({role: names for role, names in fields.items() if names}, params.get("classes") or {}, has_groups)


class TrainedReading:
    """Reads a source for a model. trained: what its run has chosen. known, objective: as in `read_labelled`.

    added: the options that were taken over from the run.
    """

    def __init__(
        self,
        source: Path,
        choices: Choices,
        cache: Path,
        *,
        trained: RunChoices,
        known: Sequence[str],
        objective: Objective,
    ) -> None:
        self._source, self._choices, self._cache, self._objective = source, choices, cache, objective
        self._fields = {role: names for role, names in trained.fields.items() if not _is_named(role, choices)}
        self._renames = {} if choices.classes else {old: new for old, new in trained.renames.items() if new in known}
        self._known, self._old_and_new = known, (*known, *self._renames)
        self._trained = trained
        self._warnings: list[str] = []
        self.added = Option()

    @remembering_files()
    def read(self) -> Labelled:
        """The images, with notes on what was taken over and what was not. Raises ConfigError, DataError."""
        try:
            found = self._with(Option())
        except DataError as e:
            if names := self._fields.get("class"):
                e.hint = "; ".join(filter(None, [e.hint, f"the run had {Option(roles={'class': names})}"]))
            raise
        if found.experiment or found.site or found.data.name == "huggingface":
            return found
        for role, names in self._fields.items():
            if RunChoices.of(found.data.params).fields.get(role) != names:
                found = self._with_role(found, role, names)
        found = self._renamed(found)
        added = [f"read as for training, with {self.added}"] if str(self.added) else []
        return replace(found, notes=(*added, *found.notes, *self._warnings, *self._not_on_record(found)))

    def _not_on_record(self, found: Labelled) -> Iterator[str]:
        """Lines on choices of the run that cannot be named."""
        is_open = not (any(found.images.groups) or "group" in self._fields or _is_named("group", self._choices))
        if self._trained.has_groups and is_open:
            yield "warning: the run had groups; if these images have some too, name them with --role group=FIELD"
        tables = () if self._trained.is_known or self._choices.names_classes else tables_of(found.data)
        if any(table.roles.ignored and "suspicion" not in table.roles.ignored for table in tables):
            yield "the run's column of labels is not on record here; if it was another one, add --role class=NAME"

    def _with(self, option: Option) -> Labelled:
        choices = self.added.then(option).added_to(self._choices)
        return read_labelled(self._source, choices, self._cache, self._old_and_new, self._objective)

    def _with_role(self, found: Labelled, role: str, names: tuple[str, ...]) -> Labelled:
        """The images with the run's field for a role, if their own table has it. Otherwise warns if it may matter."""
        option, is_own = Option(roles={role: names}), _is_own_column(found, role, names)
        if not is_own and (role == "owner" or (role == "group" and any(found.images.groups))):
            return found
        try:
            other = self._with(option)
        except (ConfigError, DataError) as e:
            if is_own or role == "group":
                self._warnings.append(f"warning: the run had {option}, which does not fit these images: {e.message}")
            return found
        is_unknown = not model_names(other.images.classes, self._old_and_new)
        before, after = _labels(found), _labels(other)
        agree = before == after if is_own else all(after.get(path, own) == own for path, own in before.items())
        if role == "class" and (is_unknown or agree):
            return found
        is_same_table = other.data.params.get("file") == found.data.params.get("file")
        if is_own and is_same_table and (role == "class" or agree):
            self.added = self.added.then(option)
            return other
        self._warnings.append(f"warning: the run had {option}; if that field means the same here, add this option")
        return found

    def _renamed(self, found: Labelled) -> Labelled:
        """The images with the run's names for classes, if one of them shows that they still have the old names."""
        classes = found.images.classes
        names = {own: self._renames[old] for own, old in model_names(classes, list(self._renames)).items()}
        option = Option(classes={old: new for old, new in sorted(names.items()) if not matching_name(old, [new])})
        if names.keys() - model_names(classes, self._known).keys():
            self.added = self.added.then(option)
            return self._with(Option())
        if any(known != names[own] for own, known in model_names(names, self._known).items()):
            self._warnings.append(f"warning: the run had {option}; if these images have the old names, add that too")
        return found


def _fields(params: Mapping[str, Any], role: str) -> Iterator[str]:
    """The fields of a role. Usual columns and class folders are not among them, because they need no option."""
    tables, columns = params.get("tables") or {}, params.get("columns") or {}
    for name in as_tuple((params.get("roles") or {}).get(role, ())):
        yield name.replace(f"{table}:", "") if (table := table_of(name, tables)) else name
    for key in ("label", "labels") if role == "class" else (COLUMN_OF[role],):
        if (name := columns.get(key)) and name != key:
            yield name if params.get("header", True) else f"column{name}"
    if role == "class" and params.get("label_columns"):
        yield "+".join(params["label_columns"])
    if role == "group":
        in_layout = [field_in(text, role) for text in as_tuple(params.get("layout") or ()) if "{group" in text]
        yield from filter(None, [*in_layout, *map(_field_of_rule, as_tuple(params.get("groups") or ()))])


def _field_of_rule(rule: str | Mapping[str, Any]) -> str:
    """The field that a rule of `groups` stands for; empty if `--role` cannot say it."""
    if not isinstance(rule, str):
        return f"neighbours:{rule['neighbours']}" if "neighbours" in rule else str(rule["column"])
    if re.sub(r"\{group(:[^}]*)?\}|/|(?<![^/])\*(?![^/])", "", rule):
        return ""
    names = rule.split("/")
    places = [*(f"folder{level}" for level in range(1 - len(names), 0)), "name"]
    pairs = zip(places, names, strict=True)
    return "+".join(place + span for place, name in pairs for span in re.findall(r"\{group([^}]*)\}", name))


def _is_named(role: str, choices: Choices) -> bool:
    """Whether the user has chosen this role."""
    if role == "class":
        return choices.names_classes
    in_layout = any(f"{{{role}" in text for text in choices.layout)
    return in_layout or role in choices.roles or COLUMN_OF[role] in choices.columns


def _is_own_column(found: Labelled, role: str, names: Sequence[str]) -> bool:
    """Whether the table that was read has these columns. Labels that are called true do not give way to them."""
    for table in tables_of(found.data)[:1]:
        places = {plain(title): i for i, title in enumerate(table.sheet.header) if table.roles.has_header}
        titles = [own for name in map(plain, names) for own in ([name] if name in places else name.split("+"))]
        if places.keys() >= set(titles):
            is_true = table.target is not None and table.is_called_true(table.target)
            return role != "class" or not (is_true or any(table.has_answers(places[title]) for title in titles))
    return False


def _labels(found: Labelled) -> dict[Path, set[str]]:
    return dict(zip(found.images.paths, map(set, found.labels), strict=True))
