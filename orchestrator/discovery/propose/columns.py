"""Guesses what the columns of a table mean, from their names and their values."""

import re
import shlex
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from difflib import get_close_matches
from functools import cached_property
from typing import Any

from quorate.orchestrator.discovery.options import Option, Question
from quorate.orchestrator.discovery.propose.sheets import Sheet
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading
from quorate.workers.data.reading.image_texts import FLAGS, split_labels
from quorate.workers.data.reading.part_names import part_named
from quorate.workers.data.reading.table_columns import NO_LABEL, TARGETS, flag_columns, is_group_name, plain
from quorate.workers.data.reading.unused_rows import FEW_DISPUTED
from quorate.workers.data.train_test_split import PARTS

LABEL_WORDS = (
    *("label", "class", "classification", "diagnosis", "dx", "category"),
    *("target", "finding", "defect", "choice", "species"),
)
"""Words in the name of a column with labels, the likeliest first."""

CAPTION_NAMES = ("caption", "captions", "text")
ROLE_NAMES = {
    "split": re.compile(r".*split.*|set|subset|partition|usage"),
    "client": re.compile(r"(client|owner|site|hospital|clinic|cent(er|re)|institution|factory)([ _-]?(id|name))?"),
    "domain": re.compile("domain"),
}

PERSON = re.compile("pat|subject|person|mrn|pid", re.IGNORECASE)

FEWEST_GROUPS = 8
"""With fewer values, a column such as `part` names kinds, not pieces."""

MOST_OPTIONS = 6
_MANY_VALUES = 12


