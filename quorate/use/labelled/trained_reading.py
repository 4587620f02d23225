"""Reads new images as those of a model's run were read, as far as names say that the same is meant.

A column with the same name and a renamed class are taken over. A place in the paths, or a column of another table, may
mean something else in new data, so it is only offered.

The user's options win. `exclude`, `skip` and `separator` are never taken over.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from quorate.data._opened_once import remembering_files
from quorate.data.reading.fields import MAIN, Column, Source, columns_in, combine, parts_of_field
from quorate.data.reading.group_rules import TOKEN
from quorate.data.reading.name_parts import split_token
from quorate.data.reading.neighbours import NeighbourRule
from quorate.data.reading.path_fields import PATH_FIELD, Place
from quorate.data.reading.path_patterns import placeholders_in
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import plain
from quorate.discovery.options import Option, Question
from quorate.discovery.propose.layout_roles import field_in
from quorate.discovery.propose.titles import Title
from quorate.discovery.reading import COLUMN_OF, Choices
from quorate.schemas.advice import Flag, advise, for_caller, joined
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.objective import Objective
from quorate.use.labelled.source import Labelled, model_names, read_labelled

CODE = re.compile(r"-?\d+(\.0)?")
"""A number for a class. pandas writes `1.0` if a column has empty cells."""


@dataclass(frozen=True)
class Trained:
    """How a model's run has read its images. is_known: False if its column of labels is not on record.

    is_final: False if the model was adapted since, maybe with other choices. file: the site's, if it has the recipe.
    """

    recipe: Recipe
    is_known: bool = True
    is_final: bool = True
    file: str = ""

    def had(self, what: Option | str) -> str:
        """The beginning of a sentence on a choice. A site's file may have changed since the run."""
        return f"{self.file} has {what}" if self.file else f"the run had {what}"


