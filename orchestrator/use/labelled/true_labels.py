"""The labels of a table for a command that relies on them: never a model's answers, and in the form of the model's."""

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from quorate.infra.file_status import is_dir
from quorate.orchestrator.discovery.check.trial import read
from quorate.orchestrator.discovery.decision import Decision
from quorate.orchestrator.discovery.options import Answer, Option, Question
from quorate.orchestrator.discovery.propose.columns import label_rank
from quorate.orchestrator.discovery.propose.search import MOST_OTHERS, search
from quorate.orchestrator.discovery.propose.sheets import Sheet
from quorate.orchestrator.discovery.reading import Choices, Reading
from quorate.orchestrator.formatting import counted
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data
from quorate.schemas.names import reading as plain_name
from quorate.workers.data.images import Images
from quorate.workers.data.reading.cells import FLAGS
from quorate.workers.data.reading.old_keys import TARGETS
from quorate.workers.data.reading.tables import plain, table_files
from quorate.workers.datasets.csv import Csv

ANSWERS = re.compile(r"predict|suggest|(?<![a-z])preds?(?![a-z])")
TRUTH = re.compile(r"tru(e|th)|actual|correct|gold|reference|(?<![a-z])gt(?![a-z])")
OF_PREDICT = re.compile(r"class(_\d+)?|labels")
"""The columns that `quorate predict --csv` writes beside `probability`."""


@dataclass(frozen=True)
class ReadTable:
    """A table of a data set: its cells, and the roles of its columns."""

    sheet: Sheet
    roles: "ImageTable"

    @property
    def target(self) -> int | None:
        """The column with the labels, if there is a single one."""
        return self.roles.places.get("label", self.roles.places.get("labels"))

    @property
    def cells(self) -> list[str]:
        """The cells of that column."""
        return [] if self.target is None else self.sheet.values(self.target)

    @property
    def has_several(self) -> bool:
        """Whether a cell lists labels, or an image has several rows."""
        paths = self.sheet.values(self.roles.places["path"])
        return any(re.search(r"[|;,\[]", cell) for cell in self.cells) or len(set(paths)) < len(paths)

    def has_answers(self, column: int) -> bool:
        """Whether the header says that a model has filled a column."""
        names = list(map(plain, self.sheet.header))
        is_of_predict = {"class", "probability"} <= set(names) and OF_PREDICT.fullmatch(names[column])
        return bool(is_of_predict or ANSWERS.search(names[column]))

    def is_called_true(self, column: int) -> bool:
        """Whether the header says that a column has the true labels."""
        return bool(TRUTH.search(plain(self.sheet.header[column])))


def tables_of(data: Data) -> list[ReadTable]:
    """The tables that list the images; none for folders. Raises DataError."""
    if data.name != "csv":
        return []
    params, found = Csv.Params.model_validate(data.params), []
    for file in table_files(params.file, params.skip_tables):
        table = params.open(file)
        rows = [cells for _, cells in table.text.rows(table.text.top)]
        header = rows.pop(0) if table.has_header else [str(i + 1) for i in range(table.width)]
        found.append(ReadTable(Sheet(file, header, rows), table))
    return found


def check_truth(decision: Decision, cache: Path, known: Sequence[str]) -> Iterator[str]:
    """Warnings for labels that the user has not chosen and that others contradict.

    Raises DataError if they seem to be a model's answers, or if the name of another column says that it is the truth.
    """
    source, choices, trial = decision.files.source, decision.files.choices, decision.trial
    if choices.columns.keys() & TARGETS or "class" in choices.roles:
        return
    for table in tables_of(trial.data):
        if table.target is None:
            continue
        file, own = table.sheet.file, _answer(table, table.target)
        columns = list(_rivals(table, table.target, [*known, *trial.images.classes]))
        rivals = [_answer(table, i) for i in columns]
        if table.has_answers(table.target):
            message = f"{file}: the column {table.sheet.header[table.target]!r} seems to hold the answers of a model"
            ways = [f"{option} ({gives})" for option, gives in rivals] or ["--column label=NAME (add one if needed)"]
            hint = f"name the column with the true labels: {' or '.join(ways)}"
            hint += f" or leave the table out: --exclude {shlex.quote(file.name)}" if is_dir(source) else ""
            raise DataError(message, hint=f"{hint} or, if you have checked these answers, take them: {own[0]}")
        if any(map(table.is_called_true, columns)) and not table.is_called_true(table.target):
            raise Question(f"{file}: which column has the true labels?", [own, *rivals])
        coded = (_answer(table, i) for i in _coded_truths(table) if i not in columns)
        for option, _ in (*rivals, *coded):
            yield f"warning: another column gives some images other classes; if it has the true ones, add {option}"
    for option, difference in _contradicting(decision, cache):
        other = option.table or "the folders"
        cure = "name that table in place of the folder" if option.table else f"add {option}"
        yield f"warning: the class from {other} {difference}; if that is the true one, {cure}"


