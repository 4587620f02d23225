"""Checks that a table's labels are the true ones, and reads them as one class or several labels, as a model needs."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from quorate.data.images import Images
from quorate.data.reading.cells import CHOICES, FLAGS, is_unknown
from quorate.data.reading.field_values import open_main_tables
from quorate.data.reading.fields import MAIN, Column, Flags, Selection
from quorate.data.reading.loader import unused_columns
from quorate.data.reading.old_keys import TARGETS
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import TableFile, plain
from quorate.discovery.check.trial import read
from quorate.discovery.decision import Decision
from quorate.discovery.options import Answer, Option, Question, either
from quorate.discovery.propose.search import MOST_OTHERS
from quorate.discovery.propose.sheets import Sheet
from quorate.discovery.propose.titles import label_rank
from quorate.discovery.reading import COLUMN_OF
from quorate.infra.terminal.formatting import counted
from quorate.schemas.advice import Flag
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading as plain_name

ANSWERS = re.compile(r"predict|suggest|(?<![a-z])preds?(?![a-z])")
TRUTH = re.compile(r"tru(e|th)|actual|correct|gold|reference|(?<![a-z])gt(?![a-z])")
OF_PREDICT = re.compile(r"class(_\d+)?|labels")
"""The columns that `quorate predict --csv` writes beside `probability`."""


def label_title(table: TableFile, recipe: Recipe) -> str:
    """The title of a main table's column with the labels; empty if no single column has them."""
    name = plain(recipe.main_column("class") or recipe.main_column("labels"))
    return table.header[table.columns[name]] if name else ""


def has_answers(table: TableFile, title: str) -> bool:
    """Whether the header says that a model has filled a column."""
    is_of_predict = {"class", "probability"} <= table.columns.keys() and OF_PREDICT.fullmatch(plain(title))
    return bool(is_of_predict or ANSWERS.search(plain(title)))


def is_called_true(title: str) -> bool:
    """Whether a title says that its column has the true labels."""
    return bool(TRUTH.search(plain(title)))


def check_truth(decision: Decision, cache: Path, known: Sequence[str]) -> Iterator[str]:
    """Warnings for labels that the user has not chosen and that others contradict.

    Raises DataError if they seem to be a model's answers, or if the name of another column says that it is the truth.
    """
    choices, recipe = decision.files.choices, decision.trial.reading.recipe
    if choices.columns.keys() & TARGETS or "class" in choices.roles:
        return
    for table in open_main_tables(recipe):
        for option, _ in _other_columns(table, decision, known) if label_title(table, recipe) else ():
            yield f"warning: another column gives some images other classes; if it has the true ones, add {option}"
    for option, difference in _contradicting(decision, cache):
        other = option.table or "the folders"
        cure = "name that table in place of the folder" if option.table else f"add {option}"
        yield f"warning: the class from {other} {difference}; if that is the true one, {cure}"


def _other_columns(table: TableFile, decision: Decision, known: Sequence[str]) -> list[Answer]:
    """The unused columns that contradict the labels. Raises DataError if the user must choose."""
    recipe, file = decision.trial.reading.recipe, table.text.file
    sheet, title = Sheet(file, table.header, [row.cells for row in table.rows()]), label_title(table, recipe)
    labels = sheet.values(sheet.index_of(title))
    unused = {name: sheet.values(sheet.index_of(name)) for name in unused_columns(table, recipe)}
    classes = set[str]().union(*map(_names, [*known, *decision.trial.images.classes]))

    def answer(name: str) -> Answer:
        place, role = sheet.index_of(name), COLUMN_OF.get(recipe.target, recipe.target)
        return Option(columns={role: name if table.has_header else str(place + 1)}), sheet.examples(place)

    of_people = [name for name in unused if not has_answers(table, name)]
    rivals = [name for name in of_people if _has_other_classes(name, unused[name], labels, classes)]
    if has_answers(table, title):
        ways = either([answer(name) for name in of_people if name in rivals or _is_called_label(name)])
        hint = "name the column with the true labels: "
        hint += ways or Flag("column", {"label": "NAME"}) + " (add one if needed)"
        hint += "" if decision.files.is_table else " or leave the table out: " + Flag("exclude", file.name)
        hint += f" or, if you have checked these answers, take them: {answer(title)[0]}"
        raise DataError(f"{file}: the column {title!r} seems to hold the answers of a model", hint=hint)
    if any(map(is_called_true, rivals)) and not is_called_true(title):
        raise Question(f"{file}: which column has the true labels?", list(map(answer, [title, *rivals])))
    coded = [name for name in unused if is_called_true(name) and _has_other_codes(unused[name], labels)]
    return list(map(answer, dict.fromkeys([*rivals, *coded])))