class TrainedReading:
    """Reads a source for a model. trained: what its run has chosen.

    known, objective, takes_captions: as in `read_labelled`. added: the options that were taken over from the run.
    """

    def __init__(
        self,
        source: Path,
        choices: Choices,
        cache: Path,
        *,
        trained: Trained,
        known: Sequence[str],
        objective: Objective,
        takes_captions: bool = False,
    ) -> None:
        self._choices = choices
        self._objective = objective
        self._read = partial(read_labelled, source, cache=cache, objective=objective, takes_captions=takes_captions)
        roles = (role for role in ("class", "owner", "group") if not _is_named(role, choices))
        self._options = {role: option for role in roles if (option := option_for(trained.recipe, role))}
        self._renames = {old: new for old, new in trained.recipe.classes.items() if new in known}
        self._trained, self._known, self._old_and_new = trained, known, (*known, *self._renames)
        self._offers: dict[str, str] = {}
        self.added = Option()

    @remembering_files()
    def read(self) -> Labelled:
        """The images, with notes on what was taken over and what was not. Raises ConfigError, DataError."""
        try:
            found = self._with(Option())
        except DataError as e:
            if option := self._options.get("class"):
                e.hint = joined("; ", filter(None, [e.hint, self._trained.had(option)]))
            raise
        if found.experiment or found.site or found.data.name == "huggingface":
            return found
        for role, option in self._options.items():
            if option_for(found.recipe, role) != option:
                found = self._with_role(found, role, option)
        found = self._renamed(self._with_meanings(found))
        how = f"in {self._trained.file}" if self._trained.file else "for training"
        added = [f"read as {how}, with " + self.added.advice] if str(self.added) else []
        warnings = [f"warning: {offer}; {advice}" for offer, advice in self._offers.items()]
        notes = tuple(map(for_caller, (*added, *found.notes, *warnings, *self._not_on_record(found))))
        return replace(found, notes=notes, offers=tuple(self._offers))

    def _not_on_record(self, found: Labelled) -> Iterator[str]:
        """Lines on choices of the run that cannot be named."""
        recipe = self._trained.recipe
        is_open = not (any(found.images.groups) or "group" in self._options or _is_named("group", self._choices))
        if has_groups(recipe) and is_open:
            yield advise(
                "warning: {}; if these images have some too, add {}",
                self._trained.had("groups"),
                Flag("role", {"group": "FIELD"}),
            )
        is_numbered = recipe.main_column(recipe.target).isdecimal() and "class" not in self._options
        is_known = self._choices.names_classes or (self._trained.is_known and not is_numbered)
        if not is_known and found.images.classes and found.unused_columns and not _is_reviewed(found):
            yield advise(
                "the run's column of labels is not on record here; if it was another one, add {}",
                Flag("role", {"class": "NAME"}),
            )

    def _with(self, option: Option) -> Labelled:
        """The model's own names come first, because `cat/1/` is a patient even if the run had a class `1`."""
        choices = self.added.then(option).added_to(self._choices)
        if self._renames:
            with suppress(DataError):
                found = self._read(choices, known=self._known)
                if model_names(found.images.classes, self._old_and_new):
                    return found
        return self._read(choices, known=self._old_and_new)

    def _with_role(self, found: Labelled, role: str, option: Option) -> Labelled:
        """The images with the run's field for a role, if their own table has it. Otherwise warns if it may matter."""
        is_own = _has_columns(found, self._trained.recipe, role)
        is_settled = {"class": _is_reviewed(found), "owner": True, "group": any(found.images.groups)}[role]
        if is_settled and not is_own:
            return found
        try:
            other = self._with(option)
        except (ConfigError, DataError) as e:
            if is_own or role == "group" or isinstance(e, Question):
                self._warn(option, f"that does not fit these images: {e.message}")
            return found
        if is_own and role == "class" and 2 * _filled(other) < _filled(found):
            self._warn(option, "that column is not taken over, because most of its values are missing")
            return found
        if is_own and self._can_replace(found, other, role):
            self.added = self.added.then(option)
            return other
        if role != "class" or self._contradicts(found, other, is_own=is_own):
            self._warn(option, "if that field means the same here, add this option")
        return found

    def _with_meanings(self, found: Labelled) -> Labelled:
        """The images with the run's meanings of unknown labels, for the kinds that the user has not named."""
        of_run, named = self._trained.recipe.unknown_labels, self._choices.unknown_labels
        option = Option(unknown_labels={kind: meaning for kind, meaning in of_run.items() if kind not in named})
        if not (option.unknown_labels and found.recipe.label_columns):
            return found
        self.added = self.added.then(option)
        return self._with(Option())

    def _can_replace(self, found: Labelled, other: Labelled, role: str) -> bool:
        """Whether a reading with another column is safe to take. A further column of 0 and 1 may be a new class."""
        if not self._trained.is_final or other.recipe.file != found.recipe.file:
            return False
        if role != "class":
            return _labels(other) == _labels(found)
        have_flags = found.recipe.flags and other.recipe.flags
        fits = other.images.objective == self._objective and bool(model_names(other.images.classes, self._old_and_new))
        return fits and not (have_flags and found.images.objective == self._objective)

    def _contradicts(self, found: Labelled, other: Labelled, *, is_own: bool) -> bool:
        """Whether the run's field gives some images other labels that the model could be scored on."""
        if other.images.objective == "multi_label" != self._objective:
            return False
        labels = _labels(other)
        differs = any(labels.get(path, own) != own for path, own in _labels(found).items())
        return differs and (is_own or bool(model_names(other.images.classes, self._old_and_new)))

    def _has_same_codes(self, found: Labelled) -> bool:
        """Numbers only mean the same in the same field, and if the run has had all of them."""
        is_same_field = _class_field(found.recipe) == _class_field(self._trained.recipe)
        expected = {*self._known, *self._trained.recipe.classes, *self._choices.classes.values()}
        codes = list(filter(CODE.fullmatch, found.images.classes))
        return is_same_field and len(model_names(codes, list(expected))) == len(codes)

    def _warn(self, option: Option, advice: str) -> None:
        self._offers[self._trained.had(option)] = advice

    def _renamed(self, found: Labelled) -> Labelled:
        """The images with the run's names for classes, unless their present names may mean something else."""
        classes = [name for name in found.images.classes if name not in self._choices.classes.values()]
        names = {own: self._renames[old] for own, old in sorted(model_names(classes, list(self._renames)).items())}
        known = model_names(names, self._known)
        option = Option(classes={old: new for old, new in names.items() if known.get(old) != new})
        if not option.classes:
            return found
        is_clear = not any(map(CODE.fullmatch, option.classes)) or self._has_same_codes(found)
        if is_clear and self._trained.is_final and known.keys().isdisjoint(option.classes):
            with suppress(DataError):
                found = self._with(option)
                self.added = self.added.then(option)
                return found
        self._warn(option, "if these images have the old names, add that too")
        return found


def _filled(found: Labelled) -> int:
    """How many images have a label."""
    return sum(map(bool, found.labels))


