"""Reads new images as those of a model's run were read, as far as names say that the same is meant.

A column with the same name and a renamed class are taken over. A place in the paths, or a column of another table, may
mean something else in new data, so it is only offered.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.orchestrator.discovery.options import Option
from quorate.orchestrator.discovery.reading import COLUMN_OF, Choices
from quorate.orchestrator.use.labelled.run_choices import RunChoices
from quorate.orchestrator.use.labelled.source import Labelled, model_names, possibly_missing, read_labelled
from quorate.orchestrator.use.labelled.true_labels import ReadTable, tables_of
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.objective import Objective
from quorate.workers.data._opened_once import remembering_files
from quorate.workers.data.reading.path_fields import PATH_FIELD
from quorate.workers.data.reading.tables import plain

CODE = re.compile(r"-?\d+(\.0)?")
"""A number for a class. pandas writes `1.0` if a column has empty cells."""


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
        self._options = {role: option for role, option in trained.options.items() if not _is_named(role, choices)}
        self._renames = {old: new for old, new in trained.renames.items() if new in known}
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
                e.hint = "; ".join(filter(None, [e.hint, self._trained.had(option)]))
            raise
        if found.experiment or found.site or found.data.name == "huggingface":
            return found
        for role, option in self._options.items():
            if RunChoices.of(found.data.params).options.get(role) != option:
                found = self._with_role(found, role, option)
        found = self._renamed(found)
        how = f"in {self._trained.file}" if self._trained.file else "for training"
        added = [f"read as {how}, with {self.added}"] if str(self.added) else []
        warnings = [f"warning: {offer}; {advice}" for offer, advice in self._offers.items()]
        notes = (*added, *found.notes, *warnings, *self._not_on_record(found))
        return replace(found, notes=notes, offers=tuple(self._offers))

    def _not_on_record(self, found: Labelled) -> Iterator[str]:
        """Lines on choices of the run that cannot be named."""
        is_open = not (any(found.images.groups) or "group" in self._options or _is_named("group", self._choices))
        if self._trained.has_groups and is_open:
            yield f"warning: {self._trained.had('groups')}; if these images have some too, add --role group=FIELD"
        tables = () if self._trained.is_known or self._choices.names_classes else tables_of(found.data)
        if any(table.roles.ignored for table in tables) and not _is_reviewed(found):
            yield "the run's column of labels is not on record here; if it was another one, add --role class=NAME"

    def _with(self, option: Option) -> Labelled:
        """The model's own names come first, because `cat/1/` is a patient even if the run had a class `1`."""
        choices = self.added.then(option).added_to(self._choices)
        if self._renames:
            with suppress(DataError):
                found = read_labelled(self._source, choices, self._cache, self._known, self._objective)
                if model_names(found.images.classes, self._old_and_new):
                    return found
        return read_labelled(self._source, choices, self._cache, self._old_and_new, self._objective)

    def _with_role(self, found: Labelled, role: str, option: Option) -> Labelled:
        """The images with the run's field for a role, if their own table has it. Otherwise warns if it may matter."""
        is_own = _is_own_column(found, role, option)
        is_settled = {"class": _is_reviewed(found), "owner": True, "group": any(found.images.groups)}[role]
        if is_settled and not is_own:
            return found
        try:
            other = self._with(option)
        except (ConfigError, DataError) as e:
            if is_own or role == "group":
                self._warn(option, f"that does not fit these images: {e.message}")
            return found
        if is_own and role == "class" and 2 * self._filled(other) < self._filled(found):
            self._warn(option, "that column is not taken over, because most of its values are missing")
            return found
        if is_own and self._can_replace(found, other, role):
            self.added = self.added.then(option)
            return other
        if role != "class" or self._contradicts(found, other, is_own=is_own):
            self._warn(option, "if that field means the same here, add this option")
        return found

    def _filled(self, found: Labelled) -> int:
        """How many images have a label other than a word for a missing value."""
        missing = possibly_missing(found.images, self._old_and_new)
        return sum(not missing.issuperset(labels) for labels in found.labels)

    def _can_replace(self, found: Labelled, other: Labelled, role: str) -> bool:
        """Whether a reading with another column is safe to take. A further column of 0 and 1 may be a new class."""
        if not self._trained.is_final or other.data.params.get("file") != found.data.params.get("file"):
            return False
        if role != "class":
            return _labels(other) == _labels(found)
        have_flags = all("label_columns" in own.data.params for own in (found, other))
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
        now, then = RunChoices.of(found.data.params), self._trained
        is_same_field = (now.has_table, now.options.get("class")) == (then.has_table, then.options.get("class"))
        expected = {*self._known, *self._trained.renames, *self._choices.classes.values()}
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


def _is_named(role: str, choices: Choices) -> bool:
    """Whether the user has chosen this role."""
    if role == "class":
        return choices.names_classes
    in_layout = any(f"{{{role}" in text for text in choices.layout)
    return in_layout or role in choices.roles or COLUMN_OF[role] in choices.columns


def _is_own_column(found: Labelled, role: str, option: Option) -> bool:
    """Whether all tables that were read have the columns of an option."""
    names = [name for name in option.roles.get(role, ()) if not PATH_FIELD.fullmatch(name)]
    names += filter(None, option.columns.values())
    tables = tables_of(found.data)
    return bool(names and tables) and all(_can_give(table, role, names) for table in tables)


def _can_give(table: ReadTable, role: str, names: Sequence[str]) -> bool:
    """Labels that are called true give way to no other column, and no labels give way to the answers of a model."""
    places = {plain(title): i for i, title in enumerate(table.sheet.header) if table.roles.has_header}
    titles = [own for name in map(plain, names) for own in ([name] if name in places else name.split("+"))]
    if not places.keys() >= set(titles):
        return False
    is_true = table.target is not None and table.is_called_true(table.target)
    return role != "class" or not (is_true or any(table.has_answers(places[title]) for title in titles))


def _is_reviewed(found: Labelled) -> bool:
    """Whether the labels are those of a review's table."""
    return any("suspicion" in table.roles.ignored for table in tables_of(found.data))


def _labels(found: Labelled) -> dict[Path, set[str]]:
    return dict(zip(found.images.paths, map(set, found.labels), strict=True))