class Columns:
    """The roles of the columns of a sheet, as indices. chosen: those that the user has named. Raises DataError.

    classes: the column that the user has chosen for one label or several, or the columns with 0 or 1 for each class.
    unlabelled: the number of rows without a label, which `whole` has and `sheet` has not.
    """

    def __init__(self, sheet: Sheet, chosen: Mapping[str, str | None], classes: Sequence[str] = ()) -> None:
        self.whole = self.sheet = sheet
        self.unlabelled, self._chosen_flags = 0, [name for name in classes if name in sheet.header and classes[1:]]
        if len(classes) == 1:
            chosen = {**chosen, self._kind_of_target(sheet.index_of(classes[0])): classes[0]}
        self._find_roles(chosen)
        if "label" in self.roles and not NO_LABEL.isdisjoint(cells := sheet.values(self.roles["label"])):
            labelled = [row for row, cell in zip(sheet.rows, cells, strict=True) if cell not in NO_LABEL]
            self.sheet = replace(sheet, rows=labelled or sheet.rows)  # the other rows may lack more than a label
            self.unlabelled = len(sheet.rows) - len(self.sheet.rows)
            self._find_roles({**chosen, "label": sheet.header[self.roles["label"]]})

    def _find_roles(self, chosen: Mapping[str, str | None]) -> None:
        sheet = self.sheet
        self.roles = {"path": sheet.path} | {role: sheet.index_of(name) for role, name in chosen.items() if name}
        for role in (*ROLE_NAMES, "group"):
            if role not in chosen and (fitting := [i for i in self._free if self._fits(role, i)]):
                self.roles[role] = min(fitting, key=self._preference)
        if self.target is None and not self._chosen_flags:
            self.roles |= self._guess_target()

    @property
    def target(self) -> int | None:
        """The column with the labels or captions, if there is a single one."""
        return next((self.roles[role] for role in TARGETS if role in self.roles), None)

    @cached_property
    def flags(self) -> dict[str, list[bool]]:
        """The columns with 0 or 1 for one class each, with their values, if no single column has the labels."""
        columns = self._flag_columns if self.target is None else {}
        return {name: [FLAGS[cell.lower()] for cell in self.sheet.values(i)] for name, i in columns.items()}

    @cached_property
    def labels(self) -> list[str]:
        """What each row says that its image shows; empty if that is not known."""
        if self.target is not None:
            return self.sheet.values(self.target)
        rows = zip(*self.flags.values(), strict=True)
        return ["|".join(name for name, is_set in zip(self.flags, row, strict=True) if is_set) for row in rows]

    @property
    def tags(self) -> Counter[str]:
        """How often each label occurs in a column with several for each image."""
        found = Counter[str]()
        for cell in self.labels if "labels" in self.roles else ():
            with suppress(DataError):  # reported with its row when the table is read
                found.update(split_labels(cell, None, ""))
        return found

    @property
    def candidates(self) -> list[int]:
        """The unused columns that could hold classes. Those with very many values come last."""
        found = [i for i in self._free if 2 <= self._distinct(i) <= max(2, len(self.sheet.rows) // 2)]
        return sorted(found, key=lambda i: (not label_rank(self.sheet.header[i]), self._distinct(i) > _MANY_VALUES))

    @property
    def other_labels(self) -> list[int]:
        """The unused columns whose names suggest labels too, and that say something else."""
        named = [i for i in self.candidates if label_rank(self.sheet.header[i])]
        return [i for i in named if self.labels and not divide_alike(self.sheet.values(i), self.labels)]

    def params(self, *, by_number: bool = False) -> dict[str, Any]:
        """The parameters of the data set `csv` for these roles, without those that have their default."""
        names = {role: str(i + 1) if by_number else self.sheet.header[i] for role, i in self.roles.items()}
        implied = ("path", "label", *ROLE_NAMES)
        columns: dict[str, str | None] = {r: name for r, name in names.items() if plain(name) != r or r not in implied}
        unused = [plain(self.sheet.header[i]) for i in self._free]
        columns |= {r: None for r in ROLE_NAMES if r not in names and get_close_matches(r, unused, cutoff=0.8)}
        is_one_hot = bool(self.flags) and all(sum(row) == 1 for row in zip(*self.flags.values(), strict=True))
        found = {"columns": columns, "label_columns": list(self.flags), "one_hot": is_one_hot}
        found["folder_columns"] = list(self.sheet.folders)
        if "split" in self.roles:
            found["complete_split"] = set(map(part_named, self.sheet.values(self.roles["split"]))) != set(PARTS)
        header = {} if self.sheet.has_header else {"header": False}
        return header | {key: value for key, value in found.items() if value}

    def option(self, column: int) -> str:
        """The option that makes a column the labels, with some of its values."""
        return f"--column {shlex.quote(f'label={self.sheet.header[column]}')} ({self.sheet.examples(column)})"

    def is_like(self, other: "Columns") -> bool:
        """Whether one set of parameters reads both tables."""
        if self.flags.keys() & other.flags.keys():
            return (
                self.params().get("columns") == other.params().get("columns")
                and self.roles.keys() == other.roles.keys()
            )
        is_same_place = self.roles == other.roles and len(self.sheet.header) == len(other.sheet.header)
        return is_same_place or (self.params() == other.params() and self.roles.keys() == other.roles.keys())

    def question(self) -> DataError | None:
        """Asks which column has the images or the labels, if that is not known."""
        sheet = self.sheet
        if sheet.rival is not None:
            answers = [(Option(columns={"path": sheet.header[i]}), "") for i in (sheet.path, sheet.rival)]
            return Question(f"{sheet.file}: which column names the images?", answers)
        if self.labels:
            return None
        message = f"{sheet.file}: which column has the classes?"
        answers = [
            (Option(columns={"labels" if self._has_several_labels(i) else "label": sheet.header[i]}), sheet.examples(i))
            for i in self.candidates
        ]
        if not answers:
            return DataError(message, hint="it needs two different labels")
        return Question(message, answers[:MOST_OPTIONS])

    @property
    def _free(self) -> list[int]:
        return [i for i, name in enumerate(self.sheet.header) if name and i not in self.roles.values()]

    @property
    def _flag_columns(self) -> dict[str, int]:
        names = flag_columns(self.sheet.header, self.sheet.rows) if self.sheet.has_header else []
        if other := next((name for name in self._chosen_flags if name not in names), None):
            hint = "columns can be joined if each has 0 or 1 for one class"
            raise DataError(f"{self.sheet.file}: the column {other!r} has other values than 0 and 1", hint=hint)
        columns = {name: i for name in self._chosen_flags or names if (i := self.sheet.index_of(name)) in self._free}
        return columns if len(columns) > 1 or self._chosen_flags else {}

    def _distinct(self, column: int) -> int:
        return len(set(self.sheet.values(column)) - {""})

    def _preference(self, column: int) -> tuple[bool, int]:
        """A person comes first, and then the column with fewer values, because a lot has several parts."""
        return not PERSON.search(self.sheet.header[column]), self._distinct(column)

    def _fits(self, role: str, column: int) -> bool:
        name, values = plain(self.sheet.header[column]), set(self.sheet.values(column))
        if role == "group":
            fewest = 3 if PERSON.search(name) else FEWEST_GROUPS
            return is_group_name(name) and fewest <= len(values) < len(self.sheet.rows)
        is_named = bool(ROLE_NAMES[role].fullmatch(name))
        if role == "split":
            return all(map(part_named, values)) and (is_named or len(values) > 1)
        return is_named

    def _guess_target(self) -> dict[str, int]:
        """The column with labels or captions, if the names or the values leave no doubt."""
        ranks = {i: rank for i in self._free if (rank := label_rank(self.sheet.header[i]))}
        captions = [i for i in self._free if plain(self.sheet.header[i]) in CAPTION_NAMES]
        if captions and not ranks:
            return {"caption": captions[0]}
        if not ranks and (len(self._free) != 1 or not self.candidates):
            return {}
        column = min(ranks, key=ranks.__getitem__) if ranks else self.candidates[0]
        return {"labels": column} if self._has_several_labels(column) else {"label": self._in_words(column)}

    def _kind_of_target(self, column: int) -> str:
        if plain(self.sheet.header[column]) in CAPTION_NAMES:
            return "caption"
        return "labels" if self._has_several_labels(column) else "label"

    def _has_several_labels(self, column: int) -> bool:
        """Whether cells list several labels, or more than a few images have rows with different ones."""
        cells, paths = self.sheet.values(column), self.sheet.values(self.sheet.path)
        is_plural = plain(self.sheet.header[column]).endswith("labels")
        separators = re.compile(r"^\[|[|;,]|^$" if is_plural else r"^\[|\|")
        pairs = set(zip(paths, map(reading, cells), strict=True))
        return any(map(separators.search, cells)) or len(pairs) - len(set(paths)) > FEW_DISPUTED * len(set(paths))

    def _in_words(self, column: int) -> int:
        """The column, or one that has a word for each of its numbers."""
        numbers = self.sheet.values(column)
        if not all(map(str.isdecimal, numbers)):
            return column
        same = (i for i in self._free if divide_alike(self.sheet.values(i), numbers))
        return next((i for i in same if not any(map(str.isdecimal, self.sheet.values(i)))), column)


def label_rank(name: str) -> tuple[int, int] | None:
    """How much the name of a column suggests labels: the lower, the more. None if it does not."""
    words = re.findall(r"[^\W_]+", plain(re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name)))
    ranks = [i for i, known in enumerate(LABEL_WORDS) if {known, f"{known}s"} & set(words)]
    return (len(words), ranks[0]) if ranks else None


def divide_alike(one: Sequence[object], other: Sequence[object]) -> bool:
    """Whether two lists of names differ only in what they call things."""
    return len(set(one)) == len(set(other)) == len(set(zip(one, other, strict=True)))