def _is_named(role: str, choices: Choices) -> bool:
    """Whether the user has chosen this role."""
    if role == "class":
        return choices.names_classes
    return role in {*placeholders_in(*choices.layout), *choices.roles} or COLUMN_OF[role] in choices.columns


def _class_field(recipe: Recipe) -> tuple[bool, Option | None]:
    """Whether a table lists the images, and the option for its classes. A run need not name the usual columns."""
    is_usual = plain(recipe.main_column(recipe.target)) in ("label", "labels", "2", "column2")
    return bool(recipe.file), None if is_usual else option_for(recipe, "class")


def _has_columns(found: Labelled, trained: Recipe, role: str) -> bool:
    """Whether all tables that were read have the run's columns for a role.

    No labels give way to the answers of a model.
    """
    parts = [part for own in fields_of(trained, role) if columns_in(own) for part in parts_of_field(own)]
    titles = [plain(column.title) for column in columns_in(*parts) if column.title]
    for table in found.tables:
        if not (table.has_header and set(titles) <= set(map(plain, table.header))):
            return False
        if role == "class" and any(Title(title).is_of_a_model for title in titles):
            return False
    return bool(found.tables) and 0 < len(titles) == len(parts)


def _is_reviewed(found: Labelled) -> bool:
    """Whether the labels are those of a review's table."""
    return "suspicion" in found.unused_columns


def _labels(found: Labelled) -> dict[Path, set[str]]:
    return dict(zip(found.images.paths, map(set, found.labels), strict=True))


def fields_of(recipe: Recipe, role: str) -> list[Source]:
    """The fields that need an option for a role. `label` needs none, and a column's number means nothing elsewhere."""
    fields = [*recipe.roles.get(role, ()), *(recipe.roles.get("labels", ()) if role == "class" else ())]
    fields += _other_groups(recipe) if role == "group" else ()
    match fields:
        case [Column(table, title), *others] if table == MAIN and title.isdecimal():
            return others if recipe.tables[MAIN].header else [Column(MAIN, f"column{title}"), *others]
        case [only] if only == Column(MAIN, COLUMN_OF[role]):
            return []
    return fields


def option_for(recipe: Recipe, role: str) -> Option | None:
    """The option that chooses a role as the recipe does; None if it needs none, or if there is none."""
    fields = fields_of(recipe, role)
    match fields:
        case [Column(table, title), *_] if table == MAIN and PATH_FIELD.fullmatch(title):  # `--role` takes the file's
            return Option(
                columns={"labels" if (role, recipe.target) == ("class", "labels") else COLUMN_OF[role]: title}
            )
    names = ["+".join(map(_without_table, parts_of_field(field))) for field in fields]
    if role == "group":
        names += [f"neighbours:{rule.neighbours}" for rule in recipe.groups if isinstance(rule, NeighbourRule)]
    if names:
        return Option(roles={role: tuple(dict.fromkeys(names))})
    ends = (text.rpartition("/")[2] for text in recipe.layout)
    layout = tuple(f"**/{end}" for end in ends if "class" in placeholders_in(end) and end != "{class}")
    return Option(layout=layout) if layout and role == "class" else None


def has_groups(recipe: Recipe) -> bool:
    """Whether a recipe names groups, also if no option stands for them."""
    return bool("group" in recipe.roles or recipe.groups or any(_other_groups(recipe)))


def _without_table(field: Source) -> str:
    return field.title or field.table if isinstance(field, Column) else str(field)


def _other_groups(recipe: Recipe) -> Iterator[Source]:
    """The fields that give groups without having that role."""
    if recipe.old and recipe.old.group:
        yield recipe.old.group
    layouts = (text for text in recipe.layout if "group" in placeholders_in(text))
    yield from filter(None, (Place.parse(field_in(text, "group")) for text in layouts))
    for rule in recipe.groups:
        if isinstance(rule, str):
            yield from _of_pattern(rule)
        elif not isinstance(rule, NeighbourRule):
            yield rule.field


def _of_pattern(rule: str) -> list[Source]:
    """The field that a pattern such as `{group}/*/{group:2}` stands for; none if it has any other text."""
    names = enumerate(rule.split("/"), -rule.count("/"))
    tokens = [(level, token) for level, name in names if name != "*" for token in TOKEN.split(name) if token]
    if not all(placeholders_in(token) for _, token in tokens):
        return []
    return [combine([Place(level, split_token(token)[1]) for level, token in tokens])]