def _answer(table: ReadTable, column: int) -> Answer:
    role = "labels" if "labels" in table.roles.places else "label"
    return Option(columns={role: table.sheet.header[column]}), table.sheet.examples(column)


def _rivals(table: ReadTable, target: int, classes: Sequence[str]) -> Iterator[int]:
    """The unused columns that give some images other classes. Numbers and yes or no need a name that says so."""
    sheet, known = table.sheet, set[str]().union(*map(_names, classes))
    labels = list(map(_names, table.cells))
    for column, name in enumerate(sheet.header):
        if not name or column in table.roles.places.values() or table.has_answers(column):
            continue
        cells = list(map(_names, sheet.values(column)))
        filled, is_named = [cell for cell in cells if cell], label_rank(name) or table.is_called_true(column)
        shared = known if is_named else {word for word in known if not (word.isdecimal() or word in FLAGS)}
        has_classes = 2 * sum(not shared.isdisjoint(cell) for cell in filled) > len(filled)
        differs = any(cell and cell != label for cell, label in zip(cells, labels, strict=True))
        if (has_classes and differs) or (table.has_answers(target) and is_named):
            yield column


def _coded_truths(table: ReadTable) -> Iterator[int]:
    """The unused columns that are called true, and divide the images into as many classes in another way."""
    for column in filter(table.is_called_true, range(len(table.sheet.header))):
        pairs = {pair for pair in zip(table.sheet.values(column), table.cells, strict=True) if all(pair)}
        codes, labels = {code for code, _ in pairs}, {label for _, label in pairs}
        if len(codes) == len(labels) < len(pairs) and column not in table.roles.places.values():
            yield column


def _names(cell: str) -> set[str]:
    """The labels in a cell, without what spellings differ in."""
    return {re.sub(r"[\s_'\"\[\]-]+|\.0$", "", plain_name(part)) for part in re.split(r"[|;,]", cell)} - {""}


def _contradicting(decision: Decision, cache: Path) -> Iterator[Answer]:
    """The other tables, or the folders, that give some of the images another of the same classes."""
    trial = decision.trial
    own, classes = _labels(trial.images), list(map(_names, trial.images.classes))
    for other in decision.others[:MOST_OTHERS] if own else ():
        if other.question or other.params.get("file") == trial.reading.params.get("file"):
            continue
        try:
            data, images = read(other, cache)
        except DataError:
            continue
        if any(table.target is not None and table.has_answers(table.target) for table in tables_of(data)):
            continue
        if count := sum(label != own.get(path, label) and label in classes for path, label in _labels(images).items()):
            yield Option.of(other.option), f"differs for {counted(count, 'image')}"


def _labels(images: Images) -> dict[Path, set[str]]:
    """The class of each image, if each has one."""
    names = list(map(_names, images.classes))
    pairs = zip(images.paths, images.labels.tolist(), strict=True)
    return {path: names[label] for path, label in pairs} if images.objective == "single_label" else {}


def in_form(
    reading: Reading, table: ReadTable, choices: Choices, cache: Path, objective: str, *, classes: Sequence[str]
) -> Reading | None:
    """The reading of a table with the model's kind of labels; None if it has that already. Raises DataError.

    For several labels, an empty cell means no finding, and a column with the name of a class says who has it.
    """
    if table.target is None:
        return None
    name = table.sheet.header[table.target]
    flags = [column for column in table.sheet.header if _names(column) in map(_names, classes)]
    if objective == "multi_label" and name in flags and set(map(str.lower, table.cells)) <= FLAGS.keys():
        columns = {role: own for role, own in reading.params.get("columns", {}).items() if role not in TARGETS}
        return reading.changed({"columns": columns, "label_columns": flags})
    role = "labels" if objective == "multi_label" else "label"
    if role in table.roles.places or (role == "label" and ("labels" in choices.columns or table.has_several)):
        return None
    others = {own: column for own, column in choices.columns.items() if own not in TARGETS}
    root, encoding = (reading.params.get(key) for key in ("root", "encoding"))
    roles = {own: names for own, names in choices.roles.items() if own != "class"}
    changed = replace(choices, columns=others | {role: name}, root=root or choices.root, encoding=encoding, roles=roles)
    return search(reading.params["file"], changed, cache)[0]