def _is_called_label(title: str) -> bool:
    return bool(label_rank(title)) or is_called_true(title)


def _has_other_classes(title: str, cells: Sequence[str], labels: Sequence[str], classes: set[str]) -> bool:
    """Whether a column gives some images other classes. Numbers and yes or no need a title that says so."""
    if not _is_called_label(title):
        classes = {word for word in classes if not (word.isdecimal() or word in FLAGS)}
    filled = [(names, label) for cell, label in zip(cells, labels, strict=True) if (names := _names(cell))]
    has_classes = 2 * sum(not classes.isdisjoint(names) for names, _ in filled) > len(filled)
    return has_classes and any(names != _names(label) for names, label in filled)


def _has_other_codes(cells: Sequence[str], labels: Sequence[str]) -> bool:
    """Whether a column divides the images into as many classes, but in another way."""
    pairs = {pair for pair in zip(cells, labels, strict=True) if all(pair)}
    return len({code for code, _ in pairs}) == len({label for _, label in pairs}) < len(pairs)


def _names(cell: str) -> set[str]:
    """The labels in a cell, without what spellings differ in."""
    cell = CHOICES.sub(r"\1", cell)
    return {re.sub(r"[\s_'\"\[\]-]+|\.0$", "", plain_name(part)) for part in re.split(r"[|;,]", cell)} - {""}


def _contradicting(decision: Decision, cache: Path) -> Iterator[Answer]:
    """The other tables, or the folders, that give some of the images another of the same classes."""
    trial = decision.trial
    own, classes = _labels(trial.images), list(map(_names, trial.images.classes))
    for other in decision.others[:MOST_OTHERS] if own else ():
        if other.question or other.recipe.file == trial.reading.recipe.file:
            continue
        try:
            _, images = read(other, cache)
        except DataError:
            continue
        if any(has_answers(table, label_title(table, other.recipe)) for table in open_main_tables(other.recipe)):
            continue
        if count := sum(label != own.get(path, label) and label in classes for path, label in _labels(images).items()):
            yield Option.of(other), f"differs for {counted(count, 'image')}"


def _labels(images: Images) -> dict[Path, set[str]]:
    """The class of each image, if each has one."""
    names = list(map(_names, images.classes))
    pairs = zip(images.paths, images.labels.tolist(), strict=True)
    return {path: names[label] for path, label in pairs} if images.objective == "single_label" else {}


def with_several_labels(recipe: Recipe, known: Sequence[str]) -> Recipe:
    """The recipe for a model with several labels. A column with the name of one says which images have it."""
    tables, cells = open_main_tables(recipe), _label_cells(recipe)
    flags = tuple(title for title in tables[0].header if _names(title) in map(_names, known))
    if label_title(tables[0], recipe) in flags and all(cell.lower() in FLAGS or is_unknown(cell) for cell in cells):
        return recipe.with_role("labels", Flags(flags))
    if any(re.search("[,;]", name) for name in cells.intersection(known)):
        recipe = replace(recipe, separator=recipe.separator or "|")
    return recipe.with_role("labels", *recipe.roles[recipe.target])


def with_one_class(recipe: Recipe, images: Images, known: Sequence[str]) -> Recipe:
    """The recipe for a model with one class per image, unless the table lists labels. Skips several choices."""
    column, cells = Column(MAIN, recipe.main_column("labels")), _label_cells(recipe)
    single = recipe.with_role("class", column)
    if any(map(CHOICES.fullmatch, cells)):
        if any(map(CHOICES.fullmatch, known)):  # a stored run may have learned such lists as classes
            return single
        return single.with_role("skip", *recipe.roles.get("skip", ()), Selection(column, "{*choices*}"))
    has_several = any(re.search(r"[|;,\[]", cell) for cell in cells) or any(labels[1:] for labels in images.texts)
    return recipe if has_several else single


def _label_cells(recipe: Recipe) -> set[str]:
    name = plain(recipe.main_column(recipe.target))
    return {row.cell(name) for table in open_main_tables(recipe) for row in table.rows()}
